"""The guard, a proxy between the web services and oned, installed and started as on a node."""

from __future__ import annotations

import contextlib
import os
import socket
import time
import xmlrpc.client
from pathlib import Path
from types import SimpleNamespace

import pytest
import testinfra
from hypothesis import given
from hypothesis import strategies as st

from b2ct.inventory import inventory
from b2ct.load import load_site, read_site
from b2ct.shared.node import serveradmin
from b2ct.shared.node.client import Client as NodeClient
from b2ct.shared.node.programs.guard import proof, token_exchange
from b2ct.shared.node.programs.guard.tokens import Tokens
from b2ct.shared.oned_conf import replace_settings
from b2ct.verify.checks import test_opennebula_frontend as checks
from tests.support.doubles.oned import logins
from tests.support.doubles.oned.methods import METHODS
from tests.support.node.guard import ROOT, GuardedFrontend, front, unguarded
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import ModuleCloud
from tests.support.sites.cloud_sites import write_site

__all__ = ["front", "unguarded"]  # for pytest

pytestmark = pytest.mark.integration


def test_without_the_guard_a_user_token_can_impersonate_oneadmin(
    unguarded: GuardedFrontend,
) -> None:
    """Control test: the mock has the real oned's flaws, so the guard's tests can fail."""
    front = unguarded
    oned_endpoint = unguarded.oned.endpoint
    assert (
        front.authenticated_user(f"serveradmin:oneadmin:{front.token('ada')}", oned_endpoint)
        == "oneadmin"
    )
    assert front.authenticated_user("ada:ada-s-own", oned_endpoint) == "ada"
    assert "AUTHN" in Client(front.oned, "serveradmin:ada:0:ada-s-own")("one.system.config")


def test_a_token_works_for_its_user_and_groups(front: GuardedFrontend) -> None:
    """Web services log in as ``serveradmin:USER[:GROUP_ID]:TOKEN`` on behalf of a user."""
    for claim in ("ada", "ada:-1", "ada:1", f"ada:{front.physics}", "serveradmin"):
        assert (
            front.authenticated_user(f"serveradmin:{claim}:{front.token(claim)}")
            == claim.partition(":")[0]
        )
    assert front.authenticated_user("ada:ada-s-own") == "ada"
    assert front.authenticated_user("ada:wrong") is None
    # FireEdge 7.4 requests a console with this kind of login.
    assert front.authenticated_user(f"serveradmin:ada:{front.token('serveradmin')}") == "ada"
    assert front.authenticated_user(f"serveradmin:ada:0:{front.token('serveradmin')}") is None


def test_token_is_refused_for_another_user_or_group_or_if_invalid(front: GuardedFrontend) -> None:
    """A login is ``serveradmin:USER[:GROUP_ID]:TOKEN``, and the token must be for just that.

    The invalid ones have another identity, a misspelt server account, a group that ada is not in,
    an expired or overlong lifetime, or a damaged token. Even a valid token fails if it is sent
    straight to oned.
    """
    ada_token = front.token("ada")
    assert front.authenticated_user(f"serveradmin:ada:{ada_token}") == "ada"
    invalid_logins = [
        f"serveradmin:{claim}:{ada_token}" for claim in ("oneadmin", "bob", "ada:0", "ada:1", "ad")
    ]
    invalid_logins += [
        f"{name}:oneadmin:{ada_token}" for name in ("Serveradmin", "sérveradmin", " serveradmin")
    ]
    # OneFlow issues a token for whichever group ID the user has written into the account.
    foreign_gids = ("0", "00", "+0", " 0", "-0", "4294967296", front.second)
    invalid_logins += [f"serveradmin:ada:{gid}:{front.token(f'ada:{gid}')}" for gid in foreign_gids]
    invalid_logins += [
        f"serveradmin:ada:{front.token('ada', lifetime_s)}" for lifetime_s in (-1, 10**8)
    ]
    invalid_logins += [
        f"serveradmin:ada:{token}"
        for token in (ada_token[:-24], ada_token[::-1], f"{ada_token}=", "", "0:")
    ]
    assert [login for login in invalid_logins if front.authenticated_user(login)] == []
    assert front.authenticated_user(f"serveradmin:ada:{ada_token}", front.oned.endpoint) is None
    log = (front.folder / "log").read_text()
    assert "refused serveradmin:oneadmin: the token was made for somebody else" in log
    assert ada_token not in log and front.secret.read_text().strip() not in log


