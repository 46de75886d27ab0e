"""Tests of the front-end's reverse proxy with a real nginx.

The nginx package is only unpacked, because an installed nginx would take port 80.
"""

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
from b2ct.shared.node import upload_folder
from b2ct.verify.checks import test_opennebula_frontend as checks
from tests.support.debs import unpack
from tests.support.opennebula.front import (
    FRONTEND_NAME,
    PASSWORD,
    ROOT,
    NginxFrontend,
    free_ports,
    running_nginx_frontend,
)
from tests.support.waiting import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning"),
]
StartFrontend = Callable[..., NginxFrontend]
CHECKS = ("xmlrpc", "web", "oneflow", "onegate")
ADMIN_CREDENTIALS = f"oneadmin:{PASSWORD}"


@pytest.fixture(scope="module")
def nginx(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack(tmp_path_factory.mktemp("nginx"), "nginx") / "usr/sbin/nginx"


@pytest.fixture
def start_frontend(
    nginx: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[StartFrontend]:
    """Provide a function that starts a front-end with one host and points verify at it."""
    with contextlib.ExitStack() as stack:

        def start_version(version: str, **options: Any) -> NginxFrontend:
            frontend = stack.enter_context(
                running_nginx_frontend(nginx, tmp_path, version, **options)
            )
            oned_client(frontend).one.host.allocate(ADMIN_CREDENTIALS, "kvm1", "kvm", "kvm", -1)
            set_onegate_endpoint(frontend, f"https://{FRONTEND_NAME}:{frontend.ports[443]}/onegate")
            monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "fullchain.pem"))
            monkeypatch.setattr(checks, "ONEADMIN_HOME", str(tmp_path))
            monkeypatch.setattr(checks, "ONED_CONF", str(tmp_path / "oned.conf"))
            monkeypatch.setattr(ports, "HTTPS_PORT", frontend.ports[443])
            monkeypatch.setattr(ports, "ONED_PORT", frontend.ports[2633])
            # A fake getent keeps the tests from querying DNS.
            (tmp_path / "getent").write_text("#!/bin/sh\n")
            (tmp_path / "getent").chmod(0o755)
            monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
            return frontend

        yield start_version


@pytest.fixture
def client() -> Iterator[requests.Session]:
    with requests.Session() as session:
        session.verify = session.trust_env = False
        session.headers["Host"] = FRONTEND_NAME
        yield session


def oned_client(frontend: NginxFrontend) -> Any:
    return xmlrpc.client.ServerProxy(frontend.oned.endpoint)


def set_onegate_endpoint(frontend: NginxFrontend, endpoint: str) -> None:
    """Write the ONEGATE_ENDPOINT that guests get into the front-end's oned.conf."""
    text = f'#ONEGATE_ENDPOINT = "http://frontend:5030"\nONEGATE_ENDPOINT = "{endpoint}"\n'
    (frontend.home / "oned.conf").write_text(text)


def start_guest(frontend: NginxFrontend) -> dict[str, str]:
    """Start a VM with a OneGate token, and return the HTTP headers that the VM sends."""
    vm_id = oned_client(frontend).one.vm.allocate(ADMIN_CREDENTIALS, "CPU=1\nMEMORY=64", False)[1]
    until(
        "it runs",
        lambda: (
            "<STATE>3<" in oned_client(frontend).one.vm.info(ADMIN_CREDENTIALS, vm_id, False)[1]
        ),
    )
    (frontend.home / f"vms/{vm_id}").mkdir(parents=True)
    (frontend.home / f"vms/{vm_id}/token.txt").write_text("dG9rZW4=\n")
    return {"X-ONEGATE-TOKEN": "dG9rZW4=", "X-ONEGATE-VMID": str(vm_id)}


def failed_checks(frontend: NginxFrontend, *names: str) -> dict[str, str]:
    """Run the named checks (default: all); return each failure's first line by name."""
    variables = {
        "opennebula_frontend_version": frontend.version,
        "opennebula_frontend_names": [FRONTEND_NAME],
        "opennebula_frontend_address": "127.0.0.1",
    }
    failures = {}
    for name in names or CHECKS:
        try:
            getattr(checks, f"test_{name}")(testinfra.get_host("local://"), variables, None)
        except (AssertionError, pytest.skip.Exception) as error:
            assert PASSWORD not in str(error)
            failures[name] = str(error).splitlines()[0]
    return failures


