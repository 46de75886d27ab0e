"""Checks of the role ``lvs``: the virtual IPs are up, and the real servers behind them answer."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.shared.node.packing import script
from b2ct.shared.node.programs.deployed.state import KEEPALIVED_CONF, lvs_marks

GROUPS = ("lvs",)
UNITS = ("keepalived", "b2ct-lvs-held")
OF_OTHERS = (
    "test_addresses_are_together",
    "test_servers_are_well",
    "test_services_answer_here",
    "test_services_answer_over_the_network",
)

Variables = Mapping[str, Any]
CONNECT_SCRIPT = script("probe_tcp")


@pytest.fixture
def services(host: Host, variables: Variables) -> Sequence[Mapping[str, Any]]:
    """Return the services that this LVS director balances; skip the check on other nodes.

    A service keeps the firewall mark with which it was deployed, so the mark in keepalived.conf
    overrides the inventory's.
    """
    if not variables["lvs_director"]:
        pytest.skip("this node is a server, not a director")
    marks = lvs_marks(host.run("cat %s", KEEPALIVED_CONF).stdout)
    return [
        {**service, "mark": marks.get(service["name"], service["mark"])}
        for service in variables["lvs_services"]
    ]


@pytest.fixture
def held(variables: Variables) -> Sequence[str]:
    """Return the VIPs that this real server holds; skip the check if it holds none."""
    addresses: Sequence[str] = variables["lvs_held_addresses"]
    if not addresses:
        pytest.skip("this node is a director, not a server")
    return addresses


def _has_address(host: Host, address: str, device: str) -> bool:
    output = host.check_output("ip -oneline -4 address show dev %s", device)
    return f" {address}/" in output


def _is_active_director(host: Host, variables: Variables, instance_name: str) -> bool:
    """Return whether this director holds all VIPs of the named VRRP instance."""
    (instance,) = [
        candidate for candidate in variables["lvs_instances"] if candidate["name"] == instance_name
    ]
    return all(
        _has_address(host, address, instance["interface"]) for address in instance["addresses"]
    )


def test_director_runs(host: Host, services: Sequence[Mapping[str, Any]]) -> None:
    """keepalived runs, and starts at boot."""
    assert host.service("keepalived").is_running, "start it: systemctl start keepalived"
    assert host.service("keepalived").is_enabled, "enable it: systemctl enable keepalived"


def test_configuration_is_accepted(host: Host, services: Sequence[Mapping[str, Any]]) -> None:
    """keepalived accepts its configuration file."""
    result = host.run("keepalived --config-test 2>&1")
    assert result.rc == 0, result.stdout[-500:]


def test_addresses_are_together(
    host: Host, variables: Variables, services: Sequence[Mapping[str, Any]]
) -> None:
    """A director holds all addresses of a network, or none of them."""
    for instance in variables["lvs_instances"]:
        local_vips = [
            address
            for address in instance["addresses"]
            if _has_address(host, address, instance["interface"])
        ]
        assert local_vips in ([], list(instance["addresses"])), (
            f"only {', '.join(local_vips)} is here"
        )


def test_packets_are_marked(
    host: Host, variables: Variables, services: Sequence[Mapping[str, Any]]
) -> None:
    """A director marks the packets of each service that it balances."""
    rules = host.run("nft list ruleset").stdout
    for service in services:
        mark = re.search(
            rf"ip daddr {re.escape(service['address'])} tcp dport {service['port']} "
            rf"meta mark set 0x0*{service['mark']:x} notrack",
            rules,
        )
        is_real_server = service["address"] in variables["lvs_held_addresses"] and any(
            _is_local_address(host, server["address"]) for server in service["servers"]
        )
        should_be_marked = (
            _is_active_director(host, variables, service["instance"]) if is_real_server else True
        )
        assert bool(mark) == should_be_marked, (
            f"{service['name']} is {'not ' if should_be_marked else ''}marked: systemctl restart"
            " keepalived"
        )


def _is_local_address(host: Host, address: str) -> bool:
    return f" {address}/" in host.check_output("ip -oneline -4 address show")


def test_servers_are_well(host: Host, services: Sequence[Mapping[str, Any]]) -> None:
    """Every server but a standby answers, and is in the kernel's table for direct routing."""
    table = host.check_output("ipvsadm --save --numeric")
    for service in services:
        mark = service["mark"]
        (line,) = re.findall(rf"^-A -f {mark} (.*)$", table, re.M) or [""]
        assert f"-s {service.get('scheduler', 'wlc')}" in line, (
            f"{service['name']} is not in the kernel's table as it should be: {line or 'missing'}"
        )
        weight_by_address = dict(
            re.findall(rf"^-a -f {mark} -r ([\d.]+):\d+ -g -w (\d+)", table, re.M)
        )
        expected = [server for server in service["servers"] if server.get("weight", 1) != 0]
        answering = [
            server for server in expected if weight_by_address.get(server["address"], "0") != "0"
        ]
        if service.get("active_standby") and answering:
            expected = answering
        for server in expected:
            assert weight_by_address.get(server["address"], "0") != "0", (
                f"{server['name']} is left out of {service['name']}: its service does not answer"
            )
        unknown_servers = set(weight_by_address) - {
            server["address"] for server in service["servers"]
        }
        assert not unknown_servers, f"{service['name']} has unknown servers: {unknown_servers}"


