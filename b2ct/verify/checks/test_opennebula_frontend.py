"""Checks of the role ``opennebula_frontend``: OpenNebula answers, and only over TLS."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any
from urllib.parse import urlsplit

import pytest
from testinfra.host import Host

from b2ct.check.report import short_list
from b2ct.data import role_program
from b2ct.model import Role, ports
from b2ct.model.opennebula.lines import line_of
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.opennebula.frontend import is_active
from b2ct.shared.node.client import DEFAULT_ENDPOINT
from b2ct.shared.node.serveradmin import DRIVER, GUARD_ENDPOINT, RELAYED_ENDPOINT
from b2ct.shared.node.user_text import printable
from b2ct.verify import clients
from b2ct.verify.job import Job
from b2ct.verify.plain import has_site
from b2ct.verify.sockets import Listener, listeners, open_to_users, without_consoles

GROUPS = ("control",)
UNITS = (
    "opennebula",
    "opennebula-flow",
    "opennebula-gate",
    "opennebula-fireedge",
    "nginx",
    "b2ct-guard",
)

#: The service that executes the hooks. It reads the password of oneadmin only when it starts.
HOOK_UNIT = "opennebula-hem"
#: Ports that only nginx and local services may reach.
INTERNAL_PORTS = {
    ports.ONED_PORT: "oned",
    ports.ONED_GRPC_PORT: "oned (gRPC)",
    ports.ONEFLOW_PORT: "OneFlow",
    ports.ONEGATE_PORT: "OneGate",
    ports.FIREEDGE_PORT: "FireEdge",
    ports.GUACD_PORT: "guacd",
}
CLASSIC_INTERNAL_PORTS = {ports.SUNSTONE_PORT: "Sunstone"}
#: OpenNebula's sockets that any local account may reach. oned's port redirects to the API filter.
USER_REACHABLE_PORTS = {("opennebula", ports.ONED_PORT), ("opennebula-flow", ports.ONEFLOW_PORT)}
#: These pass on a guest's values, so the guard must never take their calls for an admin's.
RELAYING_UNITS = ("opennebula-flow", "opennebula-gate")
#: The packages start these units together with the main units of a release line.
HELPER_UNITS = (HOOK_UNIT, "opennebula-guacd", "opennebula-ssh-agent", "opennebula-novnc")
#: The other services that b2ct sets up, except nginx, which is open to everybody.
OTHER_UNITS = re.compile(r"b2ct-.*|mariadb|squid|rocci|prometheus.*|slurm.*|munge|.*nrpe.*")
#: TCP ports of OTHER_UNITS, besides those in variables. Each has its own login or access list.
OTHER_PORTS = {
    *(ports.FILTER_PORT, ports.GUARD_PORT, ports.EC2_PORT, ports.MARIADB_PORT, *ports.GALERA_PORTS),
    *(ports.SLURMCTLD_PORT, ports.KEEPALIVE_PORT, ports.TUNNEL_ECHO_PORT),
    *range(ports.FIRST_CACHE_RELAY_PORT, ports.FIRST_CACHE_RELAY_PORT + 10),
    *(6819, 9090, 9093),  # slurmdbd, Prometheus and Alertmanager
}

GUARD_PROGRAM = "/usr/local/sbin/b2ct-guard"
GUEST_AGENT_CONF = f"{ONEADMIN_HOME}/remotes/etc/im/kvm-probes.d/guestagent.conf"
ONED_CONF = "/etc/one/oned.conf"
#: The socket of opennebula-ssh-agent, which oned passes to its drivers.
SSH_AGENT_SOCKET = "/var/run/one/ssh-agent.sock"
#: Hypervisors that log in to the front-end at once. From ten on, sshd drops some (MaxStartups).
MAX_PARALLEL_LOGINS = 8


@pytest.fixture
def units(variables: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the systemd units of the front-end's OpenNebula release line."""
    return line_of(str(variables["opennebula_frontend_version"])).units


