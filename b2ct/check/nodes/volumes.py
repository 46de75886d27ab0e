"""Rules about logical volumes: they fit on their disks, and have valid mount points and names."""

from __future__ import annotations

import re
from pathlib import PurePosixPath
from typing import Final

from b2ct.check.nodes.disks import disk_section
from b2ct.check.report import Report, short_list
from b2ct.check.setups import HardwareSetup, hardware_setups
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import (
    Disk,
    Erase,
    Family,
    FileSystem,
    Release,
    Site,
    Volume,
    VolumeGroup,
    VolumePurpose,
    format_size,
)
from b2ct.model.nodes.storage import MIN_RAID_MEMBERS
from b2ct.shared.suggest import did_you_mean

MIB: Final = 1 << 20
GIB: Final = 1 << 30
#: A generous estimate of the space for the partition table and LVM's metadata.
_METADATA_BYTES: Final = 64 * MIB
#: A generous estimate of the space that a RAID array takes on each member.
_RAID_OVERHEAD_BYTES: Final = 256 * MIB
#: The minimum size of a volume with ``size: rest``.
MIN_REST_BYTES: Final = 1 * GIB
#: A minimal system with libvirt takes 3 GiB; updates need space for one more kernel and its cache.
_MIN_ROOT_BYTES: Final = 4 * GIB
_ADVISED_ROOT_BYTES: Final = 10 * GIB
#: mkfs.xfs refuses smaller file systems since xfsprogs 5.19.
_MIN_XFS_BYTES: Final = 300 * MIB
#: Directories that the system itself mounts, or needs before volumes are mounted.
_MUST_BE_ON_ROOT: Final = (
    "/bin",
    "/dev",
    "/etc",
    "/lib",
    "/lib64",
    "/proc",
    "/run",
    "/sbin",
    "/sys",
)
#: Folders that Anaconda also requires on the root volume (must_be_on_root in its anaconda.conf).
_MUST_BE_ON_ROOT_EL: Final = ("/mnt", "/root")
#: Mount points that every installation fills with the files of the new system.
_SYSTEM_MOUNTS: Final = (
    "/",
    "/home",
    "/root",
    "/usr",
    "/var",
    "/var/cache",
    "/var/lib",
    "/var/log",
)
#: From lvm(8): names that LVM reserves, and the substrings that mark its hidden volumes.
_LVM_RESERVED_NAME: Final = re.compile(
    r"(?:snapshot|pvmove).*|.*_(?:cdata|cmeta|corig|imeta|iorig|mimage|mlog|pmspare|rimage|rmeta"
    r"|tdata|tmeta|vdata|vorigin)\d*.*"
)
#: Mount options that break the system or OpenNebula, and the directories that must not have them.
_HARMFUL_OPTIONS: Final = {
    "noexec": ("/usr", "/var/lib/one", "/var/tmp"),  # noqa: S108 - OpenNebula runs its drivers there
    "nosuid": ("/usr",),
}
_MOUNTED_PURPOSES: Final = frozenset(
    {VolumePurpose.SYSTEM, VolumePurpose.DATASTORE, VolumePurpose.DATA}
)


def reserved_bytes(release: Release) -> int:
    """Return the bytes that /boot, the EFI partition, the partition table and LVM take.

    /boot: 2 GiB from EL 10 on, as Anaconda proposes there, 1 GiB elsewhere; EFI: 600 MiB.
    """
    boot = 2 * GIB if release.family is Family.EL and release.major >= 10 else GIB
    return boot + 600 * MIB + _METADATA_BYTES


def capacity(group: VolumeGroup, disk_size: int, release: Release) -> int:
    """Return the bytes available to a group's volumes if each disk has ``disk_size`` bytes.

    The system's volume group, which has no ``key``, also loses the space of /boot and the EFI
    partition.
    """
    if group.raid is not None:
        disk_size -= _RAID_OVERHEAD_BYTES
    usable_bytes = group.disk.usable(disk_size) if group.disk else disk_size
    return usable_bytes - (_METADATA_BYTES if group.key else reserved_bytes(release))


