"""Linux bridges for the lab's networks, in the network namespace of a session.

The lab's default multicast networks echo each frame back to its sender. A host's bridge then learns
the MAC addresses of its VMs on the wrong port.
"""

from __future__ import annotations

import dataclasses
import re
import subprocess
from pathlib import Path

from b2ct.lab.plan import LabPlan
from b2ct.lab.running import HOST, LabDescription, RunningGuest
from tests.lab.cloud.variants import BEACON_RECEIVER, GATEWAY

#: beacon.sh uses the same address.
_GATEWAY_MAC = "52:54:00:b2:c7:01"
SERVICE_BRIDGE = "service"


def ip(command: str) -> None:
    subprocess.run(["ip", *command.split()], check=True)


def with_taps(running: LabDescription) -> LabDescription:
    """Return a lab whose guests have a tap device for each NIC, named NODE-NIC.

    The taps replace the multicast sockets in QEMU's arguments. Those echo each frame to its sender,
    which confuses a host's bridge.
    """

    def use_taps(guest: RunningGuest) -> RunningGuest:
        tap = rf"tap,id=net-\1,ifname={guest.name}-\1,script=no,downscript=no"
        argv = tuple(re.sub(r"^socket,id=net-(\w+),mcast=.*", tap, arg) for arg in guest.argv)
        return dataclasses.replace(guest, argv=argv)

    return dataclasses.replace(running, guests=tuple(map(use_taps, running.guests)))


def create_bridges(plan: LabPlan) -> None:
    """Create a bridge for each network and attach the taps. The session is the gateway."""
    bridges = [names[0] for names in plan.segments]
    for bridge in bridges:
        ip(f"link add {bridge} up type bridge")
    ip(f"link set {SERVICE_BRIDGE} address {_GATEWAY_MAC}")
    ip(f"address add {GATEWAY}/24 dev {SERVICE_BRIDGE}")
    ip(f"address add {BEACON_RECEIVER}/32 dev lo")
    for guest in plan.guests:
        for nic in guest.nics:
            ip(f"tuntap add {guest.name}-{nic.name} mode tap")
            ip(f"link set {guest.name}-{nic.name} up master {bridges[nic.segment]}")


def route_like_qemu(address: str, ssh_port: int) -> None:
    """Give a container what QEMU gives a guest: NAT, the host's loopback and an SSH port."""
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    Path(f"/proc/sys/net/ipv4/conf/{SERVICE_BRIDGE}/route_localnet").write_text("1")
    defines = {"node": address, "ssh_port": ssh_port, "host": HOST}
    options = [f"--define={name}={value}" for name, value in defines.items()]
    subprocess.run(["nft", *options, "--file", Path(__file__).with_name("nat.nft")], check=True)
