"""Read the contents of a LUN, and decide whether it may be erased.

The admin's consent in site.yml names a fingerprint of the exact contents that may be lost. New
contents have another fingerprint, so that the same consent never erases a disk twice.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import json
import os
import re
import stat
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from .san import (
    CommandRunner,
    Lun,
    SanError,
    blockdev_value,
    find_device,
    first_bytes,
)

#: The first bytes of a disk with an SBD header, which other programs do not recognize.
SBD_MAGIC = b"SBD_SBD_"
#: Lets LVM read disks that are not in its devices file (lvmdevices), but may have a volume group.
ANY_DISK_ARGS = ("--config", "devices/use_devicesfile=0")
#: Stands for the name of a volume group that LVM cannot read; it is not a valid name.
UNREADABLE_GROUP = "?"
#: Contents without a UUID are identified by this many leading bytes, which include partition
#: tables.
_HEAD_BYTES = 1 << 20
#: Programs that open every disk, but do not use it.
_IGNORED_PROGRAMS = ("multipathd", "systemd-udevd", "(udev-worker)", "udevd")
_LVM_SIGNATURE = "LVM2_member"
_SYS_BLOCK = Path("/sys/class/block")


@dataclass(frozen=True)
class DiskContents:
    """The contents of a disk.

    ``signatures`` describes each signature that was found, ``group`` is the LVM volume group,
    ``mark`` is the fingerprint that the consent to erase must name, and ``used_by`` is a program or
    device on this node that uses the disk.
    """

    signatures: tuple[str, ...] = ()
    group: str = ""
    mark: str = ""
    used_by: str = ""

    @property
    def never_erase_reason(self) -> str:
        """Why the disk is never erased, even with consent; empty if consent is enough."""
        if self.group == UNREADABLE_GROUP:
            return (
                "its volume group cannot be read, and a volume group is never erased. Check it:"
                f" pvs {' '.join(ANY_DISK_ARGS)}"
            )
        if self.group:
            return (
                "a volume group is never erased. If it is the site's own, write its name into"
                " site.yml; if nothing needs it any more, remove it by hand:"
                f" vgremove {self.group}, then pvremove"
            )
        if self.signatures and self.used_by:
            return f"it is not erased while {self.used_by} uses it on this node"
        return ""


@dataclass(frozen=True)
class InspectedLun:
    """A LUN as this node sees it: device, working paths, size in bytes, and contents."""

    device: str
    paths: int
    size: int
    contents: DiskContents


def inspect_lun(run: CommandRunner, lun: Lun) -> InspectedLun:
    """Find a LUN's device, and read its size and contents.

    :raises SanError: the disk is missing, has too few paths, or cannot be read.
    """
    device, paths = find_device(run, lun)
    size = blockdev_value(run, lun.name, device, "--getsize64")
    return InspectedLun(device, paths, size, read_contents(run, lun.name, device))


def read_contents(run: CommandRunner, name: str, device: str) -> DiskContents:
    """Return the contents of a disk, as far as wipefs, LVM and SBD recognize them.

    :raises SanError: the disk cannot be read.
    """
    # Drop cached blocks: another cluster node may have written to the disk.
    run("blockdev", "--flushbufs", device)
    rc, listing, err = run("wipefs", "--json", "--no-act", device)
    if rc != 0:
        raise SanError(f"the contents of {name} ({device}) cannot be read: {err.strip()}")
    head = first_bytes(name, device, _HEAD_BYTES)
    signatures = json.loads(listing or "{}").get("signatures") or []
    if head.startswith(SBD_MAGIC):
        signatures = [{"type": "SBD"}, *signatures]
    group = (
        _volume_group_of(run, device)
        if any(signature["type"] == _LVM_SIGNATURE for signature in signatures)
        else ""
    )
    return DiskContents(
        signatures=tuple(
            dict.fromkeys(_describe_signature(signature, group) for signature in signatures)
        ),
        group=group,
        mark=content_fingerprint(
            [
                (str(signature["type"]), str(signature.get("uuid") or ""))
                for signature in signatures
            ],
            head,
        ),
        used_by=disk_user(device) if signatures and not group else "",
    )


def content_fingerprint(signatures: list[tuple[str, str]], head: bytes) -> str:
    """Return the fingerprint of a disk's contents: its signatures' types and UUIDs.

    If a signature has no UUID, a checksum of the disk's first bytes is added.
    """
    parts = [f"{kind} {uuid}".strip() for kind, uuid in signatures]
    if not all(uuid for _, uuid in signatures):
        parts.append(hashlib.sha256(head).hexdigest()[:12])
    # Some controllers write arbitrary bytes as UUID; site.yml accepts only these characters.
    return re.sub(r"[^A-Za-z0-9_.: +-]", "_", " ".join(dict.fromkeys(parts)))


def _open_disks(proc_dir: Path) -> Iterator[int]:
    """Iterate over the device numbers of the block devices that a process has open."""
    for fd_link in (proc_dir / "fd").iterdir():
        with contextlib.suppress(OSError):
            status = fd_link.stat()
            if stat.S_ISBLK(status.st_mode):
                yield status.st_rdev


def disk_user(device: str) -> str:
    """Describe the program or device on this node that uses a disk; "" if it is unused."""
    try:
        # The kernel refuses O_EXCL when a file system, LVM or another driver uses the disk.
        os.close(os.open(device, os.O_RDONLY | os.O_EXCL))
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise SanError(f"{device} cannot be opened: {error.strerror}") from None
        return _holders(device) or "a mounted file system"
    # Device numbers of the disk and its partitions.
    device_numbers = {Path(device).stat().st_rdev}
    for dev_file in (_SYS_BLOCK / Path(device).resolve().name).glob("*/dev"):
        major, _, minor = dev_file.read_text().partition(":")
        device_numbers.add(os.makedev(int(major), int(minor)))
    for proc_dir in Path("/proc").glob("[0-9]*"):
        if proc_dir.name == str(os.getpid()):
            continue
        # The process may end, or close a file, at any moment.
        with contextlib.suppress(OSError):
            name = (proc_dir / "comm").read_text().strip()
            if name not in _IGNORED_PROGRAMS and any(
                device_number in device_numbers for device_number in _open_disks(proc_dir)
            ):
                return f"{name} (process {proc_dir.name})"
    return ""


def _holders(device: str) -> str:
    """Return the devices on top of a disk, such as logical volumes and mapped partitions."""
    folder = _SYS_BLOCK / Path(device).resolve().name / "holders"
    names = sorted(
        (holder / "dm/name").read_text().strip() if (holder / "dm/name").exists() else holder.name
        for holder in (folder.iterdir() if folder.is_dir() else ())
    )
    return f"{', '.join(names)} (see dmsetup ls --tree)" if names else ""


def _volume_group_of(run: CommandRunner, device: str) -> str:
    """Return a disk's volume group; "" if it has none, ``UNREADABLE_GROUP`` if pvs fails."""
    rc, out, _ = run("pvs", *ANY_DISK_ARGS, "--noheadings", "--options", "vg_name", device)
    return out.strip() or (UNREADABLE_GROUP if rc != 0 else "")


