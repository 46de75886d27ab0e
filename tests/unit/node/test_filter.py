"""The guard's XML-RPC filter, without a real oned; see tests/opennebula/real_filter.py for that."""

from __future__ import annotations

import contextlib
import http.client
import random
import re
import socket
import socketserver
import threading
import xmlrpc.client
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit
from xml.etree import ElementTree
from xmlrpc.server import SimpleXMLRPCServer

import pytest

from b2ct.shared.node.client import AUTHENTICATION, AUTHORIZATION, RefusedError
from b2ct.shared.node.client import Client as NodeClient
from b2ct.shared.node.programs.guard import port_probe, templates
from b2ct.shared.node.programs.guard.calls import Call, read_call, write_call
from b2ct.shared.node.programs.guard.filtering import PERSISTENT_STARTS
from b2ct.shared.node.programs.guard.relay import MAX_CALL_BYTES
from b2ct.shared.node.programs.guard.tampering import TamperingScan
from b2ct.shared.node.programs.guard.values import RejectionError, check_text
from tests.support.doubles.oned import attributes as of_oned
from tests.support.doubles.oned.methods import METHODS
from tests.support.node.allow_list import TABLE, StubOned, filtered_arguments
from tests.support.node.filter_calls import (
    ORDINARY_VALUES,
    in_any_syntax,
    random_markup,
    random_split_injection,
    running_filter,
    template_as_text,
    template_as_xml,
)
from tests.support.node.guard import running_frontend
from tests.support.opennebula.client import LOGIN
from tests.support.waiting import until

pytestmark = pytest.mark.integration

SEPARATOR = "@^_^@"
ADA_LOGIN = "ada:ada-s-own"
UNSAFE_TEMPLATE = template_as_xml({"NOTE": "a]]"})
PERSISTENT_START = ("one.template.instantiate", 0, "web", False, "", True)
FOREIGN_IMAGE_UPDATE = ("one.template.update", 1, "DISK=[IMAGE_ID=2]", 1)
#: As in oned's vm_var_parser.l: an escape, or a variable and its terminating character.
CONTEXT_VARIABLE = re.compile(
    r"\\.|\\\Z|(?:\$\n*\w*(?:\[\w+\])?\n*)+(?:[ \t]*[\]\[=,]|\w)?", re.S | re.A
)


@pytest.fixture(scope="module")
def frontend(tmp_path_factory):
    """Yield a front-end mock with the guard deployed."""
    with running_frontend(tmp_path_factory.mktemp("guard")) as guarded:
        guarded.deploy()
        yield guarded


def is_safe(value):
    """Return whether the filter accepts the text as an attribute value."""
    try:
        check_text("it", value)
    except RejectionError:
        return False
    return True


def expand_context(context, variables):
    """Expand the variables of a CONTEXT as oned does; return ``{}`` on a syntax error."""

    def replace(match):
        if match[0].startswith("\\"):
            return match[0] if len(match[0]) == 2 else ""
        if not re.fullmatch(r"(?:\$\n*\w+(?:\[\w+\])?\n*)+", match[0]):
            raise SyntaxError
        return "".join(variables.get(name.strip(), "") for name in match[0].split("$")[1:])

    try:
        expanded_text = CONTEXT_VARIABLE.sub(
            replace, SEPARATOR.join(map("=".join, context.items()))
        )
    except SyntaxError:
        return {}
    return dict(part.partition("=")[::2] for part in expanded_text.split(SEPARATOR))


