"""A virtual machine of a hypervisor goes through the firewalls of the site."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest
import testinfra

#: Plays a virtual machine on the bridge, and says whether it gets an answer from ssh servers.
MACHINE = r"""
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
def way_out():
    """The gateway's way to the internet."""
    gateway = testinfra.get_host("podman://control1")
    gateway.check_output("ip route replace 198.51.100.1/32 via 10.89.0.5")


@pytest.mark.parametrize(("node", "address"), [("node1", "10.213.0.11"), ("node2", "10.213.0.12")])
def test_what_a_virtual_machine_reaches(node, address):
    host = testinfra.get_host(f"podman://{node}")
    reached = host.check_output(
        "sh -c %s machine %s 198.51.100.1 10.213.0.1 10.89.0.22 10.89.0.5", MACHINE, address
    )
    # The internet alone: not the gateway, no node, and nothing else on the service network.
    assert reached.split() == ["SSH-", "none", "none", "none"]


def test_verify_tries_it():
    site = Path(__file__).parents[1] / "inventory"
    argv = ["b2ct", "verify", str(site), "--only", "reach", "--json", "-"]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    (machines,) = json.loads(done.stdout)["reach"]
    reached = {(one["address"], one["port"]): one["reached"] for one in machines["tried"]}
    assert reached["10.89.0.11", 443]
    assert not reached["10.89.0.21", 22]


def test_the_gateway_forwards_only_while_it_runs():
    gateway = testinfra.get_host("podman://control1")
    forwarding = "cat /proc/sys/net/ipv4/ip_forward"
    try:
        gateway.check_output("systemctl stop b2ct-vm-gateway")
        assert gateway.check_output(forwarding) == "0"
        gateway.check_output("mv /etc/b2ct/vm-gateway.nft /etc/b2ct/away")
        gateway.check_output("sysctl net.ipv4.ip_forward=1")
        assert gateway.run("systemctl start b2ct-vm-gateway").failed
        assert gateway.check_output(forwarding) == "0"
    finally:
        gateway.run("mv /etc/b2ct/away /etc/b2ct/vm-gateway.nft")
        gateway.check_output("systemctl restart b2ct-vm-gateway")
    assert gateway.check_output(forwarding) == "1"


def test_the_rules_for_machines_outlive_a_restart_of_the_firewall():
    node = testinfra.get_host("podman://node1")
    node.check_output("nft flush ruleset; systemctl restart nftables")
    node.check_output("systemctl start b2ct-guests")  # waits for the job that the restart has begun
    assert '"br-vms" drop' in node.check_output("nft list table inet b2ct_guests")
