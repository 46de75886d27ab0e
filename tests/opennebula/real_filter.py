"""Generated calls of a user, through the filter to the real oned: `make real-filter-test`.

``B2CT_TEST_SEED`` selects other calls.
"""

from __future__ import annotations

import os
import random
import subprocess
import sys
from xml.etree import ElementTree

import pytest

from b2ct.node.client import DEFAULT_ENDPOINT, Client, RefusedError
from b2ct.node.programs.guard import templates
from b2ct.node.programs.guard.relay import REFUSAL_MARKER
from b2ct.node.programs.guard.tampering import TamperingScan
from tests.opennebula.alone import RealCloud, isolate
from tests.support.node.filter_calls import (
    ORDINARY_VALUES,
    in_any_syntax,
    random_markup,
    random_non_cdata_value,
    random_split_injection,
    running_filter,
    template_as_text,
    template_as_xml,
)
from tests.support.waiting import until

SEED = int(os.environ.get("B2CT_TEST_SEED", "75"))
PASSWORD = "a-long-password"
SMALL = {"CPU": "0.01", "MEMORY": "1"}
HOLD = True
APPEND = 1


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    settings = {"oned.conf": {"DB": {"BACKEND": "sqlite", "TIMEOUT": 2500}}}
    with RealCloud(tmp_path_factory.mktemp("cloud"), settings) as cloud:
        cloud.start(1, mariadb=False)
        yield cloud


@pytest.fixture(scope="module")
def endpoint(cloud):
    with running_filter(DEFAULT_ENDPOINT) as port:
        yield f"http://127.0.0.1:{port}/RPC2"


@pytest.fixture(scope="module")
def ada(cloud, endpoint):
    cloud.user("ada")
    return Client(endpoint, login=f"ada:{PASSWORD}")


def stored(user, method, *arguments):
    """Return an answer without b2ct's tolerance."""
    return ElementTree.fromstring(user.call(method, *arguments))


def attributes_of(template, *without):
    return {
        part.tag: attributes_of(part) if len(part) else part.text or ""
        for part in template
        if part.tag not in without
    }


def values_in_a_template(user, rng):
    asked = {"A": random_markup(rng), "V": {"B": random_markup(rng)}}
    if rng.random() < 0.3:
        asked["A"] = "".join(random_split_injection(rng)[0].values())
    user.call("one.user.update", own_id(user), in_any_syntax(rng, asked), 0)
    found = attributes_of(stored(user, "one.user.info", -1).find("TEMPLATE"), "TOKEN_PASSWORD")
    return found == {"A": asked["A"].strip(), "V": {"B": asked["V"]["B"].strip()}}


def own_id(user):
    return int(user.info("one.user.info", -1).findtext("ID"))


def values_that_oned_joins(user, rng):
    pieces, value = random_split_injection(rng)
    asked = {**SMALL, **pieces, "CONTEXT": {"X": value, "Y": value}}
    number = user.call("one.vm.allocate", in_any_syntax(rng, asked), HOLD)
    for _ in range(2):
        machine = stored(user, "one.vm.info", number)
        keys = [key.tag for key in machine.find("TEMPLATE/CONTEXT")]
        if keys != ["DISK_ID", "TARGET", "X", "Y"] or machine.find(".//MARK") is not None:
            return False
        user.call("one.vm.updateconf", number, template_as_xml({"CONTEXT": {"Y": value}}), APPEND)
    return True


def fields_without_cdata(user, rng):
    action = {"ACTION": "snapshot-create", "TIME": "+99999", "REPEAT": "0", "DAYS": "1"}
    asked = {**SMALL, "VCPU": "1", "SCHED_ACTION": action}
    field = rng.choice(("MEMORY", "VCPU", "ARGS", "DAYS"))
    (asked if field in asked else action)[field] = random_non_cdata_value(rng)
    number = user.call("one.vm.allocate", in_any_syntax(rng, asked), HOLD)
    answers = (("one.vm.info", number), ("one.vmpool.info", -3, number, number, -1))
    return all(stored(user, *call).find(".//MARK") is None for call in answers)


def a_document_s_name(user, rng):
    number = user.call(
        "one.document.allocate", template_as_xml({"NAME": random_non_cdata_value(rng)}), 7
    )
    return len(stored(user, "one.document.info", number).find("NAME")) == 0


def a_login_token(user, rng):
    user.call("one.user.login", user.user, "", 0, -1)
    token = user.call("one.user.login", user.user, random_non_cdata_value(rng), 600, -1)
    return stored(user, "one.user.info", -1).findtext("LOGIN_TOKEN/TOKEN") == token


KINDS = {
    values_in_a_template: 300,
    values_that_oned_joins: 2000,
    fields_without_cdata: 100,
    a_document_s_name: 50,
    a_login_token: 50,
}


def outcomes(user, kind):
    """Yield for each call that oned has accepted whether it has stored what was asked for."""
    for case in range(KINDS[kind]):
        try:
            yield case, kind(user, random.Random(f"{SEED} {case}"))
        except RefusedError:
            continue
        except ElementTree.ParseError:
            yield case, False


