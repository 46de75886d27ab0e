"""Tell which disks the admin's own kickstart takes, from pykickstart's handler."""

from __future__ import annotations

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import Any

from pykickstart.constants import CLEARPART_TYPE_ALL, CLEARPART_TYPE_LINUX, CLEARPART_TYPE_LIST

from b2ct.render.fragments import Findings

Handler = Any  # pykickstart has no types

_CLEARED_CONTENT = {CLEARPART_TYPE_ALL: "everything", CLEARPART_TYPE_LINUX: "all Linux partitions"}
_ALL_USB_DISKS = "/dev/disk/by-id/usb-*"
#: Names that a USB key may have, below /dev.
_USB_KEY_NAMES = (
    *("sda", "sdb", "sdc", "sdz"),
    *("disk/by-id/usb-Key_0-0:0", "disk/by-path/pci-0000:00:14.0-usb-0:1:1.0-scsi-0:0:0:0"),
)
_KERNEL_NAME = re.compile(r"(?:/dev/)?sd[a-z]+")


def erased_disks(handler: Handler, *, has_includes: bool) -> Iterator[str]:
    """Yield a sentence for each way in which a kickstart destroys data."""
    clearpart = handler.clearpart
    usable_disks = ", ".join(handler.ignoredisk.onlyuse) or "EVERY disk"
    if ignored_disks := ", ".join(handler.ignoredisk.ignoredisk):
        usable_disks += f" except {ignored_disks}"
    losses = []
    if clearpart.type in _CLEARED_CONTENT:
        disks = ", ".join(clearpart.drives) or usable_disks
        losses.append(f"{_CLEARED_CONTENT[clearpart.type]} on {disks} (clearpart)")
    elif clearpart.type == CLEARPART_TYPE_LIST:
        losses.append(f"the partitions {', '.join(clearpart.devices)} (clearpart)")
    if handler.zerombr.zerombr:
        losses.append(f"whatever has no known partition table, on {usable_disks} (zerombr)")
    if volumes := ", ".join(_reformatted_volumes(handler)):
        losses.append(f"the existing volumes {volumes}")
    yield from (f"erases without asking {loss}" for loss in losses)
    if not losses and has_includes:
        yield "may erase EVERY disk: its included files decide, and b2ct cannot see them"
        return
    if not losses:
        yield "has no command that erases a disk"
    if any(map(_KERNEL_NAME.fullmatch, [*clearpart.drives, *handler.ignoredisk.onlyuse])):
        yield "a name such as sda may mean another disk at each boot; /dev/disk/by-id does not"
    if has_includes or handler.scripts:
        yield "its scripts and included files may erase more"


def _reformatted_volumes(handler: Handler) -> Iterator[str]:
    """Yield the name of each existing partition, array or volume that gets a new file system."""
    yield from (part.onPart for part in handler.partition.partitions if part.onPart and part.format)
    yield from (raid.device for raid in handler.raid.raidList if raid.preexist and raid.format)
    for volume in handler.logvol.lvList:
        if volume.preexist and volume.format:
            yield f"{volume.vgname}/{volume.name}"
    if "mount" in handler.commands:  # EL 7 and later
        yield from (mount.device for mount in handler.mount.mount_points if mount.reformat)


def usb_key_problems(handler: Handler, pre_scripts: str) -> Findings:
    """Yield a finding if Anaconda could put partitions on the USB key that it runs from.

    Anaconda protects the partition with its stage 2, but not the free space behind it
    (``_mark_protected_devices`` in pyanaconda/modules/storage/devicetree/model.py).
    """
    ignoredisk = handler.ignoredisk
    hint = "name the server's disk with ignoredisk --only-use=DISK"
    if any(map(_is_pattern_for_usb_key, ignoredisk.onlyuse)):
        yield ignoredisk.lineno, "this pattern also matches the USB key", hint
    excludes_usb = any("usb" in name and "*" in name for name in ignoredisk.ignoredisk)
    if ignoredisk.onlyuse or excludes_usb or "ignoredisk" in pre_scripts:
        return
    partitions = handler.partition.partitions
    lines = [part.lineno for part in partitions if not part.disk and not part.onPart]
    if handler.autopart.autopart:
        lines.append(handler.autopart.lineno)
    if "reqpart" in handler.commands and handler.reqpart.reqpart:
        lines.append(handler.reqpart.lineno)
    if lines:
        # A second ignoredisk line replaces the first, so the remedy must repeat its disks.
        ignored_disks = ",".join([*ignoredisk.ignoredisk, _ALL_USB_DISKS])
        hint += f", or write ignoredisk --drives={ignored_disks}"
        yield min(lines), "this may put partitions on any disk, the USB key included", hint


def _is_pattern_for_usb_key(disk: str) -> bool:
    """Return whether a disk is given by a wildcard that a USB key may match."""
    patterns = [name.removeprefix("/dev/") for name in disk.split("|") if re.search(r"[*?[]", name)]
    return any(fnmatchcase(name, pattern) for pattern in patterns for name in _USB_KEY_NAMES)
