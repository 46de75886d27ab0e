"""Tests of the VM network with NAT: validation, role variables, and real packet flow.

The role's files run in network namespaces: a control node, two hypervisors with one VM each, and a
server outside the site.
"""

from __future__ import annotations

import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from b2ct.inventory.roles.opennebula_objects import site_variables
from b2ct.load import load_site
from b2ct.verify.checks.test_vm_network import ARP_PROBE_SCRIPT
from tests.support.network.vm_network import (
    SITE,
    Namespaces,
    ping,
    render_template,
    start_gateway,
    unit_commands,
    variables_by_node,
)
from tests.support.sites.site_texts import InvalidCase, alter_site_text, problems_of
from tests.support.waiting import until

INVALID_EDITS = [
    InvalidCase(
        "a_second_one",
        "install:\n",
        "  others: {purpose: private, nat: true, ipv4: {subnet: 10.9.0.0/24, gateway: 10.9.0.1,"
        " vm_ranges: [{first: 10.9.0.2, last: 10.9.0.9}]}} #!\ninstall:\n",
        "networks.others.nat: a second network with NAT, beside 'machines' on line 30; keep one; it"
        " has enough addresses for all VMs",
    ),
    InvalidCase(
        "a_vlan",
        "    nat: true\n",
        "    nat: true\n    vlan: 31 #!\n",
        "networks.machines.vlan: a network with NAT cannot have this; remove it, or remove nat",
    ),
    InvalidCase(
        "public",
        "    purpose: private\n    nat: true\n",
        "    purpose: public #!\n    nat: true\n",
        "networks.machines.purpose: a network with NAT is private; write purpose: private",
    ),
    InvalidCase(
        "no_gateway",
        "  machines:\n    purpose: private\n    nat: true\n    ipv4:\n"
        "      subnet: 10.213.0.0/22\n      gateway: 10.213.0.1\n",
        "  machines: #!\n    purpose: private\n    nat: true\n    ipv4:\n"
        "      subnet: 10.213.0.0/22\n",
        "networks.machines: a network with NAT needs addresses for VMs, and one for"
        " their gateway; write ipv4: {subnet: 10.213.0.0/22, gateway: 10.213.0.1, vm_ranges:"
        " [{first: 10.213.0.10, last: 10.213.3.254}]}",
    ),
    InvalidCase(
        "a_node_in_it",
        "  node2:\n    roles: [hypervisor]\n",
        "  node2: #!\n    attach: {machines: {device: eno2}}\n    nics: [eno2]\n"
        "    roles: [hypervisor]\n",
        "nodes.node2: node2 is attached to 'machines', which is for VMs only; remove"
        " machines from attach and addresses, or remove its nat",
    ),
    InvalidCase(
        "a_hypervisor_with_dhcp",
        "  node2:\n    roles: [hypervisor]\n    hardware: box\n    serial: SN0003\n"
        "    addresses: {service: 10.20.0.22}\n",
        "  node2: #!\n    roles: [hypervisor]\n    hardware: box\n    serial: SN0003\n"
        "    addresses: {service: dhcp}\n",
        "nodes.node2: node2 has no fixed IPv4 address on the service network: 'machines' needs it;"
        " write it under addresses",
    ),
]


@pytest.mark.parametrize("edit", INVALID_EDITS, ids=lambda edit: edit.name)
def test_invalid_nat_network_is_refused_with_line_number(edit: InvalidCase, tmp_path: Path) -> None:
    text, line = alter_site_text(edit.old, edit.new, SITE)
    assert f"{line}: {edit.message}" in problems_of(tmp_path, text)


