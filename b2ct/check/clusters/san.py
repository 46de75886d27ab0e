"""Rules about SAN storage: configurations that are refused before any disk is touched."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from ipaddress import ip_address

from b2ct.check.el import lacks_package
from b2ct.check.opennebula.shared_storage import TM_MADS_BY_SAN_DRIVER
from b2ct.check.report import Report, short_list
from b2ct.derived.datastores import datastores as all_datastores
from b2ct.derived.equipment import parse_endpoint
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Lun, ResolvedNode, San, SanDriver, SanTransport, Site, format_size
from b2ct.model.nodes.storage import volume_group_name
from b2ct.shared.rules import san as rules
from b2ct.shared.rules.finding import repeated


def check_luns(report: Report) -> None:
    """Check that each LUN is listed once, and note a LUN that has only one path."""
    san = report.site.san
    if san is None:
        return
    check_disk_entries(report, ("san", "luns"), san.luns, san.erase)
    for name, lun in san.luns.items():
        if lun.paths == 1 and san.transport is not SanTransport.ATTACHED:
            report.note(
                ("san", "luns", name, "paths"),
                "there is only one path: when a cable or a controller fails, all nodes stop",
                "connect a second path, and write paths: 2",
            )


def check_multipath(report: Report) -> None:
    """Check the multipath options ``no_path_retry`` and ``features``.

    A member that has lost a LUN must not keep its GFS2 locks forever, so I/O must not queue without
    limit. ``features`` must begin with the number of words that follow.
    """
    san = report.site.san
    if san is None:
        return
    path = ("san", "multipath")
    if san.driver is SanDriver.GFS2:
        findings = rules.endless_queueing(san.multipath.no_path_retry)
        report.add(path, findings, depends_on=[("san", "driver")])
    report.add(path, rules.miscounted_features(san.multipath.features))


def check_disk_entries(
    report: Report, path: YamlPath, luns: Mapping[str, Lun], erase: Iterable[str]
) -> None:
    """Check that the disks at ``path`` in site.yml have distinct WWIDs.

    Also check that the setting ``erase``, next to ``path``, names only these disks.
    """
    for finding in rules.repeated_disks({name: lun.wwid for name, lun in luns.items()}):
        report.add(path, [finding], depends_on=[(*path, finding.other)])
    for finding in rules.unknown_disks(erase, luns):
        report.add((*path[:-1], "erase"), [finding], depends_on=[(*path, *finding.path)])


def check_transport(report: Report) -> None:
    """Check that ``san.iscsi`` is set exactly when the transport is iSCSI, and is valid.

    Valid means: there are enough logins (portals times targets) for each LUN's paths, no portal or
    target is listed twice, and each node gets its own initiator name.
    """
    san = report.site.san
    if san is None:
        return
    if san.transport is not SanTransport.ISCSI:
        if san.iscsi is not None:
            report.problem(
                ("san", "iscsi"),
                f"the transport is {san.transport.value}",
                "remove it, or write transport: iscsi",
                depends_on=[("san", "transport")],
            )
        return
    if san.iscsi is None:
        report.problem(
            ("san", "transport"),
            "the address and name of the iSCSI target are missing",
            "add iscsi: with portals and targets",
            depends_on=[("san", "iscsi")],
        )
        return
    luns_with_path: list[tuple[YamlPath, Lun]] = [
        (("san", "luns", name), lun) for name, lun in san.luns.items()
    ]
    if report.site.sbd is not None:
        disks = report.site.sbd.disks
        luns_with_path += [
            (("cluster", "sbd", "disks", name), disk) for name, disk in disks.items()
        ]
    for path, lun in luns_with_path:
        findings = rules.too_few_logins(
            lun.paths, san.iscsi.portals, san.iscsi.targets, "san.iscsi"
        )
        report.add(path, findings, depends_on=[("san", "iscsi")])
    report.add(("san", "iscsi", "portals"), rules.wrong_portals(san.iscsi.portals))
    report.add(("san", "iscsi", "targets"), repeated(san.iscsi.targets))
    initiator = san.iscsi.initiator
    if initiator is not None and "{node}" not in initiator:
        report.problem(
            ("san", "iscsi", "initiator"),
            rules.SHARED_INITIATOR,
            "write {node} in it, which stands for the node's name",
        )


def check_portals_reachable(report: Report) -> None:
    """Check that each member can reach each iSCSI portal; a deployment fails otherwise."""
    site = report.site
    if site.san is None or site.san.iscsi is None or site.san.transport is not SanTransport.ISCSI:
        return
    for name in dict.fromkeys(site.cluster_nodes):
        if name not in site.resolved:
            continue
        portals_by_hint: dict[str, list[str]] = {}
        for portal in site.san.iscsi.portals:
            if hint := _missing_route_hint(site, site.resolved[name], portal):
                portals_by_hint.setdefault(hint, []).append(portal)
        for hint, unreachable in portals_by_hint.items():
            noun = "portal" if len(unreachable) == 1 else "portals"
            report.fault(
                ("nodes", name),
                f"{name} has no address or route that leads to the iSCSI"
                f" {noun} {short_list(unreachable)}",
                hint,
                depends_on=[("networks",), ("hardware",), ("cluster",)],
            )


def _missing_route_hint(site: Site, node: ResolvedNode, portal: str) -> str | None:
    """Return a hint on how a node could reach a portal; None if it can, or that is unknown."""
    try:
        address = ip_address(parse_endpoint("", portal).host)
    except ValueError:
        return None
    version = address.version
    links = [link for link in node.links if version in link.ip_versions]
    if any(address in route.to for link in links for route in link.routes):
        return None
    for name, network in site.networks.items():
        ip_config = network.ip_settings.get(version)
        if ip_config is None or address not in ip_config.subnet:
            continue
        if any(link.network_name == name for link in links):
            return None
        if ip_config.gateway is None and not ip_config.routes:
            return f"attach it to {name!r}, which has no gateway, and give it an address there"
    # Without a configured gateway, IPv6 uses router advertisements.
    if any(version == 6 or link.has_route for link in links):
        return None
    return "give it an address on the portal's network, or add a gateway or a route to its own"


def check_driver(report: Report) -> None:
    """Check that the site can use its SAN driver, ``lvm`` or ``gfs2``.

    Each needs a suitable volume group name. GFS2 also needs a cluster, and releases that ship GFS2
    on all members.
    """
    site = report.site
    san = site.san
    if san is None:
        return
    if san.driver is SanDriver.LVM:
        _check_lvm_driver(report, san)
        return
    if site.cluster is None:
        report.problem(
            ("san", "driver"),
            rules.GFS2_WITHOUT_CLUSTER,
            "add a section cluster with a name, or write driver: lvm",
            depends_on=[("cluster",)],
        )
    for name in site.cluster_nodes:
        node = site.resolved.get(name)
        if node is not None and lacks_package(node.release, "gfs2-utils"):
            report.problem(
                ("san", "driver"),
                f"{name} has {node.release.title}, which ships no GFS2",
                "use lvm: OpenNebula's LVM drivers on the same disks (docs/core/set-up-the-san.md)",
                depends_on=[("nodes", name), ("install", "release"), ("cluster",)],
            )
            break
    extra_disk_keys = (key for node in report.site.resolved.values() for key in node.disks)
    findings = rules.system_group(san.volume_group, map(volume_group_name, extra_disk_keys))
    report.add(("san", "volume_group"), findings)


def _check_lvm_driver(report: Report, san: San) -> None:
    """Check the volume group's name for the LVM driver, and that no file system is set."""
    findings = rules.wrong_lvm_group(san.volume_group)
    report.add(("san", "volume_group"), findings, depends_on=[("san", "driver")])
    if "filesystem" in san.model_fields_set:
        report.problem(
            ("san", "filesystem"),
            "the driver lvm has no shared file system",
            "remove it, or write driver: gfs2",
            depends_on=[("san", "driver")],
        )


