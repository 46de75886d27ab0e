"""The state of SBD on each member: its daemon, its disks for poison pills, its watchdog.

`b2ct fence status` and `b2ct verify` both use :data:`CHECKS`.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from b2ct.clusters.cluster import ClusterMembers
from b2ct.model import Sbd, Site
from b2ct.remote.hosts import SECTION, CommandResult, in_sections, sections

_LIST_DEVICES: Final = Path(__file__).with_name("sbd_devices.sh").read_text("utf-8")
_QUESTION: Final = in_sections(
    {
        "state": "systemctl is-active sbd",
        "held": "readlink /proc/$(systemctl show --value --property MainPID sbd)/fd/* |"
        " grep watchdog",
        "watchdogs": shlex.join(["sh", "-c", _LIST_DEVICES, "sh", SECTION]),
    }
)


@dataclass(frozen=True)
class SbdDisk:
    """An SBD disk as a member reads it. ``slots`` has the message for each member, or ``clear``."""

    device: str
    watchdog: int
    msgwait: int
    slots: dict[str, str]

    @property
    def is_read(self) -> bool:
        """Whether the member could read the header of the disk."""
        return self.msgwait > 0


@dataclass(frozen=True)
class SbdStatus:
    """The state of SBD on a member. ``watchdog`` is the device that it uses, if any."""

    node: str
    error: str = ""
    running: bool = False
    disks: tuple[SbdDisk, ...] = ()
    watchdog: str = ""
    software: bool = False
    armed: bool = False
    timeout: int = 0
    #: What `b2ct fence status` has found wrong with it.
    problems: tuple[str, ...] = ()

    def as_text(self) -> str:
        """Return it as one line."""
        if self.error:
            return f"{self.node}: no answer"
        read = [disk.device for disk in self.disks if disk.is_read]
        watchdog = f"{self.watchdog}, {self.timeout} s" if self.watchdog else "no watchdog"
        if self.watchdog and not self.armed:
            watchdog += ", not armed"
        state = "runs" if self.running else "DOES NOT RUN"
        return f"{self.node}: SBD {state}, reads {', '.join(read) or 'no disk'}; {watchdog}"


def status(members: ClusterMembers, names: Sequence[str] = ()) -> tuple[SbdStatus, ...]:
    """Query the named members, by default all; return nothing at a site without SBD."""
    if members.site.sbd is None:
        return ()
    answers = members.run_each(dict.fromkeys(names or members.names, _QUESTION))
    return tuple(_read(name, answer) for name, answer in answers.items())


def problems(site: Site, member: SbdStatus) -> list[str]:
    """Return what is wrong with SBD on a member."""
    return [problem for check in CHECKS.values() for problem in check(site, member)]


def _read(name: str, answer: CommandResult) -> SbdStatus:
    if answer.code != 0:
        return SbdStatus(name, error=answer.reason)
    # Not at the top: if the collection is imported before Ansible's loader, Ansible misses it.
    from ansible_collections.b2ct.cloud.plugins.module_utils.watchdog import SOFTWARE, kernel_name

    parts = sections(answer.text)
    held = re.search(r"/(watchdog\d*)\s*$", parts.get("held", ""))
    device = kernel_name(held[1]) if held else ""
    state, timeout, identity = "", "0", ""
    for line in parts.get("watchdogs", "").splitlines():
        columns = line.split("|", 3)
        if len(columns) == 4 and columns[0] == device:
            _, state, timeout, identity = columns
            break
    return SbdStatus(
        name,
        running=parts.get("state") == "active",
        disks=tuple(
            _disk(part.removeprefix("disk "), listing)
            for part, listing in parts.items()
            if part.startswith("disk ")
        ),
        watchdog=identity or device,
        software=identity == SOFTWARE,
        armed=state == "active",
        timeout=int(timeout) if timeout.isdigit() else 0,
    )


def _disk(device: str, listing: str) -> SbdDisk:
    from ansible_collections.b2ct.cloud.plugins.module_utils.sbd import read_header, read_slots

    header = read_header(listing)
    if header is None:
        return SbdDisk(device, 0, 0, {})
    return SbdDisk(device, header.watchdog, header.msgwait, read_slots(listing))


def _section(site: Site) -> Sbd:
    assert site.sbd is not None, "status returns nothing without it"
    return site.sbd


def _check_daemon(_site: Site, member: SbdStatus) -> Iterator[str]:
    if member.error:
        yield f"{member.node} does not answer: {member.error}"
    elif not member.running:
        yield (
            f"SBD does not run on {member.node}; it starts with Corosync only: restart the member"
        )


def _check_disks(site: Site, member: SbdStatus) -> Iterator[str]:
    # Not at the top: if the collection is imported before Ansible's loader, Ansible misses it.
    from ansible_collections.b2ct.cloud.plugins.module_utils.san import Lun, candidates

    devices = {disk.device.rpartition("/")[2] for disk in member.disks}
    for name, lun in _section(site).disks.items():
        links = {path.name for path in candidates(Lun(name, lun.wwid, lun.paths))}
        if not member.error and devices.isdisjoint({name, *links}):
            yield f"SBD on {member.node} does not use the disk {name}"
    times = site.sbd_times
    for disk in member.disks:
        if not disk.is_read:
            yield f"{member.node} cannot read {disk.device}"
        elif (disk.watchdog, disk.msgwait) != (times.watchdog, times.msgwait):
            yield (
                f"{disk.device} says watchdog {disk.watchdog} s and msgwait {disk.msgwait} s, the"
                f" site {times.watchdog} and {times.msgwait}"
            )


def _check_slots(site: Site, member: SbdStatus) -> Iterator[str]:
    for disk in member.disks:
        if not disk.is_read:
            continue
        for name in site.cluster_nodes:
            if name not in disk.slots:
                yield f"{name} has no slot on {disk.device}: SBD never ran there"
            elif disk.slots[name] != "clear":
                yield f"{disk.device} has the message '{disk.slots[name]}' for {name}"


def _check_watchdog(site: Site, member: SbdStatus) -> Iterator[str]:
    expected = site.sbd_times.watchdog
    if not member.running:
        return
    if not member.watchdog:
        yield f"SBD on {member.node} uses no watchdog; see: journalctl -u sbd"
    elif not member.armed:
        yield f"the watchdog of {member.node} ({member.watchdog}) is not armed"
    elif member.timeout != expected:
        yield f"the watchdog of {member.node} has a timeout of {member.timeout} s, not {expected}"


#: The checks of SBD on a member by their titles; each returns the problems that it finds.
CHECKS: Final[Mapping[str, Callable[[Site, SbdStatus], Iterator[str]]]] = {
    "its daemon runs": _check_daemon,
    "its disks are those of the site, with their times": _check_disks,
    "every member has an empty slot on each disk": _check_slots,
    "its watchdog is armed": _check_watchdog,
}
