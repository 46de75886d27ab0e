"""Rules about SAN storage: configurations that are refused before any disk is touched."""

from __future__ import annotations

import re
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
from b2ct.model.paths import VOLUME_GROUP
from b2ct.shared.suggest import did_you_mean

_LVM_GROUP_NAME = re.compile(r"vg-one-[0-9]+")
#: The journal sizes that gfs2_jadd(8) of gfs2-utils 3 accepts; mkfs.gfs2 would accept smaller ones.
_MIN_JOURNAL_BYTES = 32 << 20
_MAX_JOURNAL_BYTES = 1 << 30
#: Limits on GFS2 members: what Red Hat supports (access.redhat.com/articles/3069031), and MAX_NODES
#: of dlm_controld (dlm_daemon.h).
_SUPPORTED_MEMBERS = 16
MAX_GFS2_MEMBERS = 128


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
    if san.driver is SanDriver.GFS2 and san.multipath.no_path_retry == "queue":
        report.problem(
            ("san", "multipath", "no_path_retry"),
            "a member that loses all paths would keep its GFS2 locks, and block the others",
            "write a number of checks, 5 s apart, that outlasts a failover of the array",
            depends_on=[("san", "driver")],
        )
    count, *features = (san.multipath.features or "0").split()
    if int(count) != len(features):
        report.problem(
            ("san", "multipath", "features"),
            f"it begins with {count}, but {len(features)} words follow",
            f"begin it with {len(features)}",
        )


def check_disk_entries(
    report: Report, path: YamlPath, luns: Mapping[str, Lun], erase: Iterable[str]
) -> None:
    """Check that the disks at ``path`` in site.yml have distinct WWIDs.

    Also check that the setting ``erase``, next to ``path``, names only these disks.
    """
    name_by_wwid: dict[str, str] = {}
    for name, lun in luns.items():
        if lun.wwid in name_by_wwid:
            report.problem(
                (*path, name, "wwid"),
                f"is the same disk as {name_by_wwid[lun.wwid]!r}",
                "write the WWID of another disk, or remove one",
                depends_on=[(*path, name_by_wwid[lun.wwid])],
            )
        name_by_wwid.setdefault(lun.wwid, name)
    for name in erase:
        if name not in luns:
            report.problem(
                (*path[:-1], "erase", name),
                f"unknown disk {name!r}",
                did_you_mean(name, luns),
                depends_on=[(*path, name)],
            )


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
    max_paths = len(san.iscsi.portals) * len(san.iscsi.targets)
    luns_with_path: list[tuple[YamlPath, Lun]] = [
        (("san", "luns", name), lun) for name, lun in san.luns.items()
    ]
    if report.site.sbd is not None:
        disks = report.site.sbd.disks
        luns_with_path += [
            (("cluster", "sbd", "disks", name), disk) for name, disk in disks.items()
        ]
    for path, lun in luns_with_path:
        if lun.paths > max_paths:
            noun = "login" if max_paths == 1 else "logins"
            report.problem(
                (*path, "paths"),
                f"{max_paths} {noun} cannot provide {lun.paths} paths",
                "name another portal in san.iscsi, or write fewer paths",
                depends_on=[("san", "iscsi")],
            )
    for setting, entries in (("portals", san.iscsi.portals), ("targets", san.iscsi.targets)):
        for position, entry in enumerate(entries):
            if entry in entries[:position]:
                report.problem(
                    ("san", "iscsi", setting, position), f"{entry!r} is named twice", "remove one"
                )
    initiator = san.iscsi.initiator
    if initiator is not None and "{node}" not in initiator:
        report.problem(
            ("san", "iscsi", "initiator"),
            "all nodes would have the same name, and the target would close the session of one when"
            " another one logs in",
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
            "GFS2 needs a cluster, which decides who may write",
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
    if san.volume_group in {VOLUME_GROUP, *map(volume_group_name, extra_disk_keys)}:
        report.problem(
            ("san", "volume_group"),
            f"{san.volume_group!r} is the volume group of the installed systems",
            "write another name, such as vg-san",
        )


def _check_lvm_driver(report: Report, san: San) -> None:
    """Check the volume group's name for the LVM driver, and that no file system is set."""
    if not _LVM_GROUP_NAME.fullmatch(san.volume_group):
        report.problem(
            ("san", "volume_group"),
            "OpenNebula's LVM drivers look for vg-one-<number of the datastore>",
            "write vg-one-0 to put OpenNebula's built-in system datastore on the SAN"
            " (docs/core/set-up-the-san.md)",
            depends_on=[("san", "driver")],
        )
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
    if site.san is None or site.san.driver is not SanDriver.GFS2 or count <= _SUPPORTED_MEMBERS:
        return
    path: YamlPath = ("cluster", "nodes") if site.cluster and site.cluster.nodes else ("cluster",)
    hint = "name fewer hypervisors in cluster.nodes, or write driver: lvm under san"
    if count > MAX_GFS2_MEMBERS:
        message = f"{count} members share GFS2, but its lock manager, dlm, takes {MAX_GFS2_MEMBERS}"
        report.fault(path, message, hint, depends_on=[("san", "driver")])
    else:
        message = f"{count} members share GFS2, but Red Hat supports only {_SUPPORTED_MEMBERS}"
        report.note(path, message, hint, depends_on=[("san", "driver")])


def check_journals(report: Report) -> None:
    """Check that the GFS2 journal size is valid, and that each member gets a journal."""
    site = report.site
    if site.san is None or site.san.driver is not SanDriver.GFS2:
        return
    size = site.san.filesystem.journal_size
    if not _MIN_JOURNAL_BYTES <= size <= _MAX_JOURNAL_BYTES:
        report.problem(
            ("san", "filesystem", "journal_size"),
            f"gfs2_jadd, which adds journals for new members, cannot create one of"
            f" {format_size(size)}",
            "write 32MiB to 1GiB; 128MiB is usual",
        )
    count = len(site.cluster_nodes)
    if site.journals < count:
        noun = "journal" if site.journals == 1 else "journals"
        report.problem(
            ("san", "filesystem", "journals"),
            f"{site.journals} {noun} for {count} members: a node without one cannot mount",
            f"write at least {count}; {count + 1} leave room for one more node",
            depends_on=[("cluster",), ("nodes",)],
        )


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
