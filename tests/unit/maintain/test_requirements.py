"""Test that requirement expressions evaluate as in the scheduler's grammar (expr_bool.y)."""

from fnmatch import fnmatchcase
from itertools import product
from xml.etree.ElementTree import fromstring

import pytest

from b2ct.shared.node.requirements import compile_requirement

HOST = fromstring(
    "<HOST><ID>3</ID><NAME>node3</NAME><CLUSTER_ID>100</CLUSTER_ID>"
    "<HOST_SHARE><MAX_CPU>800</MAX_CPU></HOST_SHARE>"
    "<TEMPLATE><HALL>a</HALL><LOAD>2.5</LOAD><TAG>x</TAG><TAG>y</TAG></TEMPLATE>"
    "<MONITORING><CAPACITY><FREE_CPU>70</FREE_CPU></CAPACITY></MONITORING>"
    "<CLUSTER_TEMPLATE><HALL>b</HALL><QOS>gold</QOS></CLUSTER_TEMPLATE></HOST>"
)
TRUE_EXPRESSIONS = [
    *("", 'ID="3"', "ID = 3", 'NAME = "node*"', "NAME = node3", "FREE_CPU > 60", "QOS = gold"),
    *("HALL = a", "LOAD = 2", "LOAD > 2.4", "TAG @> y", "CURRENT_VMS = 7", "CURRENT_VMS != 8"),
    *("!(PIN_POLICY = PINNED)", '(CLUSTER_ID = 0 | CLUSTER_ID = 100) & !(GPU = "YES")'),
    *("ID = 4 & ID = 5 | ID = 3", '"/HOST/TEMPLATE/HALL" = a', "MAX_CPU ! = 1", "ID > -1"),
]
FALSE_EXPRESSIONS = [
    *("HALL = b", "TAG = y", "GPU != YES", "GPU < 1", "HALL != 1", 'HALL != ""', "LOAD > 2"),
    *("ID = 3 | ID = 4 & ID = 5", "!ID = 3 & ID = 4", "CURRENT_VMS != 7", 'NAME = "NODE3"'),
]


@pytest.mark.parametrize("expression", TRUE_EXPRESSIONS + FALSE_EXPRESSIONS)
def test_expression_evaluates_as_in_opennebula_scheduler(expression):
    """``{7}`` is the set of VMs on the host, which CURRENT_VMS refers to."""
    assert compile_requirement(expression)(HOST, {7}) == (expression in TRUE_EXPRESSIONS)


@pytest.mark.parametrize(
    "expression",
    ["ID", "ID = 3 &", "(ID = 3", "ID = 3)", "ID >= 3", "HALL > a", "ID = 3 ID = 4", "ID = 'a'",
     '"//ID[1]" = 3', ")ID = 3(", "(" * 5000],
    ids=lambda expression: expression[:20],
)  # fmt: skip
def test_unsupported_or_malformed_expression_raises_value_error(expression):
    with pytest.raises(ValueError):
        compile_requirement(expression)


def test_a_pattern_matches_as_with_fnmatch() -> None:
    host = fromstring("<HOST><NAME/></HOST>")
    names = ["".join(letters) for size in (1, 2, 3) for letters in product("ab*", repeat=size)]
    for parts in product(("a", "b", "*", "?", "[*b]", "[!a]"), repeat=3):
        for name in names:
            host[0].text = name
            pattern = "".join(parts)
            assert compile_requirement(f'NAME = "{pattern}"')(host, ()) == fnmatchcase(
                name, pattern
            )
