"""The guard between the web services and oned, installed and started as on a node."""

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
from b2ct.node import serveradmin
from b2ct.node.client import Client as NodeClient
from b2ct.node.programs.guard import proof, token_exchange
from b2ct.node.programs.guard.tokens import Tokens
from b2ct.verify.checks import test_opennebula_frontend as checks
from plugins.module_utils.oned_conf import replace_settings
from tests.support.doubles.oned import logins
from tests.support.doubles.oned.methods import METHODS
from tests.support.node.guard import ROOT, GuardedFrontend, front, unguarded
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import ModuleCloud
from tests.support.sites.cloud_sites import write_site

__all__ = ["front", "unguarded"]  # for pytest

pytestmark = pytest.mark.integration


def test_without_it_a_token_is_worth_everything(unguarded: GuardedFrontend) -> None:
    """The double has the faults of the real oned, so the other tests can fail."""
    front = unguarded
    direct = unguarded.oned.endpoint
    assert (
        front.authenticated_user(f"serveradmin:oneadmin:{front.token('ada')}", direct) == "oneadmin"
    )
    assert front.authenticated_user("ada:ada-s-own", direct) == "ada"
    assert "AUTHN" in Client(front.oned, "serveradmin:ada:0:ada-s-own")("one.system.config")


def test_a_token_works_for_its_user_and_groups(front: GuardedFrontend) -> None:
    for claim in ("ada", "ada:-1", "ada:1", f"ada:{front.physics}", "serveradmin"):
        assert (
            front.authenticated_user(f"serveradmin:{claim}:{front.token(claim)}")
            == claim.partition(":")[0]
        )
    assert front.authenticated_user("ada:ada-s-own") == "ada"
    assert front.authenticated_user("ada:wrong") is None
    # So FireEdge 7.4 asks for a console.
    assert front.authenticated_user(f"serveradmin:ada:{front.token('serveradmin')}") == "ada"
    assert front.authenticated_user(f"serveradmin:ada:0:{front.token('serveradmin')}") is None


def test_a_token_is_worth_nothing_else(front: GuardedFrontend) -> None:
    own = front.token("ada")
    assert front.authenticated_user(f"serveradmin:ada:{own}") == "ada"
    logins = [f"serveradmin:{claim}:{own}" for claim in ("oneadmin", "bob", "ada:0", "ada:1", "ad")]
    logins += [f"{name}:oneadmin:{own}" for name in ("Serveradmin", "sérveradmin", " serveradmin")]
    # OneFlow seals whichever group the user has written into the account.
    groups = ("0", "00", "+0", " 0", "-0", "4294967296", front.second)
    logins += [f"serveradmin:ada:{gid}:{front.token(f'ada:{gid}')}" for gid in groups]
    logins += [f"serveradmin:ada:{front.token('ada', lasts)}" for lasts in (-1, 10**8)]
    logins += [f"serveradmin:ada:{token}" for token in (own[:-24], own[::-1], f"{own}=", "", "0:")]
    assert [login for login in logins if front.authenticated_user(login)] == []
    assert front.authenticated_user(f"serveradmin:ada:{own}", front.oned.endpoint) is None
    log = (front.folder / "log").read_text()
    assert "refused serveradmin:oneadmin: the token was made for somebody else" in log
    assert own not in log and front.secret.read_text().strip() not in log


def test_a_password_is_no_token(front: GuardedFrontend) -> None:
    for endpoint in (front.guard, front.oned.endpoint):
        assert front.authenticated_user("ada:ada-s-own", endpoint) == "ada"
        assert front.authenticated_user("serveradmin:ada:0:ada-s-own", endpoint) is None


@pytest.mark.parametrize("driver", ["server_cipher", "server_x509", "server_b2ct", "server_own"])
def test_an_account_that_a_group_s_administrator_makes_acts_for_nobody(front, driver: str) -> None:
    front.admin("one.user.allocate", "portal", "k" * 64, driver, [1])
    token = logins.serveradmin_token("k" * 64, f"portal:oneadmin:{int(time.time()) + 60}")
    for endpoint in (front.guard, front.oned.endpoint):
        assert front.authenticated_user(f"portal:oneadmin:{token}", endpoint) is None
        assert front.authenticated_user(f"portal:oneadmin:{'k' * 64}", endpoint) is None
    assert front.report()["servers"] == {"portal": driver}