@pytest.fixture(scope="module")
def active(host: Host, variables: Mapping[str, Any]) -> None:
    """Skip the check on a standby front-end."""
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")


def _run_client(host: Host, program: str, url: str, address: str, *extra_arguments: str) -> None:
    """Run a test client on the host against ``url``, connecting to ``address``.

    ``program`` is one of :mod:`b2ct.verify.clients`. If it fails, the check fails. Anything that it
    prints is a reason to skip the check.
    """
    if reason := clients.run(host, program, url, address, ONEADMIN_HOME, *extra_arguments):
        pytest.skip(reason)


def _run_client_by_name(host: Host, variables: Mapping[str, Any], program: str) -> None:
    """Run a client against 127.0.0.1 under the public name, which need not resolve here."""
    name = next(iter(variables["opennebula_frontend_names"]), "localhost")
    _run_client(host, program, f"https://{name}:{ports.HTTPS_PORT}", "127.0.0.1")


def _oned_setting(host: Host, name: str) -> str:
    """Return one value from oned.conf, or "" if it is not set.

    The value is extracted on the node, because the file also holds a password.
    """
    script = rf's/^[[:space:]]*{name}[[:space:]]*=[[:space:]]*"?([^"[:space:]]*).*/\1/p'
    return str(host.check_output("sed -nE %s %s", script, ONED_CONF)).partition("\n")[0]


@pytest.mark.usefixtures("active")
def test_drivers(host: Host, variables: Mapping[str, Any], warn: Callable[[str], None]) -> None:
    """The HA pair's drivers are those of the installed OpenNebula"""
    if not variables["opennebula_frontend_failover_address"]:
        pytest.skip("this front-end is not in an HA pair")
    script = role_program("opennebula_frontend", "drivers.sh")
    differences = host.check_output("sh -c %s drivers.sh check", script).splitlines()
    remedy = "run b2ct deploy, or see docs/guides/repair-the-ha-pair.md, Missing drivers"
    releases = [line for line in differences if line.startswith("release")]
    assert not releases, f"they are of {releases[0]}; {remedy}"
    missing = [line for line in differences if line.startswith("missing")]
    assert not missing, f"{short_list(missing)}; {remedy}"
    if differences:
        warn(f"an upgrade will overwrite edited drivers: {short_list(differences)}")


def test_services(host: Host, variables: Mapping[str, Any], units: tuple[str, ...]) -> None:
    """OpenNebula's services run on the active front-end, and on no other"""
    should_run = is_active(host.check_output, variables)
    should_be_enabled = should_run and not variables["opennebula_frontend_failover_address"]
    for unit in units:
        service = host.service(unit)
        assert service.is_running == should_run, (
            f"{unit} is stopped; see journalctl -u {unit}"
            if should_run
            else f"{unit} runs on a standby front-end: two oned damage the database"
        )
        assert service.is_enabled == should_be_enabled, (
            f"{unit} is not {'enabled' if should_be_enabled else 'disabled'}"
        )


def test_finished_workers(host: Host, variables: Mapping[str, Any], active: None) -> None:
    """Workers that have finished are removed"""
    if not variables["opennebula_frontend_workers"]:
        pytest.skip("the site has no workers")
    timer = "b2ct-finished-workers.timer"
    assert host.service(timer).is_running, f"{timer} is stopped; run: systemctl start {timer}"
    failed = host.run("systemctl is-failed b2ct-finished-workers.service").rc == 0
    assert not failed, "they could not be removed; see journalctl -t b2ct-finished-workers"


def test_host_recovery(host: Host, variables: Mapping[str, Any], active: None) -> None:
    """The front-end looks for failed and rebooted hosts"""
    kinds = ("fenced", "cluster", "lvm")
    if not any(variables[f"opennebula_frontend_{kind}_hosts"] for kind in kinds):
        pytest.skip("no hypervisor has fencing")
    timer = "b2ct-host-recovery.timer"
    assert host.service(timer).is_running, f"{timer} is stopped; run b2ct deploy"
    ping = host.run("runuser -u oneadmin -- ping -c1 -W3 127.0.0.1")
    assert ping.rc in (0, 1), "oneadmin cannot use ping, so no host is fenced; run b2ct deploy"