def test_connections_are_told_to_the_other_director(
    host: Host, services: Sequence[Mapping[str, Any]]
) -> None:
    """The active director sends its connection table to the other one."""
    daemons = host.check_output("ipvsadm --list --daemon")
    assert re.search(r"(master|backup) sync daemon", daemons), "the sync daemon does not run"


def test_kernel_gives_up_lost_servers(host: Host, services: Sequence[Mapping[str, Any]]) -> None:
    """Connections to a server that was removed are dropped at once."""
    assert host.check_output("sysctl -n net.ipv4.vs.expire_nodest_conn") == "1"


def test_addresses_are_held(host: Host, held: Sequence[str]) -> None:
    """A server has the VIPs, also after a reboot."""
    for address in held:
        assert _has_address(host, address, "lo"), (
            f"{address} is not on lo: systemctl restart b2ct-lvs-held"
        )
    assert host.service("b2ct-lvs-held").is_enabled, "systemctl enable b2ct-lvs-held"


def test_addresses_are_not_told(host: Host, held: Sequence[str]) -> None:
    """A server does not announce the VIPs on the network (ARP)."""
    for name, minimum in (("arp_ignore", 1), ("arp_announce", 2)):
        value = int(host.check_output(f"sysctl -n net.ipv4.conf.all.{name}"))
        assert value >= minimum, f"net.ipv4.conf.all.{name} is {value}: run the stage lvs again"


def test_services_answer_here(host: Host, variables: Variables, held: Sequence[str]) -> None:
    """A server that is also a director answers at the VIPs itself."""
    services = variables["lvs_services"]
    if not services:
        pytest.skip("only a director knows the ports")
    for service in services:
        is_real_server = any(
            _is_local_address(host, server["address"]) for server in service["servers"]
        )
        if is_real_server:
            result = host.run(
                "python3 -c %s %s %s", CONNECT_SCRIPT, service["address"], str(service["port"])
            )
            assert result.rc == 0, f"{service['name']} does not answer: {result.stderr[-200:]}"


def test_services_answer_over_the_network(
    host: Host, variables: Variables, services: Sequence[Mapping[str, Any]]
) -> None:
    """From the standby director, every service answers at its address."""
    tested = 0
    for service in services:
        if service["address"] in variables["lvs_held_addresses"]:
            continue
        if _is_active_director(host, variables, service["instance"]):
            continue
        tested += 1
        result = host.run(
            "python3 -c %s %s %s", CONNECT_SCRIPT, service["address"], str(service["port"])
        )
        assert result.rc == 0, (
            f"{service['name']} does not answer at {service['address']}: {result.stderr[-200:]}"
        )
    if not tested:
        pytest.skip("this director is the active one, or a server itself")
