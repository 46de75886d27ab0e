"""The state of a node's software RAIDs, from sysfs (Linux, Documentation/admin-guide/md.rst)."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from typing import Final

_SYSFS_FILES: Final = (
    *("level", "raid_disks", "degraded", "array_state", "sync_action", "sync_completed"),
    *("component_size", "dev-*/state", "dev-*/offset", "dev-*/block/size"),
)
#: Prints the state of all arrays and the partitions of all disks, as ``PATH:VALUE`` lines.
READ_ARRAYS_COMMAND: Final = (
    '(cd "${B2CT_ROOT-}/sys/block" && grep -sH "" */*/partition '
    + " ".join(f"md*/md/{name}" for name in _SYSFS_FILES)
    + "; true)"
)


@dataclass(frozen=True)
class Member:
    """A member device of an array. ``disk`` is empty if the disk was pulled.

    ``number`` is the partition number, or 0 for a whole disk. ``offset`` is where the array's data
    starts on the device, in bytes.
    """

    device: str
    disk: str
    number: int
    states: frozenset[str]
    offset: int

    @property
    def works(self) -> bool:
        """Whether the member is present and not faulty; it may still be rebuilding."""
        return bool(self.disk) and "faulty" not in self.states

    @property
    def is_complete(self) -> bool:
        """Whether the member works and is in sync."""
        return self.works and "in_sync" in self.states


@dataclass(frozen=True)
class Array:
    """A running array with redundancy. ``slots`` is the number of members that it should have.

    ``member_size`` is how many bytes it uses of each member. ``action`` is the kernel's
    ``sync_action``, and ``synced_bytes`` its progress on one member.
    """

    name: str
    level: str
    slots: int
    members: tuple[Member, ...]
    member_size: int
    action: str
    synced_bytes: int

    @property
    def missing(self) -> int:
        """How many slots have no member that is in sync."""
        return self.slots - sum(member.is_complete for member in self.members)

    @property
    def vacant(self) -> int:
        """How many slots have no working member, not even one that is rebuilding."""
        return max(self.slots - sum(member.works for member in self.members), 0)

    @property
    def is_rebuilding(self) -> bool:
        """Whether a member is being rebuilt, or is waiting for its rebuild.

        Such a member's slot is ``missing`` (not in sync), but not ``vacant`` (without a working
        disk).
        """
        return self.missing > self.vacant

    def describe(self) -> str:
        """Return one line that says whether the array is complete, degraded or rebuilding."""
        devices = ", ".join(member.device for member in self.members if member.is_complete)
        text = f"{self.name} ({self.level} on {devices or 'nothing'})"
        if self.missing <= 0:
            return f"{text} is complete"
        text += f" is degraded: it lacks {self.missing} of {self.slots} disks"
        if failed := [member.device for member in self.members if not member.works]:
            text += f"; failed: {', '.join(failed)}"
        if self.is_rebuilding:
            text += f"; rebuilt to {100 * self.synced_bytes // max(self.member_size, 1)} %"
        return text


def read_arrays(output: str) -> dict[str, Array]:
    """Parse the output of :data:`READ_ARRAYS_COMMAND` into arrays by kernel name.

    Inactive arrays are skipped, such as the container of a firmware RAID. So is RAID 0, which
    cannot be degraded.
    """
    files_by_array: dict[str, dict[str, str]] = defaultdict(dict)
    partitions = {}
    for line in output.splitlines():
        path, _, value = line.partition(":")
        match path.split("/"):
            case [name, "md", *subpath]:
                files_by_array[name]["/".join(subpath)] = value
            case [disk, device, "partition"]:
                partitions[device] = (disk, int(value))
    return {
        name: _build_array(name, files, partitions)
        for name, files in files_by_array.items()
        if "degraded" in files and files.get("array_state") not in {"inactive", "clear"}
    }


def _build_array(name: str, files: dict[str, str], partitions: dict[str, tuple[str, int]]) -> Array:
    """Build an Array from the contents of its sysfs files, keyed by their path below ``md/``.

    ``partitions`` maps a partition's device name to its disk and number. sysfs gives offsets and
    sync progress in 512-byte sectors, and ``component_size`` in KiB.
    """
    members = []
    for path, states in files.items():
        folder, _, file = path.partition("/")
        if file == "state":
            device = folder.removeprefix("dev-")
            is_present = f"{folder}/block/size" in files
            disk, partition_number = partitions.get(device, (device, 0)) if is_present else ("", 0)
            offset = int(files.get(f"{folder}/offset", 0)) * 512
            members.append(
                Member(device, disk, partition_number, frozenset(states.split(",")), offset)
            )
    # While the number of disks changes, the file has two numbers: "3 (2)".
    slots = int(files["raid_disks"].strip("()").split()[-1].strip("("))
    synced_sectors = files.get("sync_completed", "").partition(" ")[0]
    return Array(
        name=name,
        level=files["level"].replace("raid", "RAID "),
        slots=slots,
        members=tuple(members),
        member_size=int(files["component_size"]) << 10,
        action=files.get("sync_action", "idle"),
        synced_bytes=int(synced_sectors) * 512 if synced_sectors.isdigit() else 0,
    )
