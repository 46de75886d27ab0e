"""Checks of the role ``opennebula_frontend``: a cloud that answers, and only behind TLS."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.model import ports
from b2ct.model.lines import line_of
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.operate.frontend import is_active
from b2ct.verify.job import Job

GROUPS = ("control",)
UNITS = ("opennebula", "opennebula-flow", "opennebula-gate", "opennebula-fireedge", "nginx")

#: The service that executes the hooks. It reads the password of oneadmin only when it starts.
HOOKS = "opennebula-hem"
#: Ports that only nginx and services of this machine may reach.
INNER = {
    ports.ONED_PORT: "oned",
    ports.ONED_GRPC_PORT: "oned (gRPC)",
    ports.ONEFLOW_PORT: "OneFlow",
    ports.ONEGATE_PORT: "OneGate",
    ports.FIREEDGE_PORT: "FireEdge",
    ports.GUACD_PORT: "guacd",
}
INNER_CLASSIC = {ports.SUNSTONE_PORT: "Sunstone"}

#: Asks the front over TLS, as a client that trusts what the system trusts. Prints status and body.
ASK = r"""
import http.client, socket, ssl, sys
name, method, path, body = sys.argv[1:5]
context = ssl.create_default_context()
connection = http.client.HTTPSConnection(name, 443, timeout=20, context=context)
here = ("127.0.0.1", 443)
connection._create_connection = lambda where, *rest: socket.create_connection(here, 20)
connection.request(method, path, body=body or None, headers={"Content-Type": "text/xml"})
answer = connection.getresponse()
print(answer.status, answer.getheader("Strict-Transport-Security") or "-")
print(answer.read(4000).decode(errors="replace"))
"""
VERSION = (
    '<?xml version="1.0"?><methodCall><methodName>one.system.version</methodName><params><param>'
    "<value><string>nobody:wrong</string></value></param></params></methodCall>"
)


@pytest.fixture
def units(variables: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the units of the release line."""
    return line_of(str(variables["opennebula_frontend_version"])).units


@pytest.fixture
def active(host: Host, variables: Mapping[str, Any]) -> None:
    """Skip the check on a standby front-end."""
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")


def _ask(host: Host, variables: Mapping[str, Any], method: str, path: str, body: str = "") -> str:
    names = variables["opennebula_frontend_names"]
    name = names[0] if names else "localhost"
    done = host.run("python3 -c %s %s %s %s %s", ASK, name, method, path, body)
    assert done.rc == 0, f"https://{name}{path} gives no answer: {done.stderr.strip()[-200:]}"
    return str(done.stdout)


def test_services(host: Host, variables: Mapping[str, Any], units: tuple[str, ...]) -> None:
    """OpenNebula's services run on the active front-end, and on no other"""
    runs = is_active(host.check_output, variables)
    enabled = runs and not variables["opennebula_frontend_failover_address"]
    for unit in units:
        service = host.service(unit)
        assert service.is_running == runs, (
            f"{unit} is stopped; see journalctl -u {unit}"
            if runs
            else f"{unit} runs on a standby front-end: two oned damage the database"
        )
        assert service.is_enabled == enabled, (
            f"{unit} is not {'enabled' if enabled else 'disabled'}"
        )


def test_finished_workers(host: Host, variables: Mapping[str, Any], active: None) -> None:
    """Workers that have finished are removed"""
    if not variables["opennebula_frontend_workers"]:
        pytest.skip("the site has no workers")
    timer = "b2ct-finished-workers.timer"
    assert host.service(timer).is_running, f"{timer} is stopped; run: systemctl start {timer}"
    failed = host.run("systemctl is-failed b2ct-finished-workers.service").rc == 0
    assert not failed, "they could not be removed; see journalctl -t b2ct-finished-workers"


def test_hooks(host: Host, variables: Mapping[str, Any], active: None) -> None:
    """OpenNebula's hooks are executed"""
    pid = host.check_output(f"systemctl show --property=MainPID --value {HOOKS}").strip()
    assert pid != "0", f"{HOOKS} is stopped; run: systemctl start {HOOKS}"
    times = host.check_output(
        f"date +%s; ps -o etimes= -p {pid}; stat -c %Y {ONEADMIN_HOME}/.one/one_auth"
    )
    now, runs_s, password = map(int, times.split())
    assert now - runs_s >= password - 1, (
        f"{HOOKS} still uses an old password of oneadmin; run: systemctl restart {HOOKS}"
    )