@pytest.mark.parametrize("version", LINES)
def test_nginx_serves_xmlrpc_web_oneflow_and_onegate_clients(
    start_frontend: StartFrontend, client: requests.Session, version: str
) -> None:
    """The `b2ct verify` checks pass, and a VM reaches OneGate at / and at /onegate.

    Only requests with a OneGate token go to OneGate. Without one, /vm belongs to the web UI.
    """
    frontend = start_frontend(version)
    assert failed_checks(frontend, "onegate", "xmlrpc_is_filtered") == {}
    token_headers = start_guest(frontend)
    assert failed_checks(frontend) == {}
    # The paths used by the onegate CLI, and by curl with an endpoint that has a path.
    for path in ("/vm", "/onegate/vm"):
        assert (
            client.put(frontend.url + path, "READY=YES", headers=token_headers).status_code == 200
        )
    assert (
        client.get(f"{frontend.url}/service", headers=token_headers).text
        == "Empty or invalid SERVICE_ID"
    )
    behind_a_proxy = {**token_headers, "X-Forwarded-Host": FRONTEND_NAME}
    assert client.get(f"{frontend.url}/vm", headers=behind_a_proxy).status_code == 200
    without_token = client.get(f"{frontend.url}/vm")
    if version == "6.10":
        assert without_token.text == "csrftoken", "this is Sunstone's list of machines"
    else:
        assert without_token.status_code == 404


def test_verify_fails_when_nginx_bypasses_xmlrpc_filter(start_frontend: StartFrontend) -> None:
    """nginx is made to send XML-RPC straight to oned (2633) instead of to b2ct's filter (262)."""
    frontend = start_frontend("7.4", edit_config=lambda text: text.replace(":262/", ":2633/"))
    assert (
        "does not send /RPC2 through"
        in failed_checks(frontend, "xmlrpc_is_filtered")["xmlrpc_is_filtered"]
    )


def test_verify_fails_when_sinatra_rejects_host_header(start_frontend: StartFrontend) -> None:
    """OneFlow and OneGate are Sinatra apps, to which nginx must send ``Host: localhost``."""
    frontend = start_frontend(
        "7.2", edit_config=lambda text: text.replace("Host localhost", "Host $host")
    )
    assert failed_checks(frontend) == {
        "oneflow": "GET /oneflow/service answers 403: Host not permitted",
        "onegate": "GET /onegate/vm answers 403: Host not permitted",
    }


@pytest.mark.parametrize(
    ("version", "response"), [("6.10", "401: csrftoken"), ("7.4", "404: 404 Not Found")]
)
def test_verify_fails_when_guest_requests_do_not_reach_onegate(
    start_frontend: StartFrontend, version: str, response: str
) -> None:
    """Without nginx's rewrite rule, a guest's request for /vm ends up at the web UI."""
    frontend = start_frontend(version, edit_config=lambda text: re.sub(r"rewrite .*", "", text))
    assert failed_checks(frontend, "onegate")["onegate"].startswith(f"GET /vm answers {response}")


def test_all_verify_checks_fail_when_oneadmin_password_is_wrong(
    start_frontend: StartFrontend,
) -> None:
    frontend = start_frontend("7.4", console_url="")
    start_guest(frontend)
    oned_client(frontend).one.user.passwd(ADMIN_CREDENTIALS, 0, "another-password")
    failures = failed_checks(frontend)
    assert set(failures) == set(CHECKS)
    assert failures["oneflow"] == "GET /oneflow/service answers 401: Invalid credentials"
    assert failures["web"].startswith("POST /fireedge/api/auth/ answers ")


def test_verify_fails_when_sunstone_console_url_is_localhost(start_frontend: StartFrontend) -> None:
    failures = failed_checks(start_frontend("6.10", console_url="http://localhost:2616"), "web")
    assert failures == {"web": "it sends browsers to 'http://localhost:2616' for consoles"}


