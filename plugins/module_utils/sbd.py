"""Read the disks of SBD fencing, and decide whether an SBD header may be written."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from .san import (
    CommandRunner,
    Lun,
    SanError,
    blockdev_value,
    find_device,
    first_bytes,
)
from .san_contents import (
    SBD_MAGIC,
    DiskContents,
    content_fingerprint,
    disk_user,
    erase_refusals,
    read_contents,
)
from .steps import Step

#: Sectors that ``sbd create`` writes: the header and the slots of 255 members.
SBD_SECTORS = 511
_TIMEOUT_LINE = re.compile(r"^Timeout \((\w+)\)\s*:\s*(\d+)\s*$", re.MULTILINE)
_UUID_LINE = re.compile(r"^UUID\s*:\s*(\S+)\s*$", re.MULTILINE)
_SLOT_LINE = re.compile(r"^\d+\t(\S+)\t(\S+)", re.MULTILINE)


@dataclass(frozen=True)
class SbdHeader:
    """The timeouts in the header of a disk, in seconds."""

    watchdog: int
    msgwait: int

    def __str__(self) -> str:
        return f"watchdog {self.watchdog} s, msgwait {self.msgwait} s"


@dataclass(frozen=True)
class SbdDisk:
    """An SBD disk as a cluster node sees it, with its SBD header or other contents."""

    device: str
    size: int
    header: SbdHeader | None
    contents: DiskContents


def read_header(dump_output: str) -> SbdHeader | None:
    """Parse the output of ``sbd -d DISK dump``; return None if it has no timeouts."""
    timeouts = {name: int(seconds) for name, seconds in _TIMEOUT_LINE.findall(dump_output)}
    if "watchdog" not in timeouts or "msgwait" not in timeouts:
        return None
    return SbdHeader(timeouts["watchdog"], timeouts["msgwait"])


def read_slots(list_output: str) -> dict[str, str]:
    """Return the message in each member's slot, from ``sbd -d DISK list``."""
    return dict(_SLOT_LINE.findall(list_output))


def inspect_sbd_disk(run: CommandRunner, lun: Lun) -> SbdDisk:
    """Find a LUN's device, and read its SBD header or its other contents.

    Non-zero bytes where the header would go count as "unknown data", even without a signature.

    :raises SanError: the disk is missing, has too few paths, or cannot be read.
    """
    device, _ = find_device(run, lun)
    size = blockdev_value(run, lun.name, device, "--getsize64")
    # Drop cached blocks: another cluster node may have written to the disk.
    run("blockdev", "--flushbufs", device)
    head = first_bytes(
        lun.name, device, SBD_SECTORS * blockdev_value(run, lun.name, device, "--getss")
    )
    if head.startswith(SBD_MAGIC):
        rc, out, err = run("sbd", "-d", device, "dump")
        header = read_header(out) if rc == 0 else None
        if header is None:
            raise SanError(
                f"{lun.name} ({device}) has a header that SBD cannot read: {err.strip() or out}"
            )
        uuid = _UUID_LINE.search(out)
        fingerprint = content_fingerprint([("SBD", uuid[1] if uuid else "")], head)
        return SbdDisk(
            device,
            size,
            header,
            DiskContents((f"a header of SBD with {header}",), mark=fingerprint),
        )
    disk_contents = read_contents(run, lun.name, device)
    if not disk_contents.signatures and head.strip(b"\0"):
        signatures = ("unknown data",)
        disk_contents = replace(
            disk_contents,
            signatures=signatures,
            mark=content_fingerprint([("data", "")], head),
            used_by=disk_user(device),
        )
    return SbdDisk(device, size, None, disk_contents)


def foreign_disks(
    disks: Mapping[str, SbdDisk], expected: SbdHeader
) -> dict[str, tuple[str, DiskContents]]:
    """Return device and contents of each disk that holds anything but the expected header."""
    return {
        name: (disk.device, disk.contents)
        for name, disk in disks.items()
        if disk.contents.signatures and disk.header != expected
    }


def header_refusals(
    disks: Mapping[str, SbdDisk],
    expected: SbdHeader,
    erase: Mapping[str, str],
    running_on: Sequence[str],
) -> list[str]:
    """Return why SBD headers must not be written on these disks.

    A disk with other contents or other timeouts needs the admin's consent: ``erase`` must have the
    fingerprint of its contents under its name.

    :param running_on: the nodes on which SBD runs. While it runs, no header is replaced.
    """
    stop_hint = "stop the cluster on all members first: systemctl stop pacemaker corosync"
    to_overwrite = foreign_disks(disks, expected)
    with_other_header = [name for name in to_overwrite if disks[name].header is not None]
    in_use_errors = []
    for name in with_other_header if running_on else ():
        device, _ = to_overwrite.pop(name)
        in_use_errors.append(
            f"{name} ({device}) has {disks[name].header}, expected is {expected}, and SBD runs on"
            f" {', '.join(running_on)}; {stop_hint}"
        )
    consent_errors = erase_refusals(to_overwrite, erase, "cluster, sbd")
    if consent_errors and any(name in to_overwrite for name in with_other_header):
        consent_errors[-1] += (
            f". Expected is {expected}; if no other cluster uses that header, {stop_hint}"
        )
    return in_use_errors + consent_errors


def header_steps(name: str, disk: SbdDisk, expected: SbdHeader) -> list[Step]:
    """Return the steps that write a disk's SBD header; none if it has the expected one.

    Other contents are wiped first, so check the admin's consent with ``header_refusals`` before.
    sbd's options ``-1`` and ``-4`` are the watchdog and msgwait timeouts.
    """
    if disk.header == expected:
        return []
    label = f"{name} ({disk.device})"
    # wipefs refuses a disk that is in use on this node.
    erase_steps = [
        Step(f"erase the contents of {label}, with consent", ("wipefs", "--all", disk.device))
    ]
    timeout_options = ("-1", str(expected.watchdog), "-4", str(expected.msgwait))
    return [
        *(erase_steps if disk.contents.signatures and disk.header is None else []),
        Step(
            f"initialize {label} with {expected}",
            ("sbd", "-d", disk.device, *timeout_options, "create"),
        ),
    ]