def test_a_name_that_fireedge_would_seal_as_another_cannot_log_in(front: GuardedFrontend) -> None:
    """Node's encoding "ascii" keeps the lowest byte: U+016F becomes "o"."""
    front.admin("one.user.allocate", "\u016fneadmin", "its<own>", "core", [1])
    assert front.authenticated_user("\u016fneadmin:its<own>") is None
    assert (
        front.authenticated_user("\u016fneadmin:its<own>", front.oned.endpoint) == "\u016fneadmin"
    )
    # OneGate makes this token for the account's machines, and shows it to nobody.
    name = "\u016fneadmin"
    assert front.authenticated_user(f"serveradmin:{name}:{front.token(name)}") == name
    assert front.report()["without_web"] == [name]
    front.admin("one.user.update", front.ada, f'NAME="Ada Lövelace"\nX="{"x" * 400_000}"', 1)
    assert front.authenticated_user("ada:ada-s-own") == "ada"


@pytest.mark.parametrize(
    ("added", "shown"),
    [
        ("<NAME>Ada</NAME>", True),
        ("</TEMPLATE><NAME>m</NAME><TEMPLATE>", False),
        ("</OTHER><NAME >m</NAME>", False),
        (f"<A>{'a' * (1 << 22)}</A>", False),
        ("</TEMPLATE><GROUPS><ID>0</ID></GROUPS><TEMPLATE>", True),
    ],
    ids=["an attribute", "a second name", "ill-formed", "too large", "further groups"],
)
def test_attributes_change_neither_name_nor_groups(front, monkeypatch, added, shown) -> None:
    """Ruby's library joins all names that it finds: ada would get the tokens of adam."""
    signature, info = METHODS["one.user.info"]

    def unescaped(*arguments: object) -> str:
        return info(*arguments).replace("<TEMPLATE>", f"<TEMPLATE>{added}", 1)

    monkeypatch.setitem(METHODS, "one.user.info", (signature, unescaped))
    for login in ("ada:ada-s-own", f"serveradmin:ada:{front.token('ada')}"):
        assert front.authenticated_user(login) == ("ada" if shown else None)
    assert front.authenticated_user(f"serveradmin:ada:0:{front.token('ada:0')}") is None


def test_a_token_ends_with_the_account_the_group_and_the_password(front: GuardedFrontend) -> None:
    claim = f"ada:{front.physics}"
    logins = [f"serveradmin:{one}:{front.token(one)}" for one in (claim, "ada", "bob")]
    assert list(map(front.authenticated_user, logins)) == ["ada", "ada", "bob"]
    front.admin("one.user.delgroup", front.ada, front.physics)
    assert list(map(front.authenticated_user, logins)) == [None, "ada", "bob"]
    front.admin("one.user.enable", front.ada, False)
    assert list(map(front.authenticated_user, logins)) == [None, None, "bob"]
    serveradmin.replace_password(NodeClient(front.oned.endpoint, str(front.folder / "one_auth")))
    assert front.authenticated_user(logins[2]) is None
    assert front.authenticated_user(f"serveradmin:bob:{front.token('bob')}") == "bob"


@pytest.mark.parametrize("content", [None, "", "\n", "short\n"])
def test_without_its_secret_the_driver_accepts_nobody(
    front: GuardedFrontend, content: str | None
) -> None:
    assert front.authenticated_user(f"serveradmin:ada:{front.token('ada')}") == "ada"
    front.process.kill()
    front.secret.unlink()
    if content is not None:
        front.secret.write_text(content)
    for token in ("", "short", front.token("ada")):
        assert front.authenticated_user(f"serveradmin:ada:{token}", front.oned.endpoint) is None
    assert front.authenticated_user("ada:ada-s-own", front.oned.endpoint) == "ada"