def check_omitted_entries(report: Report) -> None:
    """Check that a volume or disk that a node sets to none exists in its ``hardware``."""
    site = report.site
    for node_name, node in site.nodes.items():
        hardware = site.hardware.get(node.hardware) if node.hardware else None
        for key in ("volumes", "disks"):
            inherited = getattr(hardware, key, {})
            for name, value in getattr(node, key).items():
                if value is None and name not in inherited:
                    owner_text = (
                        f"hardware {node.hardware!r}" if hardware else "the node's hardware"
                    )
                    report.problem(
                        ("nodes", node_name, key, name),
                        f"{owner_text} has no {key[:-1]} {name!r} to leave out",
                        did_you_mean(name, inherited) if inherited else "remove this line",
                        depends_on=[("hardware",), ("nodes", node_name, "hardware")],
                    )


def check_disk_assignment(report: Report) -> None:
    """Check that each volume is on a disk of its node, and each extra disk has a volume.

    The volumes for / and /usr must be on the system disk.
    """
    for setup in hardware_setups(report.site):
        if not setup.nodes:
            continue
        disks = setup.hardware.disks
        volumes = setup.hardware.volumes
        depends = [*setup.depends_on("disks"), *setup.depends_on("volumes")]
        for name, volume in volumes.items():
            path = (*setup.path("volumes", name), "disk")
            if volume.disk is not None and volume.disk not in disks:
                report.problem(
                    path,
                    f"{short_list(setup.nodes)}: disks: has no entry {volume.disk!r}",
                    did_you_mean(volume.disk, disks)
                    if disks
                    else f"add disks: {{{volume.disk}: {{by_path: …}}}} beside volumes:, or remove"
                    " this setting for the system's disk",
                    depends_on=depends,
                )
            elif volume.disk is not None and volume.mount in {"/", "/usr"}:
                report.problem(
                    path, f"{volume.mount} must be on the system's disk", "remove this setting"
                )
        if any(volume.disk not in {None, *disks} for volume in volumes.values()):
            continue
        for group in setup.hardware.groups[1:]:
            if not group.volumes:
                report.problem(
                    setup.path(*disk_section(group)),
                    "no volume lies on this disk, so it would be erased for nothing",
                    f"write disk: {group.key} at a volume, or remove the entry",
                    depends_on=depends,
                )


def check_mount_options(report: Report) -> None:
    """Check that mount options are set only on mounted volumes, and do not break the system."""
    for setup in hardware_setups(report.site):
        volumes = setup.hardware.volumes
        mounts = [volume.mount for volume in volumes.values() if volume.mount]
        for name, volume in volumes.items():
            path = (*setup.path("volumes", name), "options")
            if volume.options and volume.purpose not in _MOUNTED_PURPOSES:
                report.problem(
                    path, f"a {volume.purpose.value} volume is not mounted", "remove this setting"
                )
                continue
            for option in volume.options:
                if option in {"ro", "noauto"}:
                    message = f"with {option} the installer and the services cannot write here"
                    report.problem(path, message, "remove this option")
                for folder in _HARMFUL_OPTIONS.get(option, ()):
                    parent_mounts = (
                        mount for mount in mounts if PurePosixPath(folder).is_relative_to(mount)
                    )
                    containing_mount = max(parent_mounts, key=len, default="")
                    if containing_mount == volume.mount:
                        message = f"with {option} the programs in {folder} do not work"
                        report.problem(path, message, "remove this option")
                        break


