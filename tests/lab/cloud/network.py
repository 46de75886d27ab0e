"""Linux bridges for the lab's networks, in the network namespace of a session.

The lab's own multicast networks return each frame to its sender. A host's bridge then looks for
its VMs on the wrong port.
"""

from __future__ import annotations

import dataclasses
import re
import subprocess
from pathlib import Path

from b2ct.lab.plan import LabPlan
from b2ct.lab.running import HOST, LabDescription, RunningGuest
from tests.lab.cloud.variants import GATEWAY

#: beacon.sh has it, too.
_GATEWAY_MAC = "52:54:00:b2:c7:01"
SERVICE_BRIDGE = "service"


def ip(command: str) -> None:
    subprocess.run(["ip", *command.split()], check=True)


def with_taps(running: LabDescription) -> LabDescription:
    """Return a lab whose guests have a tap device for each NIC, named NODE-NIC."""

    def changed(guest: RunningGuest) -> RunningGuest:
        tap = rf"tap,id=net-\1,ifname={guest.name}-\1,script=no,downscript=no"
        argv = tuple(re.sub(r"^socket,id=net-(\w+),mcast=.*", tap, word) for word in guest.argv)
        return dataclasses.replace(guest, argv=argv)

    return dataclasses.replace(running, guests=tuple(map(changed, running.guests)))


def create(plan: LabPlan) -> None:
    """Create a bridge for each network, with the taps on it. The session is the gateway."""
    bridges = [names[0] for names in plan.segments]
    for bridge in bridges:
        ip(f"link add {bridge} up type bridge")
    ip(f"link set {SERVICE_BRIDGE} address {_GATEWAY_MAC}")
    ip(f"address add {GATEWAY}/24 dev {SERVICE_BRIDGE}")
    for guest in plan.guests:
        for card in guest.nics:
            ip(f"tuntap add {guest.name}-{card.name} mode tap")
            ip(f"link set {guest.name}-{card.name} up master {bridges[card.segment]}")


def route_like_qemu(address: str, ssh_port: int) -> None:
    """Give a container what QEMU gives a guest: a way out, the loopback, and a port for ssh."""
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    Path(f"/proc/sys/net/ipv4/conf/{SERVICE_BRIDGE}/route_localnet").write_text("1")
    defines = {"node": address, "ssh_port": ssh_port, "host": HOST}
    options = [f"--define={name}={value}" for name, value in defines.items()]
    subprocess.run(["nft", *options, "--file", Path(__file__).with_name("nat.nft")], check=True)
