"""Add new disks to the degraded RAIDs of a node.

A disk joins the volume group's array last, after the small arrays and the boot loader. So if the
run is interrupted, the disk either lacks only the rebuild, which the kernel continues, or still has
the ``REPLACING`` mark, which makes the next run start over. The mark is removed right after the
last step, or by a later run if that removal was interrupted.
"""

from __future__ import annotations

import shlex
import time
from collections.abc import Collection
from dataclasses import dataclass
from typing import Any, Final

from b2ct.errors import B2ctError
from b2ct.raid.arrays import Array
from b2ct.raid.node import REPLACING, RunningNode, script, shell_assignments
from b2ct.raid.plan import JoiningDisk, partition_path, plan_repair
from iso_builder.progress import Progress

POLL_INTERVAL_S: float = 2.0
#: If an array with a new member stays idle for this many polls, its rebuild has failed.
_MAX_IDLE_POLLS: Final = 15


@dataclass(frozen=True)
class Replacement:
    """The disks that have joined the arrays, or would in a dry run, and the arrays afterwards."""

    node: str
    dry_run: bool
    joined: tuple[JoiningDisk, ...]
    arrays: tuple[Array, ...]
    problems: tuple[str, ...]

    def as_json(self) -> dict[str, Any]:
        """Return the result for ``--json``."""
        return {
            "node": self.node,
            "dry_run": self.dry_run,
            "disks": [
                {
                    "group": joining.group.name,
                    "device": joining.disk.name,
                    "model": joining.disk.model,
                    "serial": joining.disk.serial,
                    "bytes": joining.disk.size,
                    "content": joining.content,
                    "erased": bool(joining.table),
                    "arrays": _joined_arrays(joining),
                }
                for joining in self.joined
            ],
            "arrays": [
                {
                    "name": array.name,
                    "level": array.level,
                    "disks": array.slots,
                    "missing": array.missing,
                }
                for array in self.arrays
            ],
            "problems": list(self.problems),
        }

    def as_text(self) -> str:
        """Return a line for each added disk, each array and each problem."""
        lines = []
        for joining in self.joined:
            verb = "would join" if self.dry_run else "has joined"
            lines.append(f"{self.node}: {joining.disk} {verb} {', '.join(_joined_arrays(joining))}")
            if joining.table and self.dry_run:
                lines.append(f"  It would be erased. On it: {joining.content}")
        lines += [f"  {array.describe()}" for array in self.arrays]
        lines += self.problems
        if all(array.missing <= 0 for array in self.arrays):
            lines.append("Every RAID is complete.")
        elif self.dry_run:
            lines.append("Nothing was changed.")
        return "\n".join(lines) + "\n"


def _joined_arrays(joining: JoiningDisk) -> list[str]:
    """Return the names of the arrays that a disk joins.

    A disk without a new partition table is already in the main array, and joins only the small
    ones.
    """
    return [name for name, _ in (*joining.small, *([joining.main] if joining.table else []))]


def replace_disks(node: RunningNode, progress: Progress, *, dry_run: bool) -> Replacement:
    """Add the new disks to the degraded arrays, and wait until the arrays are rebuilt.

    First the ``REPLACING`` name is cleared from existing members, where an interrupted run may have
    left it.

    :raises B2ctError: nothing can be done for a degraded RAID, a disk is refused, or a step fails.
    """
    raid_plan = plan_repair(node)
    arrays = tuple(raid_plan.arrays)
    problems = raid_plan.problems
    if not dry_run:
        for member, group in raid_plan.members:
            _clear_replacing_mark(node, member.disk, member.number, group)
    if problems and not raid_plan.joining and not any(array.is_rebuilding for array in arrays):
        raise B2ctError(
            "\n  ".join(problems),
            "put the new disk in; if site.yml names disks by serial or by_id, write the new one's",
        )
    if not dry_run:
        for joining in raid_plan.joining:
            _add_disk(node, joining, progress)
        arrays = _wait_for_rebuild(node, [array.name for array in arrays], progress)
        if not problems:
            problems = [
                f"{node.node.name}: {array.describe()}" for array in arrays if array.missing > 0
            ]
    return Replacement(node.node.name, dry_run, tuple(raid_plan.joining), arrays, tuple(problems))