def test_dispatcher(host: Host, variables: Mapping[str, Any], active: None) -> None:
    """Workers on hold are handed to the scheduler"""
    if not variables["opennebula_frontend_paced_workers"]:
        pytest.skip("the site has few workers, and none is opportunistic")
    state = host.check_output("systemctl show --property=SubState --value b2ct-dispatcher")
    assert state == "running", "b2ct-dispatcher does not run; see journalctl -u b2ct-dispatcher"


def test_hooks(host: Host, variables: Mapping[str, Any], active: None) -> None:
    """OpenNebula's hooks are executed"""
    pid = host.check_output(f"systemctl show --property=MainPID --value {HOOK_UNIT}").strip()
    assert pid != "0", f"{HOOK_UNIT} is stopped; run: systemctl start opennebula {HOOK_UNIT}"
    # Run ps before date, so that a delay between the two cannot make the service look older.
    times = host.check_output(
        f"ps -o etimes= -p {pid}; date +%s; stat -c %Y {ONEADMIN_HOME}/.one/one_auth"
    )
    uptime_s, now, password_mtime = map(int, times.split())
    assert now - uptime_s >= password_mtime - 1, (
        f"{HOOK_UNIT} still uses an old password of oneadmin; run: systemctl restart {HOOK_UNIT}"
    )


def test_inner_ports(host: Host, variables: Mapping[str, Any]) -> None:
    """OpenNebula's services are reachable from outside only through nginx"""
    internal_ports = {**INTERNAL_PORTS, **CLASSIC_INTERNAL_PORTS}
    sockets = host.check_output("ss --no-header --listening --tcp --numeric")
    exposed = [
        f"{service} on port {port}"
        for port, service in internal_ports.items()
        if re.search(rf"\s(?!127\.|\[::1\]|\[::ffff:127\.)\S+:{port}\s", sockets)
    ]
    assert not exposed, f"reachable without nginx: {', '.join(exposed)}; run the stage opennebula"


def test_xmlrpc(host: Host, variables: Mapping[str, Any], active: None) -> None:
    """XML-RPC over TLS lists the hosts for oneadmin, and refuses a wrong password"""
    _run_client_by_name(host, variables, clients.XMLRPC)


def test_web(host: Host, variables: Mapping[str, Any], active: None) -> None:
    """oneadmin logs in to the web interface over TLS, and sees the hosts"""
    _run_client_by_name(host, variables, clients.FIREEDGE)
    if line_of(str(variables["opennebula_frontend_version"])).ruby_sunstone:
        _run_client_by_name(host, variables, clients.SUNSTONE)


def test_oneflow(host: Host, variables: Mapping[str, Any], active: None) -> None:
    """OneFlow lists the services for oneadmin over TLS"""
    _run_client_by_name(host, variables, clients.ONEFLOW)


def test_onegate(host: Host, variables: Mapping[str, Any], active: None) -> None:
    """OneGate answers at the endpoint that guests get"""
    endpoint = _oned_setting(host, "ONEGATE_ENDPOINT")
    assert endpoint, f"{ONED_CONF} has no ONEGATE_ENDPOINT; run the stage opennebula"
    name = urlsplit(endpoint).hostname or ""
    assert name not in ("", "localhost", "127.0.0.1", "::1"), f"guests cannot reach {endpoint}"
    names = variables["opennebula_frontend_names"]
    own_address = variables["opennebula_frontend_address"] or "127.0.0.1"
    oned_url = f"http://127.0.0.1:{ports.ONED_PORT}/RPC2"
    if name not in names:
        _run_client(
            host, clients.ONEGATE, f"https://localhost:{ports.HTTPS_PORT}", own_address, oned_url
        )
        pytest.skip(f"OneGate answers here, but guests get {endpoint}, which is another host")
    is_address = re.fullmatch(r"[\d.]+|.*:.*", name)
    _run_client(host, clients.ONEGATE, endpoint, name if is_address else own_address, oned_url)
    if not is_address and host.run("getent ahosts %s", name).rc != 0:
        pytest.skip(f"OneGate answers, but guests need {name} in the DNS")


