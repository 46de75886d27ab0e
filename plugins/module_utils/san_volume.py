"""Plans the steps for the shared volume group and its file system."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from .san import CommandRunner, SanError
from .san_contents import (
    erase_refusals,
    read_contents,
)
from .steps import Step

#: Smaller differences in size are due to rounding, and ignored.
_SIZE_TOLERANCE_BYTES = 64 << 20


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
    def lock_table(self) -> str:
        """The GFS2 lock table, ``cluster:name``, which is also the file system's label."""
        return f"{self.cluster}:{self.name}"


def group_steps(run: CommandRunner, volume: SharedVolume, erase: Mapping[str, str]) -> list[Step]:
    """Return the steps that create the volume group, or add disks and space to it.

    LVM runs without --yes, so that it refuses a disk with contents that this module did not
    recognize.

    :param erase: the admin's consent: by disk name, the fingerprint of the contents that may be
    erased

    :raises SanError: a new disk has contents that may not be erased.
    """
    rc, out, _ = run("vgs", "--noheadings", "--options", "pv_name", volume.group)
    member_pvs = set(out.split()) if rc == 0 else set()
    new_disks = {
        name: (disk, read_contents(run, name, disk))
        for name, disk in volume.disks.items()
        if not member_pvs & _pv_names(run, disk)
    }
    new_devices = [disk for disk, _ in new_disks.values()]
    refused = erase_refusals(new_disks, erase, "san")
    if refused:
        raise SanError("; ".join(refused))
    # wipefs refuses a disk that is in use on this node.
    steps = [
        Step(f"erase the contents of {disk}, with consent", ("wipefs", "--all", disk))
        for disk, disk_contents in new_disks.values()
        if disk_contents.signatures
    ]
    if not new_devices:
        return _pvresize_steps(run, volume)
    if member_pvs:
        description = f"add {', '.join(new_devices)} to the volume group {volume.group}"
        return [*steps, Step(description, ("vgextend", volume.group, *new_devices))]
    shared_options = ("--shared", "--lock-type", "dlm") if volume.cluster else ()
    group_kind = "shared volume group" if shared_options else "volume group"
    description = f"create the {group_kind} {volume.group} on {', '.join(new_devices)}"
    vgcreate_argv = (
        "vgcreate",
        *shared_options,
        "--setautoactivation",
        "n",
        volume.group,
        *new_devices,
    )
    return [*steps, Step(description, vgcreate_argv)]


def _pvresize_steps(run: CommandRunner, volume: SharedVolume) -> list[Step]:
    """Return the steps that use the additional space of disks that have grown."""
    steps = []
    for disk in volume.disks.values():
        sizes = _lvm_sizes(run, "pvs", "dev_size,pv_size", disk)
        if len(sizes) == 2 and sizes[0] - sizes[1] > _SIZE_TOLERANCE_BYTES:
            steps.append(Step(f"use the additional space of {disk}", ("pvresize", disk)))
    return steps


def _lvm_sizes(run: CommandRunner, program: str, fields: str, name: str) -> list[int]:
    """Return size fields from ``pvs`` or ``lvs`` in bytes; empty if the name is unknown."""
    options = ("--noheadings", "--nosuffix", "--units", "b", "--options", fields)
    rc, out, _ = run(program, *options, name)
    return [int(float(field)) for field in out.split()] if rc == 0 else []


def _pv_names(run: CommandRunner, disk: str) -> set[str]:
    """Return the names under which LVM may list a disk."""
    rc, out, _ = run("pvs", "--noheadings", "--options", "pv_name", disk)
    return {disk, *(out.split() if rc == 0 else ())}