def test_user_password_is_not_accepted_as_a_serveradmin_token(front: GuardedFrontend) -> None:
    for endpoint in (front.guard, front.oned.endpoint):
        assert front.authenticated_user("ada:ada-s-own", endpoint) == "ada"
        assert front.authenticated_user("serveradmin:ada:0:ada-s-own", endpoint) is None


@pytest.mark.parametrize("driver", ["server_cipher", "server_x509", "server_b2ct", "server_own"])
def test_unlisted_server_account_cannot_impersonate_and_is_reported(front, driver: str) -> None:
    """A group administrator can create an account with a ``server_*`` auth driver."""
    front.admin("one.user.allocate", "portal", "k" * 64, driver, [1])
    token = logins.serveradmin_token("k" * 64, f"portal:oneadmin:{int(time.time()) + 60}")
    for endpoint in (front.guard, front.oned.endpoint):
        assert front.authenticated_user(f"portal:oneadmin:{token}", endpoint) is None
        assert front.authenticated_user(f"portal:oneadmin:{'k' * 64}", endpoint) is None
    assert front.report()["servers"] == {"portal": driver}


def test_user_whose_name_fireedge_would_mangle_cannot_use_the_web_login(
    front: GuardedFrontend,
) -> None:
    """Node.js's "ascii" encoding keeps the low byte, so U+016F + "neadmin" is "oneadmin".

    The guard refuses that user's password, which oned itself accepts. Non-ASCII text in a user's
    attributes does no harm.
    """
    front.admin("one.user.allocate", "\u016fneadmin", "its<own>", "core", [1])
    assert front.authenticated_user("\u016fneadmin:its<own>") is None
    assert (
        front.authenticated_user("\u016fneadmin:its<own>", front.oned.endpoint) == "\u016fneadmin"
    )
    # OneGate creates this token for the account's VMs and never reveals it, so it is accepted.
    name = "\u016fneadmin"
    assert front.authenticated_user(f"serveradmin:{name}:{front.token(name)}") == name
    assert front.report()["without_web"] == [name]
    front.admin("one.user.update", front.ada, f'NAME="Ada Lövelace"\nX="{"x" * 400_000}"', 1)
    assert front.authenticated_user("ada:ada-s-own") == "ada"


@pytest.mark.parametrize(
    ("injected_xml", "is_accepted"),
    [
        ("<NAME>Ada</NAME>", True),
        ("</TEMPLATE><NAME>m</NAME><TEMPLATE>", False),
        ("</OTHER><NAME >m</NAME>", False),
        (f"<A>{'a' * (1 << 22)}</A>", False),
        ("</TEMPLATE><GROUPS><ID>0</ID></GROUPS><TEMPLATE>", True),
    ],
    ids=["an attribute", "a second name", "ill-formed", "too large", "further groups"],
)
def test_xml_injected_in_user_attributes_changes_neither_name_nor_groups(
    front, monkeypatch, injected_xml, is_accepted
) -> None:
    """The Ruby client concatenates all NAME elements, so ada could get adam's tokens."""
    signature, real_info = METHODS["one.user.info"]

    def info_with_injection(*arguments: object) -> str:
        return real_info(*arguments).replace("<TEMPLATE>", f"<TEMPLATE>{injected_xml}", 1)

    monkeypatch.setitem(METHODS, "one.user.info", (signature, info_with_injection))
    for login in ("ada:ada-s-own", f"serveradmin:ada:{front.token('ada')}"):
        assert front.authenticated_user(login) == ("ada" if is_accepted else None)
    assert front.authenticated_user(f"serveradmin:ada:0:{front.token('ada:0')}") is None


