"""Rules about the logical volumes: they fit, mount in sane places and carry legal names."""

from __future__ import annotations

import re
from pathlib import PurePosixPath
from typing import Final

from b2ct.check.nodes.disks import section
from b2ct.check.report import Report, short_list
from b2ct.check.setups import Setup, setups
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
from b2ct.model.nodes.storage import LEAST_MEMBERS
from b2ct.text.suggest import did_you_mean

MIB: Final = 1 << 20
GIB: Final = 1 << 30
#: What the partition table and LVM's own data take, generously.
_TABLES: Final = 64 * MIB
#: What an array takes of each member, generously.
_ARRAY: Final = 256 * MIB
#: What a volume that takes the rest must at least get.
LEAST_REST: Final = 1 * GIB
#: A minimal system with libvirt takes 3 GiB; updates need room for one more kernel and its cache.
_LEAST_ROOT: Final = 4 * GIB
_GOOD_ROOT: Final = 10 * GIB
#: mkfs.xfs refuses smaller ones since xfsprogs 5.19.
_LEAST_XFS: Final = 300 * MIB
#: Mount points that the system itself makes, or needs before volumes are mounted.
_NOT_APART: Final = ("/bin", "/dev", "/etc", "/lib", "/lib64", "/proc", "/run", "/sbin", "/sys")
#: Folders that Anaconda also requires on the root volume (must_be_on_root in its anaconda.conf).
_NOT_APART_ON_EL: Final = ("/mnt", "/root")
#: Folders that every installation fills with the files of the new system.
_INSTALLED: Final = ("/", "/home", "/root", "/usr", "/var", "/var/cache", "/var/lib", "/var/log")
#: lvm(8): names that LVM keeps for itself, and what its hidden volumes have in theirs.
_LVM_OWN: Final = re.compile(
    r"(?:snapshot|pvmove).*|.*_(?:cdata|cmeta|corig|imeta|iorig|mimage|mlog|pmspare|rimage|rmeta"
    r"|tdata|tmeta|vdata|vorigin)\d*.*"
)
#: Mount options with which the system or OpenNebula fails, and the folders that cannot have them.
_HARMFUL: Final = {
    "noexec": ("/usr", "/var/lib/one", "/var/tmp"),  # noqa: S108 - OpenNebula runs its drivers there
    "nosuid": ("/usr",),
}
_MOUNTED: Final = frozenset({VolumePurpose.SYSTEM, VolumePurpose.DATASTORE, VolumePurpose.DATA})


def reserved(release: Release) -> int:
    """Return the bytes that /boot, the EFI partition, the partition table and LVM take.

    /boot: 2 GiB from EL 10 on, as Anaconda proposes there, 1 GiB elsewhere; EFI: 600 MiB.
    """
    boot = 2 * GIB if release.family is Family.EL and release.major >= 10 else GIB
    return boot + 600 * MIB + _TABLES


def capacity(group: VolumeGroup, each: int, release: Release) -> int:
    """Return the bytes that are left for the volumes of a group if each disk has ``each``."""
    if group.raid is not None:
        each -= _ARRAY
    room = group.disk.usable(each) if group.disk else each
    return room - (_TABLES if group.key else reserved(release))


def left_out(report: Report) -> None:
    """A volume or a disk that a node leaves out is one of its hardware."""
    site = report.site
    for node_name, node in site.nodes.items():
        shared = site.hardware.get(node.hardware) if node.hardware else None
        for key in ("volumes", "disks"):
            known = getattr(shared, key, {})
            for name, value in getattr(node, key).items():
                if value is None and name not in known:
                    where = f"hardware {node.hardware!r}" if shared else "the node's hardware"
                    report.problem(
                        ("nodes", node_name, key, name),
                        f"{where} has no {key[:-1]} {name!r} to leave out",
                        did_you_mean(name, known) if known else "remove this line",
                        depends_on=[("hardware",), ("nodes", node_name, "hardware")],
                    )


def places(report: Report) -> None:
    """A volume lies on a disk of its node, the system on its own, and no further disk is empty."""
    for setup in setups(report.site):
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
                    setup.path(*section(group)),
                    "no volume lies on this disk, so it would be erased for nothing",
                    f"write disk: {group.key} at a volume, or remove the entry",
                    depends_on=depends,
                )


