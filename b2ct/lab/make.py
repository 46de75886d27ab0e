"""Create the folder of a lab: disks, keys and QEMU's command lines. Nothing is started."""

from __future__ import annotations

import dataclasses
import json
import os
import secrets
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from b2ct.errors import B2ctError
from b2ct.image.bootstrap import require_free_space
from b2ct.lab import inventory, running
from b2ct.lab.identity import identity
from b2ct.lab.image import GuestImage, SavedVm
from b2ct.lab.plan import Guest, LabPlan, SharedDisk
from b2ct.lab.qemu import OVMF_VARIABLES, QEMU_PROGRAM, GuestResources, Wire, guest_argv
from b2ct.lab.running import LabDescription, RunningGuest
from b2ct.model import Site
from b2ct.system.ssh_keys import new_key, write_private
from b2ct.system.workstation import is_debian, socket_parent_dir

IDENTITY_FILE: Final = "identity.json"
LUNS_FOLDER: Final = "luns"
#: Free disk space needed per guest: its disks and logs grow by this much in a normal run.
_BYTES_PER_GUEST: Final = 1 << 30
_PACKAGE_BY_PROGRAM: Final = {
    QEMU_PROGRAM: "qemu-system-x86",
    "qemu-img": "qemu-utils",
    "setpriv": "util-linux",
    "ssh": "openssh-client",
    "zstd": "zstd",
}


def require_programs() -> None:
    """Raise an error if a program that a lab needs is not installed."""
    for program, package in _PACKAGE_BY_PROGRAM.items():
        if shutil.which(program) is None:
            raise B2ctError(
                f"{program} is not installed; a lab needs it",
                f"install it: apt install {package}" if is_debian() else "run it in a Debian VM",
            )


def require_uefi() -> None:
    """Raise an error if OVMF, the UEFI firmware for VMs, is not installed."""
    if not OVMF_VARIABLES.exists():
        raise B2ctError(
            "lab.yml wants servers with UEFI, which is not installed for VMs",
            "install it: apt install ovmf; or remove firmware from lab.yml",
        )


def require_memory(plan: LabPlan) -> None:
    """Raise an error if the host has too little free memory for the guests.

    Each guest is counted with 128 MiB of overhead.
    """
    needed_mib = sum(guest.memory_mib + 128 for guest in plan.guests)
    free_mib = free_memory_mib()
    if free_mib < needed_mib:
        raise B2ctError(
            f"{len(plan.guests)} nodes need {needed_mib} MiB of memory, and {free_mib}"
            " MiB are free",
            "use less memory or fewer nodes: set memory or nodes in lab.yml",
        )


def free_memory_mib() -> int:
    """Return the memory of this host that is available to new programs."""
    lines = Path("/proc/meminfo").read_text().splitlines()
    return next(int(line.split()[1]) >> 10 for line in lines if line.startswith("MemAvailable:"))


def create_lab(
    site: Site,
    site_file: Path,
    plan: LabPlan,
    *,
    image: GuestImage,
    folder: Path,
    accel: str,
    saved: Mapping[str, SavedVm],
) -> LabDescription:
    """Create a lab's disks, keys and inventory in a new folder; return its description.

    ``saved`` maps a guest's name to the saved VM from which it resumes. Other guests boot.
    ``wires`` are the lab's private networks.
    """
    folder.parent.mkdir(parents=True, exist_ok=True)
    needed_bytes = len(plan.guests) * _BYTES_PER_GUEST
    require_free_space(folder.parent, needed_bytes, "XDG_STATE_HOME", "a lab of this size")
    folder.mkdir(mode=0o700)
    lab_key = new_key(f"b2ct-lab-{plan.name}")
    write_private(folder / inventory.KEY_FILE, lab_key.private)
    power_port, *ssh_ports = free_ports(len(plan.guests) + 1)
    lab = new_description(plan, site_file, site.site.admins[0].name, accel, power_port)
    wires = tuple(new_wire() for _ in plan.segments)
    make_disks(folder, plan.disks)

    known_hosts = []
    guests = []
    for guest, port in zip(plan.guests, ssh_ports, strict=True):
        host_key = new_key(guest.node.fqdn)
        known_hosts.append(f"{guest.name} {host_key.public}")
        identity_data = identity(
            site,
            guest,
            lab_key=lab_key.public,
            host_key=host_key,
            power_port=power_port,
            token=lab.token,
        )
        saved_vm = saved.get(guest.name)
        guests.append(_create_guest(lab, folder, guest, image, wires, port=port, saved=saved_vm))
        write_private(guests[-1].folder / IDENTITY_FILE, json.dumps(identity_data))
    (folder / inventory.KNOWN_HOSTS).write_text("".join(known_hosts))

    lab = dataclasses.replace(lab, guests=tuple(guests))
    running.write_description(folder, lab)
    inventory.write_inventory(folder, lab)
    return lab