def volume_steps(run: CommandRunner, volume: SharedVolume) -> list[Step]:
    """Return the steps that create or grow the logical volume, and create its file system.

    :raises SanError: the volume has other contents.
    """
    path = f"{volume.group}/{volume.name}"
    size_options = ("--size", f"{volume.size}b") if volume.size else ("--extents", "100%FREE")
    sizes = _lvm_sizes(run, "lvs", "lv_size,vg_free", path)
    if not sizes:
        lvcreate_argv = ("lvcreate", "--yes", "--wipesignatures", "n", "--activate", "sy",
                         *size_options, "--name", volume.name, volume.group)  # fmt: skip
        return [Step(f"create the volume {path}", lvcreate_argv), _mkfs_step(volume)]
    lock_table = _read_lock_table(run, volume)
    if lock_table is None:
        return [_mkfs_step(volume)]
    if lock_table != volume.lock_table:
        raise SanError(
            f"{volume.device} has a file system of the cluster {lock_table.partition(':')[0]!r}"
            f" ({lock_table}), this one is {volume.cluster!r}; if no other cluster uses it,"
            f" rename it with: tunegfs2 -o locktable={volume.lock_table} {volume.device}"
        )
    current_bytes, free_bytes = sizes
    growth_bytes = volume.size - current_bytes if volume.size else free_bytes
    if growth_bytes <= _SIZE_TOLERANCE_BYTES:
        return []
    extend_options = ("--size", f"{volume.size}b") if volume.size else ("--extents", "+100%FREE")
    return [
        Step(
            f"grow the volume {path} by {growth_bytes >> 20} MiB",
            ("lvextend", *extend_options, path),
        )
    ]


def refresh_steps(run: CommandRunner, group: str, name: str) -> list[Step]:
    """Return the step that reloads a volume whose size has grown on another node.

    An inactive volume has no device; it gets its present size when it is activated.
    """
    path = f"{group}/{name}"
    sizes = _lvm_sizes(run, "lvs", "lv_size", path)
    rc, device_size, _ = run("blockdev", "--getsize64", f"/dev/{path}")
    if not sizes or rc != 0 or int(device_size) >= sizes[0]:
        return []
    return [Step(f"reload the volume {path}, which has grown", ("lvchange", "--refresh", path))]


def grow_file_system_steps(
    run: CommandRunner, volume: SharedVolume, fs_bytes: int, volume_bytes: int, has_grown: bool
) -> list[Step]:
    """Return the steps that grow the mounted file system, and add journals for new nodes.

    The file system is grown if the volume has just been extended (``has_grown``), or is much
    larger. A small difference between ``fs_bytes`` and ``volume_bytes`` is normal: it is metadata,
    or less than a file system can grow by.
    """
    steps = []
    if has_grown or volume_bytes - fs_bytes > max(_SIZE_TOLERANCE_BYTES, volume_bytes // 10):
        steps.append(Step(f"grow the file system at {volume.mount}", ("gfs2_grow", volume.mount)))
    journal_count = count_journals(run, volume.device)
    if 0 < journal_count < volume.journals:
        missing_count = volume.journals - journal_count
        noun = "journal" if missing_count == 1 else "journals"
        description = f"add {missing_count} {noun} to the file system at {volume.mount}"
        journal_mib = str(volume.journal_size >> 20)
        steps.append(
            Step(
                description,
                ("gfs2_jadd", "-j", str(missing_count), "-J", journal_mib, volume.mount),
            )
        )
    return steps


def count_journals(run: CommandRunner, device: str) -> int:
    """Return the number of journals of a GFS2 file system; 0 if they cannot be read."""
    rc, out, _ = run("gfs2_edit", "-p", "jindex", device)
    return len(set(re.findall(r"\bjournal(\d+)\b", out))) if rc == 0 else 0


def _mkfs_step(volume: SharedVolume) -> Step:
    journal_mib = str(volume.journal_size >> 20)
    return Step(
        f"create the GFS2 file system {volume.lock_table} with {volume.journals} journals on"
        f" {volume.device}",
        ("mkfs.gfs2", "-O", "-q", "-p", "lock_dlm", "-t", volume.lock_table,
         "-j", str(volume.journals), "-J", journal_mib, volume.device),
    )  # fmt: skip


def _read_lock_table(run: CommandRunner, volume: SharedVolume) -> str | None:
    """Return the lock table of the file system on the volume; None if the volume is empty."""
    rc, out, _ = run("blkid", "--probe", "--output", "export", volume.device)
    if rc == 2:  # blkid found no signature
        return None
    fields = dict(line.split("=", 1) for line in out.splitlines() if "=" in line)
    if rc != 0 or fields.get("TYPE") != "gfs2":
        raise SanError(
            f"{volume.device} contains {fields.get('TYPE', 'unknown data')}, not GFS2; remove the"
            f" volume if its data may be lost: lvremove {volume.group}/{volume.name}"
        )
    return fields.get("LABEL", "")
