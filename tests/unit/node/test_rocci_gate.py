"""Which requests reach rOCCI-server, with a real nginx, the gate and the guard's filter."""

from __future__ import annotations

import base64
import contextlib
import subprocess
import tempfile
from pathlib import Path
from types import SimpleNamespace

import pytest
import requests

from b2ct.shared.node.client import Client
from b2ct.shared.node.programs import rocci_gate
from b2ct.verify.checks import test_rocci as checks
from tests.support.ansible.templates import evaluate, load
from tests.support.debs import unpack
from tests.support.doubles.oned import Oned
from tests.support.node.filter_calls import running_filter
from tests.support.node.node_programs import install_program
from tests.support.opennebula.front import free_ports, serving_nginx
from tests.support.verify.clients import HOST, http_server
from tests.support.waiting import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning"),
]
ROLE = Path(__file__).parents[3] / "roles/rocci"
ALICE = ("alice", "secret")
KEYSTONE = "https://keystorm.example.org:5000/"


@pytest.fixture(scope="module")
def nginx_binary(tmp_path_factory):
    return unpack(tmp_path_factory.mktemp("nginx"), "nginx") / "usr/sbin/nginx"


@contextlib.contextmanager
def running_gate(folder, sockets, endpoint):
    program = install_program("rocci_gate", folder / "program", sockets)
    with subprocess.Popen([program, endpoint], umask=0) as gate:
        try:
            until("the gate listens", (folder / "gate").exists, 60)
            yield
        finally:
            gate.terminate()


def nginx_configuration(sockets, **variables):
    """Render the role's nginx configuration, with the sockets replaced by the test's."""
    template = (ROLE / "templates/etc/nginx/conf.d/b2ct-rocci.conf.j2").read_text()
    test_variables = {
        "rocci_names": ["cloud"],
        "rocci_address": "127.0.0.1",
        "rocci_clients": ["127.0.0.1"],
    }
    text = evaluate(
        template.partition("\n")[2], load(ROLE / "defaults/main.yml") | test_variables | variables
    )
    for node_path, test_path in sockets.items():
        text = text.replace(node_path, test_path)
    return text


@pytest.fixture
def site(nginx_binary, request):
    """Run nginx, the gate, the filter, the oned mock and a fake rOCCI-server (``puma``).

    ``ask`` sends a request to nginx. ``reached`` lists the content type and body of each request
    that rOCCI-server received. ``parts`` lets a test stop oned, the gate or puma.
    """
    reached = []

    def record(received):
        body = received.rfile.read(int(received.headers.get("Content-Length", 0)))
        reached.append((received.headers["Content-Type"], body))
        return 200, {}, ""

    with contextlib.ExitStack() as stack:
        # nginx's worker processes can enter this folder, unlike tmp_path.
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        folder.chmod(0o755)
        sockets = {rocci_gate.SOCKET: f"{folder}/gate", rocci_gate.SERVER_SOCKET: f"{folder}/puma"}
        parts = {
            name: stack.enter_context(contextlib.ExitStack()) for name in ("oned", "gate", "puma")
        }
        (folder / "one_auth").write_text("oneadmin:opennebula")
        oned = parts["oned"].enter_context(Oned(folder / "one_auth"))
        admin = Client(oned.endpoint, str(folder / "one_auth"))
        admin.call("one.user.allocate", *ALICE, "core", [1])
        endpoint = f"http://127.0.0.1:{stack.enter_context(running_filter(oned.endpoint))}/RPC2"
        parts["gate"].enter_context(running_gate(folder, sockets, endpoint))
        parts["puma"].enter_context(http_server(record, socket_path=f"{folder}/puma"))
        (folder / "puma").chmod(0o666)
        port = free_ports(11443)[11443]
        text = nginx_configuration(
            sockets,
            rocci_port=port,
            rocci_certificate=str(folder),
            rocci_endpoint=endpoint,
            rocci_keystone=getattr(request, "param", ""),
        )
        stack.enter_context(serving_nginx(nginx_binary, folder, text, port))
        session = stack.enter_context(requests.Session())
        session.verify = session.trust_env = False

        def ask(method="GET", path="/compute/", **options):
            return session.request(method, f"https://127.0.0.1:{port}{path}", **options)

        yield SimpleNamespace(ask=ask, reached=reached, admin=admin, parts=parts, folder=folder)


def auth_token_header(credentials):
    return {"X-Auth-Token": base64.b64encode(credentials).decode()}


