"""Rules about SBD: fencing through small disks that the members of the cluster share."""

from __future__ import annotations

from typing import Final

from b2ct.check.clusters.san import named_disks
from b2ct.check.nodes.fencing import fence_device_path
from b2ct.check.report import Report, short_list
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import SBD_AGENT, WATCHDOG_PATHS_S, Lun, Sbd

_SBD: YamlPath = ("cluster", "sbd")
_DISKS: YamlPath = (*_SBD, "disks")
#: Options of the agent that b2ct sets from cluster.sbd.
_OWN: Final = frozenset({"devices", "method", "plug", "port", "power_timeout", "sbd_path"})
#: Allowed numbers of disks. With two, fencing would stop working as soon as one of them is lost.
_COUNTS: Final = (1, 3)


def agents(report: Report) -> None:
    """The agent fence_sbd has disks, is alone in its level, and has no options in the file."""
    site = report.site
    judged: set[YamlPath] = set()
    for name, node in site.resolved.items():
        for position, device in enumerate(node.fence):
            path = fence_device_path(site, name, position)
            if device.agent != SBD_AGENT:
                continue
            if name in site.ha_nodes:
                report.problem(
                    (*path, "agent"),
                    f"{SBD_AGENT} is for members of the cluster, and {name} is in the HA pair",
                    f"give {name} a fence: of its own, with its BMC",
                    depends_on=[("nodes", name), ("ha",)],
                )
            elif path not in judged:
                judged.add(path)
                same_level = [other for other in node.fence if other.level == device.level]
                options = list(device.options)
                if device.plug:
                    options.append("plug")
                _agent(report, path, options, alone=len(same_level) == 1)


def _agent(report: Report, path: YamlPath, options: list[str], *, alone: bool) -> None:
    if report.site.sbd is None:
        report.problem(
            (*path, "agent"),
            f"{SBD_AGENT} needs a disk that all members of the cluster share",
            "describe it under cluster: sbd: {disks: …} (docs/core/set-up-the-san.md)",
            depends_on=[("cluster",)],
        )
    for option in options:
        if option in _OWN:
            report.problem(
                (*path, "options"), f"b2ct itself sets {option} of {SBD_AGENT}", "remove it"
            )
    if not alone:
        report.problem(
            path,
            f"{SBD_AGENT} cannot be combined with another device in one level",
            "make it a level of its own: no with_previous at it, nor at the entry after it",
        )


def members(report: Report) -> None:
    """SBD fences the members, and each has a second device that control nodes can use."""
    site = report.site
    if site.sbd is None:
        return
    known = [name for name in dict.fromkeys(site.cluster_nodes) if name in site.resolved]
    fences = {name: [one.agent for one in site.resolved[name].fence] for name in known}
    without = [name for name in known if SBD_AGENT not in fences[name]]
    depends: list[YamlPath] = [("nodes",), ("hardware",)]
    if known and len(without) == len(known):
        report.problem(
            _SBD,
            "no member uses it for fencing",
            f"add an entry agent: {SBD_AGENT} under fence of the members, or remove sbd",
            depends_on=depends,
        )
    elif without:
        verb = "is" if len(without) == 1 else "are"
        report.note(
            _SBD,
            f"{short_list(without)} {verb} not fenced through it",
            f"add an entry agent: {SBD_AGENT} under fence",
            depends_on=depends,
        )
    only = [name for name in known if fences[name] and set(fences[name]) == {SBD_AGENT}]
    if only:
        report.note(
            _SBD,
            f"control nodes see none of its disks and cannot switch off {short_list(only)}:"
            " OpenNebula does not start their VMs elsewhere",
            "write the BMC as the first entry of fence, and this as the second",
            depends_on=depends,
        )


def disks(report: Report) -> None:
    """SBD has one disk or three, which are used for nothing else."""
    sbd = report.site.sbd
    if sbd is None:
        return
    _count(report, sbd)
    named_disks(report, _DISKS, sbd.disks, sbd.erase)
    for name, disk in sbd.disks.items():
        _used(report, (*_DISKS, name), disk)


def _count(report: Report, sbd: Sbd) -> None:
    count = len(sbd.disks)
    if count in _COUNTS:
        return
    if count == 0 and len(report.site.cluster_nodes) == 2:
        message = (
            "without a disk two members cannot decide which one continues: neither has a majority"
        )
    elif count == 0:
        message = "without a disk no member can confirm that another one is off"
    elif count == 2:
        message = "with two disks fencing stops working when one of them is lost"
    else:
        message = f"SBD uses three disks at most, and there are {count}"
    report.problem(_DISKS, message, "name one disk, or three on different arrays")


def _used(report: Report, path: YamlPath, disk: Lun) -> None:
    """Report a disk that holds something else, and a name that another disk has."""
    site = report.site
    luns = site.san.luns if site.san is not None else {}
    for other, lun in luns.items():
        if lun.wwid == disk.wwid:
            report.problem(
                (*path, "wwid"),
                f"is the disk {other!r} of the section san, which holds data",
                "give SBD a disk of its own; a few MiB are enough",
                depends_on=[("san", "luns", other)],
            )
    if path[-1] in luns:
        report.problem(
            path,
            "a disk of the san has this name, and both would be /dev/mapper/" + str(path[-1]),
            "choose another name",
            depends_on=[("san", "luns", str(path[-1]))],
        )


def paths(report: Report) -> None:
    """A disk with several paths needs the section san, which sets up multipath."""
    site = report.site
    if site.sbd is None or site.san is not None:
        return
    for name, disk in site.sbd.disks.items():
        if disk.paths > 1:
            report.problem(
                (*_DISKS, name),
                f"{disk.paths} paths need multipath, which b2ct sets up with the section san only",
                "add a section san, or write paths: 1",
                depends_on=[("san",)],
            )


def times(report: Report) -> None:
    """The watchdog resets a member before Pacemaker counts it as fenced."""
    site = report.site
    if site.sbd is None:
        return
    timeouts = site.sbd_times
    if timeouts.msgwait < 2 * timeouts.watchdog:
        report.problem(
            (*_SBD, "msgwait"),
            f"{timeouts.msgwait} s: a member would count as dead while its watchdog of"
            f" {timeouts.watchdog} s may still let it write",
            f"write at least {2 * timeouts.watchdog}, or leave it out",
            depends_on=[(*_SBD, "watchdog_timeout"), ("san",)],
        )
    elif 5 * timeouts.fence <= 6 * timeouts.msgwait:  # fence must exceed 120 % of msgwait
        report.problem(
            (*_SBD, "fence_timeout"),
            f"Pacemaker would give up after {timeouts.fence} s, before a poison pill counts "
            "as delivered"
            f" ({timeouts.msgwait} s)",
            f"write at least {6 * timeouts.msgwait // 5 + 1}, or leave it out",
            depends_on=[(*_SBD, "msgwait"), (*_SBD, "watchdog_timeout"), ("san",)],
        )
    if site.sbd_has_paths and timeouts.watchdog < WATCHDOG_PATHS_S:
        report.note(
            (*_SBD, "watchdog_timeout"),
            "a path that dies may be noticed only after 25 s, and a watchdog of"
            f" {timeouts.watchdog} s resets the members before",
            f"write {WATCHDOG_PATHS_S}, or leave it out",
            depends_on=[("san",)],
        )
