"""Test what a VM on a hypervisor can reach through the site's firewalls."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest
import testinfra

#: Simulates a VM on the bridge with the first argument as its address. For each further address,
#: prints "SSH-" if its sshd responds, or else "none".
FAKE_VM_SCRIPT = r"""
set -eu
unshare --net sleep 60 >/dev/null 2>&1 & machine=$!
trap 'kill $machine' EXIT
sleep 1
ip link add tap0 type veth peer name eth0 netns $machine
ip link set tap0 master br-vms up
inside() { nsenter --net=/proc/$machine/ns/net "$@"; }
inside ip link set eth0 up
inside ip address add "$1/22" dev eth0
inside ip route add default via 10.213.0.1
shift
for address; do
    inside python3 -c '
import socket, sys
try:
    with socket.create_connection((sys.argv[1], 22), 5) as link:
        print(link.recv(4).decode())
except OSError as error:
    print("none")' "$address"
done
"""


@pytest.fixture(scope="module", autouse=True)
def route_to_fake_internet():
    """Give the gateway a route to 198.51.100.1, which stands in for the internet."""
    gateway = testinfra.get_host("podman://control1")
    gateway.check_output("ip route replace 198.51.100.1/32 via 10.89.0.5")


@pytest.mark.parametrize(("node", "address"), [("node1", "10.213.0.11"), ("node2", "10.213.0.12")])
def test_vm_reaches_internet_but_not_gateway_or_service_network(node, address):
    """A simulated VM with ``address`` tries the ssh port of four hosts, the internet first."""
    host = testinfra.get_host(f"podman://{node}")
    reached = host.check_output(
        "sh -c %s machine %s 198.51.100.1 10.213.0.1 10.89.0.22 10.89.0.5", FAKE_VM_SCRIPT, address
    )
    # Only the internet responds: not the gateway, a node, or another host on the service network.
    assert reached.split() == ["SSH-", "none", "none", "none"]


def test_verify_probes_which_ports_vms_can_reach():
    """A VM may reach HTTPS on the front-end, but not ssh on a hypervisor."""
    site = Path(__file__).parents[1] / "inventory"
    argv = ["b2ct", "verify", str(site), "--only", "reach", "--json", "-"]
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    (vm_network,) = json.loads(result.stdout)["reach"]
    reached = {(probe["address"], probe["port"]): probe["reached"] for probe in vm_network["tried"]}
    assert reached["10.89.0.11", 443]
    assert not reached["10.89.0.21", 22]


def test_ip_forwarding_is_on_only_while_gateway_unit_runs():
    """Forwarding must also be off if the unit fails to start because its rules are missing."""
    gateway = testinfra.get_host("podman://control1")
    read_forwarding = "cat /proc/sys/net/ipv4/ip_forward"
    try:
        gateway.check_output("systemctl stop b2ct-vm-gateway")
        assert gateway.check_output(read_forwarding) == "0"
        gateway.check_output("mv /etc/b2ct/vm-gateway.nft /etc/b2ct/away")
        gateway.check_output("sysctl net.ipv4.ip_forward=1")
        assert gateway.run("systemctl start b2ct-vm-gateway").failed
        assert gateway.check_output(read_forwarding) == "0"
    finally:
        gateway.run("mv /etc/b2ct/away /etc/b2ct/vm-gateway.nft")
        gateway.check_output("systemctl restart b2ct-vm-gateway")
    assert gateway.check_output(read_forwarding) == "1"


def test_vm_filter_rules_return_after_nftables_restart():
    node = testinfra.get_host("podman://node1")
    node.check_output("nft flush ruleset; systemctl restart nftables")
    # waits for the job that the restart has queued
    node.check_output("systemctl start b2ct-guests")
    assert '"br-vms" drop' in node.check_output("nft list table inet b2ct_guests")
