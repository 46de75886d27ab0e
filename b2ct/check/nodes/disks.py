"""Rules about disks and RAID: each disk is selected once, by a stable name, and is not USB."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from b2ct.check.report import Report, short_list
from b2ct.check.setups import HardwareSetup, hardware_setups
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Disk, DiskRule, DiskType, Drive, Erase, Family, VolumeGroup, format_size
from b2ct.model.nodes.storage import MIN_RAID_MEMBERS, SELECTORS

_PARTITION_NAME: Final = re.compile(
    r"(?:[shv]d[a-z]+\d+|xvd[a-z]+\d+|(?:nvme\d+n\d+|mmcblk\d+)p\d+)"
)
_WHOLE_DISK_NAME: Final = re.compile(r"(?:[shv]d[a-z]+|xvd[a-z]+|nvme\d+n\d+|mmcblk\d+)")
#: Prefixes of names in /dev/disk/by-id that denote devices stacked on disks.
_STACKED_PREFIXES: Final = ("dm-", "lvm-")


def disk_section(group: VolumeGroup) -> tuple[str, ...]:
    """Return the path of a volume group's disk, relative to a ``hardware`` or node entry.

    The system's volume group has no ``key`` and uses ``disk``. The others are listed under
    ``disks``.
    """
    return ("disks", group.key) if group.key else ("disk",)


def _drives(setup: HardwareSetup) -> Iterator[tuple[YamlPath, Disk, Drive]]:
    """Yield (relative path in site.yml, disk entry, drive) for each drive of a hardware setup.

    A disk entry with RAID ``members`` yields each member. Any other entry is its own drive.
    """
    for group in setup.hardware.groups:
        if (disk := group.disk) is None:
            continue
        if not disk.members:
            yield disk_section(group), disk, disk
        for index, member in enumerate(disk.members):
            yield (*disk_section(group), "members", index), disk, member


def _setting_path(setup: HardwareSetup, keys: YamlPath, *subkeys: str) -> YamlPath:
    """Return the full path in site.yml of a setting that is given relative to a setup."""
    return setup.path(str(keys[0]), *keys[1:], *subkeys)


def _selectors_of(drive: Drive) -> list[str]:
    """Return the names of the selectors, such as ``by_id``, that are set on a drive."""
    return [name for name in SELECTORS if getattr(drive, name) is not None]


def check_selectors(report: Report) -> None:
    """Check that every node has an install disk, and each disk has exactly one selector.

    A selector is a setting that picks a drive, such as ``by_id``, ``serial`` or ``rule``. Also
    check the selector's value, and note a disk that is erased whatever it holds.
    """
    for setup in hardware_setups(report.site):
        if setup.hardware.disk is None and setup.nodes:
            _report_no_disk(report, setup)
        for keys, disk, drive in _drives(setup):
            depends = setup.depends_on(str(keys[0]))
            selector_names = _selectors_of(drive)
            # A ``hardware`` entry may give only the RAID level, and leave the members to its nodes.
            if not selector_names and (setup.nodes or disk.raid is None or disk.members):
                needs_members = drive is disk and disk.raid is not None
                report.problem(
                    _setting_path(setup, keys),
                    "no setting selects the disk",
                    "add members, or rule and count"
                    if needs_members
                    else "add by_id, by_path, serial or rule",
                    depends_on=depends,
                )
            elif len(selector_names) > 1:
                report.problem(
                    _setting_path(setup, keys),
                    f"{' and '.join(selector_names)} both choose a disk",
                    "keep one",
                    depends_on=depends,
                )
            _check_device_names(report, setup, keys, disk, drive)
            if drive.rule is not None:
                _check_disk_rule(report, setup, keys, disk, drive.rule)
        for group in setup.hardware.groups:
            if group.disk is not None and group.disk.erase is Erase.ANYTHING and setup.nodes:
                report.note(
                    _setting_path(setup, disk_section(group), "erase"),
                    "everything on the disk is erased without a question",
                    "blank or b2ct is safer once the site runs",
                )


def check_raid(report: Report) -> None:
    """Check that each RAID has a level and enough members, and the installer supports it."""
    for setup in hardware_setups(report.site):
        for group in setup.hardware.groups:
            if (disk := group.disk) is None:
                continue
            keys = disk_section(group)
            if problem := _raid_problem(group, disk):
                key, message, hint = problem
                depends = setup.depends_on(keys[0])
                report.problem(_setting_path(setup, keys, key), message, hint, depends_on=depends)
            elif disk.raid == 0:
                report.note(
                    _setting_path(setup, keys, "raid"),
                    "RAID 0 loses all its data when one disk fails",
                    "use it for scratch space only",
                )
            old_releases = [
                release
                for release in setup.releases
                if release.family is Family.EL and release.major < 8
            ]
            if old_releases and (group.key or disk.raid is not None):
                report.problem(
                    _setting_path(setup, keys if group.key else (*keys, "raid")),
                    f"b2ct installs {old_releases[0].title} on one disk only",
                    "remove raid: and disks:, or choose a newer release",
                    depends_on=[("install", "release")],
                )


def _raid_problem(group: VolumeGroup, disk: Disk) -> tuple[str, str, str] | None:
    """Return (setting, message, hint) for a disk's first RAID problem, or None.

    A volume group without a ``key`` is the system's. The server must boot from any one of its
    disks, so only RAID 1 is allowed there.
    """
    selector_names = _selectors_of(disk)
    drive_count = len(disk.drives)
    members_setting = "members" if disk.members else "count"
    if disk.members and selector_names:
        return (
            selector_names[0],
            f"{selector_names[0]} and members both choose disks",
            "keep members",
        )
    if disk.count is not None and disk.rule is None:
        return "count", "count says how many disks a rule matches", "remove it, or write rule:"
    if disk.raid is None:
        hint = "add raid:, such as raid: 1 for a mirror, or select one disk"
        has_several = bool(disk.members) or drive_count > 1
        return (members_setting, "several disks need a RAID level", hint) if has_several else None
    if group.key is None and disk.raid != 1:
        hint = "write raid: 1, and put other levels below disks:, for the volumes with data"
        return "raid", f"a server cannot start from one disk of a RAID {disk.raid}", hint
    if (selector_names or disk.members) and drive_count < (
        min_members := MIN_RAID_MEMBERS[disk.raid]
    ):
        message = f"RAID {disk.raid} needs {min_members} disks or more, not {drive_count}"
        return (
            "raid",
            message,
            "list them below members:, or write rule: and count:; raid: none is one disk",
        )
    return None


def _report_no_disk(report: Report, setup: HardwareSetup) -> None:
    """Report nodes without an install disk, at the node or at their shared ``hardware``."""
    path: YamlPath = ("nodes", setup.nodes[0]) if setup.node else ("hardware", setup.name or "")
    report.problem(
        path,
        f"no install disk is given for {short_list(setup.nodes)}",
        "add disk: with by_id, by_path, serial or rule",
        depends_on=setup.depends_on("disk"),
    )


def _check_device_names(
    report: Report, setup: HardwareSetup, keys: YamlPath, disk: Disk, drive: Drive
) -> None:
    """Check that a drive's ``by_id``, ``by_path`` or ``device`` names a whole local disk."""
    if drive.by_id is not None:
        path = _setting_path(setup, keys, "by_id")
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
        elif drive.by_id.startswith(_STACKED_PREFIXES):
            report.problem(
                path,
                f"{drive.by_id!r} is not a disk, but a device on top of disks",
                "name the disk",
            )
        elif re.search(r"-part\d+$", drive.by_id):
            report.problem(path, f"{drive.by_id!r} is a partition", "name the whole disk")
        elif shared_setting := report.site.shared_disks.get(_wwid(drive.by_id)):
            report.problem(
                path,
                f"{drive.by_id!r} is {shared_setting}, which several nodes use",
                "name a disk of this node alone",
                depends_on=[tuple(shared_setting.split("."))],
            )
    if drive.by_path is not None:
        path = _setting_path(setup, keys, "by_path")
        if "-usb" in drive.by_path:
            report.problem(
                path,
                f"{drive.by_path!r} is a USB device, like the USB key",
                "name the fixed disk of the server",
            )
        elif re.search(r"-part\d+$", drive.by_path):
            report.problem(path, f"{drive.by_path!r} is a partition", "name the whole disk")
    if drive.device is not None:
        _check_kernel_name(report, _setting_path(setup, keys, "device"), disk, drive.device)