def _unguarded_drivers(drivers: Iterable[str], variables: Mapping[str, Any]) -> list[str]:
    """Return a problem for each ``server*`` auth driver that the site does not allow.

    Such a driver lets an account act for other users. Only b2ct's own driver and those of
    ``opennebula.server_accounts`` are allowed.
    """
    allowed = {DRIVER, *variables["opennebula_frontend_server_accounts"].values()}
    return [
        f"oned has the driver {name}"
        for name in drivers
        if name.startswith("server") and name not in allowed
    ]


def test_guard_is_set_up(host: Host, variables: Mapping[str, Any]) -> None:
    """Each front-end has the guard, so that a standby takes over with it"""
    problems = _unguarded_drivers(_oned_setting(host, "AUTHN").split(","), variables)
    if _oned_setting(host, "SESSION_EXPIRATION_TIME") != "0":
        problems.append("SESSION_EXPIRATION_TIME is not 0")
    if not host.service("b2ct-guard.socket").is_running:
        problems.append("b2ct-guard.socket is stopped")
    assert not problems, f"{'; '.join(problems)}; run the stage opennebula"


@pytest.fixture(scope="module")
def guard(host: Host, active: None) -> dict[str, Any]:
    """Return the self-test report of b2ct-guard, the API filter in front of oned."""
    result = host.run(f"cd / && runuser -u oneadmin -- {GUARD_PROGRAM} check")
    assert result.rc == 0, f"{printable(result.stderr.strip())}; run the stage opennebula"
    return dict(json.loads(result.stdout))


def test_guard(host: Host, variables: Mapping[str, Any], guard: Mapping[str, Any]) -> None:
    """A token of the web services is worth only the rights of its user"""
    problems = guard["problems"] + _unguarded_drivers(guard["drivers"], variables)
    environment = host.check_output("systemctl show --property=Environment opennebula-fireedge")
    if "ONE_AUTH=/etc/b2ct/no-login" not in environment:
        problems.append("the programs that FireEdge starts are oneadmin")
    assert not problems, f"{'; '.join(problems)}; run the stage opennebula"


def test_xmlrpc_is_filtered(host: Host, variables: Mapping[str, Any], active: None) -> None:
    """XML-RPC over TLS passes the filter"""
    _run_client_by_name(host, variables, clients.FILTERED)


def test_local_routes_are_filtered(host: Host, variables: Mapping[str, Any], active: None) -> None:
    """The web services, EC2, rOCCI and the node's users reach oned only through the filter"""
    # EC2 and rOCCI run neither as root nor as oneadmin, so test their routes as ``nobody``.
    routes = {"the node's users": DEFAULT_ENDPOINT, "the guard": GUARD_ENDPOINT}
    if variables.get("ec2_users"):
        routes["EC2"] = variables["ec2_endpoint"]
    if variables.get("rocci_enabled"):
        routes["rOCCI"] = variables["rocci_endpoint"]
    problems = []
    for name, endpoint in routes.items():
        result = host.run(f"cd / && runuser -u nobody -- {GUARD_PROGRAM} route %s", endpoint)
        if fault := (result.stdout + result.stderr).strip():
            problems.append(f"{name}: {printable(fault, 200)}")
    for service in line_of(str(variables["opennebula_frontend_version"])).services:
        lines = host.run("grep -E '^:?one_xmlrpc *:' %s", f"/etc/one/{service.file}").stdout
        expected = RELAYED_ENDPOINT if service.unit in RELAYING_UNITS else GUARD_ENDPOINT
        if expected not in lines.strip().rpartition("\n")[2]:
            problems.append(f"{service.unit}: its one_xmlrpc is not the guard")
    assert not problems, f"{'; '.join(problems)}; run the stage opennebula"


