"""The network of virtual machines with NAT: its rules, its variables, and the real thing.

The role's files run in network namespaces: a control node, two hypervisors with a virtual machine
each, and a server outside.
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

APPLES = [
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


@pytest.mark.parametrize("apple", APPLES, ids=lambda apple: apple.name)
def test_a_network_that_cannot_work_is_refused(apple: InvalidCase, tmp_path: Path) -> None:
    text, line = alter_site_text(apple.old, apple.new, SITE)
    assert f"{line}: {apple.message}" in problems_of(tmp_path, text)


def test_what_the_nodes_are_told(tmp_path: Path) -> None:
    hosts = variables_by_node(tmp_path)
    control = hosts["control1"]
    assert control["vm_network_peers"] == ["10.20.0.21", "10.20.0.22"]
    assert control["vm_network_gateway"] == "10.213.0.1/22"
    assert not hosts["node1"]["vm_network_gateway"]
    assert not hosts["cache1"]["vm_network_address"]
    (rule,) = (one for one in hosts["node1"]["base_firewall_rules"] if one["ports"] == ["4789"])
    assert (rule["sources"], rule["protocol"]) == (["10.20.0.11", "10.20.0.22"], "udp")
    opened = {
        (one["address"], port) for one in control["vm_network_open_ports"] for port in one["ports"]
    }
    assert {("192.0.2.53", "53"), ("10.20.0.31", "3128"), ("10.20.0.11", "443")} <= opened
    assert not {address for address, _ in opened} & {"10.20.0.21", "10.20.0.22"}
    site = load_site(tmp_path / "site.yml")
    networks = {one["name"]: one for one in site_variables(site)["opennebula_objects_networks"]}
    assert networks["machines"]["bridge"] == "br-vms"
    assert networks["machines"]["attributes"]["GUEST_MTU"] == 1450
    assert networks["machines"]["attributes"]["GATEWAY"] == "10.213.0.1"


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Namespaces]:
    """The site's nodes on a switch, set up by the role's files; a machine on each hypervisor."""
    hosts = variables_by_node(tmp_path)
    spaces = Namespaces()
    try:
        for name in ("lan", "outside", "control1", "node1", "node2", "vm1", "vm2"):
            spaces.add(name)
        spaces.run("lan", "ip link add switch type bridge; ip link set switch up")
        spaces.plug("outside", "eth0", "lan", "switch", "10.20.0.1/24")
        spaces.run("outside", "ip address add 198.51.100.1/32 dev lo")
        for name in ("control1", "node1", "node2"):
            spaces.plug(name, "eno1", "lan", "switch", f"{hosts[name]['vm_network_address']}/24")
            spaces.run(name, "ip route add default via 10.20.0.1")
            spaces.run(name, render_template("usr/libexec/b2ct/vm-network", hosts[name]))
        start_gateway(spaces, tmp_path, hosts["control1"])
        for number in (1, 2):
            address = f"10.213.0.1{number}/22"
            spaces.plug(f"vm{number}", "eth0", f"node{number}", "br-vms", address)
            spaces.run(f"vm{number}", "ip route add default via 10.213.0.1")
        yield spaces
    finally:
        spaces.close()


#: Sends a datagram from a fixed port, and prints the sender that the server has seen.
ASK = """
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
SERVE = """
import socket, sys
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind((sys.argv[1], 9000))
print(flush=True)
while True:
    _, sender = server.recvfrom(100)
    server.sendto("{}:{}".format(*sender).encode(), sender)
"""


@contextmanager
def server(site: Namespaces, address: str) -> Iterator[None]:
    inside = ["nsenter", f"--net=/proc/{site.pid('outside')}/ns/net"]
    argv = [*inside, sys.executable, "-c", SERVE, address]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as running:
        assert running.stdout is not None
        running.stdout.readline()
        yield
        running.kill()


def ask(site: Namespaces, machine: str, address: str) -> str:
    return site.run(machine, f"{sys.executable} -c '{ASK}' {address} 9000")