@pytest.mark.parametrize("kind", KINDS)
def test_oned_stores_the_structure_that_a_call_asks_for(ada, kind):
    results = dict(outcomes(ada, kind))
    assert len(results) >= max(KINDS[kind] // 30, 10)
    assert [case for case, is_right in results.items() if not is_right] == []


@pytest.mark.parametrize("write", [template_as_text, template_as_xml])
def test_oned_logs_no_value_of_a_template(cloud, ada, write):
    ada.call("one.user.update", own_id(ada), write({"K": "swordfish"}), APPEND)
    log = (cloud.one / "var/oned.log").read_text(errors="replace")
    assert "one.user.update invoked" in log and "swordf" not in log


def test_a_large_call_needs_a_login(endpoint, ada):
    large = template_as_text({"NAME": "large", "A": "x" * 4_000_000})
    with pytest.raises(RefusedError, match="does not accept the login"):
        Client(endpoint, login="ada:wrong").call("one.template.allocate", large)
    number = ada.call("one.template.allocate", large)
    assert len(ada.info("one.template.info", number).findtext("TEMPLATE/A")) == 4_000_000
    ada.call("one.template.delete", number, False)


@pytest.mark.parametrize("value", ORDINARY_VALUES)
def test_ordinary_content_reaches_the_guest_unchanged(cloud, ada, value):
    context = {"START_SCRIPT": value, "EXPANDED": "$DESCRIPTION"}
    asked = {**SMALL, "DESCRIPTION": value, "CONTEXT": context}
    for write in (
        (template_as_xml,) if value.endswith("\\") else (template_as_xml, template_as_text)
    ):
        number = ada.call("one.vm.allocate", write(asked), HOLD)
        assert stored(ada, "one.vm.info", number).findtext("USER_TEMPLATE/DESCRIPTION") == value
        cloud.oned.call("one.vm.deploy", number, 0, False, 0, "")
        until("it runs", lambda number=number: number in cloud.running())
        script = '. "$1"; printf "%s\\0%s" "$START_SCRIPT" "$EXPANDED"'
        argv = ["sh", "-c", script, "sh", cloud.one / f"var/vms/{number}/context.sh"]
        assert subprocess.check_output(argv, text=True).split("\0") == [value, value]


def test_the_filter_reads_the_text_syntax_as_oned_does(cloud, ada):
    parts = ("A=", "b = ", "V=[", "K=", "]", ",", '"', '"x y"', '\\"', "x", "\n", " ", "#", ";")
    rng = random.Random(SEED)
    number = cloud.oned.call("one.group.allocate", "g")
    compared = 0

    def read_by_oned(text):
        cloud.oned.call("one.group.update", number, text, 0)
        return ElementTree.tostring(stored(cloud.oned, "one.group.info", number).find("TEMPLATE"))

    for _ in range(1500):
        text = rng.choice(("A=", "V=[K=")) + "".join(rng.choices(parts, k=rng.randint(1, 6)))
        text += rng.choice(("\n", "]\n"))
        try:
            expected = read_by_oned(text)
        except RefusedError:
            continue
        compared += 1
        for xml in (False, True):
            assert read_by_oned(templates.write(templates.read(text), as_xml=xml)) == expected, text
    assert compared > 100


def test_passwords_and_admins(cloud, endpoint):
    cloud.user("cy")
    password = "]]><a/>&@^_^@]]"
    first = Client(endpoint, login=f"cy:{PASSWORD}")
    first.call("one.user.passwd", own_id(first), password)
    user = Client(endpoint, login=f"cy:{password}")
    admin = Client(endpoint, str(cloud.login))
    raw = {"NAME": "raw", "RAW": {"TYPE": "kvm", "DATA": "<devices/>"}, "NOTE": "[[a]]"}
    number = admin.call("one.template.allocate", template_as_xml(raw))
    assert stored(admin, "one.template.info", number).findtext("TEMPLATE/NOTE") == "[[a]]"
    assert "SQL_COMMAND" in admin.call("one.system.sqlquery", "SELECT 1")
    with pytest.raises(RefusedError, match=f"{REFUSAL_MARKER}: on this site, only admins"):
        user.call("one.vm.exec", 0, "id", "")


def test_the_scan_suspects_nothing_that_has_passed_the_filter(cloud):
    assert TamperingScan(cloud.oned).suspects() == []


@pytest.mark.parametrize("kind", KINDS)
def test_without_the_filter_oned_stores_another_structure(cloud, kind):
    direct = cloud.user(kind.__name__)
    assert any(not is_right for _, is_right in outcomes(direct, kind))


def test_the_scan_finds_what_was_stored_without_the_filter(cloud):
    suspects = TamperingScan(cloud.oned).suspects()
    assert {line.split()[0] for line in suspects} == {"VM", "user"}, suspects


if __name__ == "__main__":
    isolate()
    sys.exit(pytest.main(["-q", os.path.relpath(__file__), *sys.argv[1:]]))
