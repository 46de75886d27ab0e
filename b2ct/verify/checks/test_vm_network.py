"""Checks of the role ``vm_network``: the bridges are connected, and one node is the gateway."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.derived.cloud_resolved import nat_network
from b2ct.model.ports import VXLAN_PORT
from b2ct.opennebula.frontend import is_active
from b2ct.shared.node.packing import script
from b2ct.verify.job import Job

GROUPS = ("vm_network",)
UNITS = ("b2ct-vm-network", "b2ct-vm-gateway")
OF_OTHERS = ("test_gateway_answers",)

#: Sends an ARP probe (RFC 5227) for an address; the bridge needs no address of its own.
ARP_PROBE_SCRIPT = script("probe_arp")


def test_bridge_is_connected(host: Host, variables: Mapping[str, Any]) -> None:
    """The bridge of virtual machines is connected with all other nodes"""
    bridge = variables["vm_network_bridge"]
    assert host.run("ip link show master %s up", bridge).stdout.count("b2ct-vxlan"), (
        f"{bridge} is not connected: systemctl restart b2ct-vm-network"
    )
    fdb_entries = host.check_output("bridge fdb show dev b2ct-vxlan")
    missing = [peer for peer in variables["vm_network_peers"] if f" dst {peer} " not in fdb_entries]
    assert not missing, f"no packets go to {', '.join(missing)}: run the stage opennebula again"


def test_gateway_answers(host: Host, variables: Mapping[str, Any], job: Job) -> None:
    """The gateway answers on the bridge of virtual machines"""
    network = job.site.networks[nat_network(job.site) or ""].ipv4
    assert network is not None
    bridge = variables["vm_network_bridge"]
    result = host.run("python3 -c %s %s %s", ARP_PROBE_SCRIPT, bridge, str(network.gateway))
    assert result.rc == 0, (
        f"{network.gateway} on {bridge}: {result.stderr.strip()}. Does b2ct-vm-gateway run on the"
        f" control node, and does UDP port {VXLAN_PORT} get there?"
    )


def test_gateway(host: Host, variables: Mapping[str, Any]) -> None:
    """The gateway of virtual machines has its address, and forwards packets; a standby does not"""
    gateway = variables["vm_network_gateway"]
    if not gateway:
        pytest.skip("another node is the gateway")
    forwarding = host.file("/proc/sys/net/ipv4/ip_forward").content_string.strip()
    if not variables["vm_network_start_gateway"] and not is_active(host.check_output, variables):
        assert forwarding == "0", "it routes between its networks: run the stage opennebula again"
        return
    restart_hint = "systemctl restart b2ct-vm-gateway"
    assert gateway in host.run("ip -4 -o address show dev b2ct-gateway").stdout, (
        f"b2ct-gateway does not have {gateway}: {restart_hint}"
    )
    assert forwarding == "1", f"net.ipv4.ip_forward is {forwarding}: {restart_hint}"
    assert host.run("nft list chain inet b2ct_vms opened").rc == 0, (
        f"its rules are missing: {restart_hint}"
    )
