"""The guard's filter, without a real oned; tests/opennebula/real_filter.py has that."""

from __future__ import annotations

import contextlib
import http.client
import random
import re
import socket
import xmlrpc.client
from urllib.parse import urlsplit
from xml.etree import ElementTree

import pytest

from b2ct.node.client import Client as NodeClient
from b2ct.node.client import RefusedError
from b2ct.node.programs.guard import methods, port_probe, templates
from b2ct.node.programs.guard.calls import Call, read_call, write_call
from b2ct.node.programs.guard.filtering import filter_call
from b2ct.node.programs.guard.relay import MAX_CALL_BYTES
from b2ct.node.programs.guard.tampering import TamperingScan
from b2ct.node.programs.guard.values import RejectionError, check_text
from tests.support.doubles.oned import attributes as of_oned
from tests.support.doubles.oned.methods import METHODS
from tests.support.node.filter_calls import (
    ORDINARY_VALUES,
    in_any_syntax,
    random_markup,
    random_split_injection,
    template_as_text,
    template_as_xml,
)
from tests.support.node.guard import running_frontend
from tests.support.opennebula.client import LOGIN

pytestmark = pytest.mark.integration

SEPARATOR = "@^_^@"
ADA = "ada:ada-s-own"
UNSAFE = template_as_xml({"NOTE": "a]]"})
#: vm_var_parser.l: an escape, or a variable with the character that ends it.
VARIABLE = re.compile(r"\\.|\\\Z|(?:\$\n*\w*(?:\[\w+\])?\n*)+(?:[ \t]*[\]\[=,]|\w)?", re.S | re.A)


@pytest.fixture(scope="module")
def front(tmp_path_factory):
    with running_frontend(tmp_path_factory.mktemp("guard")) as front:
        front.deploy()
        yield front


def passed(method, *arguments, driver="core"):
    return filter_call(Call(f"one.{method}", ADA, arguments), lambda _: driver).arguments


def is_safe(value):
    try:
        check_text("it", value)
    except RejectionError:
        return False
    return True


def expanded(context, known):
    """Return a context as oned expands it; nothing if that is a syntax error."""

    def replace(found):
        if found[0].startswith("\\"):
            return found[0] if len(found[0]) == 2 else ""
        if not re.fullmatch(r"(?:\$\n*\w+(?:\[\w+\])?\n*)+", found[0]):
            raise SyntaxError
        return "".join(known.get(name.strip(), "") for name in found[0].split("$")[1:])

    try:
        flat = VARIABLE.sub(replace, SEPARATOR.join(map("=".join, context.items())))
    except SyntaxError:
        return {}
    return dict(part.partition("=")[::2] for part in flat.split(SEPARATOR))


def broken_cases(accepts):
    """Return how many generated cases were expanded, and those that changed the structure."""
    rng = random.Random(75)
    count = 0
    broken = []
    for _ in range(15000):
        pieces, value = random_split_injection(rng)
        if not all(map(accepts, (*pieces.values(), value))):
            continue
        known = {name: piece.strip() for name, piece in pieces.items()}
        context = {"X": value.strip(), "Y": value.strip()}
        for _ in range(3):  # each updateconf expands it again
            context = expanded(context, known | {"USER[A]": known["A"], "CONTEXT[X]": context["Y"]})
            if not context:
                break
            count += 1
            if list(context) != ["X", "Y"] or "]]>" in context["X"] + " " + context["Y"]:
                broken.append((pieces, value))
                break
    return count, broken


def test_accepted_values_keep_the_structure_however_oned_joins_them():
    count, broken = broken_cases(is_safe)
    assert count > 1500
    assert broken == []


def test_refusing_only_the_whole_marks_would_not_do():
    _, broken = broken_cases(lambda value: "]]>" not in value and SEPARATOR not in value)
    assert len(broken) > 100


