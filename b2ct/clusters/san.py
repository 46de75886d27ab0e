"""The state of the shared disks, as each member of the cluster sees them.

`b2ct san status` and `b2ct verify` both use :data:`CHECKS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any, Final

from b2ct.clusters.cluster import ClusterMembers
from b2ct.compat.aliases import with_old_keys
from b2ct.model import San, SanDriver, Site, format_size
from b2ct.remote.hosts import CommandResult, in_sections, sections

#: The shared storage counts as full from this percentage on.
FULL: Final = 90
_GROUP_FIELDS: Final = "vg_size,vg_free,vg_missing_pv_count,vg_lock_type,vg_lock_args"


@dataclass(frozen=True)
class VolumeGroup:
    """The volume group on the shared disks. ``cluster`` is the one that shares it, if any."""

    size: int
    free: int
    missing_disks: int
    cluster: str


@dataclass(frozen=True)
class MemberStatus:
    """The shared storage as a member sees it. ``paths`` is the number of working ones by disk.

    ``size`` and ``used`` are bytes: of the shared file system, or of the volume group where the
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
        """Return it as JSON's types."""
        return with_old_keys("san status", {**asdict(self), "good": not self.problems})

    def as_text(self) -> str:
        """Return it in words."""
        lines = []
        for one in self.members:
            if one.error:
                lines.append(f"{one.name}: no answer")
                continue
            paths = ", ".join(f"{name} on {count}" for name, count in one.paths.items() if count)
            room = f"{format_size(one.used)} of {format_size(one.size)} used" if one.size else ""
            parts = [f"paths: {paths}" if paths else "", room or "no shared storage"]
            lines.append(f"{one.name}: {'; '.join(part for part in parts if part)}")
        lines += [f"problem: {problem}" for problem in self.problems]
        if not self.problems:
            lines.append("no problems")
        return "\n".join(lines) + "\n"


def status(members: ClusterMembers, names: Sequence[str] = ()) -> SanStatus:
    """Query the named members for their paths and the shared storage; by default all members."""
    san = _section(members.site)
    answers = members.run_each(dict.fromkeys(names or members.names, _question(san)))
    seen = tuple(_read(san, name, answer) for name, answer in answers.items())
    problems: list[str] = []
    for member in seen:
        for check in CHECKS.values():
            problems += check(members.site, member)
    # All members report the same problems of the file system.
    return SanStatus(members.site.site.name, seen, tuple(dict.fromkeys(problems)))


def _section(site: Site) -> San:
    assert site.san is not None, "the command and the group san guarantee it"
    return site.san


def _question(san: San) -> str:
    parts = {f"disk {name}": f"multipath -ll {lun.wwid}" for name, lun in san.luns.items()}
    options = f"--noheadings --nosuffix --units b --separator , --options {_GROUP_FIELDS}"
    parts["group"] = f"vgs {options} {san.volume_group}"
    if san.driver is SanDriver.GFS2:
        mount = san.filesystem.mount
        parts["mount"] = f"findmnt --noheadings --output FSTYPE,OPTIONS {mount}"
        parts["quorum"] = "corosync-quorumtool -s"
        parts["room"] = f"df --block-size=1 --output=size,used {mount} | tail -n 1"
    return in_sections(parts)


def _read(san: San, name: str, answer: CommandResult) -> MemberStatus:
    if answer.code != 0:
        return MemberStatus(name, error=answer.reason)
    # Not at the top: if the collection is imported before Ansible's loader, Ansible misses it.
    from ansible_collections.b2ct.cloud.plugins.module_utils.san import active_paths

    parts = sections(answer.text)
    paths = {disk: active_paths(parts.get(f"disk {disk}", "")) for disk in san.luns}
    group = _group(parts.get("group", ""))
    if san.driver is SanDriver.LVM:
        size, free = (group.size, group.free) if group else (0, 0)
        return MemberStatus(name, "", paths, group, size=size, used=size - free)
    kind, _, options = parts.get("mount", "").partition(" ")
    if kind != "gfs2":
        waits = "Activity blocked" in parts.get("quorum", "")
        return MemberStatus(name, "", paths, group, waits_for_quorum=waits)
    size, used = (int(word) for word in parts["room"].split())
    is_writable = "rw" in options.strip().split(",")
    return MemberStatus(
        name, "", paths, group, mounted=True, writable=is_writable, size=size, used=used
    )


def _group(listing: str) -> VolumeGroup | None:
    words = [word.strip() for word in listing.split(",")]
    if len(words) != len(_GROUP_FIELDS.split(",")):
        return None
    size, free, missing, lock, arguments = words
    cluster = arguments.partition(":")[2] if lock == "dlm" else ""
    return VolumeGroup(int(size), int(free), int(missing), cluster)


def _check_answer(_site: Site, member: MemberStatus) -> Iterator[str]:
    if member.error:
        yield f"{member.name} does not answer: {member.error}"


def _check_paths(site: Site, member: MemberStatus) -> Iterator[str]:
    for name, lun in _section(site).luns.items():
        count = member.paths.get(name, 0)
        if not member.error and lun.paths > 1 and count < lun.paths:
            yield f"{member.name} sees {name} on {count} of {lun.paths} paths"


def _check_group(site: Site, member: MemberStatus) -> Iterator[str]:
    san = _section(site)
    group = member.group
    if member.error:
        return
    if group is None:
        yield f"{member.name} does not see the volume group {san.volume_group}"
        return
    if group.missing_disks:
        yield f"{member.name}: {group.missing_disks} disks of {san.volume_group} are missing"
    shared = san.driver is SanDriver.GFS2 and site.cluster is not None
    cluster = site.cluster.name if shared and site.cluster else ""
    if group.cluster != cluster:
        yield (
            f"{member.name}: {san.volume_group} belongs to {group.cluster or 'no cluster'}, not to"
            f" {cluster or 'none'}"
        )


def _check_mount(site: Site, member: MemberStatus) -> Iterator[str]:
    san = _section(site)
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


def _check_room(site: Site, member: MemberStatus) -> Iterator[str]:
    san = _section(site)
    if member.size and 100 * member.used >= FULL * member.size:
        shared = san.driver is SanDriver.GFS2
        what = san.filesystem.mount if shared else f"the volume group {san.volume_group}"
        used = f"{format_size(member.used)} of {format_size(member.size)} are used"
        yield f"{what} is full: {used}; see docs/guides/repair-the-san.md, Full datastore"


#: The checks of a member by their titles; each function returns the problems that it finds.
CHECKS: Final[Mapping[str, Callable[[Site, MemberStatus], Iterator[str]]]] = {
    "it answers": _check_answer,
    "every disk is seen on all its paths": _check_paths,
    "the volume group is whole and shared with its cluster": _check_group,
    "the file system is mounted and writable": _check_mount,
    "there is free space for images": _check_room,
}