def _wwid(by_id: str) -> str:
    """Return the WWID in a /dev/disk/by-id name, if the name contains one.

    multipath writes the name ``wwn-0x…`` as the WWID ``3…``. A name that contains no WWID yields a
    string that matches no shared disk.
    """
    return by_id.replace("wwn-0x", "3", 1).removeprefix("scsi-").removeprefix("nvme-")


def _check_kernel_name(report: Report, path: YamlPath, disk: Disk, device: str) -> None:
    """Check that a kernel name such as sda is a whole disk, and has the admin's consent."""
    if _PARTITION_NAME.fullmatch(device):
        report.problem(path, f"{device!r} is a partition", "name the whole disk")
    elif not _WHOLE_DISK_NAME.fullmatch(device):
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


def _check_disk_rule(
    report: Report, setup: HardwareSetup, keys: YamlPath, disk: Disk, rule: DiskRule
) -> None:
    """Check the size limits of a ``rule``, which selects a disk by its type and size.

    A rule without limits gets a note, because it may match more disks than intended.
    """
    path = _setting_path(setup, keys, "rule")
    min_size = rule.min_size
    max_size = rule.max_size
    if min_size is not None and max_size is not None and min_size > max_size:
        report.problem(
            path,
            f"min_size {format_size(min_size)} is more than max_size {format_size(max_size)}",
            "swap them",
        )
    elif (
        disk.size is not None
        and not disk.members
        and not (min_size or 0) <= disk.size <= (max_size or disk.size)
    ):
        report.problem(
            path,
            f"the rule does not match the disk's own size, {format_size(disk.size)}",
            "correct min_size, max_size or size",
            depends_on=setup.depends_on(str(keys[0])),
        )
    if min_size is None and max_size is None:
        kind = "disk" if rule.type is DiskType.ANY else f"{rule.type.value} disk"
        wrong_count = f"more or fewer than {disk.count}" if disk.count else "two"
        report.note(
            path,
            f"the rule takes any {kind}; a server with {wrong_count} of them will refuse"
            " to install",
            "add min_size and max_size",
        )