def options(report: Report) -> None:
    """Mount options belong to volumes that are mounted, and let the system run."""
    for setup in setups(report.site):
        volumes = setup.hardware.volumes
        mounts = [volume.mount for volume in volumes.values() if volume.mount]
        for name, volume in volumes.items():
            path = (*setup.path("volumes", name), "options")
            if volume.options and volume.purpose not in _MOUNTED:
                report.problem(
                    path, f"a {volume.purpose.value} volume is not mounted", "remove this setting"
                )
                continue
            for option in volume.options:
                if option in {"ro", "noauto"}:
                    message = f"with {option} the installer and the services cannot write here"
                    report.problem(path, message, "remove this option")
                for folder in _HARMFUL.get(option, ()):
                    above = (
                        mount for mount in mounts if PurePosixPath(folder).is_relative_to(mount)
                    )
                    containing_mount = max(above, key=len, default="")
                    if containing_mount == volume.mount:
                        message = f"with {option} the programs in {folder} do not work"
                        report.problem(path, message, "remove this option")
                        break


def layout(report: Report) -> None:
    """There is a root, one volume a disk takes the rest, and none is mounted where another is."""
    for setup in setups(report.site):
        if not setup.nodes:
            continue
        volumes = setup.hardware.volumes
        where: YamlPath = ("nodes", setup.node) if setup.node else ("hardware", setup.name or "")
        if not any(volume.mount == "/" for volume in volumes.values()):
            report.problem(
                where,
                "no volume is mounted at /",
                "add volumes: with root: {size: 20GiB, mount: /}",
                depends_on=setup.depends_on("volumes"),
            )
        mounted: dict[str, str] = {}
        rests: dict[str | None, str] = {}
        for name, volume in volumes.items():
            path = setup.path("volumes", name)
            if volume.size == "rest" and (rest := rests.setdefault(volume.disk, name)) != name:
                report.problem(
                    (*path, "size"),
                    f"{rest!r} already takes the rest",
                    _about_rest(setup, rest),
                    depends_on=[(*setup.path("volumes", one), "disk") for one in (name, rest)],
                )
            if volume.mount is not None and volume.mount in mounted:
                report.problem(
                    (*path, "mount"),
                    f"{mounted[volume.mount]!r} is already mounted at {volume.mount}",
                    "mount one of them elsewhere",
                )
            elif volume.mount is not None:
                mounted[volume.mount] = name
            _one(report, path, name, volume)
            if volume.mount in _NOT_APART_ON_EL and any(
                release.family is Family.EL for release in setup.releases
            ):
                _on_root(report, path, volume.mount)


def _about_rest(setup: Setup, rest: str) -> str:
    inherited = setup.own is not None and rest not in setup.own.volumes
    leave_out = f", or leave out the hardware's: {rest}: none" if inherited else ""
    return f"give one of the two a size{leave_out}"


def _mount_hint(site: Site, name: str) -> str:
    if name.startswith("swap"):
        return "for swap space, add purpose: swap"
    if site.ha is not None and name in site.ha.volumes:
        return "for a volume of the HA pair, add purpose: drbd"
    if name in ("root", "home", "var", "tmp", "opt", "srv"):
        return f"add mount: /{name.removeprefix('root')}"
    return "add mount:, such as /var/lib/one"


def _one(report: Report, path: YamlPath, name: str, volume: Volume) -> None:
    purpose = volume.purpose.value
    if volume.purpose in _MOUNTED:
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
    if _LVM_OWN.fullmatch(name):
        report.problem(path, f"names such as {name!r} are reserved by LVM", "choose another name")
    if volume.mount is not None:
        top = "/" + volume.mount.split("/")[1]
        if top == "/boot":
            report.problem(
                (*path, "mount"),
                f"b2ct creates {volume.mount} itself, outside of LVM, where firmware can read it",
                "remove this volume",
            )
        elif top in _NOT_APART:
            _on_root(report, path, volume.mount)


def _on_root(report: Report, path: YamlPath, mount: str) -> None:
    report.problem(
        (*path, "mount"),
        f"{mount} must be on the root volume",
        "remove this volume, or mount it elsewhere",
    )


def sizes(report: Report) -> None:
    """The volumes fit on the disk, and each is large enough for what it holds."""
    for setup in setups(report.site):
        for name, volume in setup.hardware.volumes.items():
            if volume.size != "rest":
                _one_size(report, setup, name, volume, volume.size)
        for group in setup.hardware.groups:
            if group.disk is not None and setup.releases:
                _sum(report, setup, group, group.disk)


