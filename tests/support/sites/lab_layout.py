"""Lay out the folder of a lab."""

from __future__ import annotations

import tempfile
from pathlib import Path

from b2ct.lab import running
from b2ct.lab.lab import Lab
from b2ct.lab.make import free_ports
from b2ct.lab.running import LabDescription, RunningGuest


def create_fake_lab(folder: Path, argv: tuple[str, ...] = ("sleep", "1000")) -> Lab:
    """Write the folder of a lab with two guests that run ``argv`` instead of QEMU."""
    socket_folder = Path(tempfile.mkdtemp(prefix="b2ct-lab-"))
    guests = []
    for name in ("node1", "node2"):
        (folder / name).mkdir(parents=True)
        guests.append(RunningGuest(name, argv, socket_folder / name, folder / name, 1, 1))
    lab_state = LabDescription(
        name="x",
        site_file=folder / "site.yml",
        user="ada",
        accel="tcg",
        sockets=socket_folder,
        power_port=free_ports(1)[0],
        token="the-token",
        segments=(("service",),),
        guests=tuple(guests),
    )
    running.write_description(folder, lab_state)
    return Lab(folder, lab_state)