def test_local_ports(
    host: Host, variables: Mapping[str, Any], units: tuple[str, ...], warn: Callable[[str], None]
) -> None:
    """An unprivileged account of the node reaches only the sockets on the allow list"""
    # Check the rules directly, because a standby has no sockets to connect to.
    loaded = host.run("nft list table inet b2ct_local && nft list table ip b2ct_local").rc == 0
    assert loaded, "the rules of b2ct-local-ports are not loaded; run the stage opennebula"
    known_ports = OTHER_PORTS | {
        int(value)
        for name, value in variables.items()
        if name.endswith("_port") and str(value).isdecimal()
    }
    internal = []
    unknown = []
    for listener in without_consoles(listeners(host)):
        if listener.unit in (*units, *HELPER_UNITS) or listener.port == ports.RESTORE_PORT:
            if (listener.unit, listener.port) not in USER_REACHABLE_PORTS:
                internal.append(listener)
        elif (
            OTHER_UNITS.fullmatch(listener.unit)
            and listener.protocol == "tcp"
            and listener.port not in known_ports
        ):
            unknown.append(listener)
    open_sockets = open_to_users(host, [*unknown, *internal])

    def list_open(sockets: list[Listener]) -> str:
        return ", ".join(sorted({str(socket) for socket in sockets if socket in open_sockets}))

    if reachable := list_open(unknown):
        warn(f"every account reaches {reachable}, which b2ct does not know")
    reachable = list_open(internal)
    assert not reachable, (
        f"every account reaches {reachable}; see docs/reference/opennebula.md, Local accounts"
    )


@pytest.mark.usefixtures("advice")
def test_objects_are_untampered(host: Host, active: None, warn: Callable[[str], None]) -> None:
    """No user's object has what the filter would refuse"""
    result = host.run(f"cd / && runuser -u oneadmin -- {GUARD_PROGRAM} scan")
    assert result.rc == 0, f"{printable(result.stderr.strip())}; run the stage opennebula"
    if suspects := result.stdout.splitlines():
        warn(
            f"{len(suspects)} suspect: {printable('; '.join(suspects[:10]), 2000)};"
            " see docs/reference/api-filter.md, Existing objects"
        )


def test_guest_agent_probes(host: Host, active: None, warn: Callable[[str], None]) -> None:
    """oned does not store what guest agents report"""
    if host.run("grep -Eiqs '^:enabled: *(true|yes|on)' %s", GUEST_AGENT_CONF).rc == 0:
        warn(f"guests' answers bypass the filter; set :enabled: false in {GUEST_AGENT_CONF}")


def test_server_accounts(variables: Mapping[str, Any], guard: Mapping[str, Any]) -> None:
    """Only the accounts of opennebula.server_accounts are meant to act for others"""
    allowed_accounts = variables["opennebula_frontend_server_accounts"]
    unlisted_accounts = [
        f"{name} ({kind})"
        for name, kind in guard["servers"].items()
        if allowed_accounts.get(name) != kind
    ]
    assert not unlisted_accounts, (
        f"not named there: {', '.join(unlisted_accounts[:20])}; disable each, or name it:"
        " see docs/guides/upgrade-b2ct.md, A portal's account"
    )
    if names := guard["without_web"]:
        pytest.skip(f"none, but these names cannot log in to the web services: {names[:20]}")


def _real_hypervisors(job: Job) -> list[str]:
    """Return the names of the hypervisors, except those with the dummy driver.

    A plain inventory has no site.yml that names the drivers, so all its hypervisors count.
    """
    if not has_site(job.site):
        return list(job.fleet.groups["hypervisor"])
    simulated = {
        name
        for name, host_settings in job.site.opennebula.hosts.items()
        if host_settings.drivers == "dummy"
    }
    return [name for name in job.site.with_role(Role.HYPERVISOR) if name not in simulated]


