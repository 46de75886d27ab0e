"""The web front with a real nginx, which is unpacked and not installed: it would take port 80."""

from __future__ import annotations

import contextlib
import re
import xmlrpc.client
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import requests
import testinfra

from b2ct.model import ports
from b2ct.model.opennebula.lines import LINES
from b2ct.verify.checks import test_opennebula_frontend as checks
from tests.support.debs import unpack
from tests.support.opennebula.front import (
    FRONTEND_NAME,
    PASSWORD,
    NginxFrontend,
    running_nginx_frontend,
)
from tests.support.waiting import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning"),
]
Start = Callable[..., NginxFrontend]
CHECKS = ("xmlrpc", "web", "oneflow", "onegate")
LOGIN = f"oneadmin:{PASSWORD}"


@pytest.fixture(scope="module")
def nginx(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack(tmp_path_factory.mktemp("nginx"), "nginx") / "usr/sbin/nginx"


@pytest.fixture
def start(nginx: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    """Start a front-end with one host, and point the checks of verify at it."""
    with contextlib.ExitStack() as stack:

        def start(version: str, **options: Any) -> NginxFrontend:
            one = stack.enter_context(running_nginx_frontend(nginx, tmp_path, version, **options))
            oned(one).one.host.allocate(LOGIN, "kvm1", "kvm", "kvm", -1)
            give_endpoint(one, f"https://{FRONTEND_NAME}:{one.ports[443]}/onegate")
            monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "fullchain.pem"))
            monkeypatch.setattr(checks, "ONEADMIN_HOME", str(tmp_path))
            monkeypatch.setattr(checks, "ONED_CONF", str(tmp_path / "oned.conf"))
            monkeypatch.setattr(ports, "HTTPS_PORT", one.ports[443])
            monkeypatch.setattr(ports, "ONED_PORT", one.ports[2633])
            # No test asks the DNS.
            (tmp_path / "getent").write_text("#!/bin/sh\n")
            (tmp_path / "getent").chmod(0o755)
            monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
            return one

        yield start


@pytest.fixture
def client() -> Iterator[requests.Session]:
    with requests.Session() as session:
        session.verify = session.trust_env = False
        session.headers["Host"] = FRONTEND_NAME
        yield session


def oned(one: NginxFrontend) -> Any:
    return xmlrpc.client.ServerProxy(one.oned.endpoint)


def give_endpoint(one: NginxFrontend, endpoint: str) -> None:
    text = f'#ONEGATE_ENDPOINT = "http://frontend:5030"\nONEGATE_ENDPOINT = "{endpoint}"\n'
    (one.home / "oned.conf").write_text(text)


def guest(one: NginxFrontend) -> dict[str, str]:
    """Start a machine with a token; return the headers that it sends."""
    number = oned(one).one.vm.allocate(LOGIN, "CPU=1\nMEMORY=64", False)[1]
    until("it runs", lambda: "<STATE>3<" in oned(one).one.vm.info(LOGIN, number, False)[1])
    (one.home / f"vms/{number}").mkdir(parents=True)
    (one.home / f"vms/{number}/token.txt").write_text("dG9rZW4=\n")
    return {"X-ONEGATE-TOKEN": "dG9rZW4=", "X-ONEGATE-VMID": str(number)}


def verify(one: NginxFrontend, *names: str) -> dict[str, str]:
    """Return the first line of each check that does not pass."""
    variables = {
        "opennebula_frontend_version": one.version,
        "opennebula_frontend_names": [FRONTEND_NAME],
        "opennebula_frontend_address": "127.0.0.1",
    }
    told = {}
    for name in names or CHECKS:
        try:
            getattr(checks, f"test_{name}")(testinfra.get_host("local://"), variables, None)
        except (AssertionError, pytest.skip.Exception) as error:
            assert PASSWORD not in str(error)
            told[name] = str(error).splitlines()[0]
    return told


@pytest.mark.parametrize("version", LINES)
def test_every_client_is_served(start: Start, client: requests.Session, version: str) -> None:
    one = start(version)
    assert verify(one, "onegate", "xmlrpc_is_filtered") == {}
    token = guest(one)
    assert verify(one) == {}
    # The program onegate, and curl with an endpoint that has a path.
    for path in ("/vm", "/onegate/vm"):
        assert client.put(one.url + path, "READY=YES", headers=token).status_code == 200
    assert client.get(f"{one.url}/service", headers=token).text == "Empty or invalid SERVICE_ID"
    behind_a_proxy = {**token, "X-Forwarded-Host": FRONTEND_NAME}
    assert client.get(f"{one.url}/vm", headers=behind_a_proxy).status_code == 200
    without_token = client.get(f"{one.url}/vm")
    if version == "6.10":
        assert without_token.text == "csrftoken", "this is Sunstone's list of machines"
    else:
        assert without_token.status_code == 404


def test_verify_sees_whether_nginx_leads_to_the_filter(start: Start) -> None:
    one = start("7.4", edit_config=lambda text: text.replace(":262/", ":2633/"))
    assert "does not send /RPC2 through" in verify(one, "xmlrpc_is_filtered")["xmlrpc_is_filtered"]