def test_the_secret_goes_into_no_other_place_than_the_login(front: GuardedFrontend) -> None:
    login = f"serveradmin:ada:{front.token('ada')}"
    call = xmlrpc.client.dumps(("ada:ada-s-own", front.ada, f'A="{login}"', 1), "one.user.update")
    decoy = xmlrpc.client.dumps((login,), "one.vm.info").partition("?>")[2]
    for body in (call, call.replace("?>", f"?><!--{decoy}-->", 1)):
        assert "<boolean>1" in front.post(body)
        assert ["A", login] in front.oned.world.get("user", front.ada)["template"]


@pytest.mark.parametrize(
    "start",
    [
        # Ruby's XMLRPC::Create, node's xmlrpc, and xmlrpc-c.
        '<?xml version="1.0" ?><methodCall><methodName>{}</methodName><params><param><value>'
        "<string>{}</string></value></param>",
        '<?xml version="1.0"?><methodCall><methodName>{}</methodName><params><param><value>'
        "<string>{}</string></value></param>",
        '<?xml version="1.0" encoding="UTF-8"?>\r\n<methodCall>\r\n<methodName>{}</methodName>\r\n'
        "<params>\r\n<param><value><string>{}</string></value></param>\r\n",
    ],
)
def test_it_understands_the_services_libraries(front: GuardedFrontend, start: str) -> None:
    body = start.format("one.system.version", f"serveradmin:ada:{front.token('ada')}")
    assert "7.4.0" in front.post(f"{body}</params></methodCall>")


def test_large_calls_and_answers_pass_whole(front: GuardedFrontend) -> None:
    login = f"serveradmin:ada:{front.token('ada')}"
    text = os.urandom(1 << 19).hex()
    client = NodeClient(front.guard, login=login)
    client.call("one.user.update", front.ada, f'LARGE="{text}"', 1)
    assert client.info("one.user.info", -1).findtext("TEMPLATE/LARGE") == text


def test_it_outlives_oned_and_callers_that_hang_up(front: GuardedFrontend) -> None:
    address = ("127.0.0.1", int(front.guard.split(":")[2].partition("/")[0]))
    for sent in (b"", b"\0\xff\r\n\r\n", b"POST / HTTP/1.1\r\nContent-Length: 99999\r\n\r\n<"):
        with socket.create_connection(address) as caller:
            caller.sendall(sent)
    assert front.authenticated_user(f"serveradmin:ada:{front.token('ada')}") == "ada"
    front.oned.stop()
    with pytest.raises(xmlrpc.client.ProtocolError, match="503"):
        front.authenticated_user(f"serveradmin:ada:{front.token('ada')}")
    assert "Traceback" not in (front.folder / "log").read_text()


def test_no_changed_token_is_vouched_for(tmp_path: Path) -> None:
    (tmp_path / "sunstone_auth").write_text("serveradmin:password\n")
    tokens = Tokens(str(tmp_path / "one_auth"))
    judge = token_exchange.TokenExchange("", tokens, "SECRET")
    judge._group_ids = lambda name: frozenset({"1"})
    login = f"serveradmin:ada:{tokens.seal(f'serveradmin:ada:{int(time.time()) + 1800}')}"
    body = "<methodCall><methodName>one.vm.info</methodName><params><param><value>{}</value>"
    assert b":SECRET<" in judge.exchange(body.format(login).encode())

    @given(st.integers(0, len(login) - 3), st.text(max_size=3), st.integers(0, 3))
    def changed(place: int, new: str, removed: int) -> None:
        other = login[:place] + new + login[place + removed :]
        vouched = judge.exchange(body.format(other).encode())
        assert vouched is None or b">serveradmin:ada:SECRET<" in vouched
        assert vouched is None or other[: len(login) - 3] == login[:-3]

    changed()


def test_its_check_finds_each_fault(unguarded: GuardedFrontend) -> None:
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