def test_oned_reads_a_template_that_was_written_anew_as_the_caller_meant_it():
    rng = random.Random(75)
    accepted = 0
    for _ in range(2000):
        asked = {
            "A": random_markup(rng),
            "NIC": {"B": random_markup(rng), "C": rng.choice(ORDINARY_VALUES)},
        }
        try:
            (written,) = passed("template.allocate", in_any_syntax(rng, asked))
        except RejectionError as objection:
            assert re.match("the attribute (A|NIC/B) ", str(objection))
            continue
        accepted += 1
        assert dict(of_oned.parse(written)) == asked
    assert accepted > 500


@pytest.mark.parametrize(
    ("text", "written"),
    [
        ("", ""),
        ("# note\n a = 1 # more\nB=\nC=[]", 'a="1"\nB=""\nC=[]\n'),
        ('N = [ a = "1" ,\n  A=2, b=x\\"y ]', 'N=[A="1",\nB="x\\"y"]\n'),
        ('\ufeffA="a b"\r\nB="c d";', 'A="a b"\nB="c d"\n'),
        ('A="1"B', 'A="\\"1\\"B"\n'),
        ('A="C:\\"', "<TEMPLATE><A>C:\\</A></TEMPLATE>"),
        (
            '<R x="1"><!-- c --><A/><B><![CDATA[]]></B><C>a<![CDATA[<]]>&#13;</C></R>',
            "<TEMPLATE><B><![CDATA[]]></B><C>a&lt;&#13;</C></TEMPLATE>",
        ),
        (
            "<R><N><A>1</A><A>2</A><B><DEEP>3</DEEP></B></N><V><A/></V></R>",
            "<TEMPLATE><N><A>2</A></N><V><EMPTY/></V></TEMPLATE>",
        ),
    ],
)
def test_both_syntaxes_are_read_as_oned_reads_them(text, written):
    (padded,) = passed("template.allocate", text)
    assert padded.replace(" " * 20, "", 1) == written