def test_inner_ports(host: Host, variables: Mapping[str, Any]) -> None:
    """OpenNebula's services are reachable from outside only through nginx"""
    inner = {**INNER, **INNER_CLASSIC}
    found = host.check_output("ss --no-header --listening --tcp --numeric")
    open_ = [
        f"{what} on port {port}"
        for port, what in inner.items()
        if re.search(rf"(?m)\s(?:0\.0\.0\.0|\*|\[::\]):{port}\s", found)
    ]
    assert not open_, f"reachable from everywhere: {', '.join(open_)}; run the stage opennebula"


def test_xmlrpc(host: Host, variables: Mapping[str, Any], active: None) -> None:
    """XML-RPC answers over TLS, and refuses a wrong password"""
    answer = _ask(host, variables, "POST", "/RPC2", VERSION)
    status, _, rest = answer.partition(" ")
    assert status == "200", f"/RPC2 answers {status}; is oned running?"
    assert "<methodResponse>" in rest, "what answers at /RPC2 does not speak XML-RPC"
    assert "<boolean>0</boolean>" in rest, "oned accepts a wrong password"


def test_web(host: Host, variables: Mapping[str, Any], active: None) -> None:
    """The web front-end answers over TLS, with Strict-Transport-Security"""
    for path in ("/fireedge/sunstone", "/oneflow/", "/onegate/"):
        status, _, hsts = _ask(host, variables, "GET", path).partition("\n")[0].partition(" ")
        assert int(status) < 500, f"{path} answers {status}; see journalctl -u nginx"
        assert hsts.startswith("max-age="), f"{path} has no Strict-Transport-Security"


def test_plain_http_is_sent_to_tls(host: Host, variables: Mapping[str, Any]) -> None:
    """Plain HTTP is only redirected to HTTPS"""
    script = (
        "import http.client; c = http.client.HTTPConnection('127.0.0.1', 80, timeout=20);"
        " c.request('POST', '/RPC2', body='x', headers={'Host': 'front'}); r = c.getresponse();"
        " print(r.status, r.getheader('Location'))"
    )
    done = host.run("python3 -c %s", script)
    assert done.rc == 0, f"port 80 gives no answer: {done.stderr.strip()[-200:]}"
    assert done.stdout.strip() == "301 https://front/RPC2", done.stdout


def test_secrets_are_private(host: Host, variables: Mapping[str, Any], job: Job) -> None:
    """Passwords of OpenNebula are readable by oneadmin and root only"""
    assert host.file("/etc/one/oned.conf").mode & 0o007 == 0
    moving = [str(volume.mount) for volume in job.site.ha.volumes.values()] if job.site.ha else []
    if ONEADMIN_HOME in moving and not is_active(host.check_output, variables):
        pytest.skip(f"{ONEADMIN_HOME} is mounted on the active front-end")
    auth = host.file(f"{ONEADMIN_HOME}/.one/one_auth")
    assert (auth.user, auth.mode) == ("oneadmin", 0o600)
    assert host.file(f"{ONEADMIN_HOME}/.ssh/id_rsa").mode == 0o600
    found = host.run(
        f"find {ONEADMIN_HOME}/.one /etc/one -type f -name '*auth*' -perm /0007 -print"
    )
    listed = [
        line
        for line in found.stdout.split()
        if host.run("grep -q : %s", line).rc == 0 and not line.endswith((".conf", ".rb"))
    ]
    assert not listed, f"readable by everyone: {', '.join(listed)}"


def test_repository_is_verified(host: Host) -> None:
    """OpenNebula's packages come from a repository with verified signatures"""
    debian = host.file("/etc/apt/sources.list.d/opennebula.sources")
    el = host.file("/etc/yum.repos.d/opennebula.repo")
    if debian.exists:
        text = debian.content_string
        assert re.search(r"(?m)^Signed-By: /\S+$", text), f"{debian.path}: no key of its own"
        assert re.search(r"(?m)^URIs: https://", text), f"{debian.path}: no TLS"
        assert "Trusted:" not in text, f"{debian.path}: not verified"
    elif el.exists:
        text = el.content_string
        for line in ("gpgcheck=1", "repo_gpgcheck=1", "sslverify=1"):
            assert f"\n{line}\n" in text, f"{el.path}: {line} is missing"
        assert re.search(r"(?m)^baseurl=https://", text), f"{el.path}: no TLS"
    else:
        pytest.skip("the repository is set up by other means")