def test_the_module_replaces_the_password_once_and_names_a_portal(
    unguarded: GuardedFrontend,
) -> None:
    folder = unguarded.folder
    cloud = ModuleCloud(unguarded.oned, unguarded.folder / "one_auth")
    unguarded.admin("one.user.allocate", "portal", "key", "server_cipher", [1])
    old = (folder / "oneflow_auth").read_text()
    planned = cloud.run_ok("serveradmin", check=True)
    assert (planned["changed"], planned["servers"]) == (True, {"portal": "server_cipher"})
    assert cloud.find_object("user", "serveradmin")["driver"] == "server_cipher"
    assert [cloud.run_ok("serveradmin")["changed"] for _ in range(2)] == [True, False]
    assert cloud.find_object("user", "serveradmin")["driver"] == "server_b2ct"
    assert (folder / "oneflow_auth").read_text() != old
    # As after a kill between two files.
    (folder / "oneflow_auth").write_text(old)
    assert cloud.run_ok("serveradmin")["changed"]
    hashes = {serveradmin.password_hash(folder / f"{one}_auth") for one in ("sunstone", "oneflow")}
    assert hashes == {cloud.find_object("user", "serveradmin")["password"]}
    assert (folder / "oneflow_auth").stat().st_mode & 0o777 == 0o600


def test_accounts_that_are_too_large_for_one_answer_hide_no_portal(front, monkeypatch) -> None:
    front.admin("one.user.allocate", "portal", "key", "server_cipher", [1])
    for number in (front.ada, front.ada + 1):
        front.admin("one.user.update", number, f'LARGE="{"x" * 40_000}"', 1)
    monkeypatch.setattr("b2ct.node.client._MAX_REPLY_BYTES", 70_000)
    oned = NodeClient(front.oned.endpoint, str(front.folder / "one_auth"))
    assert serveradmin.other_server_accounts(oned) == {"portal": "server_cipher"}
    assert proof.report(oned, front.guard)["without_web"] == []


@pytest.mark.parametrize(
    ("socket_runs", "seconds", "drivers", "told"),
    [
        (True, "0", "ssh,server_b2ct", ""),
        (False, "0", "ssh,server_b2ct", "b2ct-guard.socket is stopped"),
        (True, "900", "ssh,server_b2ct", "SESSION_EXPIRATION_TIME"),
        (True, "0", "ssh,server_b2ct,server_x509", "server_x509"),
    ],
)
def test_verify_looks_at_a_standby_too(tmp_path, monkeypatch, socket_runs, seconds, drivers, told):
    file = tmp_path / "oned.conf"
    settings = {"AUTH_MAD": {"AUTHN": drivers}, "SESSION_EXPIRATION_TIME": seconds}
    file.write_text(
        replace_settings((ROOT / "tests/opennebula/files/oned.conf").read_text(), settings)
    )
    monkeypatch.setattr(checks, "ONED_CONF", str(file))
    host = SimpleNamespace(
        check_output=testinfra.get_host("local://").check_output,
        service=lambda _: SimpleNamespace(is_running=socket_runs),
    )
    with pytest.raises(AssertionError, match=told) if told else contextlib.nullcontext():
        checks.test_guard_is_set_up(host, {"opennebula_frontend_server_accounts": {}})


@pytest.mark.parametrize("driver", ["server_cipher", "core"])
def test_the_site_cannot_take_serveradmin_from_the_guard(tmp_path: Path, driver: str) -> None:
    file = write_site(tmp_path, f"users: {{serveradmin: {{auth_driver: {driver}}}}}")
    variables = inventory(load_site(file)).site_variables
    assert variables["opennebula_objects_users"] == [{"name": "serveradmin"}]
    (note,) = (one.message for one in read_site(file).notes if "auth_driver" in one.message)
    assert "has no effect" in note


@pytest.mark.parametrize(("accounts", "noted"), [("{}", True), ("{portal: server_cipher}", False)])
def test_a_driver_that_is_left_out_is_noted(tmp_path: Path, accounts: str, noted: bool) -> None:
    settings = "settings: {AUTH_MAD: {AUTHN: 'ssh, server_cipher'}}"
    file = write_site(tmp_path, f"{{{settings}, server_accounts: {accounts}}}")
    assert any("leaves out server_cipher" in one.message for one in read_site(file).notes) == noted