def new_description(
    plan: LabPlan, site_file: Path, user: str, accel: str, power_port: int
) -> LabDescription:
    """Return the description of a lab without its guests; create its folder for sockets."""
    return LabDescription(
        name=plan.name,
        site_file=site_file.absolute(),
        user=user,
        accel=accel,
        sockets=Path(tempfile.mkdtemp(prefix="b2ct-lab-", dir=socket_parent_dir())),
        power_port=power_port,
        token=secrets.token_urlsafe(24),
        segments=plan.segments,
        guests=(),
        self_test_s=plan.self_test_s,
    )


def _create_guest(
    lab: LabDescription,
    lab_dir: Path,
    guest: Guest,
    image: GuestImage,
    wires: tuple[Wire, ...],
    *,
    port: int,
    saved: SavedVm | None,
) -> RunningGuest:
    """Create a guest's folder and disks; return how to run it, with ssh at ``port``."""
    folder = lab_dir / guest.name
    folder.mkdir(mode=0o700)
    (lab.sockets / guest.name).mkdir(mode=0o700)
    resources = GuestResources(
        lab=lab_dir.parent.name,
        accel=lab.accel,
        kernel=image.kernel,
        initrd=image.initrd,
        root=folder / "root.qcow2",
        own=folder / "own.raw",
        luns=lab_dir / LUNS_FOLDER,
        console_log=folder / "console.log",
        sockets=lab.sockets / guest.name,
        ssh_port=port,
        wires=wires,
    )
    if saved is not None:
        create_overlay(resources.root, saved.root, "qcow2")
    else:
        create_overlay(resources.root, image.root, "raw")
    if guest.local_disk_bytes:
        create_sparse_file(resources.own, guest.local_disk_bytes)
    return RunningGuest(
        name=guest.name,
        argv=tuple(guest_argv(guest, resources)),
        sockets=resources.sockets,
        folder=folder,
        ssh_port=port,
        memory_mib=guest.memory_mib,
        resume=saved.state if saved is not None else None,
    )


def create_golden_lab(
    guest: Guest, name: str, *, image: GuestImage, folder: Path, accel: str
) -> LabDescription:
    """Create a lab with a single generic VM that has a guest's hardware, for saving it."""
    folder.mkdir(mode=0o700)
    make_disks(folder, guest.disks)
    generic_guest = dataclasses.replace(guest, node=dataclasses.replace(guest.node, name=name))
    ssh_port, power_port = free_ports(2)
    lab = new_description(LabPlan(name, (generic_guest,), ()), folder, "root", accel, power_port)
    last_segment = max((nic.segment for nic in guest.nics), default=0)
    wires = tuple(new_wire() for _ in range(last_segment + 1))
    created = _create_guest(lab, folder, generic_guest, image, wires, port=ssh_port, saved=None)
    lab = dataclasses.replace(lab, guests=(created,))
    running.write_description(folder, lab)
    return lab


def make_disks(folder: Path, disks: Iterable[SharedDisk]) -> None:
    """Create the shared disks of a lab."""
    (folder / LUNS_FOLDER).mkdir()
    for disk in disks:
        create_sparse_file(folder / LUNS_FOLDER / f"{disk.name}.raw", disk.size)


def create_overlay(target: Path, backing_file: Path, backing_format: str) -> None:
    """Create a qcow2 overlay, whose writes leave the backing disk unchanged."""
    command = [
        "qemu-img",
        "create",
        "-q",
        "-f",
        "qcow2",
        "-F",
        backing_format,
        "-b",
        str(backing_file),
    ]
    result = subprocess.run([*command, str(target)], capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise B2ctError(f"qemu-img cannot create {target}: {result.stderr.strip()}")


def create_sparse_file(path: Path, size: int) -> None:
    """Create a file of zeros that takes no space yet."""
    with path.open("xb") as stream:
        os.truncate(stream.fileno(), size)


def free_ports(count: int) -> list[int]:
    """Return TCP ports of the loopback that are free now."""
    probes = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [int(probe.getsockname()[1]) for probe in probes]
    for probe in probes:
        probe.close()
    return ports


def new_wire() -> Wire:
    """Return a new virtual network: a random private multicast group and a free UDP port."""
    octet2, octet3, octet4 = secrets.token_bytes(3)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        return Wire(f"239.{octet2}.{octet3}.{octet4}", int(probe.getsockname()[1]))