def test_virtual_machines_reach_each_other_and_the_internet(site: Namespaces) -> None:
    assert ping(site, "vm1", "10.213.0.12"), "a machine on another hypervisor"
    assert ping(site, "control1", "10.213.0.11"), "the way of b2ct vm try"
    with server(site, "198.51.100.1"):
        assert ask(site, "vm1", "198.51.100.1") == "10.20.0.11:5000"

        # It moves to the other hypervisor: same address and card, and its connections stay.
        card = site.run("vm1", "ip -o link show eth0 | sed 's/.*ether \\([^ ]*\\).*/\\1/'")
        site.run("node1", "ip link delete vm1-eth0")
        site.add("moved")
        site.plug("moved", "eth0", "node2", "br-vms", "10.213.0.11/22")
        script = f"ip link set eth0 address {card}; ip route add default via 10.213.0.1"
        site.run("moved", script)
        assert ask(site, "moved", "198.51.100.1") == "10.20.0.11:5000"


@pytest.mark.slow
def test_virtual_machines_do_not_reach_the_nodes(site: Namespaces) -> None:
    assert ping(site, "node1", "10.20.0.22")
    assert not ping(site, "vm1", "10.20.0.22")
    with server(site, "10.20.0.1"):
        assert ask(site, "control1", "10.20.0.1") == "10.20.0.11:5000"
        assert ask(site, "vm1", "10.20.0.1") == "no answer"
    # Nor with the address of a node as sender.
    site.run("vm1", "ip address add 10.20.0.21/32 dev eth0")
    assert ping(site, "vm1", "10.213.0.1")
    site.run("control1", "ip route add 10.20.0.21 dev b2ct-gateway")
    assert not ping(site, "vm1", "-I 10.20.0.21 10.213.0.1")
    # And nobody outside reaches them through the control node.
    site.run("outside", "ip route add 10.213.0.0/22 via 10.20.0.11")
    assert not ping(site, "outside", "10.213.0.12")


def test_security_groups_see_a_machine_beside_the_gateway(site: Namespaces) -> None:
    """They see only what crosses a bridge, which passes connection tracking before NAT does."""
    site.add("beside")
    site.plug("beside", "eth0", "control1", "br-vms", "10.213.0.13/22")
    site.run("beside", "ip route add default via 10.213.0.1")
    bridged = "iptables -A FORWARD -m physdev --physdev-is-bridged"
    site.run("control1", f"{bridged} --physdev-in beside-eth0 -p icmp -j DROP")
    site.run("control1", f"{bridged} --physdev-out beside-eth0 -m state --state NEW -j DROP")
    assert not ping(site, "beside", "198.51.100.1")
    with server(site, "198.51.100.1"):
        assert ask(site, "beside", "198.51.100.1") == "10.20.0.11:5000"
    # Nor is there a way around them, to the bridge's own address.
    mac = site.run("control1", "ip -brief link show br-vms").split()[2]
    site.run("beside", f"ip neighbour replace 10.213.0.1 lladdr {mac} dev eth0")
    site.run(
        "outside", "nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }'"
    )
    site.run("outside", "nft add rule ip t c icmp type echo-request counter")
    assert not ping(site, "beside", "198.51.100.1")
    assert "packets 0 " in site.run("outside", "nft list table ip t")


def test_machines_follow_the_gateway_to_a_new_device(site: Namespaces, tmp_path: Path) -> None:
    site.run("vm1", "ip neighbour replace 10.213.0.1 lladdr 02:00:00:00:00:01 dev eth0 nud stale")
    site.run("control1", "ip address add 10.213.0.1/22 dev br-vms")
    start_gateway(site, tmp_path, variables_by_node(tmp_path)["control1"])
    until("it is told", lambda: "02:00:0a:d5:00:01" in site.run("vm1", "ip neighbour"))
    assert ping(site, "vm1", "198.51.100.1")


@pytest.mark.slow
def test_a_second_run_keeps_the_machines_connected(site: Namespaces, tmp_path: Path) -> None:
    hosts = variables_by_node(tmp_path)
    site.run("node1", render_template("usr/libexec/b2ct/vm-network", hosts["node1"]))
    start_gateway(site, tmp_path, hosts["control1"])
    assert ping(site, "vm1", "10.213.0.12")
    assert ping(site, "vm1", "198.51.100.1")
    who_has = (
        f"{sys.executable} -c {shlex.quote(ARP_PROBE_SCRIPT)} br-vms 10.213.0.1 2>&1 && echo answer"
    )
    assert [site.run(name, who_has) for name in ("node1", "control1")] == ["answer"] * 2
    unit = render_template("etc/systemd/system/b2ct-vm-gateway.service", hosts["control1"])
    site.run("control1", unit_commands(unit, "ExecStopPost"))
    assert not ping(site, "vm1", "10.213.0.1")
    assert site.run("node1", who_has, check=False) == "no answer"
