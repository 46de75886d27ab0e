"""The state of a node's software RAIDs, from sysfs (Linux, Documentation/admin-guide/md.rst)."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from typing import Final

_FILES: Final = (
    *("level", "raid_disks", "degraded", "array_state", "sync_action", "sync_completed"),
    *("component_size", "dev-*/state", "dev-*/offset", "dev-*/block/size"),
)
#: Prints the state, and the partitions of all disks, as lines ``PATH:VALUE``.
ASK_ARRAYS: Final = (
    '(cd "${B2CT_ROOT-}/sys/block" && grep -sH "" */*/partition '
    + " ".join(f"md*/md/{name}" for name in _FILES)
    + "; true)"
)


@dataclass(frozen=True)
class Member:
    """A device of an array. ``disk`` is empty if it was pulled, ``number`` 0 for a whole disk.

    ``offset`` is where its data begin, in bytes.
    """

    device: str
    disk: str
    number: int
    states: frozenset[str]
    offset: int

    @property
    def works(self) -> bool:
        """Whether it is there and has not failed; it may still be rebuilt."""
        return bool(self.disk) and "faulty" not in self.states

    @property
    def is_complete(self) -> bool:
        """Whether it works and has all its data."""
        return self.works and "in_sync" in self.states


@dataclass(frozen=True)
class Array:
    """A running array with redundancy. ``share`` is what it uses of each member, in bytes.

    ``action`` is the kernel's word for its work, ``done`` how far that is, in bytes of a member.
    """

    name: str
    level: str
    places: int
    members: tuple[Member, ...]
    share: int
    action: str
    done: int

    @property
    def missing(self) -> int:
        """How many members with data it lacks."""
        return self.places - sum(member.is_complete for member in self.members)

    @property
    def vacant(self) -> int:
        """For how many of them it has no disk to rebuild."""
        return max(self.places - sum(member.works for member in self.members), 0)

    @property
    def is_rebuilding(self) -> bool:
        """Whether a member is getting its data, or waits for that."""
        return self.missing > self.vacant

    def describe(self) -> str:
        """Say in one line how complete it is."""
        devices = ", ".join(member.device for member in self.members if member.is_complete)
        text = f"{self.name} ({self.level} on {devices or 'nothing'})"
        if self.missing <= 0:
            return f"{text} is complete"
        text += f" is degraded: it lacks {self.missing} of {self.places} disks"
        if failed := [member.device for member in self.members if not member.works]:
            text += f"; failed: {', '.join(failed)}"
        if self.is_rebuilding:
            text += f"; rebuilt to {100 * self.done // max(self.share, 1)} %"
        return text


def read_arrays(text: str) -> dict[str, Array]:
    """Return the arrays by kernel name, from the output of :data:`ASK_ARRAYS`.

    Those that do not run are left out, such as the container of a firmware's RAID, and so is
    RAID 0, which cannot be degraded.
    """
    files: dict[str, dict[str, str]] = defaultdict(dict)
    partitions = {}
    for line in text.splitlines():
        path, _, value = line.partition(":")
        match path.split("/"):
            case [name, "md", *rest]:
                files[name]["/".join(rest)] = value
            case [disk, device, "partition"]:
                partitions[device] = (disk, int(value))
    return {
        name: _array(name, own, partitions)
        for name, own in files.items()
        if "degraded" in own and own.get("array_state") not in {"inactive", "clear"}
    }


def _array(name: str, files: dict[str, str], partitions: dict[str, tuple[str, int]]) -> Array:
    members = []
    for path, states in files.items():
        folder, _, file = path.partition("/")
        if file == "state":
            device = folder.removeprefix("dev-")
            there = f"{folder}/block/size" in files
            disk, number = partitions.get(device, (device, 0)) if there else ("", 0)
            offset = int(files.get(f"{folder}/offset", 0)) * 512
            members.append(Member(device, disk, number, frozenset(states.split(",")), offset))
    # During a change of the number of disks there are two: "3 (2)".
    places = int(files["raid_disks"].strip("()").split()[-1].strip("("))
    done = files.get("sync_completed", "").partition(" ")[0]
    return Array(
        name=name,
        level=files["level"].replace("raid", "RAID "),
        places=places,
        members=tuple(members),
        share=int(files["component_size"]) << 10,
        action=files.get("sync_action", "idle"),
        done=int(done) * 512 if done.isdigit() else 0,
    )