def find_broken_contexts(accepts):
    """Expand random contexts whose values ``accepts`` allows, and look for injections.

    Return the number of expansions, and the cases that changed the context's keys or ended a CDATA
    section.
    """
    rng = random.Random(75)
    expansion_count = 0
    broken = []
    for _ in range(15000):
        pieces, value = random_split_injection(rng)
        if not all(map(accepts, (*pieces.values(), value))):
            continue
        variables = {name: piece.strip() for name, piece in pieces.items()}
        context = {"X": value.strip(), "Y": value.strip()}
        for _ in range(3):  # each updateconf expands the context again
            context = expand_context(
                context, variables | {"USER[A]": variables["A"], "CONTEXT[X]": context["Y"]}
            )
            if not context:
                break
            expansion_count += 1
            if list(context) != ["X", "Y"] or "]]>" in context["X"] + " " + context["Y"]:
                broken.append((pieces, value))
                break
    return expansion_count, broken


def test_accepted_values_cannot_break_the_context_when_oned_joins_them():
    """Random values that the filter accepts must add no key and end no CDATA section.

    ``count`` shows that enough of them were accepted and expanded for this to mean something.
    """
    count, broken = find_broken_contexts(is_safe)
    assert count > 1500
    assert broken == []


def test_refusing_only_complete_delimiters_would_allow_injection():
    """Control for the filter's stricter rule: oned can join harmless pieces into a delimiter."""
    _, broken = find_broken_contexts(lambda value: "]]>" not in value and SEPARATOR not in value)
    assert len(broken) > 100


def test_rewritten_template_parses_in_oned_to_the_original_attributes():
    rng = random.Random(75)
    accepted_count = 0
    for _ in range(2000):
        attributes = {
            "A": random_markup(rng),
            "V": {"B": random_markup(rng), "C": rng.choice(ORDINARY_VALUES)},
        }
        try:
            (rewritten,) = filtered_arguments("template.allocate", in_any_syntax(rng, attributes))
        except RejectionError as rejection:
            assert re.match("the attribute (A|V/B) ", str(rejection))
            continue
        accepted_count += 1
        assert dict(of_oned.parse(rewritten)) == attributes
    assert accepted_count > 500


