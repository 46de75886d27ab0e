"""Canned command output of cluster members that fence with SBD."""

from __future__ import annotations

from b2ct.remote.hosts import CommandResult

DISK = "/dev/mapper/sbd1"
HEADER = """\
==Dumping header on disk /dev/mapper/sbd1
Header version     : 2.1
Timeout (watchdog) : {watchdog}
Timeout (allocate) : 2
Timeout (loop)     : 1
Timeout (msgwait)  : 60
==Header on disk /dev/mapper/sbd1 is dumped
"""
SLOTS = "0\tnode1\tclear\t\n1\tnode2\tclear\t\n"
WATCHDOG = "watchdog0|active|30|i6300ESB timer\n"


def member(
    state: str = "active",
    held: str = "/dev/watchdog",
    dogs: str = WATCHDOG,
    header: str = HEADER.format(watchdog=30),
    slots: str = SLOTS,
    disk: str = f"@@disk {DISK}\n",
) -> CommandResult:
    """Return a member's SBD status output; the defaults describe a healthy member.

    ``state`` is that of the sbd service, ``held`` the watchdog that it has open, and ``dogs`` the
    list of watchdogs. An empty ``disk`` leaves out the SBD disk with its header and slots.
    """
    body = f"{header}{slots}" if disk else ""
    text = f"@@state\n{state}\n@@held\n{held}\n@@watchdogs\n{dogs}{disk}{body}"
    # Strip trailing whitespace as Members.run does, including the tab after the last slot.
    return CommandResult(0, text.strip())
