"""Plans the steps for the shared volume group and its file system."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from ansible_collections.b2ct.cloud.plugins.module_utils.san import Run, SanError
from ansible_collections.b2ct.cloud.plugins.module_utils.san_contents import contents, objections
from ansible_collections.b2ct.cloud.plugins.module_utils.steps import Step

#: Smaller differences in size are due to rounding, and ignored.
_SLACK = 64 << 20


@dataclass(frozen=True)
class SharedVolume:
    """The volume group, and the file system on it (none if ``name`` is empty).

    ``disks`` are devices by the name of the disk. Sizes are in bytes; ``size`` 0 means the whole
    group. ``cluster`` is empty for a local group.
    """

    group: str
    disks: Mapping[str, str]
    cluster: str
    name: str = ""
    size: int = 0
    journals: int = 0
    journal_size: int = 128 << 20
    mount: str = ""

    @property
    def device(self) -> str:
        return f"/dev/{self.group}/{self.name}"

    @property
    def table(self) -> str:
        return f"{self.cluster}:{self.name}"


def group_steps(run: Run, volume: SharedVolume, erase: Mapping[str, str]) -> list[Step]:
    """Return the steps that create the volume group, or add disks and space to it.

    LVM runs without --yes: it then refuses a disk with contents that this module did not recognize.

    :param erase: marks of the contents that may be erased, by the name of the disk
    :raises SanError: a new disk has contents that may not be erased.
    """
    rc, out, _ = run("vgs", "--noheadings", "--options", "pv_name", volume.group)
    members = set(out.split()) if rc == 0 else set()
    held = {
        name: (disk, contents(run, name, disk))
        for name, disk in volume.disks.items()
        if not members & _names(run, disk)
    }
    missing = [disk for disk, _ in held.values()]
    refused = objections(held, erase, "san")
    if refused:
        raise SanError("; ".join(refused))
    # wipefs refuses a disk that is in use on this machine.
    steps = [
        Step(f"erase the contents of {disk}, with consent", ("wipefs", "--all", disk))
        for disk, found in held.values()
        if found.words
    ]
    if not missing:
        return _resized(run, volume)
    if members:
        words = f"add {', '.join(missing)} to the volume group {volume.group}"
        return [*steps, Step(words, ("vgextend", volume.group, *missing))]
    shared = ("--shared", "--lock-type", "dlm") if volume.cluster else ()
    what = "shared volume group" if shared else "volume group"
    words = f"create the {what} {volume.group} on {', '.join(missing)}"
    make = ("vgcreate", *shared, "--setautoactivation", "n", volume.group, *missing)
    return [*steps, Step(words, make)]


def _resized(run: Run, volume: SharedVolume) -> list[Step]:
    """Return the steps that use the additional space of disks that have grown."""
    steps = []
    for disk in volume.disks.values():
        sizes = _sizes(run, "pvs", "dev_size,pv_size", disk)
        if len(sizes) == 2 and sizes[0] - sizes[1] > _SLACK:
            steps.append(Step(f"use the additional space of {disk}", ("pvresize", disk)))
    return steps


def _sizes(run: Run, program: str, fields: str, name: str) -> list[int]:
    """Return sizes from LVM in bytes; empty if it does not know the name."""
    options = ("--noheadings", "--nosuffix", "--units", "b", "--options", fields)
    rc, out, _ = run(program, *options, name)
    return [int(float(word)) for word in out.split()] if rc == 0 else []


def _names(run: Run, disk: str) -> set[str]:
    """Return the names under which LVM may list a disk."""
    rc, out, _ = run("pvs", "--noheadings", "--options", "pv_name", disk)
    return {disk, *(out.split() if rc == 0 else ())}


def volume_steps(run: Run, volume: SharedVolume) -> list[Step]:
    """Return the steps that create or grow the logical volume, and create its file system.

    :raises SanError: the volume has other contents.
    """
    path = f"{volume.group}/{volume.name}"
    size = ("--size", f"{volume.size}b") if volume.size else ("--extents", "100%FREE")
    sizes = _sizes(run, "lvs", "lv_size,vg_free", path)
    if not sizes:
        make = ("lvcreate", "--yes", "--wipesignatures", "n", "--activate", "sy", *size,
                "--name", volume.name, volume.group)  # fmt: skip
        return [Step(f"create the volume {path}", make), _file_system(volume)]
    label = _label(run, volume)
    if label is None:
        return [_file_system(volume)]
    if label != volume.table:
        raise SanError(
            f"{volume.device} has a file system of the cluster {label.partition(':')[0]!r}"
            f" ({label}), this one is {volume.cluster!r}; if no other cluster uses it, rename it"
            f" with: tunegfs2 -o locktable={volume.table} {volume.device}"
        )
    has, free = sizes
    grows = volume.size - has if volume.size else free
    if grows <= _SLACK:
        return []
    more = ("--size", f"{volume.size}b") if volume.size else ("--extents", "+100%FREE")
    return [Step(f"grow the volume {path} by {grows >> 20} MiB", ("lvextend", *more, path))]


def refresh_steps(run: Run, group: str, name: str) -> list[Step]:
    """Return the step that reloads a volume whose size has grown on another node.

    An inactive volume has no device; it gets its present size when it is activated.
    """
    path = f"{group}/{name}"
    sizes = _sizes(run, "lvs", "lv_size", path)
    rc, known, _ = run("blockdev", "--getsize64", f"/dev/{path}")
    if not sizes or rc != 0 or int(known) >= sizes[0]:
        return []
    return [Step(f"reload the volume {path}, which has grown", ("lvchange", "--refresh", path))]


def mounted_steps(
    run: Run, volume: SharedVolume, room: int, size: int, has_grown: bool
) -> list[Step]:
    """Return the steps that grow the mounted file system, and add journals for new members.

    ``room`` and ``size`` are the bytes of the file system and of its volume. A small difference is
    normal: it is metadata, or less than a file system can grow by.
    """
    steps = []
    if has_grown or size - room > max(_SLACK, size // 10):
        steps.append(Step(f"grow the file system at {volume.mount}", ("gfs2_grow", volume.mount)))
    has = journals(run, volume.device)
    if 0 < has < volume.journals:
        count = volume.journals - has
        words = f"add {count} journal{'s' * (count != 1)} to the file system at {volume.mount}"
        mib = str(volume.journal_size >> 20)
        steps.append(Step(words, ("gfs2_jadd", "-j", str(count), "-J", mib, volume.mount)))
    return steps


def journals(run: Run, device: str) -> int:
    """Return the number of journals of a GFS2 file system; 0 if they cannot be read."""
    rc, out, _ = run("gfs2_edit", "-p", "jindex", device)
    return len(set(re.findall(r"\bjournal(\d+)\b", out))) if rc == 0 else 0


def _file_system(volume: SharedVolume) -> Step:
    size = str(volume.journal_size >> 20)
    return Step(
        f"create the GFS2 file system {volume.table} with {volume.journals} journals on"
        f" {volume.device}",
        ("mkfs.gfs2", "-O", "-q", "-p", "lock_dlm", "-t", volume.table,
         "-j", str(volume.journals), "-J", size, volume.device),
    )  # fmt: skip


def _label(run: Run, volume: SharedVolume) -> str | None:
    """Return the lock table of the file system on the volume; None if the volume is empty."""
    rc, out, _ = run("blkid", "--probe", "--output", "export", volume.device)
    if rc == 2:  # nothing found
        return None
    found = dict(line.split("=", 1) for line in out.splitlines() if "=" in line)
    if rc != 0 or found.get("TYPE") != "gfs2":
        raise SanError(
            f"{volume.device} contains {found.get('TYPE', 'unknown data')}, not GFS2; remove the"
            f" volume if its data may be lost: lvremove {volume.group}/{volume.name}"
        )
    return found.get("LABEL", "")