def check_layout(report: Report) -> None:
    """Check each hardware setup's volumes: one is mounted at /, and all mount points differ.

    At most one volume on a disk may have ``size: rest``, which takes the remaining space. Each
    volume's own name and mount point are checked as well.
    """
    for setup in hardware_setups(report.site):
        if not setup.nodes:
            continue
        volumes = setup.hardware.volumes
        setup_path: YamlPath = (
            ("nodes", setup.node) if setup.node else ("hardware", setup.name or "")
        )
        if not any(volume.mount == "/" for volume in volumes.values()):
            report.problem(
                setup_path,
                "no volume is mounted at /",
                "add volumes: with root: {size: 20GiB, mount: /}",
                depends_on=setup.depends_on("volumes"),
            )
        volume_by_mount: dict[str, str] = {}
        rest_by_disk: dict[str | None, str] = {}
        for name, volume in volumes.items():
            path = setup.path("volumes", name)
            if (
                volume.size == "rest"
                and (rest_volume := rest_by_disk.setdefault(volume.disk, name)) != name
            ):
                report.problem(
                    (*path, "size"),
                    f"{rest_volume!r} already takes the rest",
                    _second_rest_hint(setup, rest_volume),
                    depends_on=[
                        (*setup.path("volumes", volume_name), "disk")
                        for volume_name in (name, rest_volume)
                    ],
                )
            if volume.mount is not None and volume.mount in volume_by_mount:
                report.problem(
                    (*path, "mount"),
                    f"{volume_by_mount[volume.mount]!r} is already mounted at {volume.mount}",
                    "mount one of them elsewhere",
                )
            elif volume.mount is not None:
                volume_by_mount[volume.mount] = name
            _check_volume(report, path, name, volume)
            if volume.mount in _MUST_BE_ON_ROOT_EL and any(
                release.family is Family.EL for release in setup.releases
            ):
                _report_must_be_on_root(report, path, volume.mount)


def _second_rest_hint(setup: HardwareSetup, rest_volume: str) -> str:
    """Return the hint for a disk on which two volumes have ``size: rest``."""
    is_inherited = setup.node_entry is not None and rest_volume not in setup.node_entry.volumes
    omit_hint = f", or leave out the hardware's: {rest_volume}: none" if is_inherited else ""
    return f"give one of the two a size{omit_hint}"


def _mount_hint(site: Site, name: str) -> str:
    """Return a hint for a volume without a mount point, guessed from its name."""
    if name.startswith("swap"):
        return "for swap space, add purpose: swap"
    if site.ha is not None and name in site.ha.volumes:
        return "for a volume of the HA pair, add purpose: drbd"
    if name in ("root", "home", "var", "tmp", "opt", "srv"):
        return f"add mount: /{name.removeprefix('root')}"
    return "add mount:, such as /var/lib/one"


def _check_volume(report: Report, path: YamlPath, name: str, volume: Volume) -> None:
    """Check a volume's name, and that its mount point and file system suit its purpose."""
    purpose = volume.purpose.value
    if volume.purpose in _MOUNTED_PURPOSES:
        if volume.mount is None:
            report.problem(
                path, f"a {purpose} volume needs a mount point", _mount_hint(report.site, name)
            )
    else:
        if volume.mount is not None:
            report.problem(
                (*path, "mount"), f"a {purpose} volume is not mounted", "remove this setting"
            )
        if volume.filesystem is not None:
            report.problem(
                (*path, "filesystem"),
                f"a {purpose} volume has no file system",
                "remove this setting",
            )
    if _LVM_RESERVED_NAME.fullmatch(name):
        report.problem(path, f"names such as {name!r} are reserved by LVM", "choose another name")
    if volume.mount is not None:
        top_dir = "/" + volume.mount.split("/")[1]
        if top_dir == "/boot":
            report.problem(
                (*path, "mount"),
                f"b2ct creates {volume.mount} itself, outside of LVM, where firmware can read it",
                "remove this volume",
            )
        elif top_dir in _MUST_BE_ON_ROOT:
            _report_must_be_on_root(report, path, volume.mount)


def _report_must_be_on_root(report: Report, path: YamlPath, mount: str) -> None:
    report.problem(
        (*path, "mount"),
        f"{mount} must be on the root volume",
        "remove this volume, or mount it elsewhere",
    )


def check_sizes(report: Report) -> None:
    """Check that the volumes fit on their disks, and that each is large enough for its use."""
    for setup in hardware_setups(report.site):
        for name, volume in setup.hardware.volumes.items():
            if volume.size != "rest":
                _check_volume_size(report, setup, name, volume, volume.size)
        for group in setup.hardware.groups:
            if group.disk is not None and setup.releases:
                _check_volumes_fit(report, setup, group, group.disk)


