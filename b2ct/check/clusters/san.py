"""Rules about shared storage: what is refused before a disk is touched."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from ipaddress import ip_address

from b2ct.check.el import lacks
from b2ct.check.opennebula.shared_storage import ON_SAN
from b2ct.check.report import Report, short_list
from b2ct.derived.datastores import datastores as all_datastores
from b2ct.derived.equipment import endpoint
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Lun, ResolvedNode, San, SanDriver, SanTransport, Site, format_size
from b2ct.model.nodes.storage import group_name
from b2ct.model.paths import VOLUME_GROUP
from b2ct.text.suggest import did_you_mean

_LVM_GROUP = re.compile(r"vg-one-[0-9]+")
#: What gfs2_jadd(8) of gfs2-utils 3 takes; mkfs.gfs2 would take less.
_LEAST_JOURNAL = 32 << 20
_MOST_JOURNAL = 1 << 30
#: Members of GFS2: what Red Hat supports (access.redhat.com/articles/3069031), and MAX_NODES of
#: dlm_controld (dlm_daemon.h).
_SUPPORTED_MEMBERS = 16
MOST_MEMBERS = 128


def disks(report: Report) -> None:
    """Each disk is named once, and has as many paths as the transport can give."""
    san = report.site.san
    if san is None:
        return
    named_disks(report, ("san", "luns"), san.luns, san.erase)
    for name, lun in san.luns.items():
        if lun.paths == 1 and san.transport is not SanTransport.ATTACHED:
            report.note(
                ("san", "luns", name, "paths"),
                "there is only one path: when a cable or a controller fails, all nodes stop",
                "connect a second path, and write paths: 2",
            )


def multipath(report: Report) -> None:
    """A member that has lost a LUN does not keep its GFS2 locks for ever."""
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


def named_disks(
    report: Report, path: YamlPath, luns: Mapping[str, Lun], erase: Iterable[str]
) -> None:
    """Each disk at ``path`` is named once, and ``erase`` beside it names only these."""
    seen: dict[str, str] = {}
    for name, lun in luns.items():
        if lun.wwid in seen:
            report.problem(
                (*path, name, "wwid"),
                f"is the same disk as {seen[lun.wwid]!r}",
                "write the WWID of another disk, or remove one",
                depends_on=[(*path, seen[lun.wwid])],
            )
        seen.setdefault(lun.wwid, name)
    for name in erase:
        if name not in luns:
            report.problem(
                (*path[:-1], "erase", name),
                f"unknown disk {name!r}",
                did_you_mean(name, luns),
                depends_on=[(*path, name)],
            )


def transport(report: Report) -> None:
    """The key iscsi is there for the transport iscsi only, and is complete."""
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
    most = len(san.iscsi.portals) * len(san.iscsi.targets)
    places: list[tuple[YamlPath, Lun]] = [
        (("san", "luns", name), lun) for name, lun in san.luns.items()
    ]
    if report.site.sbd is not None:
        disks = report.site.sbd.disks
        places += [(("cluster", "sbd", "disks", name), disk) for name, disk in disks.items()]
    for path, lun in places:
        if lun.paths > most:
            noun = "login" if most == 1 else "logins"
            report.problem(
                (*path, "paths"),
                f"{most} {noun} cannot provide {lun.paths} paths",
                "name another portal in san.iscsi, or write fewer paths",
                depends_on=[("san", "iscsi")],
            )
    for kind, entries in (("portals", san.iscsi.portals), ("targets", san.iscsi.targets)):
        for position, entry in enumerate(entries):
            if entry in entries[:position]:
                report.problem(
                    ("san", "iscsi", kind, position), f"{entry!r} is named twice", "remove one"
                )
    initiator = san.iscsi.initiator
    if initiator is not None and "{node}" not in initiator:
        report.problem(
            ("san", "iscsi", "initiator"),
            "all nodes would have the same name, and the target would close the session of one when"
            " another one logs in",
            "write {node} in it, which stands for the node's name",
        )


def portals(report: Report) -> None:
    """Each member can reach each iSCSI portal: a deployment stops at one that does not answer."""
    site = report.site
    if site.san is None or site.san.iscsi is None or site.san.transport is not SanTransport.ISCSI:
        return
    for name in dict.fromkeys(site.cluster_nodes):
        if name not in site.resolved:
            continue
        by_remedy: dict[str, list[str]] = {}
        for portal in site.san.iscsi.portals:
            if remedy := _missing_way(site, site.resolved[name], portal):
                by_remedy.setdefault(remedy, []).append(portal)
        for remedy, unreachable in by_remedy.items():
            noun = "portal" if len(unreachable) == 1 else "portals"
            report.fault(
                ("nodes", name),
                f"{name} has no address or route that leads to the iSCSI"
                f" {noun} {short_list(unreachable)}",
                remedy,
                depends_on=[("networks",), ("hardware",), ("cluster",)],
            )


def _missing_way(site: Site, node: ResolvedNode, portal: str) -> str | None:
    """Return what a node needs to reach a portal; None if it may reach it, or that is unknown."""
    try:
        address = ip_address(endpoint("", portal).host)
    except ValueError:
        return None
    version = address.version
    links = [link for link in node.links if version in link.ip_versions]
    if any(address in route.to for link in links for route in link.routes):
        return None
    for name, network in site.networks.items():
        side = network.sides.get(version)
        if side is None or address not in side.subnet:
            continue
        if any(link.network_name == name for link in links):
            return None
        if side.gateway is None and not side.routes:
            return f"attach it to {name!r}, which has no gateway, and give it an address there"
    # IPv6 without a gateway takes the router that advertises itself.
    if any(version == 6 or link.has_route for link in links):
        return None
    return "give it an address on the portal's network, or add a gateway or a route to its own"


def driver(report: Report) -> None:
    """The driver exists on the members' releases, and has what it needs."""
    site = report.site
    san = site.san
    if san is None:
        return
    if san.driver is SanDriver.LVM:
        _lvm(report, san)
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
        if node is not None and lacks(node.release, "gfs2-utils"):
            report.problem(
                ("san", "driver"),
                f"{name} has {node.release.title}, which ships no GFS2",
                "use lvm: OpenNebula's LVM drivers on the same disks (docs/core/set-up-the-san.md)",
                depends_on=[("nodes", name), ("install", "release"), ("cluster",)],
            )
            break
    further = (key for node in report.site.resolved.values() for key in node.disks)
    if san.volume_group in {VOLUME_GROUP, *map(group_name, further)}:
        report.problem(
            ("san", "volume_group"),
            f"{san.volume_group!r} is the volume group of the installed systems",
            "write another name, such as vg-san",
        )