def test_token_is_revoked_by_group_removal_ban_or_new_server_password(
    front: GuardedFrontend,
) -> None:
    group_claim = f"ada:{front.physics}"
    logins = [
        f"serveradmin:{identity}:{front.token(identity)}"
        for identity in (group_claim, "ada", "bob")
    ]
    assert list(map(front.authenticated_user, logins)) == ["ada", "ada", "bob"]
    front.admin("one.user.delgroup", front.ada, front.physics)
    assert list(map(front.authenticated_user, logins)) == [None, "ada", "bob"]
    front.admin("one.user.enable", front.ada, False)
    assert list(map(front.authenticated_user, logins)) == [None, None, "bob"]
    serveradmin.replace_password(NodeClient(front.oned.endpoint, str(front.folder / "one_auth")))
    assert front.authenticated_user(logins[2]) is None
    assert front.authenticated_user(f"serveradmin:bob:{front.token('bob')}") == "bob"


@pytest.mark.parametrize("content", [None, "", "\n", "short\n"])
def test_auth_driver_accepts_no_token_without_a_valid_secret_file(
    front: GuardedFrontend, content: str | None
) -> None:
    """oned's auth driver expects the guard's secret in place of a token.

    With the guard stopped and its secret file missing (``None``), empty or too short, only
    passwords work.
    """
    assert front.authenticated_user(f"serveradmin:ada:{front.token('ada')}") == "ada"
    front.process.kill()
    front.secret.unlink()
    if content is not None:
        front.secret.write_text(content)
    for token in ("", "short", front.token("ada")):
        assert front.authenticated_user(f"serveradmin:ada:{token}", front.oned.endpoint) is None
    assert front.authenticated_user("ada:ada-s-own", front.oned.endpoint) == "ada"


def test_guard_substitutes_its_secret_only_in_the_login_parameter(front: GuardedFrontend) -> None:
    """The guard swaps a valid token for its own secret, which users must never see.

    Here the token is in an attribute value, and in a decoy call inside an XML comment. oned must
    store the token unchanged.
    """
    login = f"serveradmin:ada:{front.token('ada')}"
    call = xmlrpc.client.dumps(("ada:ada-s-own", front.ada, f'A="{login}"', 1), "one.user.update")
    decoy = xmlrpc.client.dumps((login,), "one.vm.info").partition("?>")[2]
    for body in (call, call.replace("?>", f"?><!--{decoy}-->", 1)):
        assert "<boolean>1" in front.post(body)
        assert ["A", login] in front.oned.world.get("user", front.ada)["template"]


@pytest.mark.parametrize(
    "call_prefix",
    [
        # How Ruby's XMLRPC::Create, Node.js's xmlrpc and xmlrpc-c begin a call.
        '<?xml version="1.0" ?><methodCall><methodName>{}</methodName><params><param><value>'
        "<string>{}</string></value></param>",
        '<?xml version="1.0"?><methodCall><methodName>{}</methodName><params><param><value>'
        "<string>{}</string></value></param>",
        '<?xml version="1.0" encoding="UTF-8"?>\r\n<methodCall>\r\n<methodName>{}</methodName>\r\n'
        "<params>\r\n<param><value><string>{}</string></value></param>\r\n",
    ],
)
def test_guard_parses_calls_from_ruby_node_and_c_xml_rpc_clients(
    front: GuardedFrontend, call_prefix: str
) -> None:
    body = call_prefix.format("one.system.version", f"serveradmin:ada:{front.token('ada')}")
    assert "7.4.0" in front.post(f"{body}</params></methodCall>")


def test_large_requests_and_responses_pass_through_intact(front: GuardedFrontend) -> None:
    login = f"serveradmin:ada:{front.token('ada')}"
    text = os.urandom(1 << 19).hex()
    client = NodeClient(front.guard, login=login)
    client.call("one.user.update", front.ada, f'LARGE="{text}"', 1)
    assert client.info("one.user.info", -1).findtext("TEMPLATE/LARGE") == text