def _sum(report: Report, setup: Setup, group: VolumeGroup, disk: Disk) -> None:
    keys = section(group)
    each = disk.size or min((drive.rule and drive.rule.min_size) or 0 for drive in disk.drives)
    if not each:
        report.note(
            setup.path(*keys),
            "b2ct cannot check whether the volumes fit without the disk's size",
            "add size:, such as 480GB",
            depends_on=setup.depends_on(keys[0]),
        )
        return
    if disk.raid is not None and len(disk.drives) < LEAST_MEMBERS[disk.raid]:
        return  # the rule about arrays says so
    what = "disk" if disk.size else "smallest disk that the rule takes"
    if disk.raid is not None:
        what = f"RAID {disk.raid} of {len(disk.drives)} disks of {format_size(each)}"
    volumes = group.volumes
    room = disk.usable(each)
    overhead = room - min(capacity(group, each, release) for release in setup.releases)
    needed = sum(volume.size for volume in volumes.values() if volume.size != "rest")
    rest = next((name for name, volume in volumes.items() if volume.size == "rest"), None)
    free = room - overhead - needed
    depends = [*setup.depends_on("volumes"), *setup.depends_on(keys[0])]
    own = f"{'its own data' if group.key else '/boot, EFI and LVM'} take {format_size(overhead)}"
    if free < 0:
        report.problem(
            setup.path("volumes", next(iter(volumes))) if volumes else setup.path("volumes"),
            f"the volumes need {format_size(needed)}, the {what} has {format_size(room)}"
            f" ({own}): {format_size(-free)} too much",
            "make volumes smaller",
            depends_on=depends,
        )
    elif rest is not None and free < LEAST_REST:
        report.problem(
            (*setup.path("volumes", rest), "size"),
            f"the rest is only {format_size(free)} of {format_size(room)} ({own})",
            "make other volumes smaller",
            depends_on=depends,
        )


def _one_size(report: Report, setup: Setup, name: str, volume: Volume, size: int) -> None:
    path = (*setup.path("volumes", name), "size")
    if volume.mount == "/" and size < _LEAST_ROOT:
        report.problem(
            path,
            f"{format_size(size)} is too small for a system",
            f"give / {format_size(_GOOD_ROOT)} or more",
        )
    elif volume.mount == "/" and size < _GOOD_ROOT:
        report.note(
            path,
            f"{format_size(size)} is little for /, because updates and logs need space",
            f"{format_size(_GOOD_ROOT)} or more is usual",
        )
    if volume.purpose not in _MOUNTED or size >= _LEAST_XFS:
        return
    default_xfs = any(release.family is Family.EL for release in setup.releases)
    xfs = volume.filesystem is FileSystem.XFS or (volume.filesystem is None and default_xfs)
    if xfs:
        report.problem(
            path,
            f"{format_size(size)} is too small for an xfs file system",
            "give it 300 MiB or more, or filesystem: ext4",
        )


def kept(report: Report) -> None:
    """Volumes that keep their data have some of their own, and can be kept."""
    for setup in setups(report.site):
        if not setup.nodes:
            continue
        for group in setup.hardware.groups:
            for name in group.kept:
                _keep(report, setup, group, name)


def _keep(report: Report, setup: Setup, group: VolumeGroup, name: str) -> None:
    volume = group.volumes[name]
    path = (*setup.path("volumes", name), "keep")
    mount = volume.mount or ""
    on_el = any(release.family is Family.EL for release in setup.releases)
    if volume.purpose not in _MOUNTED:
        drbd = volume.purpose is VolumePurpose.DRBD
        report.problem(
            path,
            f"a {volume.purpose.value} volume is always created again",
            "remove this setting" + (": DRBD copies the data from the other node" if drbd else ""),
        )
    elif mount in _INSTALLED or mount.startswith("/usr/"):
        report.problem(
            path,
            f"{mount} gets the files of the new system, so it cannot keep the old ones",
            "remove this setting, and give the data a volume of their own, such as /srv",
        )
    elif on_el and group.key:
        if others := [other for other in group.volumes if other not in group.kept]:
            report.problem(
                path,
                "the installer of Enterprise Linux keeps all volumes of a further disk or none,"
                f" and disk {group.key} also has {short_list(others)}",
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


def file_systems(report: Report) -> None:
    """The release's installer makes the file system."""
    for setup in setups(report.site):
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


def replicas(report: Report) -> None:
    """DRBD backing volumes of the same name are of the same size, in the same volume group."""
    disks: dict[str, str | None] = {}
    seen: dict[str, tuple[int | str, str, YamlPath]] = {}
    for setup in setups(report.site):
        for name, volume in setup.hardware.volumes.items():
            if volume.purpose is not VolumePurpose.DRBD or not setup.nodes:
                continue
            path = (*setup.path("volumes", name), "size")
            size, other, place = seen.setdefault(name, (volume.size, setup.nodes[0], path))
            if disks.setdefault(name, volume.disk) != volume.disk:
                report.problem(
                    (*path[:-1], "disk"),
                    f"{name!r} is on another disk on {other}, line {report.line(place)}",
                    "write the same disk: at both; the entry may select different drives",
                )
            if size != volume.size:
                report.note(
                    path,
                    f"{name!r} has a different size on {other}, line {report.line(place)}:"
                    " DRBD uses the smaller one",
                    "give both the same size",
                )
