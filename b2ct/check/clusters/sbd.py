"""Rules about SBD: fencing through small disks that the members of the cluster share."""

from __future__ import annotations

from b2ct.check.clusters.san import check_disk_entries
from b2ct.check.nodes.fencing import fence_device_path
from b2ct.check.report import Report, short_list
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import SBD_AGENT, WATCHDOG_PATHS_S
from b2ct.shared.rules import cluster as rules

_SBD_PATH: YamlPath = ("cluster", "sbd")
_DISKS_PATH: YamlPath = (*_SBD_PATH, "disks")


def check_agents(report: Report) -> None:
    """Check each fence device that has the agent fence_sbd.

    Its node must not be in the HA pair. The device needs SBD disks, must be alone in its fencing
    level, and must not set the options that b2ct sets.
    """
    site = report.site
    checked_paths: set[YamlPath] = set()
    for name, node in site.resolved.items():
        for position, device in enumerate(node.fence):
            path = fence_device_path(site, name, position)
            if device.agent != SBD_AGENT:
                continue
            if name in site.ha_nodes:
                report.problem(
                    (*path, "agent"),
                    rules.sbd_in_pair(name),
                    f"give {name} a fence: of its own, with its BMC",
                    depends_on=[("nodes", name), ("ha",)],
                )
            elif path not in checked_paths:
                checked_paths.add(path)
                same_level = [other for other in node.fence if other.level == device.level]
                options = list(device.options)
                if device.plug:
                    options.append("plug")
                _check_sbd_device(report, path, options, alone=len(same_level) == 1)


def _check_sbd_device(report: Report, path: YamlPath, options: list[str], *, alone: bool) -> None:
    """Check that a fence_sbd device has SBD disks and sets no option that b2ct sets.

    It must also be the only device in its fencing level, which ``alone`` says.
    """
    if report.site.sbd is None:
        report.problem(
            (*path, "agent"),
            rules.SBD_WITHOUT_DISK,
            "describe it under cluster: sbd: {disks: …} (docs/core/set-up-the-san.md)",
            depends_on=[("cluster",)],
        )
    report.add(path, rules.reserved_sbd_options(options))
    if not alone:
        report.problem(
            path,
            rules.SBD_NOT_ALONE,
            "make it a level of its own: no with_previous at it, nor at the entry after it",
        )


def check_members(report: Report) -> None:
    """Check that the cluster's members use SBD for fencing, and note those that use only SBD.

    Control nodes cannot see the SBD disks, so they need a second fence device to switch a member
    off.
    """
    site = report.site
    if site.sbd is None:
        return
    member_names = [name for name in dict.fromkeys(site.cluster_nodes) if name in site.resolved]
    agents_by_node = {
        name: [device.agent for device in site.resolved[name].fence] for name in member_names
    }
    without_sbd = [name for name in member_names if SBD_AGENT not in agents_by_node[name]]
    depends: list[YamlPath] = [("nodes",), ("hardware",)]
    if member_names and len(without_sbd) == len(member_names):
        report.problem(
            _SBD_PATH,
            rules.SBD_UNUSED,
            f"add an entry agent: {SBD_AGENT} under fence of the members, or remove sbd",
            depends_on=depends,
        )
    elif without_sbd:
        verb = "is" if len(without_sbd) == 1 else "are"
        report.note(
            _SBD_PATH,
            f"{short_list(without_sbd)} {verb} not fenced through it",
            f"add an entry agent: {SBD_AGENT} under fence",
            depends_on=depends,
        )
    sbd_only = [
        name
        for name in member_names
        if agents_by_node[name] and set(agents_by_node[name]) == {SBD_AGENT}
    ]
    if sbd_only:
        report.note(
            _SBD_PATH,
            f"control nodes see none of its disks and cannot switch off {short_list(sbd_only)}:"
            " OpenNebula does not start their VMs elsewhere",
            "write the BMC as the first entry of fence, and this as the second",
            depends_on=depends,
        )


def check_disks(report: Report) -> None:
    """Check that SBD has one disk or three, and that nothing else uses them."""
    sbd = report.site.sbd
    if sbd is None:
        return
    report.add(_DISKS_PATH, rules.wrong_disk_count(len(sbd.disks), len(report.site.cluster_nodes)))
    check_disk_entries(report, _DISKS_PATH, sbd.disks, sbd.erase)
    luns = report.site.san.luns if report.site.san is not None else {}
    for finding in rules.disks_of_san(
        {name: disk.wwid for name, disk in sbd.disks.items()},
        {name: lun.wwid for name, lun in luns.items()},
        "the section san",
    ):
        report.add(_DISKS_PATH, [finding], depends_on=[("san", "luns", finding.other)])


def check_multipath(report: Report) -> None:
    """Check that an SBD disk with several paths has ``san``, which sets up multipath."""
    site = report.site
    if site.sbd is None or site.san is not None:
        return
    for name, disk in site.sbd.disks.items():
        if disk.paths > 1:
            report.problem(
                (*_DISKS_PATH, name),
                f"{disk.paths} paths need multipath, which b2ct sets up with the section san only",
                "add a section san, or write paths: 1",
                depends_on=[("san",)],
            )


def check_timeouts(report: Report) -> None:
    """Check that the watchdog resets a member before Pacemaker counts it as fenced.

    Pacemaker's fence timeout must in turn exceed SBD's ``msgwait`` by 20 %. With multipath, the
    watchdog should outlast the detection of a failed path.
    """
    site = report.site
    if site.sbd is None:
        return
    timeouts = site.sbd_times
    depends: list[YamlPath] = [(*_SBD_PATH, "watchdog_timeout"), ("san",)]
    if early := list(rules.short_msgwait(timeouts.msgwait, timeouts.watchdog, rules.OR_DEFAULT)):
        report.add((*_SBD_PATH, "msgwait"), early, depends_on=depends)
    else:
        report.add(
            (*_SBD_PATH, "fence_timeout"),
            rules.short_fence_timeout(timeouts.fence, timeouts.msgwait, rules.OR_DEFAULT),
            depends_on=[(*_SBD_PATH, "msgwait"), *depends],
        )
    if site.sbd_has_paths and timeouts.watchdog < WATCHDOG_PATHS_S:
        report.note(
            (*_SBD_PATH, "watchdog_timeout"),
            "a path that dies may be noticed only after 25 s, and a watchdog of"
            f" {timeouts.watchdog} s resets the members before",
            f"write {WATCHDOG_PATHS_S}, or leave it out",
            depends_on=[("san",)],
        )