def _add_disk(node: RunningNode, joining: JoiningDisk, progress: Progress) -> None:
    """Partition a new disk, add it to its arrays, and install the boot loader on a system disk.

    The disk joins the small arrays (/boot, EFI) first and the volume group's array last, so that an
    interrupted run can start over. A disk without ``joining.table`` keeps its partitions, and only
    rejoins the small arrays.
    """
    disk_name = joining.disk.name
    (main_array, main_partition) = joining.main
    small_arrays = [array for array, _ in joining.small]
    # udev briefly removes the partitions of a changed disk, unless the disk is locked.
    flock = f"flock /dev/{disk_name}"
    steps = [
        f"mdadm /dev/{array} --fail detached --remove detached"
        for array in (*small_arrays, main_array)
    ]
    steps += [
        f"mdadm /dev/{array} --fail /dev/{old_device} --remove /dev/{old_device}"
        for array, old_device in joining.leaving
    ]
    if joining.table:
        sfdisk_command = (
            f"{flock} sfdisk --quiet --wipe always --wipe-partitions always /dev/{disk_name}"
        )
        steps += [
            f"printf '%s\\n' {shlex.quote(joining.table)} | {sfdisk_command}",
            "udevadm settle",
        ]
    steps += [
        f"{flock} mdadm /dev/{array} --add {partition_path(disk_name, partition_number)}"
        for array, partition_number in joining.small
    ]
    node.run(f"prepare {disk_name}", " &&\n".join(steps))
    # Arrays on the same disks are rebuilt one after the other, and the large one can take hours.
    for array in _wait_for_rebuild(node, small_arrays, progress):
        if not any(member.disk == disk_name and member.is_complete for member in array.members):
            raise _rebuild_error(node, array)
    if joining.group.key is None:
        variables = shell_assignments(
            NEW=disk_name, MEMBERS=" ".join(joining.members), ESP=joining.esp
        )
        node.run(f"install the boot loader on {disk_name}", f"{variables}\n{script('loader.sh')}")
    if joining.table:
        add_command = (
            f"{flock} mdadm /dev/{main_array} --add {partition_path(disk_name, main_partition)}"
        )
        node.run(f"add {disk_name} to {main_array}", add_command)
        _clear_replacing_mark(node, disk_name, main_partition, joining.group.name)


def _clear_replacing_mark(node: RunningNode, disk: str, partition_number: int, group: str) -> None:
    """Rename a GPT partition from ``REPLACING`` to its volume group's name, if necessary.

    ``REPLACING`` tells a later run that the disk holds no data, so it must go once the disk is in
    the array.
    """
    mark_pattern = f'^{partition_path(disk, partition_number)} .*name="{REPLACING}"'
    node.run(
        f"name the partition {partition_number} of {disk}",
        f"! sfdisk --dump /dev/{disk} 2>/dev/null | grep -q {shlex.quote(mark_pattern)} ||\n"
        f"flock /dev/{disk} sfdisk --quiet --no-reread --no-tell-kernel"
        f" --part-label /dev/{disk} {partition_number} {group}",
    )


def _wait_for_rebuild(
    node: RunningNode, names: Collection[str], progress: Progress
) -> tuple[Array, ...]:
    """Wait until the named arrays have finished rebuilding, and return them.

    :raises B2ctError: an array has stopped, or stays idle although it has a member to rebuild.
    """
    idle_polls = 0
    while True:
        arrays = tuple(array for name, array in node.arrays().items() if name in names)
        if stopped := set(names) - {array.name for array in arrays}:
            raise B2ctError(f"{node.node.name}: {', '.join(sorted(stopped))} has stopped")
        rebuilding = [array for array in arrays if array.is_rebuilding]
        if not rebuilding:
            return arrays
        idle_polls = (
            idle_polls + 1 if all(array.action in {"idle", "frozen"} for array in rebuilding) else 0
        )
        if idle_polls > _MAX_IDLE_POLLS:
            raise _rebuild_error(node, rebuilding[0])
        most_advanced = max(rebuilding, key=lambda array: array.synced_bytes)
        progress(
            f"rebuilding {most_advanced.name}",
            most_advanced.synced_bytes,
            most_advanced.member_size,
        )
        time.sleep(POLL_INTERVAL_S)


def _rebuild_error(node: RunningNode, array: Array) -> B2ctError:
    return B2ctError(
        f"{node.node.name}: the rebuild has failed: {array.describe()}",
        "the new disk is defective, or an old one cannot be read; on the node: journalctl -k",
    )