@pytest.mark.parametrize(
    ("method", "arguments", "words"),
    [
        ("vm.allocate", ['A="x\n]]>"'], "attribute A has the end of a CDATA.*; change it$"),
        ("vm.update", [1, "<T><a>]]&gt;</a></T>"], "attribute A has the end of a CDATA"),
        ("vm.updateconf", [1, 'CONTEXT=[START_SCRIPT="]]$A"]'], "as in START_SCRIPT_BASE64"),
        ("vm.updateconf", [1, 'CONTEXT=[PASSWORD=" ]"]'], "as in PASSWORD_BASE64"),
        ("template.instantiate", [1, "", False, 'CONTEXT=[A="@^_^@"]'], "CONTEXT/A has oned's"),
        ("vm.allocate", ['memory="1<"'], "MEMORY has < or &"),
        ("vm.schedadd", [1, 'SCHED_ACTION=[ARGS="&lt;"]'], "SCHED_ACTION/ARGS has < or &"),
        ("vm.schedadd", [1, 'SCHED_ACTION=[ARGS="1,]"]'], "SCHED_ACTION/ARGS begins with"),
        ("backupjob.schedupdate", [1, 1, 'SCHED_ACTION=[DAYS="1<"]'], "DAYS has < or &"),
        ("document.allocate", ['NAME="<a/>"', 100], "NAME has < or &"),
        ("document.clone", [1, "<a/>"], "parameter 2 has < or &"),
        ("user.login", ["ada", "<a/>", 60, -1], "parameter 2 has < or &"),
        ("vm.rename", [1, "a]]"], "parameter 2 has ]] at its end"),
        ("vm.snapshotcreate", [1, "]]>"], "parameter 2 has the end"),
        ("user.allocate", ["eve", "]]>", "x509", []], "stores it unhashed"),
        ("user.chauth", [1, "ssh", "]]>"], "stores it unhashed"),
        ("user.passwd", [1, "]]>"], "stores it unhashed"),
        ("vm.exec", [1, "id", ""], "only admins"),
        ("vm.later", [1, "A=1"], "parameter 2 is a text that the filter does not know"),
        ("vm.allocate", [["A=1"]], "parameter 1 is a text that the filter does not know"),
        ("vm.allocate", ["A=1\nB=[C=1 D=2]"], "line 2 of the template: expected a comma"),
        ("vm.allocate", ["<!DOCTYPE a><a/>"], "document type"),
        ("vm.allocate", ["<a><b></a>"], "not well-formed"),
        ("vm.allocate", ["<a><x:b>1</x:b></a>"], "has a colon"),
        ("vm.allocate", ["A=1\n" * (templates.MAX_ATTRIBUTES + 1)], "more than 20000"),
        ("vm.allocate", [f"<a>{'<b/>' * templates.MAX_ATTRIBUTES}</a>"], "more than 20000"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_refusal_says_what_and_why(method, arguments, words):
    with pytest.raises(RejectionError, match=words):
        passed(method, *arguments, driver="x509")


def test_each_method_of_the_double_with_a_text_is_in_the_table():
    for method, (signature, _) in METHODS.items():
        letters = signature.replace("?", "")
        texts = {position for position, letter in enumerate(letters, 1) if letter == "s"}
        assert method in methods.ADMIN_ONLY or texts <= set(methods.PARAMETERS.get(method, ()))


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"<methodCall><methodName>one.vm.info</methodName></methodCall>",
        b'<!DOCTYPE a [<!ENTITY b "c">]>'
        + write_call(Call("one.vm.info", ADA)).partition(b"\n")[2],
        write_call(Call("one.vm.info", ADA)).replace(b"'1.0'", b"'1.0' encoding='none'"),
        write_call(Call("one.vm.info", ADA)).replace(b"ada:", b"\xff"),
        write_call(Call("one.vm.info", ADA, (1,))).replace(b">1<", b">4294967296<"),
        write_call(Call("one.vm.info", ADA, ({"a": 1},))),
        write_call(Call("one.vm.info", ADA, ([[1]],))),
        write_call(Call("one.vm.info", ADA, ([1] * 3000,))),
        write_call(Call("system.multicall", ADA)),
    ],
    ids=lambda _: "",
)
def test_what_is_no_plain_call_is_refused(body):
    with pytest.raises(RejectionError):
        read_call(body)


def test_a_call_is_written_as_it_was_read():
    call = Call("one.vn.add_ar", "ada:<&]]>\r", (-1, True, "é\r\n", [1, 2], "", None))
    assert read_call(write_call(call)) == call


def test_ordinary_content_is_stored_unchanged_on_both_sockets(front):
    token = f"serveradmin:ada:{front.token('ada')}"
    for endpoint, login in ((front.filter, ADA), (front.guard, token)):
        ada = NodeClient(endpoint, login=login)
        for value in ORDINARY_VALUES:
            for write in (template_as_xml, template_as_text):
                ada.call("one.user.update", front.ada, write({"NAME": value}), 1)
                assert ada.info("one.user.info", -1).findtext("TEMPLATE/NAME") == value


def test_a_refused_call_does_not_reach_oned(front):
    token = f"serveradmin:ada:{front.token('ada')}"
    for endpoint, login in ((front.filter, ADA), (front.guard, ADA), (front.guard, token)):
        with pytest.raises(RefusedError, match="Refused by b2ct-guard: the attribute NOTE has"):
            NodeClient(endpoint, login=login).call("one.user.update", front.ada, UNSAFE, 1)
    assert "NOTE" not in front.admin("one.user.info", front.ada)
    log = (front.folder / "log").read_text()
    assert log.count("ada: [one.user.update] Refused") == 3
    assert "ada-s-own" not in log and token[-20:] not in log


def test_the_users_socket_accepts_no_token(front):
    token = f"serveradmin:ada:{front.token('ada')}"
    assert (front.authenticated_user(token), front.authenticated_user(token, front.filter)) == (
        "ada",
        None,
    )


def test_an_admin_passes_but_not_a_guest_with_an_admin_s_token(front, monkeypatch):
    monkeypatch.setitem(METHODS, "one.vm.exec", ("iss", lambda *arguments: arguments[2]))
    with_token = NodeClient(front.guard, login=f"serveradmin:oneadmin:{front.token('oneadmin')}")
    admin = NodeClient(front.filter, login=LOGIN)
    assert admin.call("one.group.update", front.second, UNSAFE, 1) == front.second
    assert [client.call("one.vm.exec", 7, "id", "") for client in (admin, with_token)] == [7, 7]
    with pytest.raises(RefusedError, match="b2ct-guard"):
        with_token.call("one.group.update", front.second, UNSAFE, 1)
    for login in (ADA, "oneadmin:wrong", ""):
        body = xmlrpc.client.dumps((login, 7, "id", ""), "one.vm.exec")
        assert "only admins" in front.post(body)


def test_any_password_works_if_oned_hashes_it(front):
    number = front.admin("one.user.allocate", "cy", "first", "core", [1])
    password = "]]><a/>&@^_^@]]"
    NodeClient(front.filter, login="cy:first").call("one.user.passwd", number, password)
    assert front.authenticated_user(f"cy:{password}", front.filter) == "cy"
    assert passed("user.allocate", "di", password, "", []) == ("di", password, "", [])


def test_a_large_request_is_refused_before_its_body_arrives(front):
    connection = http.client.HTTPConnection(urlsplit(front.filter).netloc, timeout=30)
    connection.request("POST", "/RPC2", headers={"Content-Length": str(MAX_CALL_BYTES + 1)})
    with connection.getresponse() as answer:
        assert (answer.status, answer.reason) == (413, "A call may have at most 4 MiB")


def test_callers_that_send_nothing_keep_nobody_waiting(front):
    address = ("127.0.0.1", urlsplit(front.filter).port)
    for _ in range(2):
        with contextlib.ExitStack() as silent:
            for _ in range(20):
                silent.enter_context(socket.create_connection(address))
            client = NodeClient(front.filter, login=ADA, timeout=30)
            assert client.call("one.system.version") == "7.4.0"


def test_rocci_s_health_check_sees_whether_oned_runs(tmp_path):
    with running_frontend(tmp_path) as own:
        statuses = []
        for step in (lambda: None, own.oned.stop):
            step()
            connection = http.client.HTTPConnection(urlsplit(own.filter).netloc, timeout=30)
            connection.request("GET", "/health")
            with connection.getresponse() as answer:
                statuses.append(answer.status)
    assert statuses == [405, 502]


def test_verify_tells_a_filtered_route_from_a_direct_one(front):
    faults = [
        port_probe.why_unfiltered(NodeClient(endpoint, login="none"))
        for endpoint in (front.filter, front.guard, front.oned.endpoint)
    ]
    assert faults == ["", "", "it is not filtered"]


def test_the_scan_names_what_looks_tampered_with(tmp_path, monkeypatch):
    with running_frontend(tmp_path) as own:
        oned = NodeClient(own.oned.endpoint, login=LOGIN)

        def template(name, attributes, owner=own.ada):
            number = oned.call(
                "one.template.allocate", template_as_xml({"NAME": name, **attributes})
            )
            oned.call("one.template.chown", number, owner, -1)
            return number

        template("site", {"RAW": {"DATA": "<a/>"}, "NOTE": "a]]"}, owner=0)
        template("copy", {"RAW": {"DATA": "<a/>"}, "NOTE": ORDINARY_VALUES[0]})
        assert TamperingScan(oned).suspects() == []
        raw = template("raw", {"RAW": {"DATA": "<b/>"}})
        piece = template("piece", {"A": "]"})
        signature, pool = METHODS["one.userpool.info"]

        def with_additions(*arguments):
            root = ElementTree.fromstring(pool(*arguments))
            ada, bob = (root.find(f"USER[NAME='{name}']") for name in ("ada", "bob"))
            ada.append(ElementTree.fromstring("<TEMPLATE/>"))
            bob.append(ElementTree.fromstring("<LOGIN_TOKEN><TOKEN><A/></TOKEN></LOGIN_TOKEN>"))
            return ElementTree.tostring(root, "unicode")

        monkeypatch.setitem(METHODS, "one.userpool.info", (signature, with_additions))
        assert sorted(TamperingScan(oned).suspects()) == [
            f"template {raw} has a RAW/DATA that no admin's template has",
            f"template {piece} has a value of A that the filter refuses",
            f"user {own.ada} has TEMPLATE twice",
            f"user {own.ada + 1} has XML elements within a value",
        ]