def test_guard_survives_aborted_requests_and_an_oned_outage(front: GuardedFrontend) -> None:
    address = ("127.0.0.1", int(front.guard.split(":")[2].partition("/")[0]))
    for partial_request in (
        b"",
        b"\0\xff\r\n\r\n",
        b"POST / HTTP/1.1\r\nContent-Length: 99999\r\n\r\n<",
    ):
        with socket.create_connection(address) as caller:
            caller.sendall(partial_request)
    assert front.authenticated_user(f"serveradmin:ada:{front.token('ada')}") == "ada"
    front.oned.stop()
    with pytest.raises(xmlrpc.client.ProtocolError, match="503"):
        front.authenticated_user(f"serveradmin:ada:{front.token('ada')}")
    assert "Traceback" not in (front.folder / "log").read_text()


def test_tampered_token_is_never_exchanged_for_the_secret(tmp_path: Path) -> None:
    """The guard swaps a valid token for its own secret, or returns None to refuse it.

    A random edit may pass only if it leaves the login intact, apart from the last three characters,
    where the base64 text ends.
    """
    (tmp_path / "sunstone_auth").write_text("serveradmin:password\n")
    tokens = Tokens(str(tmp_path / "one_auth"))
    exchanger = token_exchange.TokenExchange("", tokens, "SECRET")
    exchanger._group_ids = lambda name: frozenset({"1"})
    login = f"serveradmin:ada:{tokens.seal(f'serveradmin:ada:{int(time.time()) + 1800}')}"
    body = "<methodCall><methodName>one.vm.info</methodName><params><param><value>{}</value>"
    assert b":SECRET<" in exchanger.exchange(body.format(login).encode())

    @given(st.integers(0, len(login) - 3), st.text(max_size=3), st.integers(0, 3))
    def check_tampered_logins(position: int, inserted: str, removed_count: int) -> None:
        tampered_login = login[:position] + inserted + login[position + removed_count :]
        rewritten_call = exchanger.exchange(body.format(tampered_login).encode())
        assert rewritten_call is None or b">serveradmin:ada:SECRET<" in rewritten_call
        assert rewritten_call is None or tampered_login[: len(login) - 3] == login[:-3]

    check_tampered_logins()


def test_guard_self_check_reports_each_misconfiguration(unguarded: GuardedFrontend) -> None:
    """The report is taken before the guard is deployed, after that, and after damage.

    The damage is a lost secret file, and a serveradmin (user 1) password from an older database
    dump.
    """
    front = unguarded
    assert front.report()["problems"] == [
        "serveradmin has the driver server_cipher",
        "the ENDPOINT of zone 0 is not the guard",
        "oned takes a remembered password for a token: SESSION_EXPIRATION_TIME is not 0",
        "oned accepts a token that has not passed the guard",
        "a token is accepted for another user",
        "a foreign group is accepted",
    ]
    front.deploy()
    assert front.report() == {
        "problems": [], "drivers": ["server_b2ct"], "servers": {}, "without_web": [],
    }  # fmt: skip
    front.secret.unlink()
    front.admin("one.user.passwd", 1, "that-of-an-older-dump")
    assert front.report()["problems"] == [
        "the services have another password of serveradmin than oned",
        "a right token is refused; see journalctl -u b2ct-guard",
    ]


def test_serveradmin_module_rotates_password_once_and_lists_other_servers(
    unguarded: GuardedFrontend,
) -> None:
    folder = unguarded.folder
    cloud = ModuleCloud(unguarded.oned, unguarded.folder / "one_auth")
    unguarded.admin("one.user.allocate", "portal", "key", "server_cipher", [1])
    old_credentials = (folder / "oneflow_auth").read_text()
    dry_run = cloud.run_ok("serveradmin", check=True)
    assert (dry_run["changed"], dry_run["servers"]) == (True, {"portal": "server_cipher"})
    assert cloud.find_object("user", "serveradmin")["driver"] == "server_cipher"
    assert [cloud.run_ok("serveradmin")["changed"] for _ in range(2)] == [True, False]
    assert cloud.find_object("user", "serveradmin")["driver"] == "server_b2ct"
    assert (folder / "oneflow_auth").read_text() != old_credentials
    # Simulate a run that was killed between writing two of the auth files.
    (folder / "oneflow_auth").write_text(old_credentials)
    assert cloud.run_ok("serveradmin")["changed"]
    hashes = {
        serveradmin.password_hash(folder / f"{service}_auth") for service in ("sunstone", "oneflow")
    }
    assert hashes == {cloud.find_object("user", "serveradmin")["password"]}
    assert (folder / "oneflow_auth").stat().st_mode & 0o777 == 0o600


