"""The reports that a VM import or export prints."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import Any

from b2ct.image.desktop.ovf import Hardware
from b2ct.text.console import aligned, human_count, human_size


@dataclass(frozen=True)
class CopiedDisk:
    """An imported image or an exported disk; ``size`` is the virtual size that the guest sees."""

    id: int
    name: str
    size: int


@dataclass(frozen=True)
class _Report:
    """The fields that import and export reports share. ``id`` is that of the template or the VM."""

    id: int
    name: str
    hardware: Hardware
    disks: Sequence[CopiedDisk]
    notes: Sequence[str]

    def as_json(self) -> dict[str, Any]:
        return asdict(self)

    def _details(self, disk_label: str) -> str:
        """Return indented lines about the hardware and the disks, followed by the notes."""
        hardware = self.hardware
        parts = [
            human_count(hardware.cpus or 0, "processor"),
            f"{hardware.memory} MiB",
            "UEFI" if hardware.uefi else "BIOS",
            human_count(hardware.cards or 0, "NIC"),
            "clock in local time" if hardware.local_time else "clock in UTC",
        ]
        rows = [
            (f"{disk_label} {disk.id}", disk.name, human_size(disk.size)) for disk in self.disks
        ]
        lines = [f"  {line}\n" for line in (", ".join(parts), *aligned(rows))]
        return "".join([*lines, *(f"note: {note}\n" for note in self.notes)])


@dataclass(frozen=True)
class Imported(_Report):
    """The result of an import: the new template and its images."""

    owner: str

    def as_text(self) -> str:
        """Describe the new template, and say how to instantiate it."""
        return (
            f"Created template {self.id}, {self.name}, for {self.owner}:\n{self._details('image')}"
            f"Start it in the web interface, or with: onetemplate instantiate {self.id}\n"
        )


@dataclass(frozen=True)
class Exported(_Report):
    """The result of an export: the VM and the file that holds its disks."""

    file: str

    def as_text(self) -> str:
        """Describe the exported file and its disks."""
        head = f"Wrote VM {self.id}, {self.name}, to {shlex.quote(self.file)}:"
        return f"{head}\n{self._details('disk')}"
