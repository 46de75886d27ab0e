"""Take new disks into the degraded RAIDs of a node.

A disk joins the array with the volume group last, after the small ones and the boot loader. So
whatever ends the run, the disk either is complete but for the rebuild, which the kernel continues,
or still has the mark with which the next run begins again. The mark is removed right after the
last step, and by each later run if that was cut.
"""

from __future__ import annotations

import shlex
import time
from collections.abc import Collection
from dataclasses import dataclass
from typing import Any, Final

from b2ct.errors import B2ctError
from b2ct.raid.arrays import Array
from b2ct.raid.node import REPLACING, RunningNode, assignments, script
from b2ct.raid.plan import Joining, partition, plan
from iso_builder.progress import Progress

LOOK_EVERY_S: float = 2.0
#: After so many looks at an array that has a new member and does nothing, its rebuild has failed.
_IDLE_LOOKS: Final = 15


@dataclass(frozen=True)
class Replacement:
    """The result: the disks that have joined, or would, and the arrays afterwards."""

    node: str
    dry_run: bool
    joined: tuple[Joining, ...]
    arrays: tuple[Array, ...]
    problems: tuple[str, ...]

    def as_json(self) -> dict[str, Any]:
        """Return it for programs."""
        return {
            "node": self.node,
            "dry_run": self.dry_run,
            "disks": [
                {
                    "group": one.group.name,
                    "device": one.disk.name,
                    "model": one.disk.model,
                    "serial": one.disk.serial,
                    "bytes": one.disk.size,
                    "content": one.content,
                    "erased": bool(one.table),
                    "arrays": _joined(one),
                }
                for one in self.joined
            ],
            "arrays": [
                {"name": one.name, "level": one.level, "disks": one.places, "missing": one.missing}
                for one in self.arrays
            ],
            "problems": list(self.problems),
        }

    def as_text(self) -> str:
        """Return it for people."""
        lines = []
        for one in self.joined:
            verb = "would join" if self.dry_run else "has joined"
            lines.append(f"{self.node}: {one.disk} {verb} {', '.join(_joined(one))}")
            if one.table and self.dry_run:
                lines.append(f"  It would be erased. On it: {one.content}")
        lines += [f"  {array.describe()}" for array in self.arrays]
        lines += self.problems
        if all(array.missing <= 0 for array in self.arrays):
            lines.append("Every RAID is complete.")
        elif self.dry_run:
            lines.append("Nothing was changed.")
        return "\n".join(lines) + "\n"


def _joined(one: Joining) -> list[str]:
    return [name for name, _ in (*one.small, *([one.main] if one.table else []))]


def replace(node: RunningNode, progress: Progress, *, dry_run: bool) -> Replacement:
    """Take in the new disks, and wait until the arrays are rebuilt.

    :raises B2ctError: nothing can be done for a degraded RAID, a disk is refused, or a step fails.
    """
    planned = plan(node)
    arrays = tuple(planned.arrays)
    problems = planned.problems
    if not dry_run:
        for member, group in planned.members:
            _unmark(node, member.disk, member.number, group)
    if problems and not planned.joining and not any(one.is_rebuilding for one in arrays):
        raise B2ctError(
            "\n  ".join(problems),
            "put the new disk in; if site.yml names disks by serial or by_id, write the new one's",
        )
    if not dry_run:
        for one in planned.joining:
            _join(node, one, progress)
        arrays = _wait(node, [array.name for array in arrays], progress)
        if not problems:
            problems = [f"{node.node.name}: {one.describe()}" for one in arrays if one.missing > 0]
    return Replacement(node.node.name, dry_run, tuple(planned.joining), arrays, tuple(problems))


def _join(node: RunningNode, one: Joining, progress: Progress) -> None:
    name = one.disk.name
    (main, number) = one.main
    small = [array for array, _ in one.small]
    # udev takes the partitions of a changed disk away for a moment, unless the disk is locked.
    locked = f"flock /dev/{name}"
    steps = [f"mdadm /dev/{array} --fail detached --remove detached" for array in (*small, main)]
    steps += [
        f"mdadm /dev/{array} --fail /dev/{old} --remove /dev/{old}" for array, old in one.leaving
    ]
    if one.table:
        write = f"{locked} sfdisk --quiet --wipe always --wipe-partitions always /dev/{name}"
        steps += [f"printf '%s\\n' {shlex.quote(one.table)} | {write}", "udevadm settle"]
    steps += [f"{locked} mdadm /dev/{array} --add {partition(name, n)}" for array, n in one.small]
    node.run(f"prepare {name}", " &&\n".join(steps))
    # Arrays on the same disks are rebuilt one after the other, and the large one can take hours.
    for array in _wait(node, small, progress):
        if not any(member.disk == name and member.is_complete for member in array.members):
            raise _not_rebuilt(node, array)
    if one.group.key is None:
        facts = assignments(NEW=name, MEMBERS=" ".join(one.members), ESP=one.esp)
        node.run(f"install the boot loader on {name}", f"{facts}\n{script('loader.sh')}")
    if one.table:
        add = f"{locked} mdadm /dev/{main} --add {partition(name, number)}"
        node.run(f"add {name} to {main}", add)
        _unmark(node, name, number, one.group.name)


def _unmark(node: RunningNode, disk: str, number: int, group: str) -> None:
    """Give a member's partition the name of its group, if it is marked as one without data."""
    marked = f'^{partition(disk, number)} .*name="{REPLACING}"'
    node.run(
        f"name the partition {number} of {disk}",
        f"! sfdisk --dump /dev/{disk} 2>/dev/null | grep -q {shlex.quote(marked)} ||\n"
        f"flock /dev/{disk} sfdisk --quiet --no-reread --no-tell-kernel"
        f" --part-label /dev/{disk} {number} {group}",
    )


def _wait(node: RunningNode, names: Collection[str], progress: Progress) -> tuple[Array, ...]:
    """Wait until these arrays rebuild nothing any more, and return them."""
    idle = 0
    while True:
        arrays = tuple(array for name, array in node.arrays().items() if name in names)
        if stopped := set(names) - {array.name for array in arrays}:
            raise B2ctError(f"{node.node.name}: {', '.join(sorted(stopped))} has stopped")
        rebuilding = [array for array in arrays if array.is_rebuilding]
        if not rebuilding:
            return arrays
        idle = idle + 1 if all(one.action in {"idle", "frozen"} for one in rebuilding) else 0
        if idle > _IDLE_LOOKS:
            raise _not_rebuilt(node, rebuilding[0])
        busiest = max(rebuilding, key=lambda array: array.done)
        progress(f"rebuilding {busiest.name}", busiest.done, busiest.share)
        time.sleep(LOOK_EVERY_S)


def _not_rebuilt(node: RunningNode, array: Array) -> B2ctError:
    return B2ctError(
        f"{node.node.name}: the rebuild has failed: {array.describe()}",
        "the new disk is defective, or an old one cannot be read; on the node: journalctl -k",
    )
