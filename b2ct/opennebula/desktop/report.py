"""What an import or an export has made."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import Any

from b2ct.image.desktop.ovf import Hardware
from b2ct.text.console import aligned, human_count, human_size


@dataclass(frozen=True)
class CopiedDisk:
    """An image that was made, or a disk that was exported; ``size`` is what the guest sees."""

    id: int
    name: str
    size: int


@dataclass(frozen=True)
class _Report:
    id: int
    name: str
    hardware: Hardware
    disks: Sequence[CopiedDisk]
    notes: Sequence[str]

    def as_json(self) -> dict[str, Any]:
        return asdict(self)

    def _details(self, noun: str) -> str:
        one = self.hardware
        parts = [
            human_count(one.cpus or 0, "processor"),
            f"{one.memory} MiB",
            "UEFI" if one.uefi else "BIOS",
            human_count(one.cards or 0, "NIC"),
            "clock in local time" if one.local_time else "clock in UTC",
        ]
        rows = [(f"{noun} {disk.id}", disk.name, human_size(disk.size)) for disk in self.disks]
        lines = [f"  {line}\n" for line in (", ".join(parts), *aligned(rows))]
        return "".join([*lines, *(f"note: {note}\n" for note in self.notes)])


@dataclass(frozen=True)
class Imported(_Report):
    """A new template, and its images."""

    owner: str

    def as_text(self) -> str:
        """Return what was made, and how to start it."""
        return (
            f"Created template {self.id}, {self.name}, for {self.owner}:\n{self._details('image')}"
            f"Start it in the web interface, or with: onetemplate instantiate {self.id}\n"
        )


@dataclass(frozen=True)
class Exported(_Report):
    """A machine, and the file with its disks."""

    file: str

    def as_text(self) -> str:
        """Return what the file contains."""
        head = f"Wrote VM {self.id}, {self.name}, to {shlex.quote(self.file)}:"
        return f"{head}\n{self._details('disk')}"