def _check_volumes_fit(
    report: Report, setup: HardwareSetup, group: VolumeGroup, disk: Disk
) -> None:
    """Check that a volume group's volumes fit on its disk, with enough left for ``size: rest``.

    If site.yml does not give the disk's size, assume the smallest size that its selection rule
    accepts.
    """
    keys = disk_section(group)
    disk_size = disk.size or min((drive.rule and drive.rule.min_size) or 0 for drive in disk.drives)
    if not disk_size:
        report.note(
            setup.path(*keys),
            "b2ct cannot check whether the volumes fit without the disk's size",
            "add size:, such as 480GB",
            depends_on=setup.depends_on(keys[0]),
        )
        return
    if disk.raid is not None and len(disk.drives) < MIN_RAID_MEMBERS[disk.raid]:
        return  # disks.check_raid reports this
    disk_text = "disk" if disk.size else "smallest disk that the rule takes"
    if disk.raid is not None:
        disk_text = f"RAID {disk.raid} of {len(disk.drives)} disks of {format_size(disk_size)}"
    volumes = group.volumes
    usable_bytes = disk.usable(disk_size)
    overhead = usable_bytes - min(capacity(group, disk_size, release) for release in setup.releases)
    fixed_bytes = sum(volume.size for volume in volumes.values() if volume.size != "rest")
    rest_volume = next((name for name, volume in volumes.items() if volume.size == "rest"), None)
    free_bytes = usable_bytes - overhead - fixed_bytes
    depends = [*setup.depends_on("volumes"), *setup.depends_on(keys[0])]
    overhead_text = (
        f"{'its own data' if group.key else '/boot, EFI and LVM'} take {format_size(overhead)}"
    )
    if free_bytes < 0:
        report.problem(
            setup.path("volumes", next(iter(volumes))) if volumes else setup.path("volumes"),
            f"the volumes need {format_size(fixed_bytes)}, the {disk_text} has"
            f" {format_size(usable_bytes)} ({overhead_text}): {format_size(-free_bytes)} too much",
            "make volumes smaller",
            depends_on=depends,
        )
    elif rest_volume is not None and free_bytes < MIN_REST_BYTES:
        report.problem(
            (*setup.path("volumes", rest_volume), "size"),
            f"the rest is only {format_size(free_bytes)} of {format_size(usable_bytes)}"
            f" ({overhead_text})",
            "make other volumes smaller",
            depends_on=depends,
        )


def _check_volume_size(
    report: Report, setup: HardwareSetup, name: str, volume: Volume, size: int
) -> None:
    """Check that a volume of a fixed size is large enough for the root system and for XFS."""
    path = (*setup.path("volumes", name), "size")
    if volume.mount == "/" and size < _MIN_ROOT_BYTES:
        report.problem(
            path,
            f"{format_size(size)} is too small for a system",
            f"give / {format_size(_ADVISED_ROOT_BYTES)} or more",
        )
    elif volume.mount == "/" and size < _ADVISED_ROOT_BYTES:
        report.note(
            path,
            f"{format_size(size)} is little for /, because updates and logs need space",
            f"{format_size(_ADVISED_ROOT_BYTES)} or more is usual",
        )
    if volume.purpose not in _MOUNTED_PURPOSES or size >= _MIN_XFS_BYTES:
        return
    default_xfs = any(release.family is Family.EL for release in setup.releases)
    is_xfs = volume.filesystem is FileSystem.XFS or (volume.filesystem is None and default_xfs)
    if is_xfs:
        report.problem(
            path,
            f"{format_size(size)} is too small for an xfs file system",
            "give it 300 MiB or more, or filesystem: ext4",
        )


def check_kept_volumes(report: Report) -> None:
    """Check that each volume with ``keep: true`` can survive a reinstallation."""
    for setup in hardware_setups(report.site):
        if not setup.nodes:
            continue
        for group in setup.hardware.groups:
            for name in group.kept:
                _check_kept_volume(report, setup, group, name)


