"""The status of a lab and its VMs."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from b2ct.lab.inventory import INVENTORY_FOLDER
from b2ct.lab.lab import Lab


@dataclass(frozen=True)
class NodeStatus:
    """The status of one VM. ``cpu_s`` is its CPU time in seconds since power-on."""

    name: str
    power: str
    pid: int | None
    ssh_port: int
    memory_mib: int
    cpu_s: float
    console_log: Path


@dataclass(frozen=True)
class LabStatus:
    """The status of a lab and its VMs."""

    lab: str
    running: bool
    accel: str
    folder: Path
    inventory: Path
    power_port: int
    nodes: tuple[NodeStatus, ...]

    @property
    def all_on(self) -> bool:
        """Whether every VM is powered on."""
        return all(node.power == "on" for node in self.nodes)


def status(lab: Lab) -> LabStatus:
    """Return the status of a lab."""
    is_running = lab.supervisor is not None
    nodes = []
    for guest in lab.running.guests:
        qemu = lab.process(guest.name)
        nodes.append(
            NodeStatus(
                name=guest.name,
                power=lab.power(guest.name, "status") if is_running else "off",
                pid=qemu.pid if qemu else None,
                ssh_port=guest.ssh_port,
                memory_mib=guest.memory_mib,
                cpu_s=round(qemu.cpu_s, 1) if qemu else 0.0,
                console_log=guest.folder / "console.log",
            )
        )
    return LabStatus(
        lab.running.name,
        is_running,
        lab.running.accel,
        lab.folder,
        lab.folder / INVENTORY_FOLDER,
        lab.running.power_port,
        tuple(nodes),
    )
