"""Reads the contents of a shared disk, and decides whether it may be erased.

Consent identifies the exact contents that may be lost. The new contents differ, so that the same
consent never erases a disk twice.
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

from ansible_collections.b2ct.cloud.plugins.module_utils.san import (
    Lun,
    Run,
    SanError,
    find,
    first_bytes,
    number,
)

#: The first bytes of a disk with a header of SBD; other programs do not recognize them.
SBD_MAGIC = b"SBD_SBD_"
#: Lets LVM read disks that are not in its devices file (lvmdevices), but may have a volume group.
ANY_DISK = ("--config", "devices/use_devicesfile=0")
#: Used as the name of a volume group that LVM cannot read; it is not a valid name.
UNREADABLE = "?"
#: Bytes that identify contents without a UUID; they include partition tables.
_BEGINNING = 1 << 20
#: Programs that open every disk, but do not use it.
_ONLOOKERS = ("multipathd", "systemd-udevd", "(udev-worker)", "udevd")
_LVM = "LVM2_member"
_BLOCK = Path("/sys/class/block")


@dataclass(frozen=True)
class Contents:
    """The contents of a disk.

    ``words`` are descriptions of its signatures, ``group`` is LVM's volume group, ``mark``
    identifies the contents in the consent to erase them, and ``used_by`` is a program or device on
    this machine that uses the disk.
    """

    words: tuple[str, ...] = ()
    group: str = ""
    mark: str = ""
    used_by: str = ""

    @property
    def stays(self) -> str:
        """Why the disk is never erased, even with consent; empty if consent is enough."""
        if self.group == UNREADABLE:
            return (
                "its volume group cannot be read, and a volume group is never erased. Check it:"
                f" pvs {' '.join(ANY_DISK)}"
            )
        if self.group:
            return (
                "a volume group is never erased. If it is the site's own, write its name into"
                " site.yml; if nothing needs it any more, remove it by hand:"
                f" vgremove {self.group}, then pvremove"
            )
        if self.words and self.used_by:
            return f"it is not erased while {self.used_by} uses it on this node"
        return ""


@dataclass(frozen=True)
class Seen:
    """A disk on a node."""

    device: str
    paths: int
    size: int
    contents: Contents


def look(run: Run, lun: Lun) -> Seen:
    """Return a disk with its contents.

    :raises SanError: the disk is missing, has too few paths, or cannot be read.
    """
    device, paths = find(run, lun)
    size = number(run, lun.name, device, "--getsize64")
    return Seen(device, paths, size, contents(run, lun.name, device))


def contents(run: Run, name: str, device: str) -> Contents:
    """Return the contents of a disk, as far as wipefs, LVM and SBD recognize them.

    :raises SanError: the disk cannot be read.
    """
    # Another member may have written to the disk since this one read it.
    run("blockdev", "--flushbufs", device)
    rc, listing, err = run("wipefs", "--json", "--no-act", device)
    if rc != 0:
        raise SanError(f"the contents of {name} ({device}) cannot be read: {err.strip()}")
    beginning = first_bytes(name, device, _BEGINNING)
    found = json.loads(listing or "{}").get("signatures") or []
    if beginning.startswith(SBD_MAGIC):
        found = [{"type": "SBD"}, *found]
    group = _group(run, device) if any(one["type"] == _LVM for one in found) else ""
    return Contents(
        words=tuple(dict.fromkeys(_words(one, group) for one in found)),
        group=group,
        mark=mark([(str(one["type"]), str(one.get("uuid") or "")) for one in found], beginning),
        used_by=user(device) if found and not group else "",
    )


def mark(signatures: list[tuple[str, str]], beginning: bytes) -> str:
    """Return an identifier of contents: types and UUIDs, and a checksum if a UUID is missing."""
    parts = [f"{kind} {uuid}".strip() for kind, uuid in signatures]
    if not all(uuid for _, uuid in signatures):
        parts.append(hashlib.sha256(beginning).hexdigest()[:12])
    # Some controllers write arbitrary bytes as UUID; site.yml accepts only these characters.
    return re.sub(r"[^A-Za-z0-9_.: +-]", "_", " ".join(dict.fromkeys(parts)))


def _open_disks(process: Path) -> Iterator[int]:
    """Iterate over the device numbers of the block devices that a process has open."""
    for file in (process / "fd").iterdir():
        with contextlib.suppress(OSError):
            status = file.stat()
            if stat.S_ISBLK(status.st_mode):
                yield status.st_rdev


def user(device: str) -> str:
    """Return what uses a disk on this machine; empty for nothing."""
    try:
        # The kernel refuses O_EXCL when a file system, LVM or another driver uses the disk.
        os.close(os.open(device, os.O_RDONLY | os.O_EXCL))
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise SanError(f"{device} cannot be opened: {error.strerror}") from None
        return _holders(device) or "a mounted file system"
    # Device numbers of the disk and its partitions.
    numbers = {Path(device).stat().st_rdev}
    for one in (_BLOCK / Path(device).resolve().name).glob("*/dev"):
        major, _, minor = one.read_text().partition(":")
        numbers.add(os.makedev(int(major), int(minor)))
    for process in Path("/proc").glob("[0-9]*"):
        if process.name == str(os.getpid()):
            continue
        # It may end, or close a file, at any moment.
        with contextlib.suppress(OSError):
            name = (process / "comm").read_text().strip()
            if name not in _ONLOOKERS and any(number in numbers for number in _open_disks(process)):
                return f"{name} (process {process.name})"
    return ""


def _holders(device: str) -> str:
    """Return the devices on top of a disk, such as logical volumes and mapped partitions."""
    folder = _BLOCK / Path(device).resolve().name / "holders"
    names = sorted(
        (one / "dm/name").read_text().strip() if (one / "dm/name").exists() else one.name
        for one in (folder.iterdir() if folder.is_dir() else ())
    )
    return f"{', '.join(names)} (see dmsetup ls --tree)" if names else ""


def _group(run: Run, device: str) -> str:
    rc, out, _ = run("pvs", *ANY_DISK, "--noheadings", "--options", "vg_name", device)
    return out.strip() or (UNREADABLE if rc != 0 else "")


def _words(signature: Mapping[str, str | None], group: str) -> str:
    """Return a description of a signature that ``wipefs --json`` found."""
    kind = str(signature["type"])
    words = {
        _LVM: "a physical volume of LVM",
        "gpt": "a partition table (gpt)",
        "dos": "a partition table (dos)",
        "PMBR": "a partition table (gpt)",
        "SBD": "a header of SBD, which a cluster uses for fencing",
    }.get(kind, f"a signature of {kind}")
    if kind == _LVM and group not in {"", UNREADABLE}:
        words += f", of the volume group {group}"
    if signature.get("label"):
        words += f", labelled {signature['label']}"
    if signature.get("uuid") and kind != _LVM:
        words += f", UUID {signature['uuid']}"
    return words


def objections(
    disks: Mapping[str, tuple[str, Contents]], erase: Mapping[str, str], section: str
) -> list[str]:
    """Return why disks must not be erased, and the consent that site.yml needs to allow it.

    :param disks: device and contents by the name of the disk
    :param erase: marks of the contents that may be erased, by the name of the disk
    :param section: section of site.yml for the consent
    """
    found = []
    marks = {}
    for name, (device, held) in disks.items():
        consented = erase.get(name) == held.mark
        if not held.words or (consented and not held.stays):
            continue
        refusal = f"{name} ({device}) holds {'; '.join(held.words)}"
        if held.stays:
            found.append(f"{refusal}: {held.stays}")
            continue
        if name in erase:
            refusal += f", and the consent in site.yml is for {erase[name]!r}"
        found.append(refusal)
        marks[name] = held.mark
    if marks:
        line = ", ".join(f"{name}: '{mark}'" for name, mark in marks.items())
        found[-1] += f". If that may be lost, write under {section} in site.yml: erase: {{{line}}}"
    return found


def foreign(luns: Mapping[str, Seen], group: str) -> dict[str, tuple[str, Contents]]:
    """Return the disks with other contents than the expected volume group."""
    return {
        name: (seen.device, seen.contents)
        for name, seen in luns.items()
        if seen.contents.words and seen.contents.group != group
    }


def refusals(
    luns: Mapping[str, Seen], group: str, erase: Mapping[str, str], cluster: str, locked_by: str
) -> list[str]:
    """Return why the volume group must not be created or used on these disks."""
    found = objections(foreign(luns, group), erase, "san")
    ours = any(seen.contents.group == group for seen in luns.values())
    if ours and cluster and locked_by != cluster:
        owner = f"the cluster {locked_by!r}" if locked_by else "no cluster"
        found.append(
            f"the volume group {group} belongs to {owner}, this one is {cluster!r}; write that name"
            " under cluster, or change the group's cluster with: vgchange --lock-type"
        )
    return found


def lock_owner(run: Run, group: str) -> str:
    """Return the cluster that a shared volume group belongs to; empty for none."""
    query = ("--noheadings", "--options", "vg_lock_type,vg_lock_args")
    rc, out, _ = run("vgs", *ANY_DISK, *query, group)
    words = out.split()
    if rc != 0 or len(words) < 2 or words[0] != "dlm":
        return ""
    return words[1].partition(":")[2]