def test_drivers_log_in(host: Host, job: Job, active: None) -> None:
    """oneadmin logs in over ssh to the front-end, to each hypervisor, and from there on"""
    hypervisors = _real_hypervisors(job)
    frontend = _oned_setting(host, "HOSTNAME") or host.check_output("hostname --fqdn")
    # Keep the batches equal in size: a hypervisor alone in its batch would log in to no peer.
    lines = []
    batch_count = math.ceil(len(hypervisors) / MAX_PARALLEL_LOGINS) or 1
    for batch_index in range(batch_count):
        batch = hypervisors[batch_index::batch_count]
        argv = (
            f"SSH_AUTH_SOCK={SSH_AGENT_SOCKET}",
            "sh",
            "-c",
            clients.TRANSFER,
            "sh",
            frontend,
            *batch,
        )
        output = host.check_output("runuser -u oneadmin -- env" + " %s" * len(argv), *argv)
        lines += output.splitlines()
    failures = "\n".join(dict.fromkeys(lines))
    assert not failures, (
        f"images cannot be copied; run the stage opennebula on all nodes\n{failures}"
    )


def test_plain_http_is_sent_to_tls(host: Host, variables: Mapping[str, Any]) -> None:
    """Plain HTTP is only redirected to HTTPS"""
    result = host.run("python3 -c %s 80 POST front /RPC2 x", clients.PLAIN_HTTP)
    assert result.rc == 0, f"port 80 gives no answer: {result.stderr.strip()[-200:]}"
    assert result.stdout.strip() == "301 https://front/RPC2", result.stdout


def test_secrets_are_private(host: Host, variables: Mapping[str, Any]) -> None:
    """Passwords of OpenNebula are readable by oneadmin and root only"""
    assert host.file(ONED_CONF).mode & 0o007 == 0
    drbd_mounts = [volume.get("mount") for volume in variables["drbd_resources"]]
    if ONEADMIN_HOME in drbd_mounts and not is_active(host.check_output, variables):
        pytest.skip(f"{ONEADMIN_HOME} is mounted on the active front-end")
    auth = host.file(f"{ONEADMIN_HOME}/.one/one_auth")
    assert (auth.user, auth.mode) == ("oneadmin", 0o600)
    assert host.file(f"{ONEADMIN_HOME}/.ssh/id_rsa").mode == 0o600
    result = host.run(
        f"find {ONEADMIN_HOME}/.one /etc/one -type f -name '*auth*' -perm /0007 -print"
    )
    exposed_files = [
        path
        for path in result.stdout.split()
        if host.run("grep -q : %s", path).rc == 0 and not path.endswith((".conf", ".rb"))
    ]
    assert not exposed_files, f"readable by everyone: {', '.join(exposed_files)}"


def test_repository_is_verified(host: Host) -> None:
    """OpenNebula's packages come from a repository with verified signatures"""
    apt_source = host.file("/etc/apt/sources.list.d/opennebula.sources")
    dnf_repo = host.file("/etc/yum.repos.d/opennebula.repo")
    if apt_source.exists:
        text = apt_source.content_string
        assert re.search(r"(?m)^Signed-By: /\S+$", text), f"{apt_source.path}: no key of its own"
        assert re.search(r"(?m)^URIs: https://", text), f"{apt_source.path}: no TLS"
        assert "Trusted:" not in text, f"{apt_source.path}: not verified"
    elif dnf_repo.exists:
        text = dnf_repo.content_string
        for line in ("gpgcheck=1", "repo_gpgcheck=1", "sslverify=1"):
            assert f"\n{line}\n" in text, f"{dnf_repo.path}: {line} is missing"
        assert re.search(r"(?m)^baseurl=https://", text), f"{dnf_repo.path}: no TLS"
    else:
        pytest.skip("the repository is set up by other means")


def test_proxy(host: Host, variables: Mapping[str, Any]) -> None:
    """oned has the site's proxy"""
    proxy = variables.get("opennebula_frontend_proxy")
    if not proxy:
        pytest.skip("the site has no proxy")
    environment = host.run("systemctl show --property=Environment --value opennebula").stdout
    assert f"https_proxy={proxy}" in environment, "it has not: run the stage opennebula again"