def test_inventory_has_vxlan_peers_gateway_open_ports_and_vm_network(tmp_path: Path) -> None:
    hosts = variables_by_node(tmp_path)
    control = hosts["control1"]
    assert control["vm_network_peers"] == ["10.20.0.21", "10.20.0.22"]
    assert control["vm_network_gateway"] == "10.213.0.1/22"
    assert not hosts["node1"]["vm_network_gateway"]
    assert not hosts["cache1"]["vm_network_address"]
    (rule,) = (
        candidate
        for candidate in hosts["node1"]["base_firewall_rules"]
        if candidate["ports"] == ["4789"]
    )
    assert (rule["sources"], rule["protocol"]) == (["10.20.0.11", "10.20.0.22"], "udp")
    open_ports = {
        (opening["address"], port)
        for opening in control["vm_network_open_ports"]
        for port in opening["ports"]
    }
    assert {("192.0.2.53", "53"), ("10.20.0.31", "3128"), ("10.20.0.11", "443")} <= open_ports
    assert not {address for address, _ in open_ports} & {"10.20.0.21", "10.20.0.22"}
    site = load_site(tmp_path / "site.yml")
    networks = {
        network["name"]: network for network in site_variables(site)["opennebula_objects_networks"]
    }
    assert networks["machines"]["bridge"] == "br-vms"
    assert networks["machines"]["attributes"]["GUEST_MTU"] == 1450
    assert networks["machines"]["attributes"]["GATEWAY"] == "10.213.0.1"


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Namespaces]:
    """Provide nodes on a switch, set up by the role's files, with a VM on each hypervisor."""
    hosts = variables_by_node(tmp_path)
    namespaces = Namespaces()
    try:
        for name in ("lan", "outside", "control1", "node1", "node2", "vm1", "vm2"):
            namespaces.add(name)
        namespaces.run("lan", "ip link add switch type bridge; ip link set switch up")
        namespaces.plug("outside", "eth0", "lan", "switch", "10.20.0.1/24")
        namespaces.run("outside", "ip address add 198.51.100.1/32 dev lo")
        for name in ("control1", "node1", "node2"):
            namespaces.plug(
                name, "eno1", "lan", "switch", f"{hosts[name]['vm_network_address']}/24"
            )
            namespaces.run(name, "ip route add default via 10.20.0.1")
            namespaces.run(name, render_template("usr/libexec/b2ct/vm-network", hosts[name]))
        start_gateway(namespaces, tmp_path, hosts["control1"])
        for index in (1, 2):
            address = f"10.213.0.1{index}/22"
            namespaces.plug(f"vm{index}", "eth0", f"node{index}", "br-vms", address)
            namespaces.run(f"vm{index}", "ip route add default via 10.213.0.1")
        yield namespaces
    finally:
        namespaces.close()


#: Sends a datagram from a fixed port, and prints the source address that the server saw.
UDP_CLIENT = """
import socket, sys
client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
client.bind(("", 5000))
client.settimeout(1)
for _ in range(4):
    client.sendto(b"who am I?", (sys.argv[1], int(sys.argv[2])))
    try:
        print(client.recv(100).decode())
        break
    except (TimeoutError, ConnectionRefusedError):
        pass
else:
    print("no answer")
"""
UDP_SERVER = """
import socket, sys
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind((sys.argv[1], 9000))
print(flush=True)
while True:
    _, sender = server.recvfrom(100)
    server.sendto("{}:{}".format(*sender).encode(), sender)
"""


@contextmanager
def udp_server(site: Namespaces, address: str) -> Iterator[None]:
    """Run a UDP server on ``outside`` that answers with the sender's address and port."""
    nsenter_argv = ["nsenter", f"--net=/proc/{site.pid('outside')}/ns/net"]
    argv = [*nsenter_argv, sys.executable, "-c", UDP_SERVER, address]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        yield
        process.kill()


def address_seen_by_server(site: Namespaces, source: str, address: str) -> str:
    """Send a datagram from ``source``; return its address after NAT, or "no answer"."""
    return site.run(source, f"{sys.executable} -c '{UDP_CLIENT}' {address} 9000")


def test_vms_reach_each_other_and_internet_also_after_migration(site: Namespaces) -> None:
    """198.51.100.1 stands for the internet, which sees the gateway's address 10.20.0.11."""
    assert ping(site, "vm1", "10.213.0.12"), "a machine on another hypervisor"
    assert ping(site, "control1", "10.213.0.11"), "the way of b2ct vm try"
    with udp_server(site, "198.51.100.1"):
        assert address_seen_by_server(site, "vm1", "198.51.100.1") == "10.20.0.11:5000"

        # The VM migrates to the other hypervisor with the same IP and MAC, and keeps its
        # connections.
        mac = site.run("vm1", "ip -o link show eth0 | sed 's/.*ether \\([^ ]*\\).*/\\1/'")
        site.run("node1", "ip link delete vm1-eth0")
        site.add("moved")
        site.plug("moved", "eth0", "node2", "br-vms", "10.213.0.11/22")
        script = f"ip link set eth0 address {mac}; ip route add default via 10.213.0.1"
        site.run("moved", script)
        assert address_seen_by_server(site, "moved", "198.51.100.1") == "10.20.0.11:5000"


