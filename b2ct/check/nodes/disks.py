"""Rules about the disks: each chosen once by one stable selector, never a stick, and RAID."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from b2ct.check.report import Report, short_list
from b2ct.check.setups import Setup, setups
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Disk, DiskRule, DiskType, Drive, Erase, Family, VolumeGroup, format_size
from b2ct.model.nodes.storage import LEAST_MEMBERS, SELECTORS

_PARTITION: Final = re.compile(r"(?:[shv]d[a-z]+\d+|xvd[a-z]+\d+|(?:nvme\d+n\d+|mmcblk\d+)p\d+)")
_WHOLE: Final = re.compile(r"(?:[shv]d[a-z]+|xvd[a-z]+|nvme\d+n\d+|mmcblk\d+)")
#: Names below /dev/disk/by-id of devices on top of disks.
_UPON_DISKS: Final = ("dm-", "lvm-")


def section(group: VolumeGroup) -> tuple[str, ...]:
    """Return the keys below a hardware or a node that describe the disk of a group."""
    return ("disks", group.key) if group.key else ("disk",)


def _drives(setup: Setup) -> Iterator[tuple[YamlPath, Disk, Drive]]:
    """Iterate over the selectors of all disks, each with its keys and its entry."""
    for group in setup.hardware.groups:
        if (disk := group.disk) is None:
            continue
        if not disk.members:
            yield section(group), disk, disk
        for number, member in enumerate(disk.members):
            yield (*section(group), "members", number), disk, member


def _path(setup: Setup, keys: YamlPath, *rest: str) -> YamlPath:
    return setup.path(str(keys[0]), *keys[1:], *rest)


def _selecting(drive: Drive) -> list[str]:
    return [name for name in SELECTORS if getattr(drive, name) is not None]


def selectors(report: Report) -> None:
    """Every node has an install disk, and each disk is named by exactly one selector."""
    for setup in setups(report.site):
        if setup.hardware.disk is None and setup.nodes:
            _no_disk(report, setup)
        for keys, disk, drive in _drives(setup):
            depends = setup.depends_on(str(keys[0]))
            selecting = _selecting(drive)
            # A hardware may give the level alone, and leave the members to its nodes.
            if not selecting and (setup.nodes or disk.raid is None or disk.members):
                members = drive is disk and disk.raid is not None
                report.problem(
                    _path(setup, keys),
                    "no setting selects the disk",
                    "add members, or rule and count"
                    if members
                    else "add by_id, by_path, serial or rule",
                    depends_on=depends,
                )
            elif len(selecting) > 1:
                report.problem(
                    _path(setup, keys),
                    f"{' and '.join(selecting)} both choose a disk",
                    "keep one",
                    depends_on=depends,
                )
            _names(report, setup, keys, disk, drive)
            if drive.rule is not None:
                _rule(report, setup, keys, disk, drive.rule)
        for group in setup.hardware.groups:
            if group.disk is not None and group.disk.erase is Erase.ANYTHING and setup.nodes:
                report.note(
                    _path(setup, section(group), "erase"),
                    "everything on the disk is erased without a question",
                    "blank or b2ct is safer once the site runs",
                )


def arrays(report: Report) -> None:
    """A RAID has its level and enough members, and the release's installer can make it."""
    for setup in setups(report.site):
        for group in setup.hardware.groups:
            if (disk := group.disk) is None:
                continue
            keys = section(group)
            if found := _array_problem(group, disk):
                key, message, hint = found
                depends = setup.depends_on(keys[0])
                report.problem(_path(setup, keys, key), message, hint, depends_on=depends)
            elif disk.raid == 0:
                report.note(
                    _path(setup, keys, "raid"),
                    "RAID 0 loses all its data when one disk fails",
                    "use it for scratch space only",
                )
            old = [one for one in setup.releases if one.family is Family.EL and one.major < 8]
            if old and (group.key or disk.raid is not None):
                report.problem(
                    _path(setup, keys if group.key else (*keys, "raid")),
                    f"b2ct installs {old[0].title} on one disk only",
                    "remove raid: and disks:, or choose a newer release",
                    depends_on=[("install", "release")],
                )


def _array_problem(group: VolumeGroup, disk: Disk) -> tuple[str, str, str] | None:
    """Return the key, the message and the hint of what is wrong with the members of a disk."""
    selecting = _selecting(disk)
    number = len(disk.drives)
    listing = "members" if disk.members else "count"
    if disk.members and selecting:
        return selecting[0], f"{selecting[0]} and members both choose disks", "keep members"
    if disk.count is not None and disk.rule is None:
        return "count", "count says how many disks a rule matches", "remove it, or write rule:"
    if disk.raid is None:
        hint = "add raid:, such as raid: 1 for a mirror, or select one disk"
        several = bool(disk.members) or number > 1
        return (listing, "several disks need a RAID level", hint) if several else None
    if group.key is None and disk.raid != 1:
        hint = "write raid: 1, and put other levels below disks:, for the volumes with data"
        return "raid", f"a server cannot start from one disk of a RAID {disk.raid}", hint
    if (selecting or disk.members) and number < (least := LEAST_MEMBERS[disk.raid]):
        message = f"RAID {disk.raid} needs {least} disks or more, not {number}"
        return (
            "raid",
            message,
            "list them below members:, or write rule: and count:; raid: none is one disk",
        )
    return None


def _no_disk(report: Report, setup: Setup) -> None:
    where: YamlPath = ("nodes", setup.nodes[0]) if setup.node else ("hardware", setup.name or "")
    report.problem(
        where,
        f"no install disk is given for {short_list(setup.nodes)}",
        "add disk: with by_id, by_path, serial or rule",
        depends_on=setup.depends_on("disk"),
    )