def _check_kept_volume(report: Report, setup: HardwareSetup, group: VolumeGroup, name: str) -> None:
    """Report a ``keep: true`` volume that a reinstallation would erase, or that blocks one.

    A volume group with a ``key`` is on an extra disk, and the one without is on the system's disk.
    Anaconda erases the system's disk, and keeps either all volumes of an extra disk or none.
    ``erase: blank`` prevents a reinstallation.
    """
    volume = group.volumes[name]
    path = (*setup.path("volumes", name), "keep")
    mount = volume.mount or ""
    on_el = any(release.family is Family.EL for release in setup.releases)
    if volume.purpose not in _MOUNTED_PURPOSES:
        is_drbd = volume.purpose is VolumePurpose.DRBD
        report.problem(
            path,
            f"a {volume.purpose.value} volume is always created again",
            "remove this setting"
            + (": DRBD copies the data from the other node" if is_drbd else ""),
        )
    elif mount in _SYSTEM_MOUNTS or mount.startswith("/usr/"):
        report.problem(
            path,
            f"{mount} gets the files of the new system, so it cannot keep the old ones",
            "remove this setting, and give the data a volume of their own, such as /srv",
        )
    elif on_el and group.key:
        if unkept_volumes := [other for other in group.volumes if other not in group.kept]:
            report.problem(
                path,
                "the installer of Enterprise Linux keeps all volumes of a further disk or none,"
                f" and disk {group.key} also has {short_list(unkept_volumes)}",
                "write keep: true there too, or move that to another disk",
                depends_on=[("install", "release"), *setup.depends_on("volumes")],
            )
    elif on_el:
        report.note(
            path,
            "the installer of Enterprise Linux erases this volume, because only USB keys "
            "with a system"
            " image keep data, and they install Debian",
            "save the data elsewhere before you install such a server again",
            depends_on=[("install", "release")],
        )
    elif setup.hardware.disk is not None and setup.hardware.disk.erase is Erase.BLANK:
        report.note(
            path,
            "the server cannot be installed again, because erase: blank also protects the old"
            " system on the disk",
            "write erase: b2ct below disk:, which erases the old system and keeps this volume",
            depends_on=setup.depends_on("disk"),
        )
    elif group.disk is not None and group.disk.erase is Erase.BLANK:
        report.note(
            path,
            "the server cannot be installed again, because erase: blank protects all of the disk",
            f"write erase: b2ct below disks: {group.key}:, which keeps this volume",
            depends_on=setup.depends_on("disks"),
        )


def check_file_systems(report: Report) -> None:
    """Check that no CentOS 6 node has an XFS volume, which its installer cannot create."""
    for setup in hardware_setups(report.site):
        if not any(release.major == 6 for release in setup.releases):
            continue
        for name, volume in setup.hardware.volumes.items():
            if volume.filesystem is FileSystem.XFS:
                report.problem(
                    (*setup.path("volumes", name), "filesystem"),
                    "the installer of CentOS 6 cannot create xfs",
                    "use ext4, or leave the choice to the release",
                    depends_on=[("install", "release")],
                )


def check_drbd_volumes(report: Report) -> None:
    """Check that DRBD volumes of the same name have the same size and disk on all nodes."""
    disk_by_volume: dict[str, str | None] = {}
    first_by_volume: dict[str, tuple[int | str, str, YamlPath]] = {}
    for setup in hardware_setups(report.site):
        for name, volume in setup.hardware.volumes.items():
            if volume.purpose is not VolumePurpose.DRBD or not setup.nodes:
                continue
            path = (*setup.path("volumes", name), "size")
            first_size, first_node, first_path = first_by_volume.setdefault(
                name, (volume.size, setup.nodes[0], path)
            )
            if disk_by_volume.setdefault(name, volume.disk) != volume.disk:
                report.problem(
                    (*path[:-1], "disk"),
                    f"{name!r} is on another disk on {first_node}, line {report.line(first_path)}",
                    "write the same disk: at both; the entry may select different drives",
                )
            if first_size != volume.size:
                report.note(
                    path,
                    f"{name!r} has a different size on {first_node}, line"
                    f" {report.line(first_path)}: DRBD uses the smaller one",
                    "give both the same size",
                )