def _lvm(report: Report, san: San) -> None:
    if not _LVM_GROUP.fullmatch(san.volume_group):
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


def size(report: Report) -> None:
    """GFS2 has no more members than its lock manager takes."""
    site = report.site
    count = len(set(site.cluster_nodes))
    if site.san is None or site.san.driver is not SanDriver.GFS2 or count <= _SUPPORTED_MEMBERS:
        return
    path: YamlPath = ("cluster", "nodes") if site.cluster and site.cluster.nodes else ("cluster",)
    hint = "name fewer hypervisors in cluster.nodes, or write driver: lvm under san"
    if count > MOST_MEMBERS:
        message = f"{count} members share GFS2, but its lock manager, dlm, takes {MOST_MEMBERS}"
        report.fault(path, message, hint, depends_on=[("san", "driver")])
    else:
        message = f"{count} members share GFS2, but Red Hat supports only {_SUPPORTED_MEMBERS}"
        report.note(path, message, hint, depends_on=[("san", "driver")])


def journals(report: Report) -> None:
    """Each member has a journal."""
    site = report.site
    if site.san is None or site.san.driver is not SanDriver.GFS2:
        return
    size = site.san.filesystem.journal_size
    if not _LEAST_JOURNAL <= size <= _MOST_JOURNAL:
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


def mount(report: Report) -> None:
    """No node has another volume at the mount point of the shared file system."""
    site = report.site
    if site.san is None or site.san.driver is not SanDriver.GFS2:
        return
    place = site.san.filesystem.mount
    taken = [
        name
        for name in site.cluster_nodes
        if name in site.resolved
        and any(volume.mount == place for volume in site.resolved[name].volumes.values())
    ]
    if taken:
        verb = "has" if len(taken) == 1 else "have"
        report.problem(
            ("san", "filesystem", "mount"),
            f"{short_list(taken)} {verb} another volume at {place}",
            "choose another place, or remove that volume",
            depends_on=[("nodes",), ("hardware",)],
        )


def datastores(report: Report) -> None:
    """OpenNebula has a datastore that uses the shared disks."""
    site = report.site
    san = site.san
    if san is None:
        return
    used = {one.tm_mad for one in all_datastores(site).values()}
    drivers = ON_SAN[san.driver]
    if not used & set(drivers):
        report.note(
            ("san", "driver"),
            f"no OpenNebula datastore has the transfer driver {' or '.join(drivers)}, so its"
            " VMs do not use the SAN",
            "add one under opennebula.datastores (docs/core/set-up-the-san.md)",
            depends_on=[("opennebula",)],
        )