def test_server_accounts_are_found_even_if_the_user_pool_is_oversized(front, monkeypatch) -> None:
    """Two users of 40 kB each fit the reply limit of 70 kB alone, but not together."""
    front.admin("one.user.allocate", "portal", "key", "server_cipher", [1])
    for user_id in (front.ada, front.ada + 1):
        front.admin("one.user.update", user_id, f'LARGE="{"x" * 40_000}"', 1)
    monkeypatch.setattr("b2ct.shared.node.client._MAX_REPLY_BYTES", 70_000)
    oned = NodeClient(front.oned.endpoint, str(front.folder / "one_auth"))
    assert serveradmin.other_server_accounts(oned) == {"portal": "server_cipher"}
    assert proof.report(oned, front.guard)["without_web"] == []


@pytest.mark.parametrize(
    ("socket_runs", "session_expiry_s", "drivers", "message"),
    [
        (True, "0", "ssh,server_b2ct", ""),
        (False, "0", "ssh,server_b2ct", "b2ct-guard.socket is stopped"),
        (True, "900", "ssh,server_b2ct", "SESSION_EXPIRATION_TIME"),
        (True, "0", "ssh,server_b2ct,server_x509", "server_x509"),
    ],
)
def test_verify_checks_guard_socket_and_oned_conf_on_a_standby(
    tmp_path, monkeypatch, socket_runs, session_expiry_s, drivers, message
):
    """A standby runs no oned, so the check reads oned.conf. An empty ``message`` is a pass."""
    file = tmp_path / "oned.conf"
    settings = {"AUTH_MAD": {"AUTHN": drivers}, "SESSION_EXPIRATION_TIME": session_expiry_s}
    file.write_text(
        replace_settings((ROOT / "tests/opennebula/files/oned.conf").read_text(), settings)
    )
    monkeypatch.setattr(checks, "ONED_CONF", str(file))
    host = SimpleNamespace(
        check_output=testinfra.get_host("local://").check_output,
        service=lambda _: SimpleNamespace(is_running=socket_runs),
    )
    with pytest.raises(AssertionError, match=message) if message else contextlib.nullcontext():
        checks.test_guard_is_set_up(host, {"opennebula_frontend_server_accounts": {}})


@pytest.mark.parametrize("driver", ["server_cipher", "core"])
def test_auth_driver_for_serveradmin_in_site_yml_is_ignored_with_a_note(
    tmp_path: Path, driver: str
) -> None:
    file = write_site(tmp_path, f"users: {{serveradmin: {{auth_driver: {driver}}}}}")
    variables = inventory(load_site(file)).site_variables
    assert variables["opennebula_objects_users"] == [{"name": "serveradmin"}]
    (note,) = (
        site_note.message
        for site_note in read_site(file).notes
        if "auth_driver" in site_note.message
    )
    assert "has no effect" in note


@pytest.mark.parametrize(("accounts", "noted"), [("{}", True), ("{portal: server_cipher}", False)])
def test_server_driver_without_a_listed_account_gets_a_note(
    tmp_path: Path, accounts: str, noted: bool
) -> None:
    settings = "settings: {AUTH_MAD: {AUTHN: 'ssh, server_cipher'}}"
    file = write_site(tmp_path, f"{{{settings}, server_accounts: {accounts}}}")
    assert (
        any("leaves out server_cipher" in note.message for note in read_site(file).notes) == noted
    )
