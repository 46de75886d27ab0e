"""Inspect a running node's disks with the shell functions that the installers use."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from b2ct.errors import B2ctError
from b2ct.model import ResolvedNode, Site
from b2ct.model.paths import VOLUME_GROUP
from b2ct.raid.arrays import READ_ARRAYS_COMMAND, Array, read_arrays
from b2ct.remote.hosts import CommandResult
from b2ct.render.environment import raw
from b2ct.render.parts import disk_rows
from b2ct.text.console import human_size

#: The GPT name of a new disk's main partition until it joins its array. Such a disk holds no data,
#: so an interrupted run can start over without asking for consent.
REPLACING: Final = "b2ct-replacing"
_SHELL_LIBRARIES: Final = (
    *("pre/base.sh", "pre/disks.sh", "pre/content.sh", "pre/arrays.sh", "pre/groups.sh"),
    "debian/installer.sh",
)


@dataclass(frozen=True)
class NodeDisk:
    """A disk of the node; ``size`` and ``sector`` are in bytes.

    ``refusal`` says why b2ct never uses the disk. ``shared`` says why only its ID or serial number
    can select it. ``held_by`` lists the arrays that use it, and ``busy`` says what else uses it.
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
class DiskSurvey:
    """A node's disks and arrays, and how site.yml and LVM use them.

    ``selected`` has one ``(volume group, selector kind, matching disks)`` for each disk selector in
    site.yml. The kind is, for example, ``rule``, ``serial`` or ``by_id``. ``groups`` has a
    ``(volume group, device)`` for each LVM physical volume. ``efi`` is the device of /boot/efi.
    """

    disks: Mapping[str, NodeDisk]
    arrays: Mapping[str, Array]
    selected: tuple[tuple[str, str, tuple[str, ...]], ...]
    groups: tuple[tuple[str, str], ...]
    efi: str


@dataclass(frozen=True)
class DiskContent:
    """What is on a disk that could join a RAID. ``text`` describes it for the admin.

    ``kind`` is ``blank``, ``own`` (an installation of this site), ``other``, or ``begun``
    (partitioned by an interrupted replacement, but still without data). ``kept`` names the disk's
    volumes with ``keep: true``, which must never be erased.
    """

    kind: str
    kept: str
    text: str


@dataclass(frozen=True)
class RunningNode:
    """A node of a site; ``shell`` runs a script on it as root."""

    site: Site
    node: ResolvedNode
    shell: Callable[[str], CommandResult]

    def run(self, action: str, script: str) -> str:
        """Run a script on the node as root, and return its output.

        :param action: what the script does, such as "read its disks", for the message "cannot …".

        :raises B2ctError: the script has failed.
        """
        result = self.shell(script)
        if result.code != 0:
            raise B2ctError(
                f"{self.node.name}: cannot {action}: {result.reason}",
                "remove the cause, and run the command again: it goes on from there",
            )
        return result.text

    def arrays(self) -> dict[str, Array]:
        """Return the current state of the node's arrays, by name."""
        return read_arrays(self.run("read its RAIDs", READ_ARRAYS_COMMAND))

    def survey(self) -> DiskSurvey:
        """Read the node's disks, arrays and volume groups, and match site.yml's selectors.

        The shell function ``look`` prints tab-separated rows, whose first field says what the row
        describes.
        """
        disks = {}
        selected = []
        groups = []
        efi = ""
        for line in self._call_shell_function("look").splitlines():
            match line.split("\t"):
                case ["selector", group, kind, *matches]:
                    selected.append((group, kind, tuple(" ".join(matches).split())))
                case ["disk", name, size, sector, *details]:
                    model, serial, refusal, shared, busy, holders, *_ = (*details, *[""] * 4)
                    facts = (model, serial, refusal, shared, busy, tuple(holders.split()))
                    disks[name] = NodeDisk(name, int(size), int(sector), *facts)
                case ["group", group, device, *_]:
                    groups.append((group, device))
                case ["efi", device, *_]:
                    efi = device
        return DiskSurvey(disks, self.arrays(), tuple(selected), tuple(groups), efi)

    def examine(self, group: str, disk: str) -> DiskContent:
        """Return what is on a disk that could join a volume group's RAID."""
        kind, kept, text, *_ = self._call_shell_function("examine", group, disk).split("\t")
        return DiskContent(kind, kept.strip(), text)

    def _call_shell_function(self, *argv: str) -> str:
        """Run a function of look.sh on the node, and return its output.

        The installers' shell libraries are loaded first, so that disks are selected and judged
        exactly as during installation. The generated ``shared_by_site`` tells them which WWIDs are
        the site's shared LUNs.
        """
        functions = "\n".join(raw(f"partials/{name}") for name in _SHELL_LIBRARIES)
        # On a running node other users can write to /tmp, so use a private directory.
        functions = functions.replace("W=$R/tmp/b2ct\n", "W=$(mktemp -d) || exit 1\n")
        shared_disk_cases = "".join(
            f"{shlex.quote(wwid)}) shared_place={shlex.quote(place)} ;; "
            for wwid, place in self.site.shared_disks.items()
        )
        variables = shell_assignments(
            SITE=self.site.site.name,
            SYSTEM_GROUP=VOLUME_GROUP,
            REPLACING=REPLACING,
            DISK_ROWS=" ".join(disk_rows(self.node, 0)),
        )
        shared_function = (
            f"shared_by_site() {{ case $1 in {shared_disk_cases}*) shared_place='' ;; esac; }}"
        )
        full_script = "\n".join(
            [functions, variables, shared_function, script("look.sh"), shlex.join(argv)]
        )
        return self.run("read its disks", full_script)


def shell_assignments(**values: object) -> str:
    """Return a shell line that assigns the quoted values to variables."""
    return " ".join(f"{name}={shlex.quote(str(value))}" for name, value in values.items())


def script(name: str) -> str:
    """Return the text of a shell script in this package."""
    return (Path(__file__).parent / name).read_text("utf-8")
