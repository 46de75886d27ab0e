"""Rules about a Pacemaker cluster, its arbitrator, and fencing through shared disks (SBD)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from .finding import Finding
from .forms import Number, Text

#: GFS2's lock table is ``<cluster>:<file system>``; older tools cut the name at 16 bytes, including
#: the NUL.
NAME_MAX: Final = 15
NAME: Final = Text(
    r"^[a-z][a-z0-9-]{0,14}$",
    f"lowercase letters, digits and -, {NAME_MAX} characters at most, a letter first",
)
#: Maximum number of links in knet.
LINKS_MAX: Final = 8
TOKEN: Final = Number(1000, 300000)
FENCE_TIMEOUT: Final = Number(10, 3600)
#: Seconds for which Corosync waits for an arbitrator's vote: sync_timeout in corosync-qdevice(8).
#: SBD distrusts the quorum if its watchdog timeout is shorter.
QDEVICE_SYNC_S: Final = 30
#: Ends the hint for a time whose default follows from the other times, as in site.yml.
OR_DEFAULT: Final = ", or leave it out"

#: The fence agent that writes poison pills to the SBD disks.
SBD_AGENT: Final = "fence_sbd"
SBD_SECONDS: Final = Number(5, 600)
WATCHDOG: Final = Text(
    r"^/dev/[A-Za-z0-9/_.-]{0,30}watchdog[A-Za-z0-9_.-]{0,20}$",
    "the device of a watchdog, such as /dev/watchdog",
)
WATCHDOG_MODULE: Final = Text(r"^[a-z][A-Za-z0-9_]{0,55}$", "a module such as ipmi_watchdog")
SBD_WITHOUT_DISK: Final = f"{SBD_AGENT} needs a disk that all members of the cluster share"
SBD_NOT_ALONE: Final = f"{SBD_AGENT} cannot be combined with another device in one level"
SBD_UNUSED: Final = "no member uses it for fencing"
#: Options of the agent that b2ct sets itself.
_RESERVED_OPTIONS: Final = frozenset(
    {"devices", "method", "plug", "port", "power_timeout", "sbd_path"}
)
#: Allowed numbers of disks. With two, fencing would stop working as soon as one of them is lost.
_ALLOWED_DISK_COUNTS: Final = (1, 3)


def too_few_members(count: int, hint: str) -> Iterator[Finding]:
    """Find a cluster of fewer than two members."""
    if count < 2:
        yield Finding((), f"a cluster needs at least two hypervisors, not {count}", hint)


def no_fencing(name: str, group: str = "cluster") -> str:
    """Return why a member needs a fence device."""
    return (
        f"no fencing: the members of the {group} cannot switch {name} off, so its data would stay"
        " locked, or two nodes would write to it"
    )


def arbitrator_is_member(name: str) -> Finding:
    """Return why a member cannot be the arbitrator."""
    return Finding(
        (),
        f"{name!r} is a member of the cluster, and already has a vote",
        "name another node, in a third location",
    )


def sbd_in_pair(name: str) -> str:
    """Return why a node of the HA pair cannot be fenced through SBD."""
    return f"{SBD_AGENT} is for members of the cluster, and {name} is in the HA pair"


def reserved_sbd_options(options: Iterable[str]) -> Iterator[Finding]:
    """Find the options of an SBD fence device that b2ct sets."""
    for option in options:
        if option in _RESERVED_OPTIONS:
            yield Finding(("options",), f"b2ct itself sets {option} of {SBD_AGENT}", "remove it")


def wrong_disk_count(disks: int, members: int) -> Iterator[Finding]:
    """Find any number of SBD disks other than one or three, with the reason."""
    if disks in _ALLOWED_DISK_COUNTS:
        return
    if disks == 0 and members == 2:
        message = (
            "without a disk two members cannot decide which one continues: neither has a majority"
        )
    elif disks == 0:
        message = "without a disk no member can confirm that another one is off"
    elif disks == 2:
        message = "with two disks fencing stops working when one of them is lost"
    else:
        message = f"SBD uses three disks at most, and there are {disks}"
    yield Finding((), message, "name one disk, or three on different arrays")


def disks_of_san(
    disks: Mapping[str, str], luns: Mapping[str, str], luns_setting: str
) -> Iterator[Finding]:
    """Find the SBD disks that have the WWID or the name of a SAN LUN; both map names to WWIDs."""
    for name, wwid in disks.items():
        for lun_name, lun_wwid in luns.items():
            if lun_wwid == wwid:
                yield Finding(
                    (name, "wwid"),
                    f"is the disk {lun_name!r} of {luns_setting}, which holds data",
                    "give SBD a disk of its own; a few MiB are enough",
                    other=lun_name,
                )
        if name in luns:
            message = f"a disk of the san has this name, and both would be /dev/mapper/{name}"
            yield Finding((name,), message, "choose another name", other=name)


def short_msgwait(msgwait: int, watchdog: int, hint_end: str = "") -> Iterator[Finding]:
    """Find a ``msgwait`` that may end before the watchdog has reset a member."""
    if msgwait < 2 * watchdog:
        yield Finding(
            (),
            f"{msgwait} s: a member would count as dead while its watchdog of {watchdog} s may"
            " still let it write",
            f"write at least {2 * watchdog}{hint_end}",
        )


def short_fence_timeout(timeout: int, msgwait: int, hint_end: str = "") -> Iterator[Finding]:
    """Find a fence timeout of Pacemaker that does not exceed 120 % of SBD's ``msgwait``."""
    if 5 * timeout <= 6 * msgwait:
        yield Finding(
            (),
            f"Pacemaker would give up after {timeout} s, before a poison pill counts as delivered"
            f" ({msgwait} s)",
            f"write at least {6 * msgwait // 5 + 1}{hint_end}",
        )


def watchdog_before_vote(watchdog: int, hint_end: str = "") -> Iterator[Finding]:
    """Find a watchdog timeout that is shorter than Corosync's wait for the arbitrator's vote."""
    if watchdog < QDEVICE_SYNC_S:
        yield Finding(
            (),
            f"the arbitrator's vote can take {QDEVICE_SYNC_S} s, so with {watchdog} s SBD would"
            " distrust the quorum",
            f"write at least {QDEVICE_SYNC_S}{hint_end}",
        )