def test_verify_fails_when_guests_cannot_use_onegate_endpoint(
    start_frontend: StartFrontend,
) -> None:
    frontend = start_frontend("7.4")
    for endpoint, expected in (
        ("http://localhost:5030", "guests cannot reach http://localhost:5030"),
        (f"http://{FRONTEND_NAME}:{frontend.ports[80]}", "GET /vm answers 301"),
        ("https://192.0.2.99", "OneGate answers here, but guests get https://192.0.2.99, which"),
    ):
        set_onegate_endpoint(frontend, endpoint)
        assert failed_checks(frontend, "onegate")["onegate"].startswith(expected)


def test_nginx_rate_limits_login_requests_but_not_other_traffic(
    start_frontend: StartFrontend, client: requests.Session
) -> None:
    frontend = start_frontend("7.4")

    def status_codes(method: str, path: str, count: int, body: str = "") -> list[int]:
        return [
            client.request(method, frontend.url + path, data=body).status_code for _ in range(count)
        ]

    assert set(status_codes("GET", "/fireedge/sunstone", 100)) == {200}
    assert 429 not in status_codes("POST", "/fireedge/api/auth/", 20)
    assert 429 in status_codes("POST", "/fireedge/api/auth/", 50)
    # Express matches paths case-insensitively.
    assert 429 in status_codes("POST", "/fireedge/API/Auth", 50)
    # Since 7.2, FireEdge has a SAML login at this path, for accounts with any auth driver.
    assert 429 in status_codes("POST", "/fireedge/api/auth/acs", 50)
    assert 429 not in status_codes("POST", "/fireedge/api/auth/logout", 5)
    assert failed_checks(frontend, "web") == {}, "it waits for its turn"
    assert status_codes("GET", "/fireedge/api/hostpool/info", 50) == [401] * 50
    # An XML-RPC client that makes many calls is slowed down, not rejected.
    xmlrpc_call = xmlrpc.client.dumps((ADMIN_CREDENTIALS,), "one.system.version")
    assert status_codes("POST", "/RPC2", 60, xmlrpc_call) == [200] * 60


def test_fireedge_serveradmin_routes_require_users_own_permission(
    start_frontend: StartFrontend,
) -> None:
    """FireEdge serves these routes as serveradmin, so b2ct checks the user's rights first.

    ada may reach only the logs and consoles of her own VM, however the path is spelled.
    """
    frontend = start_frontend("7.4")
    oned_client(frontend).one.user.allocate(ADMIN_CREDENTIALS, "ada", "ada-s-own", "core", [1])
    admin_vm_id, ada_vm_id = (
        oned_client(frontend).one.vm.allocate(login, "CPU=1\nMEMORY=64", True)[1]
        for login in (ADMIN_CREDENTIALS, "ada:ada-s-own")
    )
    admin_only_paths = [
        f"vm/{admin_vm_id}/logs",
        f"vm/{admin_vm_id}/guacamole/vnc?download=1",
        "host/flush/0",
    ]
    # Spellings that Express accepts too. It reads an ID up to the first non-digit, and nginx would
    # normalize the last path to a different one.
    admin_only_paths += ["HOST/Flush/0/", f"vm/{admin_vm_id}x/logs", "host/flush/0%2F..%2F..%2Fx"]
    ada_paths = [f"vm/{ada_vm_id}/logs", f"vm/{ada_vm_id}/guacamole/ssh"]

    def allowed_paths(login: str) -> list[str]:
        user, _, password = login.partition(":")
        with requests.Session() as session:
            session.verify = session.trust_env = False
            session.post(
                f"{frontend.url}/fireedge/api/auth", json={"user": user, "token": password}
            )
            paths = (*admin_only_paths, *ada_paths)
            return [
                path
                for path in paths
                if session.post(f"{frontend.url}/fireedge/api/{path}", "x").ok
            ]

    assert allowed_paths(ADMIN_CREDENTIALS) == admin_only_paths + ada_paths
    assert allowed_paths("ada:ada-s-own") == ada_paths
    assert allowed_paths("ada:wrong") == []