def test_invalid_credentials_get_401_and_do_not_reach_rocci(site):
    """A valid token does not excuse a wrong password, and the gate's own path is hidden."""
    invalid = (b"alice:wrong", b"eve:secret", b"alice", b":", b" ", b"alice:\xff", b"alice:a\x01b")
    for headers in ({}, {"X-Auth-Token": "not base64"}, *map(auth_token_header, invalid)):
        for method in ("GET", "HEAD", "POST", "OPTIONS"):
            assert site.ask(method, headers=headers).status_code == 401, (method, headers)
    assert (
        site.ask(auth=("alice", "wrong"), headers=auth_token_header(b"alice:secret")).status_code
        == 401
    )
    assert site.ask(path="/b2ct-gate/login", auth=ALICE).status_code == 404
    assert site.reached == []


def test_valid_basic_auth_and_token_credentials_reach_rocci(site):
    assert site.ask(auth=ALICE).status_code == 200
    # With the trailing newline that ``echo alice:secret | base64`` produces.
    assert site.ask(headers=auth_token_header(b"alice:secret\n")).status_code == 200
    for driver, secret in (("core", "pä<&ß"), ("ldap", "two%20words"), ("x509", "A+/=" * 60)):
        site.admin.call("one.user.allocate", driver, secret, driver, [1])
        assert site.ask(headers=auth_token_header(f"{driver}:{secret}".encode())).status_code == 200


def test_a_disabled_account_is_refused_at_once(site):
    bob = site.admin.call("one.user.allocate", "bob", "secret", "core", [1])
    assert site.ask(auth=("bob", "secret")).status_code == 200
    site.admin.call("one.user.enable", bob, False)
    assert site.ask(auth=("bob", "secret")).status_code == 401


@pytest.mark.parametrize(
    ("site", "challenge"),
    [("", 'Basic realm="OpenNebula"'), (KEYSTONE, f"Keystone uri='{KEYSTONE}'")],
    indirect=["site"],
)
def test_www_authenticate_header_offers_basic_auth_or_keystone(site, challenge):
    assert site.ask().headers["WWW-Authenticate"] == challenge


def test_non_occi_content_types_get_415_and_do_not_reach_rocci(site):
    forms = ("application/x-www-form-urlencoded", "multipart/form-data; boundary=text/plain")
    for content_type in (*forms, "application/xml", "text/plainer", None):
        response = site.ask("POST", auth=ALICE, headers={"Content-Type": content_type}, data="a=b")
        assert response.status_code == 415, content_type
    assert site.ask("POST", auth=ALICE, data=iter([b"chunked"])).status_code == 415
    assert site.reached == []


def test_occi_content_types_reach_rocci_in_normalized_form(site):
    for sent, forwarded in (
        ("text/plain; charset=utf-8", "text/plain"),
        ("text/plain,text/occi", "text/plain"),
        ("text/occi", "text/occi"),
        ("text/occi+plain", "text/occi+plain"),
        ("application/occi+json", "application/occi+json"),
        ("Application/JSON", "application/occi+json"),
    ):
        site.ask("POST", auth=ALICE, headers={"Content-Type": sent}, data="body")
        assert site.reached.pop() == (forwarded, b"body")


@pytest.mark.parametrize("part", ["oned", "gate", "puma"])
def test_health_check_and_logins_fail_if_oned_gate_or_rocci_is_down(site, part):
    """A healthy stack answers ``/health`` with 401."""
    assert site.ask(path="/health").status_code == 401
    assert site.ask("POST", "/health?a=b", auth=ALICE, data={"a": "b"}).status_code == 401
    site.parts[part].close()
    assert site.ask(path="/health").status_code == 502
    assert site.ask(auth=ALICE).status_code >= 500
    assert site.reached == []


def test_verify_check_passes_only_while_the_gate_answers(site, monkeypatch):
    """The gate checks logins for nginx. systemd reports it as running throughout."""
    monkeypatch.setattr(checks, "GATE_SOCKET", f"{site.folder}/gate")
    running_service = SimpleNamespace(is_running=True)
    host = SimpleNamespace(service=lambda _: running_service, check_output=HOST.check_output)
    checks.test_gate_answers(host, {"rocci_enabled": True})
    site.parts["gate"].close()
    with pytest.raises(AssertionError):
        checks.test_gate_answers(host, {"rocci_enabled": True})
