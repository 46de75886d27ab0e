"""The state of the SAN, as each member of the cluster sees it.

`b2ct san status` and `b2ct verify` both use :data:`CHECKS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any, Final

from b2ct.clusters.cluster import ClusterMembers
from b2ct.model import San, SanDriver, Site, format_size
from b2ct.remote.hosts import CommandResult, in_sections, parse_sections
from b2ct.shared.san import active_paths

#: The shared storage counts as full from this percentage on.
FULL_PERCENT: Final = 90
_GROUP_FIELDS: Final = "vg_size,vg_free,vg_missing_pv_count,vg_lock_type,vg_lock_args"


@dataclass(frozen=True)
class VolumeGroup:
    """The volume group on the SAN. ``cluster`` names the cluster that shares it, if any."""

    size: int
    free: int
    missing_disks: int
    cluster: str


@dataclass(frozen=True)
class MemberStatus:
    """The SAN as one member sees it. ``paths`` is the number of active paths to each LUN.

    ``size`` and ``used`` are in bytes: of the GFS2 file system, or of the volume group if the
    driver is lvm and nothing is mounted.
    """

    name: str
    error: str = ""
    paths: dict[str, int] = field(default_factory=dict)
    group: VolumeGroup | None = None
    mounted: bool = False
    writable: bool = False
    size: int = 0
    used: int = 0
    waits_for_quorum: bool = False


@dataclass(frozen=True)
class SanStatus:
    """The state of the SAN on all members, with its problems."""

    site: str
    members: tuple[MemberStatus, ...]
    problems: tuple[str, ...]

    def as_json(self) -> dict[str, Any]:
        """Return the status as JSON data."""
        return {**asdict(self), "good": not self.problems}

    def as_text(self) -> str:
        """Return a line with each member's paths and usage, and a line for each problem."""
        lines = []
        for member in self.members:
            if member.error:
                lines.append(f"{member.name}: no answer")
                continue
            paths = ", ".join(f"{name} on {count}" for name, count in member.paths.items() if count)
            usage = (
                f"{format_size(member.used)} of {format_size(member.size)} used"
                if member.size
                else ""
            )
            parts = [f"paths: {paths}" if paths else "", usage or "no shared storage"]
            lines.append(f"{member.name}: {'; '.join(part for part in parts if part)}")
        lines += [f"problem: {problem}" for problem in self.problems]
        if not self.problems:
            lines.append("no problems")
        return "\n".join(lines) + "\n"


def query_san_status(members: ClusterMembers, names: Sequence[str] = ()) -> SanStatus:
    """Query the named members for their paths and the shared storage; by default all members."""
    san = _san_section(members.site)
    results = members.run_each(dict.fromkeys(names or members.names, _status_script(san)))
    member_statuses = tuple(
        _parse_member_status(san, name, result) for name, result in results.items()
    )
    problems: list[str] = []
    for member in member_statuses:
        for check in CHECKS.values():
            problems += check(members.site, member)
    # All members report the same problems of the file system.
    return SanStatus(members.site.site.name, member_statuses, tuple(dict.fromkeys(problems)))


def _san_section(site: Site) -> San:
    assert site.san is not None, "the command and the group san guarantee it"
    return site.san


def _status_script(san: San) -> str:
    """Return the shell script that prints a member's paths, volume group and GFS2 state."""
    commands = {f"disk {name}": f"multipath -ll {lun.wwid}" for name, lun in san.luns.items()}
    options = f"--noheadings --nosuffix --units b --separator , --options {_GROUP_FIELDS}"
    commands["group"] = f"vgs {options} {san.volume_group}"
    if san.driver is SanDriver.GFS2:
        mount = san.filesystem.mount
        commands["mount"] = f"findmnt --noheadings --output FSTYPE,OPTIONS {mount}"
        commands["quorum"] = "corosync-quorumtool -s"
        commands["room"] = f"df --block-size=1 --output=size,used {mount} | tail -n 1"
    return in_sections(commands)