def test_verify_sees_that_sinatra_refuses_a_name(start: Start) -> None:
    one = start("7.2", edit_config=lambda text: text.replace("Host localhost", "Host $host"))
    assert verify(one) == {
        "oneflow": "GET /oneflow/service answers 403: Host not permitted",
        "onegate": "GET /onegate/vm answers 403: Host not permitted",
    }


@pytest.mark.parametrize(
    ("version", "answer"), [("6.10", "401: csrftoken"), ("7.4", "404: 404 Not Found")]
)
def test_verify_sees_that_guests_miss_onegate(start: Start, version: str, answer: str) -> None:
    one = start(version, edit_config=lambda text: re.sub(r"rewrite .*", "", text))
    assert verify(one, "onegate")["onegate"].startswith(f"GET /vm answers {answer}")


def test_verify_sees_that_nobody_can_log_in(start: Start) -> None:
    one = start("7.4", console_url="")
    guest(one)
    oned(one).one.user.passwd(LOGIN, 0, "another-password")
    told = verify(one)
    assert set(told) == set(CHECKS)
    assert told["oneflow"] == "GET /oneflow/service answers 401: Invalid credentials"
    assert told["web"].startswith("POST /fireedge/api/auth/ answers ")


def test_verify_sees_that_sunstone_has_no_consoles(start: Start) -> None:
    told = verify(start("6.10", console_url="http://localhost:2616"), "web")
    assert told == {"web": "it sends browsers to 'http://localhost:2616' for consoles"}


def test_verify_judges_the_endpoint(start: Start) -> None:
    one = start("7.4")
    for endpoint, told in (
        ("http://localhost:5030", "guests cannot reach http://localhost:5030"),
        (f"http://{FRONTEND_NAME}:{one.ports[80]}", "GET /vm answers 301"),
        ("https://192.0.2.99", "OneGate answers here, but guests get https://192.0.2.99, which"),
    ):
        give_endpoint(one, endpoint)
        assert verify(one, "onegate")["onegate"].startswith(told)


def test_passwords_cannot_be_guessed_at_any_speed(start: Start, client: requests.Session) -> None:
    one = start("7.4")

    def codes(method: str, path: str, number: int, body: str = "") -> list[int]:
        return [
            client.request(method, one.url + path, data=body).status_code for _ in range(number)
        ]

    assert set(codes("GET", "/fireedge/sunstone", 100)) == {200}
    assert 429 not in codes("POST", "/fireedge/api/auth/", 20)
    assert 429 in codes("POST", "/fireedge/api/auth/", 50)
    # Express takes capital letters for small ones.
    assert 429 in codes("POST", "/fireedge/API/Auth", 50)
    # Since 7.2, FireEdge has a login for SAML there, whichever driver the account has.
    assert 429 in codes("POST", "/fireedge/api/auth/acs", 50)
    assert 429 not in codes("POST", "/fireedge/api/auth/logout", 5)
    assert verify(one, "web") == {}, "it waits for its turn"
    assert codes("GET", "/fireedge/api/hostpool/info", 50) == [401] * 50
    # A program with many calls is slowed down, not turned away.
    call = xmlrpc.client.dumps((LOGIN,), "one.system.version")
    assert codes("POST", "/RPC2", 60, call) == [200] * 60


def test_what_fireedge_does_as_serveradmin_needs_the_user_s_own_right(start: Start) -> None:
    one = start("7.4")
    oned(one).one.user.allocate(LOGIN, "ada", "ada-s-own", "core", [1])
    foreign, own = (
        oned(one).one.vm.allocate(login, "CPU=1\nMEMORY=64", True)[1]
        for login in (LOGIN, "ada:ada-s-own")
    )
    of_others = [f"vm/{foreign}/logs", f"vm/{foreign}/guacamole/vnc?download=1", "host/flush/0"]
    # nginx would take the last for another path; Express reads the number before the first sign.
    of_others += ["HOST/Flush/0/", f"vm/{foreign}x/logs", "host/flush/0%2F..%2F..%2Fx"]
    of_ada = [f"vm/{own}/logs", f"vm/{own}/guacamole/ssh"]

    def done(login: str) -> list[str]:
        user, _, password = login.partition(":")
        with requests.Session() as web:
            web.verify = web.trust_env = False
            web.post(f"{one.url}/fireedge/api/auth", json={"user": user, "token": password})
            paths = (*of_others, *of_ada)
            return [path for path in paths if web.post(f"{one.url}/fireedge/api/{path}", "x").ok]

    assert done(LOGIN) == of_others + of_ada
    assert done("ada:ada-s-own") == of_ada
    assert done("ada:wrong") == []


def test_one_machine_with_a_revoked_token_does_not_fail_verify(start: Start) -> None:
    """A ban makes tokens useless, and so can their owner."""
    one = start("7.4")
    first, last = (one.home / f"vms/{guest(one)['X-ONEGATE-VMID']}/token.txt" for _ in range(2))
    last.write_text("")
    assert verify(one, "onegate") == {}
    first.write_text("")
    assert "answers 401" in verify(one, "onegate")["onegate"]