def test_onegate_check_fails_only_when_every_vm_token_is_revoked(
    start_frontend: StartFrontend,
) -> None:
    """A ban invalidates OneGate tokens, and their owner can invalidate them too."""
    frontend = start_frontend("7.4")
    first_token, last_token = (
        frontend.home / f"vms/{start_guest(frontend)['X-ONEGATE-VMID']}/token.txt" for _ in range(2)
    )
    last_token.write_text("")
    assert failed_checks(frontend, "onegate") == {}
    first_token.write_text("")
    assert "answers 401" in failed_checks(frontend, "onegate")["onegate"]


def test_upload_beyond_the_limit_is_refused(
    start_frontend: StartFrontend,
    client: requests.Session,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A sparse file that waits for its import leaves 1000 bytes of the default 50 GiB."""
    frontend = start_frontend("6.10")
    monkeypatch.setattr(upload_folder, "TMPDIR_LINK", tmp_path)
    with (tmp_path / ("a" * 32)).open("wb") as file:
        file.truncate((50 << 30) - 1000)

    def status(path: str, size: int) -> int:
        return client.post(frontend.url + path, files={"files": bytes(size)}).status_code

    assert status("/fireedge/api/image/upload", 10) not in (403, 500)
    assert status("/fireedge/api/image/upload", 1000) == 403
    assert status("/upload_chunk", 10) == 403


@pytest.mark.parametrize(
    ("version", "path"),
    [("7.4", "/fireedge/guacamole"), ("6.10", "/guac"), ("6.10", "/favicon.ico")],
)
@pytest.mark.parametrize("service_is_up", [True, False])
def test_tokens_in_addresses_reach_no_log(
    start_frontend: StartFrontend,
    client: requests.Session,
    capfd: pytest.CaptureFixture[str],
    version: str,
    path: str,
    service_is_up: bool,
) -> None:
    """Consoles send a token in the query, and before 7.2 FireEdge's sessions do, too."""

    def without_services(config: str) -> str:
        return re.sub(r"//127.0.0.1:(2616|9869);", "//unix:/nonexistent:;", config)

    frontend = start_frontend(version, edit_config=str if service_is_up else without_services)
    address = f"{frontend.url}{path}?token=sesame"
    plain_address = f"http://127.0.0.1:{frontend.ports[80]}{path}?token=sesame"

    redirect = client.get(plain_address, allow_redirects=False)
    response = client.get(address, headers={"Referer": address})

    assert redirect.status_code == 301
    assert (response.status_code != 502) == service_is_up
    access_log = frontend.home / "access.log"
    until("nginx logs both requests", lambda: access_log.read_text().count(f"GET {path}") == 2)
    logs = [file.read_text() for file in frontend.home.glob("*.log")]
    assert "sesame" not in "".join(logs) + capfd.readouterr().err


def test_sunstone_gets_no_token_of_a_console(
    start_frontend: StartFrontend, client: requests.Session
) -> None:
    """Sunstone logs each query. Its console pages read theirs in the browser."""
    echo = f"localhost:{free_ports(9869)[9869]}"

    def with_echo(config: str) -> str:
        server = f"server {{ listen {echo}; return 200 $request_uri; }}\n"
        return server + config.replace("//127.0.0.1:9869;", f"//{echo};")

    frontend = start_frontend("6.10", edit_config=with_echo)

    for page in ("/guac", "/spice", "/vnc"):
        assert client.get(f"{frontend.url}{page}?socket=sesame").text == page
    assert client.get(f"{frontend.url}/vm?pool_filter=-2").text == "/vm?pool_filter=-2"


def test_no_log_is_outside_the_folder_of_logs() -> None:
    """When its logs are rotated, nginx gives each to its workers' account, even /dev/null."""
    templates = (ROOT / "roles").glob("*/templates/etc/nginx/**/*.j2")
    configuration = "".join(template.read_text() for template in templates)
    logs = re.findall(r"(?:access|error)_log (/[^\s;]+)", configuration)
    assert {Path(log).parent for log in logs} == {Path("/var/log/nginx")}
