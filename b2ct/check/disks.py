"""Rules about the install disk: chosen by one stable selector, and never a stick."""

from __future__ import annotations

import re
from typing import Final

from b2ct.check.report import Report, short_list
from b2ct.check.setups import Setup, setups
from b2ct.model import Disk, DiskRule, DiskType, Erase, format_size
from b2ct.yaml_path import YamlPath

SELECTORS: Final = ("by_id", "by_path", "serial", "rule", "device")
_PARTITION: Final = re.compile(r"(?:[shv]d[a-z]+\d+|xvd[a-z]+\d+|(?:nvme\d+n\d+|mmcblk\d+)p\d+)")
_WHOLE: Final = re.compile(r"(?:[shv]d[a-z]+|xvd[a-z]+|nvme\d+n\d+|mmcblk\d+)")
#: Names below /dev/disk/by-id of devices on top of disks.
_UPON_DISKS: Final = ("dm-", "lvm-")


def selectors(report: Report) -> None:
    """Every node has an install disk, named by exactly one selector."""
    for setup in setups(report.site):
        disk = setup.hardware.disk
        if disk is None:
            if setup.nodes:
                _no_disk(report, setup)
            continue
        selectors = [name for name in SELECTORS if getattr(disk, name) is not None]
        path = setup.path("disk")
        if not selectors:
            report.problem(
                path,
                "no key selects the disk",
                "add by_id, by_path, serial or rule",
                depends_on=setup.depends_on("disk"),
            )
        elif len(selectors) > 1:
            report.problem(
                path,
                f"{' and '.join(selectors)} both choose a disk",
                "keep one",
                depends_on=setup.depends_on("disk"),
            )
        _names(report, setup, disk)
        if disk.rule is not None:
            _rule(report, setup, disk, disk.rule)
        if disk.erase is Erase.ANYTHING and setup.nodes:
            report.note(
                setup.path("disk", "erase"),
                "everything on the disk is erased without a question",
                "blank or b2ct is safer once the site runs",
            )


def _no_disk(report: Report, setup: Setup) -> None:
    where: YamlPath = ("nodes", setup.nodes[0]) if setup.node else ("hardware", setup.name or "")
    report.problem(
        where,
        f"no install disk is given for {short_list(setup.nodes)}",
        "add disk: with by_id, by_path, serial or rule",
        depends_on=setup.depends_on("disk"),
    )


def _names(report: Report, setup: Setup, disk: Disk) -> None:
    if disk.by_id is not None:
        path = setup.path("disk", "by_id")
        if disk.by_id.startswith("usb-"):
            report.problem(
                path,
                f"{disk.by_id!r} is a USB device, like the install key",
                "name the fixed disk of the machine",
            )
        elif disk.by_id.startswith("md-"):
            report.problem(
                path,
                f"{disk.by_id!r} is not a disk, but a RAID of the firmware or of an older system",
                "b2ct does not install on such an array: delete it (in the firmware's setup, if it"
                " was made there), and name its disks with raid: 1 and members:",
            )
        elif disk.by_id.startswith(_UPON_DISKS):
            report.problem(
                path, f"{disk.by_id!r} is not a disk, but a device on top of disks", "name the disk"
            )
        elif re.search(r"-part\d+$", disk.by_id):
            report.problem(path, f"{disk.by_id!r} is a partition", "name the whole disk")
        elif place := report.site.shared_disks.get(_wwid(disk.by_id)):
            report.problem(
                path,
                f"{disk.by_id!r} is {place}, which several nodes use",
                "name a disk of this node alone",
                depends_on=[tuple(place.split("."))],
            )
    if disk.by_path is not None:
        path = setup.path("disk", "by_path")
        if "-usb" in disk.by_path:
            report.problem(
                path,
                f"{disk.by_path!r} is a USB device, like the install key",
                "name the fixed disk of the machine",
            )
        elif re.search(r"-part\d+$", disk.by_path):
            report.problem(path, f"{disk.by_path!r} is a partition", "name the whole disk")
    if disk.device is not None:
        _kernel_name(report, setup, disk, disk.device)


def _wwid(by_id: str) -> str:
    """Return the WWID that a name below /dev/disk/by-id holds, if it holds one."""
    return by_id.replace("wwn-0x", "3", 1).removeprefix("scsi-").removeprefix("nvme-")


def _kernel_name(report: Report, setup: Setup, disk: Disk, device: str) -> None:
    path = setup.path("disk", "device")
    if _PARTITION.fullmatch(device):
        report.problem(path, f"{device!r} is a partition", "name the whole disk")
    elif not _WHOLE.fullmatch(device):
        report.problem(
            path, f"{device!r} is not a kernel name of a disk", "write one like sda or nvme0n1"
        )
    if disk.consent_to_unstable_name:
        report.note(
            path,
            f"{device!r} may be another disk at the next boot, even a USB stick",
            "by_id, by_path, serial and rule stay the same",
        )
    else:
        report.problem(
            path,
            f"kernel names such as {device!r} can change at each boot",
            "use by_id, by_path, serial or rule, or consent with consent_to_unstable_name: true",
        )


def _rule(report: Report, setup: Setup, disk: Disk, rule: DiskRule) -> None:
    path = setup.path("disk", "rule")
    low, high = rule.min_size, rule.max_size
    if low is not None and high is not None and low > high:
        report.problem(
            path,
            f"min_size {format_size(low)} is more than max_size {format_size(high)}",
            "swap them",
        )
    elif disk.size is not None and not (low or 0) <= disk.size <= (high or disk.size):
        report.problem(
            path,
            f"the rule does not match the disk's own size, {format_size(disk.size)}",
            "correct min_size, max_size or size",
            depends_on=setup.depends_on("disk"),
        )
    if low is None and high is None:
        kind = "disk" if rule.type is DiskType.ANY else f"{rule.type.value} disk"
        report.note(
            path,
            f"the rule takes any {kind}; a machine with two of them will refuse to install",
            "add min_size and max_size",
        )


def drive_numbers(report: Report) -> None:
    """A drive's own number or name belongs to one node."""
    seen: dict[tuple[str, str], YamlPath] = {}
    for setup in setups(report.site):
        disk = setup.hardware.disk
        if disk is None:
            continue
        for name in ("by_id", "serial"):
            value = getattr(disk, name)
            if value is None:
                continue
            path = setup.path("disk", name)
            if len(setup.nodes) > 1:
                report.problem(
                    path,
                    f"{len(setup.nodes)} nodes cannot have the same drive {value!r}",
                    "write disk: at each node, or use by_path or rule here",
                )
            elif (name, value) in seen and seen[name, value] != path:
                report.problem(
                    path,
                    f"the drive {value!r} already belongs to another node,"
                    f" on line {report.line(seen[name, value])}",
                    "read each machine's own with: lsblk -do +SERIAL",
                )
            elif (name, value) in seen:
                report.problem(
                    path,
                    f"several nodes cannot have the same drive {value!r}",
                    "write disk: at each node, or use by_path or rule here",
                )
            seen.setdefault((name, value), path)