def _names(report: Report, setup: Setup, keys: YamlPath, disk: Disk, drive: Drive) -> None:
    if drive.by_id is not None:
        path = _path(setup, keys, "by_id")
        if drive.by_id.startswith("usb-"):
            report.problem(
                path,
                f"{drive.by_id!r} is a USB device, like the USB key",
                "name the fixed disk of the server",
            )
        elif drive.by_id.startswith("md-"):
            report.problem(
                path,
                f"{drive.by_id!r} is not a disk, but a RAID of the firmware or of an older system",
                "b2ct does not install on such an array: delete it (in the firmware's setup, if it"
                " was made there), and name its disks with raid: 1 and members:",
            )
        elif drive.by_id.startswith(_UPON_DISKS):
            report.problem(
                path,
                f"{drive.by_id!r} is not a disk, but a device on top of disks",
                "name the disk",
            )
        elif re.search(r"-part\d+$", drive.by_id):
            report.problem(path, f"{drive.by_id!r} is a partition", "name the whole disk")
        elif place := report.site.shared_disks.get(_wwid(drive.by_id)):
            report.problem(
                path,
                f"{drive.by_id!r} is {place}, which several nodes use",
                "name a disk of this node alone",
                depends_on=[tuple(place.split("."))],
            )
    if drive.by_path is not None:
        path = _path(setup, keys, "by_path")
        if "-usb" in drive.by_path:
            report.problem(
                path,
                f"{drive.by_path!r} is a USB device, like the USB key",
                "name the fixed disk of the server",
            )
        elif re.search(r"-part\d+$", drive.by_path):
            report.problem(path, f"{drive.by_path!r} is a partition", "name the whole disk")
    if drive.device is not None:
        _kernel_name(report, _path(setup, keys, "device"), disk, drive.device)


def _wwid(by_id: str) -> str:
    """Return the WWID that a name below /dev/disk/by-id holds, if it holds one."""
    return by_id.replace("wwn-0x", "3", 1).removeprefix("scsi-").removeprefix("nvme-")


def _kernel_name(report: Report, path: YamlPath, disk: Disk, device: str) -> None:
    if _PARTITION.fullmatch(device):
        report.problem(path, f"{device!r} is a partition", "name the whole disk")
    elif not _WHOLE.fullmatch(device):
        report.problem(
            path, f"{device!r} is not a kernel name of a disk", "write one like sda or nvme0n1"
        )
    if disk.consent_to_unstable_name:
        report.note(
            path,
            f"{device!r} may be another disk at the next boot, even a USB key",
            "by_id, by_path, serial and rule stay the same",
        )
    else:
        report.problem(
            path,
            f"kernel names such as {device!r} can change at each boot",
            "use by_id, by_path, serial or rule, or consent with consent_to_unstable_name: true",
        )


def _rule(report: Report, setup: Setup, keys: YamlPath, disk: Disk, rule: DiskRule) -> None:
    path = _path(setup, keys, "rule")
    low = rule.min_size
    high = rule.max_size
    if low is not None and high is not None and low > high:
        report.problem(
            path,
            f"min_size {format_size(low)} is more than max_size {format_size(high)}",
            "swap them",
        )
    elif (
        disk.size is not None
        and not disk.members
        and not (low or 0) <= disk.size <= (high or disk.size)
    ):
        report.problem(
            path,
            f"the rule does not match the disk's own size, {format_size(disk.size)}",
            "correct min_size, max_size or size",
            depends_on=setup.depends_on(str(keys[0])),
        )
    if low is None and high is None:
        kind = "disk" if rule.type is DiskType.ANY else f"{rule.type.value} disk"
        wrong = f"more or fewer than {disk.count}" if disk.count else "two"
        report.note(
            path,
            f"the rule takes any {kind}; a server with {wrong} of them will refuse to install",
            "add min_size and max_size",
        )


def drive_numbers(report: Report) -> None:
    """A node names no disk twice, and a drive's own number or name belongs to one node."""
    seen: dict[tuple[str, object], YamlPath] = {}
    for setup in setups(report.site):
        own: dict[tuple[str, object], YamlPath] = {}
        for keys, _, drive in _drives(setup):
            for name in _selecting(drive):
                value = getattr(drive, name)
                path = _path(setup, keys, name)
                if (name, value) in own:
                    report.problem(
                        path,
                        f"line {report.line(own[name, value])} chooses the same disk",
                        "a rule for several disks needs count:; else make the rules differ"
                        if name == "rule"
                        else "name each disk once",
                    )
                    continue
                own[name, value] = path
                if name in {"by_id", "serial"}:
                    _one_owner(report, setup, path, value, seen.get((name, value)))
                    seen.setdefault((name, value), path)


def _one_owner(
    report: Report, setup: Setup, path: YamlPath, value: str, earlier: YamlPath | None
) -> None:
    hint = f"write {path[2]}: at each node, or use by_path or rule here"
    if len(setup.nodes) > 1:
        report.problem(path, f"{len(setup.nodes)} nodes cannot have the same drive {value!r}", hint)
    elif earlier == path:
        report.problem(path, f"several nodes cannot have the same drive {value!r}", hint)
    elif earlier is not None:
        report.problem(
            path,
            f"the drive {value!r} already belongs to another node, on line {report.line(earlier)}",
            "read each server's serial number with: lsblk -do +SERIAL",
        )
