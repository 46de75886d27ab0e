"""A running node's disks, as the installers' own functions choose and judge them."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from b2ct.errors import B2ctError
from b2ct.model import ResolvedNode, Site
from b2ct.model.paths import VOLUME_GROUP
from b2ct.raid.arrays import ASK_ARRAYS, Array, read_arrays
from b2ct.remote.hosts import CommandResult
from b2ct.render.environment import raw
from b2ct.render.parts import disk_rows
from b2ct.text.console import human_size

#: The name of a new disk's main partition until it joins its array. Such a disk has no data, so a
#: run that was interrupted can begin again without a consent.
REPLACING: Final = "b2ct-replacing"
_FUNCTIONS: Final = (
    *("pre/base.sh", "pre/disks.sh", "pre/content.sh", "pre/arrays.sh", "pre/groups.sh"),
    "debian/installer.sh",
)


@dataclass(frozen=True)
class NodeDisk:
    """A disk of the node; sizes are in bytes.

    ``refusal`` says why b2ct never uses it, ``shared`` why only its own name selects it, and
    ``busy`` what uses it besides the arrays ``held_by``.
    """

    name: str
    size: int
    sector: int
    model: str
    serial: str
    refusal: str
    shared: str
    busy: str
    held_by: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.name} ({self.model}, serial {self.serial}, {human_size(self.size)})"


@dataclass(frozen=True)
class Survey:
    """What a node has. ``selected`` are the group, the kind and the disks of each selector.

    ``groups`` are pairs of a volume group and a device of it. ``efi`` is the device of /boot/efi.
    """

    disks: Mapping[str, NodeDisk]
    arrays: Mapping[str, Array]
    selected: tuple[tuple[str, str, tuple[str, ...]], ...]
    groups: tuple[tuple[str, str], ...]
    efi: str


@dataclass(frozen=True)
class Content:
    """What is on a disk: ``kind`` is blank, own, other, or begun (see :data:`REPLACING`)."""

    kind: str
    kept: str
    text: str


@dataclass(frozen=True)
class RunningNode:
    """A node of a site; ``shell`` runs a script on it as root."""

    site: Site
    node: ResolvedNode
    shell: Callable[[str], CommandResult]

    def run(self, what: str, script: str) -> str:
        """Return the output of a script.

        :raises B2ctError: it has failed; ``what`` completes "cannot …".
        """
        done = self.shell(script)
        if done.code != 0:
            raise B2ctError(
                f"{self.node.name}: cannot {what}: {done.reason}",
                "remove the cause, and run the command again: it goes on from there",
            )
        return done.text

    def arrays(self) -> dict[str, Array]:
        """Return the state of its arrays."""
        return read_arrays(self.run("read its RAIDs", ASK_ARRAYS))

    def survey(self) -> Survey:
        """Look at all its disks."""
        disks = {}
        selected = []
        groups = []
        efi = ""
        for line in self._ask("look").splitlines():
            match line.split("\t"):
                case ["selector", group, kind, *hits]:
                    selected.append((group, kind, tuple(" ".join(hits).split())))
                case ["disk", name, size, sector, *rest]:
                    model, serial, refusal, shared, busy, held, *_ = (*rest, *[""] * 4)
                    facts = (model, serial, refusal, shared, busy, tuple(held.split()))
                    disks[name] = NodeDisk(name, int(size), int(sector), *facts)
                case ["group", group, device, *_]:
                    groups.append((group, device))
                case ["efi", device, *_]:
                    efi = device
        return Survey(disks, self.arrays(), tuple(selected), tuple(groups), efi)

    def examine(self, group: str, disk: str) -> Content:
        """Return what is on a disk that could join a group."""
        kind, kept, text, *_ = self._ask("examine", group, disk).split("\t")
        return Content(kind, kept.strip(), text)

    def _ask(self, *call: str) -> str:
        functions = "\n".join(raw(f"partials/{name}") for name in _FUNCTIONS)
        # On a running node, others can write to /tmp.
        functions = functions.replace("W=$R/tmp/b2ct\n", "W=$(mktemp -d) || exit 1\n")
        shared = "".join(
            f"{shlex.quote(wwid)}) shared_place={shlex.quote(place)} ;; "
            for wwid, place in self.site.shared_disks.items()
        )
        facts = assignments(
            SITE=self.site.site.name,
            SYSTEM_GROUP=VOLUME_GROUP,
            REPLACING=REPLACING,
            DISK_ROWS=" ".join(disk_rows(self.node, 0)),
        )
        listed = f"shared_by_site() {{ case $1 in {shared}*) shared_place='' ;; esac; }}"
        text = "\n".join([functions, facts, listed, script("look.sh"), shlex.join(call)])
        return self.run("read its disks", text)


def assignments(**values: object) -> str:
    """Return a line of shell that sets variables."""
    return " ".join(f"{name}={shlex.quote(str(value))}" for name, value in values.items())


def script(name: str) -> str:
    """Return one of the scripts beside this module."""
    return (Path(__file__).parent / name).read_text("utf-8")
