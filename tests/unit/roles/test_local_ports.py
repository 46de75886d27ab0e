"""Tests of which local accounts and which other nodes can reach OpenNebula's internal ports."""

from __future__ import annotations

import contextlib
import json
import re
import socket
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from b2ct.inventory.roles.opennebula import ports
from b2ct.load import load_site
from b2ct.shared.node.programs.guard.port_probe import is_reachable
from b2ct.shared.node.serveradmin import FILTER_ENDPOINT, RESTORE_ENDPOINT
from b2ct.verify.checks import test_opennebula_frontend as checks
from tests.support.ansible.templates import evaluate
from tests.support.sites.cloud_sites import write_site

ROOT = Path(__file__).parents[3]
CGROUP_OUTPUT = """\
/proc/7/cgroup:1:name=systemd:/system.slice/opennebula.service
/proc/8/cgroup:0::/system.slice/opennebula-ssh-agent.service
"""
SS_OUTPUT = """\
tcp LISTEN 0 15 127.0.0.1:2633 0.0.0.0:* uid:9869 ino:1 cgroup:/system.slice/opennebula.service <->
tcp LISTEN 0 9 127.0.0.1:2101 0.0.0.0:* users:(("ruby",pid=7,fd=3)) uid:9869 ino:2 sk:1 <->
udp UNCONN 0 0 *:4124 *:* uid:9869 ino:3 cgroup:/system.slice/opennebula.service v6only:0 <->
udp UNCONN 0 0 0.0.0.0:45000 0.0.0.0:* ino:4 cgroup:/system.slice/opennebula.service <->
tcp LISTEN 0 9 [::1]:7777 [::]:* ino:5 cgroup:/system.slice/opennebula-fireedge.service <->
tcp LISTEN 0 9 0.0.0.0:5901 0.0.0.0:* uid:9869 ino:6 cgroup:/machine.slice/machine-qemu.scope <->
tcp LISTEN 0 9 127.0.0.1:262 0.0.0.0:* ino:7 cgroup:/system.slice/b2ct-guard.socket <->
tcp LISTEN 0 9 0.0.0.0:3129 0.0.0.0:* ino:8 cgroup:/system.slice/squid.service <->
tcp LISTEN 0 9 127.0.0.53%lo:9094 0.0.0.0:* ino:9 cgroup:/system.slice/prometheus.service <->
u_str LISTEN 0 128 /run/one/agent 10 * 0 users:(("ssh-agent",pid=8,fd=3)) <-> ino:1 dev:0/2
"""
INTERNAL_SOCKETS = {
    "tcp:127.0.0.1:2101": "opennebula (tcp 2101)",
    "udp:127.0.0.1:4124": "opennebula (udp 4124)",
    "udp:::1:4124": "opennebula (udp 4124)",
    "tcp:::1:7777": "opennebula-fireedge (tcp 7777)",
    "unix:/run/one/agent": "opennebula-ssh-agent (unix /run/one/agent)",
}
PROMETHEUS_SOCKET = "tcp:127.0.0.53:9094"
PROBED_PORTS = (262, 265, 2101, 2102, 2474, 2616, 2633, 2634, 4124, 4822, 5030, 9869, 29876)
FAMILIES = (socket.AF_INET, socket.AF_UNIX)


def run_port_check(reachable, rules_loaded=True):
    """Run the check on a fake node with SS_OUTPUT; return probed sockets and warnings."""
    probed = set()
    warnings = []

    def run(command, *targets):
        probed.update(targets)
        stdout = CGROUP_OUTPUT if "cgroup" in command else "\n".join(set(targets) & reachable)
        failed = command.startswith("nft") and not rules_loaded
        return SimpleNamespace(rc=int(failed), stdout=stdout, stderr="")

    host = SimpleNamespace(run=run, check_output=lambda _: SS_OUTPUT)
    checks.test_local_ports(host, {"squid_port": 3129}, checks.UNITS[:4], warnings.append)
    return probed, warnings


def test_verify_probes_each_socket_that_is_not_on_the_allow_list():
    """``run_port_check`` takes the sockets that every local account can reach.

    It returns (probed sockets, warnings). A reachable socket that is not OpenNebula's is only a
    warning.
    """
    assert run_port_check(set()) == ({*INTERNAL_SOCKETS, PROMETHEUS_SOCKET}, [])
    (warning,) = run_port_check({PROMETHEUS_SOCKET})[1]
    assert "prometheus (tcp 9094)" in warning