@pytest.mark.slow
def test_vms_are_isolated_from_nodes_and_from_inbound_traffic(site: Namespaces) -> None:
    """The nodes are in 10.20.0.0/24. The VMs are in 10.213.0.0/22, behind NAT on control1."""
    assert ping(site, "node1", "10.20.0.22")
    assert not ping(site, "vm1", "10.20.0.22")
    with udp_server(site, "10.20.0.1"):
        assert address_seen_by_server(site, "control1", "10.20.0.1") == "10.20.0.11:5000"
        assert address_seen_by_server(site, "vm1", "10.20.0.1") == "no answer"
    # A VM cannot spoof the source address of a node either.
    site.run("vm1", "ip address add 10.20.0.21/32 dev eth0")
    assert ping(site, "vm1", "10.213.0.1")
    site.run("control1", "ip route add 10.20.0.21 dev b2ct-gateway")
    assert not ping(site, "vm1", "-I 10.20.0.21 10.213.0.1")
    # Nobody outside can reach the VMs through the control node.
    site.run("outside", "ip route add 10.213.0.0/22 via 10.20.0.11")
    assert not ping(site, "outside", "10.213.0.12")


def test_security_groups_apply_to_vm_on_the_gateway_node(site: Namespaces) -> None:
    """Security groups see only bridged traffic, which passes conntrack before NAT does.

    ``beside`` is a VM on the gateway node. The iptables rules imitate a security group that drops
    outgoing ICMP and new incoming connections.
    """
    site.add("beside")
    site.plug("beside", "eth0", "control1", "br-vms", "10.213.0.13/22")
    site.run("beside", "ip route add default via 10.213.0.1")
    add_bridged_rule = "iptables -A FORWARD -m physdev --physdev-is-bridged"
    site.run("control1", f"{add_bridged_rule} --physdev-in beside-eth0 -p icmp -j DROP")
    site.run(
        "control1", f"{add_bridged_rule} --physdev-out beside-eth0 -m state --state NEW -j DROP"
    )
    assert not ping(site, "beside", "198.51.100.1")
    with udp_server(site, "198.51.100.1"):
        assert address_seen_by_server(site, "beside", "198.51.100.1") == "10.20.0.11:5000"
    # Sending to the bridge's own MAC address does not bypass the security groups either.
    mac = site.run("control1", "ip -brief link show br-vms").split()[2]
    site.run("beside", f"ip neighbour replace 10.213.0.1 lladdr {mac} dev eth0")
    site.run(
        "outside", "nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }'"
    )
    site.run("outside", "nft add rule ip t c icmp type echo-request counter")
    assert not ping(site, "beside", "198.51.100.1")
    assert "packets 0 " in site.run("outside", "nft list table ip t")


def test_starting_gateway_updates_stale_arp_entries_of_vms(
    site: Namespaces, tmp_path: Path
) -> None:
    """The VM has a wrong MAC address for the gateway, whose real one is 02:00:0a:d5:00:01.

    A new bridge port starts to forward a moment after it is up. Here, STP makes that 4 s.
    """
    site.run("control1", "ip link set dev br-vms type bridge stp_state 1 forward_delay 200")
    site.run("vm1", "ip neighbour replace 10.213.0.1 lladdr 02:00:00:00:00:01 dev eth0 nud stale")
    site.run("control1", "ip address add 10.213.0.1/22 dev br-vms")
    start_gateway(site, tmp_path, variables_by_node(tmp_path)["control1"])
    until("it is told", lambda: "02:00:0a:d5:00:01" in site.run("vm1", "ip neighbour"))
    assert ping(site, "vm1", "198.51.100.1")


@pytest.mark.slow
def test_vms_stay_connected_after_second_run_until_gateway_stops(
    site: Namespaces, tmp_path: Path
) -> None:
    """The role's scripts run a second time. Verify's ARP probe shows if the gateway answers."""
    hosts = variables_by_node(tmp_path)
    site.run("node1", render_template("usr/libexec/b2ct/vm-network", hosts["node1"]))
    start_gateway(site, tmp_path, hosts["control1"])
    assert ping(site, "vm1", "10.213.0.12")
    assert ping(site, "vm1", "198.51.100.1")
    arp_probe = (
        f"{sys.executable} -c {shlex.quote(ARP_PROBE_SCRIPT)} br-vms 10.213.0.1 2>&1 && echo answer"
    )
    assert [site.run(name, arp_probe) for name in ("node1", "control1")] == ["answer"] * 2
    unit = render_template("etc/systemd/system/b2ct-vm-gateway.service", hosts["control1"])
    site.run("control1", unit_commands(unit, "ExecStopPost"))
    assert not ping(site, "vm1", "10.213.0.1")
    assert site.run("node1", arp_probe, check=False) == "no answer"