def check_member_count(report: Report) -> None:
    """Check the number of GFS2 members against dlm's limit and Red Hat's support limit."""
    site = report.site
    count = len(set(site.cluster_nodes))
    if site.san is None or site.san.driver is not SanDriver.GFS2:
        return
    path: YamlPath = ("cluster", "nodes") if site.cluster and site.cluster.nodes else ("cluster",)
    hint = "name fewer hypervisors in cluster.nodes, or write driver: lvm under san"
    report.add(path, rules.too_many_members(count, hint), depends_on=[("san", "driver")])


def check_journals(report: Report) -> None:
    """Check that the GFS2 journal size is valid, and that each member gets a journal."""
    site = report.site
    if site.san is None or site.san.driver is not SanDriver.GFS2:
        return
    report.add(
        ("san", "filesystem", "journal_size"),
        rules.wrong_journal_size(site.san.filesystem.journal_size, format_limit=_with_unit),
    )
    report.add(
        ("san", "filesystem", "journals"),
        rules.too_few_journals(site.journals, len(site.cluster_nodes)),
        depends_on=[("cluster",), ("nodes",)],
    )


def _with_unit(size: int) -> str:
    """Return a size as site.yml has it."""
    return format_size(size).replace(" ", "")


def check_mount_point(report: Report) -> None:
    """Check that no member has another volume at the mount point of the GFS2 file system."""
    site = report.site
    if site.san is None or site.san.driver is not SanDriver.GFS2:
        return
    mount_point = site.san.filesystem.mount
    conflicting_nodes = [
        name
        for name in site.cluster_nodes
        if name in site.resolved
        and any(volume.mount == mount_point for volume in site.resolved[name].volumes.values())
    ]
    if conflicting_nodes:
        verb = "has" if len(conflicting_nodes) == 1 else "have"
        report.problem(
            ("san", "filesystem", "mount"),
            f"{short_list(conflicting_nodes)} {verb} another volume at {mount_point}",
            "choose another place, or remove that volume",
            depends_on=[("nodes",), ("hardware",)],
        )


def check_used_by_datastore(report: Report) -> None:
    """Note a SAN that no OpenNebula datastore uses."""
    site = report.site
    san = site.san
    if san is None:
        return
    used_drivers = {datastore.tm_mad for datastore in all_datastores(site).values()}
    san_drivers = TM_MADS_BY_SAN_DRIVER[san.driver]
    if not used_drivers & set(san_drivers):
        report.note(
            ("san", "driver"),
            f"no OpenNebula datastore has the transfer driver {' or '.join(san_drivers)}, so its"
            " VMs do not use the SAN",
            "add one under opennebula.datastores (docs/core/set-up-the-san.md)",
            depends_on=[("opennebula",)],
        )