def _describe_signature(signature: Mapping[str, str | None], group: str) -> str:
    """Return a description of a signature that ``wipefs --json`` found."""
    kind = str(signature["type"])
    description = {
        _LVM_SIGNATURE: "a physical volume of LVM",
        "gpt": "a partition table (gpt)",
        "dos": "a partition table (dos)",
        "PMBR": "a partition table (gpt)",
        "SBD": "a header of SBD, which a cluster uses for fencing",
    }.get(kind, f"a signature of {kind}")
    if kind == _LVM_SIGNATURE and group not in {"", UNREADABLE_GROUP}:
        description += f", of the volume group {group}"
    if signature.get("label"):
        description += f", labelled {signature['label']}"
    if signature.get("uuid") and kind != _LVM_SIGNATURE:
        description += f", UUID {signature['uuid']}"
    return description


def erase_refusals(
    disks: Mapping[str, tuple[str, DiskContents]], erase: Mapping[str, str], section: str
) -> list[str]:
    """Return why disks must not be erased, with the consent that site.yml needs for it.

    :param disks: device and contents, by the name of the disk

    :param erase: fingerprints of the contents that may be erased, by the name of the disk

    :param section: the section of site.yml for the consent
    """
    messages = []
    missing_consents = {}
    for name, (device, disk_contents) in disks.items():
        consented = erase.get(name) == disk_contents.mark
        if not disk_contents.signatures or (consented and not disk_contents.never_erase_reason):
            continue
        refusal = f"{name} ({device}) holds {'; '.join(disk_contents.signatures)}"
        if disk_contents.never_erase_reason:
            messages.append(f"{refusal}: {disk_contents.never_erase_reason}")
            continue
        if name in erase:
            refusal += f", and the consent in site.yml is for {erase[name]!r}"
        messages.append(refusal)
        missing_consents[name] = disk_contents.mark
    if missing_consents:
        consent_entries = ", ".join(
            f"{name}: '{fingerprint}'" for name, fingerprint in missing_consents.items()
        )
        messages[-1] += (
            f". If that may be lost, write under {section} in site.yml: erase:"
            f" {{{consent_entries}}}"
        )
    return messages


def foreign_disks(
    luns: Mapping[str, InspectedLun], group: str
) -> dict[str, tuple[str, DiskContents]]:
    """Return (device, contents) by name for each LUN with data other than this volume group."""
    return {
        name: (lun.device, lun.contents)
        for name, lun in luns.items()
        if lun.contents.signatures and lun.contents.group != group
    }


def volume_group_refusals(
    luns: Mapping[str, InspectedLun],
    group: str,
    erase: Mapping[str, str],
    cluster: str,
    locked_by: str,
) -> list[str]:
    """Return why the volume group must not be created or used on these disks.

    ``erase`` is the admin's consent: by LUN name, the fingerprint of the contents that may be lost.
    ``cluster`` is this site's DLM cluster, and ``locked_by`` is the one that owns the existing
    group.
    """
    messages = erase_refusals(foreign_disks(luns, group), erase, "san")
    group_exists = any(lun.contents.group == group for lun in luns.values())
    if group_exists and cluster and locked_by != cluster:
        owner = f"the cluster {locked_by!r}" if locked_by else "no cluster"
        messages.append(
            f"the volume group {group} belongs to {owner}, this one is {cluster!r}; write that name"
            " under cluster, or change the group's cluster with: vgchange --lock-type"
        )
    return messages


def lock_owner(run: CommandRunner, group: str) -> str:
    """Return the name of the DLM cluster that owns a shared volume group; "" if none."""
    query = ("--noheadings", "--options", "vg_lock_type,vg_lock_args")
    rc, out, _ = run("vgs", *ANY_DISK_ARGS, *query, group)
    fields = out.split()
    if rc != 0 or len(fields) < 2 or fields[0] != "dlm":
        return ""
    return fields[1].partition(":")[2]
