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
from b2ct.remote.hosts import SECTION_MARKER, CommandResult, in_sections, parse_sections
from b2ct.shared.san import Lun, udev_links
from b2ct.shared.sbd import read_header, read_slots
from b2ct.shared.watchdog import SOFTDOG_IDENTITY, kernel_name

_LIST_DEVICES_SCRIPT: Final = Path(__file__).with_name("sbd_devices.sh").read_text("utf-8")
_STATUS_SCRIPT: Final = in_sections(
    {
        "state": "systemctl is-active sbd",
        "held": "readlink /proc/$(systemctl show --value --property MainPID sbd)/fd/* |"
        " grep watchdog",
        "watchdogs": shlex.join(["sh", "-c", _LIST_DEVICES_SCRIPT, "sh", SECTION_MARKER]),
    }
)


@dataclass(frozen=True)
class SbdDisk:
    """An SBD disk as a member reads it.

    ``watchdog`` and ``msgwait`` are the timeouts in its header, in seconds, or 0 if that is
    unreadable. ``slots`` has the pending message for each member, or ``clear``.
    """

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
    """The state of SBD on a member. ``watchdog`` is the device that it uses, if any.

    ``software`` means that it is the kernel's softdog. ``timeout`` is the watchdog's, in seconds.
    """

    node: str
    error: str = ""
    running: bool = False
    disks: tuple[SbdDisk, ...] = ()
    watchdog: str = ""
    software: bool = False
    armed: bool = False
    timeout: int = 0
    #: The problems that `b2ct fence status` has found with SBD on this member.
    problems: tuple[str, ...] = ()

    def as_text(self) -> str:
        """Return the state of the daemon, the disks and the watchdog as one line."""
        if self.error:
            return f"{self.node}: no answer"
        readable_disks = [disk.device for disk in self.disks if disk.is_read]
        watchdog = f"{self.watchdog}, {self.timeout} s" if self.watchdog else "no watchdog"
        if self.watchdog and not self.armed:
            watchdog += ", not armed"
        state = "runs" if self.running else "DOES NOT RUN"
        return (
            f"{self.node}: SBD {state}, reads {', '.join(readable_disks) or 'no disk'}; {watchdog}"
        )


def query_sbd_status(members: ClusterMembers, names: Sequence[str] = ()) -> tuple[SbdStatus, ...]:
    """Query SBD on the named members (default: all); return nothing if the site has no SBD."""
    if members.site.sbd is None:
        return ()
    results = members.run_each(dict.fromkeys(names or members.names, _STATUS_SCRIPT))
    return tuple(_parse_status(name, result) for name, result in results.items())


def find_problems(site: Site, member: SbdStatus) -> list[str]:
    """Return what is wrong with SBD on a member."""
    return [problem for check in CHECKS.values() for problem in check(site, member)]


def _parse_status(name: str, result: CommandResult) -> SbdStatus:
    """Parse the output of ``_STATUS_SCRIPT`` into a member's SBD status.

    The section ``held`` shows the watchdog device that the SBD daemon has open. ``watchdogs`` has a
    line ``name|state|timeout|identity`` for each watchdog of the node.
    """
    if result.code != 0:
        return SbdStatus(name, error=result.reason)

    outputs = parse_sections(result.text)
    open_watchdog = re.search(r"/(watchdog\d*)\s*$", outputs.get("held", ""))
    device = kernel_name(open_watchdog[1]) if open_watchdog else ""
    state, timeout, identity = "", "0", ""
    for line in outputs.get("watchdogs", "").splitlines():
        columns = line.split("|", 3)
        if len(columns) == 4 and columns[0] == device:
            _, state, timeout, identity = columns
            break
    return SbdStatus(
        name,
        running=outputs.get("state") == "active",
        disks=tuple(
            _parse_disk(section.removeprefix("disk "), output)
            for section, output in outputs.items()
            if section.startswith("disk ")
        ),
        watchdog=identity or device,
        software=identity == SOFTDOG_IDENTITY,
        armed=state == "active",
        timeout=int(timeout) if timeout.isdigit() else 0,
    )


def _parse_disk(device: str, output: str) -> SbdDisk:
    """Parse an SBD disk's header and slots; the timeouts are 0 if the header is unreadable."""

    header = read_header(output)
    if header is None:
        return SbdDisk(device, 0, 0, {})
    return SbdDisk(device, header.watchdog, header.msgwait, read_slots(output))


def _sbd_section(site: Site) -> Sbd:
    assert site.sbd is not None, "status returns nothing without it"
    return site.sbd


def _check_daemon(_site: Site, member: SbdStatus) -> Iterator[str]:
    """Yield a problem if a member does not answer, or its SBD daemon does not run."""
    if member.error:
        yield f"{member.node} does not answer: {member.error}"
    elif not member.running:
        yield (
            f"SBD does not run on {member.node}; it starts with Corosync only: restart the member"
        )


def _check_disks(site: Site, member: SbdStatus) -> Iterator[str]:
    """Yield problems with SBD's disks: not in use, unreadable, or with other timeouts."""

    devices = {disk.device.rpartition("/")[2] for disk in member.disks}
    for name, lun in _sbd_section(site).disks.items():
        device_links = {path.name for path in udev_links(Lun(name, lun.wwid, lun.paths))}
        if not member.error and devices.isdisjoint({name, *device_links}):
            yield f"SBD on {member.node} does not use the disk {name}"
    timeouts = site.sbd_times
    for disk in member.disks:
        if not disk.is_read:
            yield f"{member.node} cannot read {disk.device}"
        elif (disk.watchdog, disk.msgwait) != (timeouts.watchdog, timeouts.msgwait):
            yield (
                f"{disk.device} says watchdog {disk.watchdog} s and msgwait {disk.msgwait} s, the"
                f" site {timeouts.watchdog} and {timeouts.msgwait}"
            )


def _check_slots(site: Site, member: SbdStatus) -> Iterator[str]:
    """Yield a problem for each member whose slot on an SBD disk is missing or not clear."""
    for disk in member.disks:
        if not disk.is_read:
            continue
        for name in site.cluster_nodes:
            if name not in disk.slots:
                yield f"{name} has no slot on {disk.device}: SBD never ran there"
            elif disk.slots[name] != "clear":
                yield f"{disk.device} has the message '{disk.slots[name]}' for {name}"


def _check_watchdog(site: Site, member: SbdStatus) -> Iterator[str]:
    """Yield a problem unless SBD uses an armed watchdog with the site's timeout."""
    expected = site.sbd_times.watchdog
    if not member.running:
        return
    if not member.watchdog:
        yield f"SBD on {member.node} uses no watchdog; see: journalctl -u sbd"
    elif not member.armed:
        yield f"the watchdog of {member.node} ({member.watchdog}) is not armed"
    elif member.timeout != expected:
        yield f"the watchdog of {member.node} has a timeout of {member.timeout} s, not {expected}"


#: The checks of SBD on a member by title; each yields the problems that it finds.
CHECKS: Final[Mapping[str, Callable[[Site, SbdStatus], Iterator[str]]]] = {
    "its daemon runs": _check_daemon,
    "its disks are those of the site, with their times": _check_disks,
    "every member has an empty slot on each disk": _check_slots,
    "its watchdog is armed": _check_watchdog,
}