def check_drives_unique(report: Report) -> None:
    """Check that no node lists a disk twice, and no two nodes share a serial or ``by_id``."""
    site_selectors: dict[tuple[str, object], YamlPath] = {}
    for setup in hardware_setups(report.site):
        setup_selectors: dict[tuple[str, object], YamlPath] = {}
        for keys, _, drive in _drives(setup):
            for selector in _selectors_of(drive):
                value = getattr(drive, selector)
                path = _setting_path(setup, keys, selector)
                if (selector, value) in setup_selectors:
                    report.problem(
                        path,
                        f"line {report.line(setup_selectors[selector, value])} chooses"
                        " the same disk",
                        "a rule for several disks needs count:; else make the rules differ"
                        if selector == "rule"
                        else "name each disk once",
                    )
                    continue
                setup_selectors[selector, value] = path
                if selector in {"by_id", "serial"}:
                    _check_single_owner(
                        report, setup, path, value, site_selectors.get((selector, value))
                    )
                    site_selectors.setdefault((selector, value), path)


def _check_single_owner(
    report: Report, setup: HardwareSetup, path: YamlPath, value: str, earlier_path: YamlPath | None
) -> None:
    """Report a drive's serial or ``by_id`` that applies to more than one node.

    ``earlier_path`` is where another hardware setup has the same value, if any. It equals ``path``
    if both inherit the value from one ``hardware`` entry.
    """
    hint = f"write {path[2]}: at each node, or use by_path or rule here"
    if len(setup.nodes) > 1:
        report.problem(path, f"{len(setup.nodes)} nodes cannot have the same drive {value!r}", hint)
    elif earlier_path == path:
        report.problem(path, f"several nodes cannot have the same drive {value!r}", hint)
    elif earlier_path is not None:
        report.problem(
            path,
            f"the drive {value!r} already belongs to another node, on line"
            f" {report.line(earlier_path)}",
            "read each server's serial number with: lsblk -do +SERIAL",
        )