def _parse_member_status(san: San, name: str, result: CommandResult) -> MemberStatus:
    """Parse the output of :func:`_status_script` into a member's status."""
    if result.code != 0:
        return MemberStatus(name, error=result.reason)

    outputs = parse_sections(result.text)
    paths = {disk: active_paths(outputs.get(f"disk {disk}", "")) for disk in san.luns}
    group = _parse_volume_group(outputs.get("group", ""))
    if san.driver is SanDriver.LVM:
        size, free = (group.size, group.free) if group else (0, 0)
        return MemberStatus(name, "", paths, group, size=size, used=size - free)
    fs_type, _, options = outputs.get("mount", "").partition(" ")
    if fs_type != "gfs2":
        waits_for_quorum = "Activity blocked" in outputs.get("quorum", "")
        return MemberStatus(name, "", paths, group, waits_for_quorum=waits_for_quorum)
    size, used = (int(column) for column in outputs["room"].split())
    is_writable = "rw" in options.strip().split(",")
    return MemberStatus(
        name, "", paths, group, mounted=True, writable=is_writable, size=size, used=used
    )


def _parse_volume_group(output: str) -> VolumeGroup | None:
    """Parse a line of ``vgs`` with ``_GROUP_FIELDS``; return None if there is no such line.

    For a volume group that is shared through dlm, the lock arguments end in the cluster's name.
    """
    columns = [column.strip() for column in output.split(",")]
    if len(columns) != len(_GROUP_FIELDS.split(",")):
        return None
    size, free, missing_pvs, lock_type, lock_args = columns
    cluster = lock_args.partition(":")[2] if lock_type == "dlm" else ""
    return VolumeGroup(int(size), int(free), int(missing_pvs), cluster)


def _check_reachable(_site: Site, member: MemberStatus) -> Iterator[str]:
    """Yield a problem if a member of the SAN's cluster does not answer."""
    if member.error:
        yield f"{member.name} does not answer: {member.error}"


def _check_paths(site: Site, member: MemberStatus) -> Iterator[str]:
    """Yield a problem for each multipath LUN with fewer active paths than configured."""
    for name, lun in _san_section(site).luns.items():
        count = member.paths.get(name, 0)
        if not member.error and lun.paths > 1 and count < lun.paths:
            yield f"{member.name} sees {name} on {count} of {lun.paths} paths"


def _check_volume_group(site: Site, member: MemberStatus) -> Iterator[str]:
    """Yield a problem if the volume group is absent, lacks disks, or is another cluster's."""
    san = _san_section(site)
    group = member.group
    if member.error:
        return
    if group is None:
        yield f"{member.name} does not see the volume group {san.volume_group}"
        return
    if group.missing_disks:
        yield f"{member.name}: {group.missing_disks} disks of {san.volume_group} are missing"
    is_shared = san.driver is SanDriver.GFS2 and site.cluster is not None
    expected_cluster = site.cluster.name if is_shared and site.cluster else ""
    if group.cluster != expected_cluster:
        yield (
            f"{member.name}: {san.volume_group} belongs to {group.cluster or 'no cluster'}, not to"
            f" {expected_cluster or 'none'}"
        )


def _check_mount(site: Site, member: MemberStatus) -> Iterator[str]:
    """Yield a problem unless the member has the GFS2 file system mounted read-write."""
    san = _san_section(site)
    if member.error or san.driver is not SanDriver.GFS2:
        return
    if member.waits_for_quorum:
        yield (
            f"{member.name} has not mounted {san.filesystem.mount}, because it waits for other"
            " members; see docs/guides/repair-the-san.md, A member waits for quorum"
        )
    elif not member.mounted:
        yield f"{member.name} has not mounted {san.filesystem.mount}"
    elif not member.writable:
        yield f"{member.name} has {san.filesystem.mount} read-only: see its kernel log (dmesg)"


def _check_free_space(site: Site, member: MemberStatus) -> Iterator[str]:
    """Yield a problem if the shared storage is at least ``FULL_PERCENT`` full."""
    san = _san_section(site)
    if member.size and 100 * member.used >= FULL_PERCENT * member.size:
        is_gfs2 = san.driver is SanDriver.GFS2
        storage_name = san.filesystem.mount if is_gfs2 else f"the volume group {san.volume_group}"
        usage = f"{format_size(member.used)} of {format_size(member.size)} are used"
        yield f"{storage_name} is full: {usage}; see docs/guides/repair-the-san.md, Full datastore"


#: The checks of a member by title; each function yields the problems that it finds.
CHECKS: Final[Mapping[str, Callable[[Site, MemberStatus], Iterator[str]]]] = {
    "it answers": _check_reachable,
    "every disk is seen on all its paths": _check_paths,
    "the volume group is whole and shared with its cluster": _check_volume_group,
    "the file system is mounted and writable": _check_mount,
    "there is free space for images": _check_free_space,
}