@pytest.mark.parametrize("target", INTERNAL_SOCKETS)
def test_verify_reports_opennebula_socket_that_every_account_reaches(target):
    with pytest.raises(AssertionError) as failure:
        run_port_check({target})
    assert f"every account reaches {INTERNAL_SOCKETS[target]};" in str(failure.value)


def test_verify_fails_without_nftables_rules_even_if_no_port_is_open():
    with pytest.raises(AssertionError, match="b2ct-local-ports"):
        run_port_check(set(), rules_loaded=False)


def test_port_probe_distinguishes_listening_from_closed_sockets(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with contextlib.ExitStack() as stack:
        tcp, unix = (stack.enter_context(socket.socket(family)) for family in FAMILIES)
        tcp.bind(("127.0.0.1", 0))
        unix.bind("socket")
        targets = (f"tcp:127.0.0.1:{tcp.getsockname()[1]}", "unix:socket")
        assert list(map(is_reachable, targets)) == [False, False]
        tcp.listen()
        unix.listen()
        assert list(map(is_reachable, targets)) == [True, True]


def monitoring_sources(site):
    """Return the source addresses that the firewall allows on the monitoring port 4124."""
    control = site.resolved[next(iter(site.with_role("control")))]
    return {tuple(rule.sources) for rule in ports(site, control) if 4124 in rule.ports}


def test_only_hypervisors_reach_the_monitoring_port(tmp_path):
    assert monitoring_sources(load_site(write_site(tmp_path))) == {("10.20.0.21", "10.20.0.22")}


@pytest.mark.parametrize("address", ["dhcp", "{ipv4: dhcp, ipv6: 'fd00:20::22'}"])
def test_monitoring_port_opens_to_service_subnets_if_a_host_uses_dhcp(tmp_path, address):
    nodes = f"node2: {{addresses: {{service: {address}}}}}"
    networks = "service: {ipv6: {subnet: 'fd00:20::/64'}}"
    site = load_site(write_site(tmp_path, nodes=nodes, networks=networks))
    assert monitoring_sources(site) == {site.service_subnets}


@pytest.mark.parametrize(
    ("account", "expected"),
    [
        ("oneadmin", {port: port for port in PROBED_PORTS}),
        ("www-data", {2633: 262, **{port: port for port in (262, 2474, 2616, 5030, 9869)}}),
        ("slurm", {2633: 262, 262: 262, 2474: 2474}),
    ],
)
def test_the_rules_let_each_account_reach_only_its_ports(tmp_path, account, expected):
    """``expected`` maps each reachable port to the port that answers after redirection.

    Except for oneadmin, connections to oned (2633) are redirected to b2ct's XML-RPC filter (262).
    """
    role = ROOT / "roles/opennebula_frontend"
    variables = {
        "ansible_managed": "managed",
        "opennebula_frontend_trusted_accounts": [],
        "__opennebula_frontend_nginx_user": "www-data",
        "__opennebula_frontend_filter": FILTER_ENDPOINT,
        "__opennebula_frontend_restores": RESTORE_ENDPOINT,
    }
    rules = evaluate((role / "templates/etc/b2ct/local-ports.nft.j2").read_text(), variables)
    # The kernel accepts only UIDs that the user namespace maps, and this one maps only root.
    rules = re.sub(r"(?m)^.*skuid.*$", lambda rule: rule_for_account(rule[0], account), rules)
    (tmp_path / "rules").write_text(rules)
    argv = [
        "unshare",
        "--map-root-user",
        "--net",
        sys.executable,
        ROOT / "tests/support/network/port_walk.py",
    ]
    stdout = subprocess.check_output(
        [*argv, tmp_path / "rules", *map(str, PROBED_PORTS)], text=True
    )
    assert {
        int(port): answering_port for port, answering_port in json.loads(stdout).items()
    } == expected


def rule_for_account(rule, account):
    """Rewrite an skuid rule so that it treats the namespace's root like ``account``."""
    assert '"root"' in rule
    return re.sub(r"skuid != \{.*?\}", "skuid != 0" if f'"{account}"' in rule else "skuid 0", rule)