@pytest.mark.parametrize(
    ("text", "rewritten"),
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
def test_text_and_xml_templates_are_parsed_as_oned_parses_them(text, rewritten):
    """The filter pads its output with 20 spaces, as oned logs the start of each argument."""
    (padded,) = filtered_arguments("template.allocate", text)
    assert padded.replace(" " * 20, "", 1) == rewritten


@pytest.mark.parametrize(
    ("method", "arguments", "message_pattern"),
    [
        ("vm.allocate", ['A="x\n]]>"'], "attribute A has the end of a CDATA.*; change it$"),
        ("vm.update", [1, "<T><a>]]&gt;</a></T>"], "attribute A has the end of a CDATA"),
        ("vm.updateconf", [1, 'CONTEXT=[START_SCRIPT="]]$A"]'], "as in START_SCRIPT_BASE64"),
        ("vm.updateconf", [1, 'CONTEXT=[PASSWORD=" ]"]'], "as in PASSWORD_BASE64"),
        ("template.instantiate", [1, "", False, 'CONTEXT=[A="@^_^@"]'], "CONTEXT/A has oned's"),
        ("vm.allocate", ['memory="1<"'], "MEMORY must be a number"),
        ("vm.schedadd", [1, 'SCHED_ACTION=[ARGS="&lt;"]'], "SCHED_ACTION/ARGS must be"),
        ("vm.schedadd", [1, 'SCHED_ACTION=[ARGS="1,]"]'], "SCHED_ACTION/ARGS must be"),
        ("vm.schedupdate", [1, 1, 'SCHED_ACTION=[DAYS="1<"]'], "DAYS must be"),
        ("document.allocate", ['NAME="<a/>"', 100], "NAME must be"),
        ("document.clone", [1, "<a/>"], "parameter 2 must be"),
        ("user.login", ["ada", "<a/>", 60, -1], "parameter 2 must be"),
        ("vm.rename", [1, "a]]"], "parameter 2 has ]] at its end"),
        ("vm.snapshotcreate", [1, "]]>"], "parameter 2 has the end"),
        ("user.allocate", ["eve", "]]>", "x509", []], "stores it unhashed"),
        ("user.chauth", [1, "ssh", "]]>"], "stores it unhashed"),
        ("user.passwd", [1, "]]>"], "stores it unhashed"),
        ("vm.allocate", ['A="a\nEOT\nb"'], "attribute A has a line with only EOT"),
        ("vm.exec", [1, "id", ""], "only admins"),
        ("vm.info", [1, "A=1"], "parameter 2 must be one word"),
        ("vm.allocate", [["A=1"]], "parameter 1 must be one word"),
        ("vm.allocate", ["A=1\nB=[C=1 D=2]"], "line 2 of the template: expected a comma"),
        ("vm.allocate", ["<!DOCTYPE a><a/>"], "document type"),
        ("vm.allocate", ["<a><b></a>"], "not well-formed"),
        ("vm.allocate", ["<a><x:b>1</x:b></a>"], "has a colon"),
        ("vm.allocate", ["A=1\n" * (templates.MAX_ATTRIBUTES + 1)], "more than 20000"),
        ("vm.allocate", [f"<a>{'<b/>' * templates.MAX_ATTRIBUTES}</a>"], "more than 20000"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_refusal_names_the_parameter_or_attribute_and_the_reason(
    method, arguments, message_pattern
):
    with pytest.raises(RejectionError, match=message_pattern):
        filtered_arguments(method, *arguments, oned=StubOned(user_1="", vm_1=""))


def test_filter_knows_every_string_parameter_of_the_oned_mock():
    """In the mock's signatures, ``s`` is a string and ``?`` marks optional parameters."""
    for method, (signature, _) in METHODS.items():
        type_codes = signature.replace("?", "")
        string_positions = {
            position for position, type_code in enumerate(type_codes, 1) if type_code == "s"
        }
        listed = TABLE.methods[method]
        assert listed.kind == "admin" or string_positions <= listed.parameters.keys(), method


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"<methodCall><methodName>one.vm.info</methodName></methodCall>",
        b'<!DOCTYPE a [<!ENTITY b "c">]>'
        + write_call(Call("one.vm.info", ADA_LOGIN)).partition(b"\n")[2],
        write_call(Call("one.vm.info", ADA_LOGIN)).replace(b"'1.0'", b"'1.0' encoding='none'"),
        write_call(Call("one.vm.info", ADA_LOGIN)).replace(b"ada:", b"\xff"),
        write_call(Call("one.vm.info", ADA_LOGIN, (1,))).replace(b">1<", b">4294967296<"),
        write_call(Call("one.vm.info", ADA_LOGIN, ({"a": 1},))),
        write_call(Call("one.vm.info", ADA_LOGIN, ([[1]],))),
        write_call(Call("one.vm.info", ADA_LOGIN, ([1] * 3000,))),
        write_call(Call("system.multicall", ADA_LOGIN)),
    ],
    ids=lambda _: "",
)
def test_malformed_or_unsupported_xml_rpc_call_is_refused(body):
    with pytest.raises(RejectionError):
        read_call(body)


def test_call_survives_a_write_and_read_round_trip():
    call = Call("one.vn.add_ar", "ada:<&]]>\r", (-1, True, "é\r\n", [1, 2], "", None))
    assert read_call(write_call(call)) == call


def test_ordinary_content_is_stored_unchanged_on_both_sockets(frontend):
    """``filter`` is the socket for users, and ``guard`` the one for web services' tokens."""
    token = f"serveradmin:ada:{frontend.token('ada')}"
    for endpoint, login in ((frontend.filter, ADA_LOGIN), (frontend.guard, token)):
        ada = NodeClient(endpoint, login=login)
        for value in ORDINARY_VALUES:
            for write in (template_as_xml, template_as_text):
                ada.call("one.user.update", frontend.ada, write({"NAME": value}), 1)
                assert ada.info("one.user.info", -1).findtext("TEMPLATE/NAME") == value


def test_a_refused_call_does_not_reach_oned(frontend):
    token = f"serveradmin:ada:{frontend.token('ada')}"
    for endpoint, login in (
        (frontend.filter, ADA_LOGIN),
        (frontend.guard, ADA_LOGIN),
        (frontend.guard, token),
    ):
        with pytest.raises(RefusedError, match="Refused by b2ct-guard: the attribute NOTE has"):
            NodeClient(endpoint, login=login).call(
                "one.user.update", frontend.ada, UNSAFE_TEMPLATE, 1
            )
    assert "NOTE" not in frontend.admin("one.user.info", frontend.ada)
    log = (frontend.folder / "log").read_text()
    assert log.count("ada: [one.user.update] Refused") == 3
    assert "ada-s-own" not in log and token[-20:] not in log


def test_user_socket_refuses_serveradmin_tokens(frontend):
    """The token works on the web services' socket (the default), but not on ``filter``."""
    token = f"serveradmin:ada:{frontend.token('ada')}"
    assert (
        frontend.authenticated_user(token),
        frontend.authenticated_user(token, frontend.filter),
    ) == ("ada", None)


def test_admin_password_bypasses_the_filter_but_admin_token_only_partly(frontend, monkeypatch):
    """A token for oneadmin may call admin-only methods, but its values are still filtered."""
    monkeypatch.setitem(METHODS, "one.vm.exec", ("iss", lambda *arguments: arguments[2]))
    with_token = NodeClient(
        frontend.guard, login=f"serveradmin:oneadmin:{frontend.token('oneadmin')}"
    )
    admin = NodeClient(frontend.filter, login=LOGIN)
    assert admin.call("one.group.update", frontend.second, UNSAFE_TEMPLATE, 1) == frontend.second
    assert [client.call("one.vm.exec", 7, "id", "") for client in (admin, with_token)] == [7, 7]
    with pytest.raises(RefusedError, match="b2ct-guard"):
        with_token.call("one.group.update", frontend.second, UNSAFE_TEMPLATE, 1)
    for login in (ADA_LOGIN, "oneadmin:wrong", ""):
        body = xmlrpc.client.dumps((login, 7, "id", ""), "one.vm.exec")
        assert "only admins" in frontend.post(body)


@pytest.mark.parametrize("section", ["NIC", "DISK", "SCHED_ACTION"])
def test_fireedge_may_remove_the_last_section_of_a_template(frontend, monkeypatch, section):
    """The admin's call fails the filter, and so takes another way to oned than the user's."""
    echo = ("isbsb", lambda *arguments: arguments[-2])
    monkeypatch.setitem(METHODS, "one.template.instantiate", echo)
    for user, other in (("ada", ""), ("oneadmin", "<OS><KERNEL>/marker</KERNEL></OS>")):
        browser = NodeClient(frontend.guard, login=f"serveradmin:{user}:{frontend.token(user)}")
        template_id = browser.call("one.template.allocate", f"NAME={section} CPU=1 MEMORY=1")
        form = f"<ROOT>{other}<{section}>![CDATA[]]</{section}></ROOT>"
        sent = browser.call("one.template.instantiate", template_id, "", True, form, False)
        assert (section, {}) in templates.read(sent)


def test_onegate_and_oneflow_never_have_an_admins_rights(frontend):
    """They pass on a guest's values with its owner's token, and OneFlow has serveradmin's, too."""
    token = f"serveradmin:oneadmin:{frontend.token('oneadmin')}"
    text = "NAME=kernel CPU=1 MEMORY=1 OS=[KERNEL=/marker]"
    browser = NodeClient(frontend.guard, login=token)
    vm_id = browser.call("one.vm.allocate", text, True)
    with pytest.raises(RefusedError, match="only admins may set TPM_STATE"):
        browser.call("one.vm.update", vm_id, "TPM_STATE=bWFya2Vy", 1)
    relayed = f"{frontend.guard}/relayed"
    with pytest.raises(RefusedError, match="only admins may set OS/KERNEL"):
        NodeClient(relayed, login=token).call("one.vm.allocate", text, True)
    service = NodeClient(relayed, login=f"serveradmin:serveradmin:{frontend.token('serveradmin')}")
    assert service.call("one.vm.info", vm_id)
    with pytest.raises(RefusedError, match="only in a user's name"):
        service.call("one.vm.action", "terminate", vm_id)


def test_password_with_xml_markup_is_accepted_if_oned_hashes_it(frontend):
    """The ``core`` driver, also the default, stores only a hash, so markup is harmless."""
    user_id = frontend.admin("one.user.allocate", "cy", "first", "core", [1])
    password = "]]><a/>&@^_^@]]"
    NodeClient(frontend.filter, login="cy:first").call("one.user.passwd", user_id, password)
    assert frontend.authenticated_user(f"cy:{password}", frontend.filter) == "cy"
    assert filtered_arguments("user.allocate", "di", password, "", []) == ("di", password, "", [])


def test_a_large_request_is_refused_before_its_body_arrives(frontend):
    connection = http.client.HTTPConnection(urlsplit(frontend.filter).netloc, timeout=30)
    connection.request("POST", "/RPC2", headers={"Content-Length": str(MAX_CALL_BYTES + 1)})
    with connection.getresponse() as response:
        assert (response.status, response.reason) == (413, "A call may have at most 4 MiB")


def test_idle_connections_do_not_block_other_clients(frontend):
    address = ("127.0.0.1", urlsplit(frontend.filter).port)
    for _ in range(2):
        with contextlib.ExitStack() as idle_connections:
            for _ in range(20):
                idle_connections.enter_context(socket.create_connection(address))
            client = NodeClient(frontend.filter, login=ADA_LOGIN, timeout=30)
            assert client.call("one.system.version") == "7.4.0"


def test_rocci_health_check_gets_405_if_oned_runs_and_502_if_not(tmp_path):
    with running_frontend(tmp_path) as guarded:
        statuses = []
        for step in (lambda: None, guarded.oned.stop):
            step()
            connection = http.client.HTTPConnection(urlsplit(guarded.filter).netloc, timeout=30)
            connection.request("GET", "/health")
            with connection.getresponse() as response:
                statuses.append(response.status)
    assert statuses == [405, 502]


def test_verify_probe_detects_an_unfiltered_route_to_oned(frontend):
    faults = [
        port_probe.why_unfiltered(NodeClient(endpoint, login="none"))
        for endpoint in (frontend.filter, frontend.guard, frontend.oned.endpoint)
    ]
    assert faults == ["", "", "it is not filtered"]


def test_scan_reports_templates_and_users_that_look_tampered_with(tmp_path, monkeypatch):
    """The templates are stored directly in oned, so the filter never sees them.

    The admin's template (owner 0) and a user's copy of its RAW/DATA are not suspect. The user after
    ada is bob.
    """
    with running_frontend(tmp_path) as guarded:
        oned = NodeClient(guarded.oned.endpoint, login=LOGIN)

        def create_template(name, attributes, owner=guarded.ada):
            template_id = oned.call(
                "one.template.allocate", template_as_xml({"NAME": name, **attributes})
            )
            oned.call("one.template.chown", template_id, owner, -1)
            return template_id

        create_template("site", {"RAW": {"DATA": "<a/>"}, "NOTE": "a]]"}, owner=0)
        create_template("copy", {"RAW": {"DATA": "<a/>"}, "NOTE": ORDINARY_VALUES[0]})
        assert TamperingScan(oned, TABLE).suspects() == []
        raw_template = create_template("raw", {"RAW": {"DATA": "<b/>"}})
        fragment_template = create_template("piece", {"A": "]"})
        signature, real_pool_info = METHODS["one.userpool.info"]

        def tampered_user_pool(*arguments):
            root = ElementTree.fromstring(real_pool_info(*arguments))
            ada, bob = (root.find(f"USER[NAME='{name}']") for name in ("ada", "bob"))
            ada.append(ElementTree.fromstring("<TEMPLATE/>"))
            bob.append(ElementTree.fromstring("<LOGIN_TOKEN><TOKEN><A/></TOKEN></LOGIN_TOKEN>"))
            return ElementTree.tostring(root, "unicode")

        monkeypatch.setitem(METHODS, "one.userpool.info", (signature, tampered_user_pool))
        assert sorted(TamperingScan(oned, TABLE).suspects()) == [
            f"template {raw_template} has a value of RAW/DATA that the filter refuses",
            f"template {fragment_template} has a value of A that the filter refuses",
            f"user {guarded.ada} has TEMPLATE twice",
            f"user {guarded.ada + 1} has XML elements within a value",
        ]


class SlowOned(socketserver.ThreadingMixIn, SimpleXMLRPCServer):
    """Keeps one login waiting in one method, or in any. Only ada is known, and may use no image."""

    def __init__(self, login, method):
        super().__init__(("127.0.0.1", 0), logRequests=False)
        self.slow_call = login, method
        self.is_waiting = threading.Event()
        self.may_answer = threading.Event()

    def _dispatch(self, method, arguments):
        if self.slow_call in ((arguments[0], method), (arguments[0], "any")):
            self.is_waiting.set()
            self.may_answer.wait()
        if arguments[0] != ADA_LOGIN:
            return [False, "User couldn't be authenticated", AUTHENTICATION]
        if method in ("one.image.info", "one.acl.info"):
            return [False, "Not authorized", AUTHORIZATION]
        if method.endswith(".info"):
            return [True, "<OBJECT><UID>2</UID></OBJECT>", 0]
        return [True, 1, 0]


@contextlib.contextmanager
def during_slow_call(login, slow_method, *call):
    """Yield ada's client while oned keeps a call waiting."""
    with SlowOned(login, slow_method) as oned, ThreadPoolExecutor() as pool:
        threading.Thread(target=oned.serve_forever, args=(0.02,), daemon=True).start()
        address = f"http://127.0.0.1:{oned.server_address[1]}/RPC2"
        with running_filter(address, oneadmin_login=ADA_LOGIN) as port:
            endpoint = f"http://127.0.0.1:{port}/RPC2"
            slow_call = pool.submit(NodeClient(endpoint, login=login).call, *call)
            try:
                assert oned.is_waiting.wait(60)
                yield NodeClient(endpoint, login=ADA_LOGIN, timeout=20)
            finally:
                oned.may_answer.set()
                slow_call.exception()
                oned.shutdown()


@pytest.mark.parametrize(
    "call",
    [PERSISTENT_START, FOREIGN_IMAGE_UPDATE, ("one.user.chauth", 2, "x509", "/CN=Ada")],
    ids=lambda call: call[0],
)
def test_a_stranger_whose_login_is_slow_keeps_no_user_waiting(call):
    with during_slow_call("eve:wrong", "any", *call) as ada:
        assert ada.call(*FOREIGN_IMAGE_UPDATE) == 1
        assert ada.call(*call) == 1


def test_no_template_gets_a_foreign_image_while_a_persistent_vm_starts_from_its_copy():
    """oned reads the user's new copy again, and would not check the images that it names."""
    with during_slow_call(ADA_LOGIN, "one.template.instantiate", *PERSISTENT_START) as ada:
        assert ada.call("one.template.update", 1, "NOTE=changed", 1) == 1
        with pytest.raises(RefusedError, match="Not authorized"):
            ada.call(*FOREIGN_IMAGE_UPDATE)
    until("the start has ended", lambda: not PERSISTENT_STARTS)
