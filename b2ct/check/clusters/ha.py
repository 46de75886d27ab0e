"""Rules about the HA pair: two similar nodes that monitor, replicate to and fence each other."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address

from b2ct.check.named import check_names, with_paths
from b2ct.check.nodes.fencing import fence_device_path
from b2ct.check.report import Report, short_list
from b2ct.derived.datastore_folders import datastore_location, is_inside
from b2ct.derived.pair import front_end_pair, resolve_ha_pair
from b2ct.derived.storage import placements
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import (
    DatabaseMode,
    Family,
    HaEngine,
    HaService,
    OpenNebulaDatabase,
    Role,
    VolumePurpose,
    as_addresses,
    format_size,
    merged_hardware,
)
from b2ct.model.opennebula.cloud import DatastoreType
from b2ct.model.paths import MARIADB_DATA, ONEADMIN_HOME
from b2ct.shared.rules import ha as rules
from b2ct.shared.suggest import did_you_mean


def check_nodes(report: Report) -> None:
    """Check that the HA pair is two control nodes of the same OS family."""
    site = report.site
    if site.ha is None:
        return
    named_nodes = with_paths(("ha", "nodes"), site.ha.nodes)
    check_names(
        report,
        "nodes",
        named_nodes,
        repeat_hint="name the other node of the HA pair",
        is_suitable=lambda path, name: _check_is_control_node(report, path, name),
    )
    hint = "name the two under nodes, or give exactly two nodes the role control"
    if findings := list(rules.not_two_nodes(len(site.ha_nodes), hint)):
        report.add(("ha", "nodes") if site.ha.nodes else ("ha",), findings, depends_on=[("nodes",)])
        return
    releases = [site.resolved[name].release for name in site.ha_nodes if name in site.resolved]
    if len({release.family for release in releases}) > 1:
        report.problem(
            ("ha",),
            f"{site.ha_nodes[0]} runs {releases[0].title}, {site.ha_nodes[1]} {releases[1].title}:"
            " a service cannot move between them",
            "give both the same release",
            depends_on=[("nodes",), ("install", "release")],
        )


def _check_is_control_node(report: Report, path: YamlPath, name: str) -> bool:
    """Return whether a node has the control role; report a problem if it does not."""
    if Role.CONTROL in report.site.nodes[name].roles:
        return True
    report.problem(
        path,
        f"{name!r} is not a control node",
        "name a node with roles: [control]",
        depends_on=[("nodes", name, "roles")],
    )
    return False


def check_engine(report: Report) -> None:
    """Check that Heartbeat is used only on Debian, the only family that packages it."""
    site = report.site
    if site.ha is None or site.ha.engine is not HaEngine.HEARTBEAT:
        return
    for name in site.ha_nodes:
        node = site.resolved.get(name)
        if node is not None and node.release.family is not Family.DEBIAN:
            report.problem(
                ("ha", "engine"),
                f"{name} runs {node.release.title}, for which Heartbeat is not packaged",
                "use pacemaker, or remove this setting",
                depends_on=[("nodes", name, "release"), ("install", "release")],
            )
            return


def check_not_in_cluster(report: Report) -> None:
    """Check that no node of the HA pair is also a member of the hypervisors' cluster.

    The HA pair is a cluster of its own, and a node can be a member of only one.
    """
    site = report.site
    if site.ha is None or site.cluster is None:
        return
    for name in site.ha_nodes:
        if name in site.cluster_nodes:
            report.problem(
                ("ha",),
                rules.also_in_cluster(name),
                "choose two nodes that are not hypervisors for the HA pair",
                depends_on=[("nodes", name), ("cluster",)],
            )


def check_fencing(report: Report) -> None:
    """Check that each node of the HA pair has fence devices, and that they cut its power.

    A node that loses only its network or SAN access keeps writing to its own copy of the volumes.
    """
    site = report.site
    reported_paths: set[YamlPath] = set()
    for name in site.ha_nodes:
        if name not in site.resolved:
            continue
        for position, device in enumerate(site.resolved[name].fence):
            path = fence_device_path(site, name, position)
            if path not in reported_paths:
                reported_paths.add(path)
                findings = rules.leaves_power_on(name, device.agent)
                report.add(path, findings, depends_on=[("nodes", name), ("ha",)])
        if not site.resolved[name].fence:
            report.problem(
                ("ha",),
                rules.no_fencing(name),
                "add fence: to the node, such as [{agent: fence_ipmilan, options: {ip: …}}]",
                depends_on=[("nodes", name), ("hardware",)],
            )


def check_virtual_ip(report: Report) -> None:
    """Check that the HA pair's virtual IP is an IPv4 address of the service network."""
    site = report.site
    service_network = site.service_network_of(site.ha_nodes)
    if site.ha is None or service_network is None:
        return
    virtual_ips = site.networks[service_network].service_addresses
    if site.ha.address not in virtual_ips:
        report.problem(
            ("ha", "address"),
            f"the network {service_network!r} has no virtual IP {site.ha.address!r}",
            did_you_mean(site.ha.address, virtual_ips)
            if virtual_ips
            else f"add it under networks.{service_network}.service_addresses",
            depends_on=[("networks", service_network)],
        )
    elif isinstance(virtual_ips[site.ha.address], IPv6Address):
        report.problem(
            ("ha", "address"),
            f"{virtual_ips[site.ha.address]} is an IPv6 address, but the HA pair moves IPv4 only",
            "name an IPv4 address under service_addresses",
            depends_on=[("networks", service_network)],
        )


def check_links(report: Report) -> None:
    """Check that both nodes of the HA pair have a fixed IPv4 address on every link."""
    site = report.site
    if site.ha is None:
        return
    service_network = site.service_network_of(site.ha_nodes)
    links = site.ha.links or ((service_network,) if service_network else ())
    if site.ha.links:
        named_links = with_paths(("ha", "links"), links)
    else:
        named_links = [(("ha",), network) for network in links]
    for path, network in check_names(
        report, "networks", named_links, repeat_hint="name another network"
    ):
        for name in site.ha_nodes:
            if name not in site.nodes:
                continue
            addresses = site.nodes[name].addresses.get(network)
            if addresses is None or not isinstance(as_addresses(addresses).ipv4, IPv4Address):
                report.problem(
                    path,
                    f"{name} has no fixed IPv4 address on {network!r}",
                    f"add addresses: {{{network}: …}} to the node, or name another network",
                    depends_on=[("nodes", name)],
                )
    if len(links) == 1:
        report.note(
            ("ha", "links") if site.ha.links else ("ha",),
            "the nodes watch each other over one network: when it fails, one of them is fenced",
            "name a second network under links",
            depends_on=[("networks",)],
        )


def check_deadtime(report: Report) -> None:
    """Check ``ha.deadtime``, the time without heartbeats after which a node is fenced.

    It must span several heartbeats, so that one missed heartbeat does not fence a node. With the
    Heartbeat engine it must also outlast DRBD's own fencing, or both nodes would switch each other
    off.
    """
    section = report.site.ha
    if section is None:
        return
    path = ("ha", "deadtime")
    findings = rules.too_few_heartbeats(section.deadtime, section.keepalive)
    report.add(path, findings, depends_on=[("ha", "keepalive")])
    ha_pair = resolve_ha_pair(report.site)
    if ha_pair is not None and ha_pair.engine is HaEngine.HEARTBEAT:
        report.add(path, rules.mutual_fencing(section.deadtime), depends_on=[("ha", "engine")])


def check_volumes(report: Report) -> None:
    """Check that each HA volume is a DRBD volume of the same size on both nodes.

    No other volume may have the same mount point.
    """
    site = report.site
    if site.ha is None:
        return
    for volume, ha_volume in site.ha.volumes.items():
        path: YamlPath = ("ha", "volumes", volume)
        sizes: dict[str, int | str] = {}
        for name in site.ha_nodes:
            if name not in site.nodes:
                continue
            node_volumes = merged_hardware(site, site.nodes[name]).volumes
            depends: list[YamlPath] = [("nodes", name), ("hardware",)]
            if volume not in node_volumes:
                drbd_volumes = [
                    other_name
                    for other_name, other_volume in node_volumes.items()
                    if other_volume.purpose is VolumePurpose.DRBD
                ]
                report.problem(
                    path,
                    f"{name} has no volume {volume!r}",
                    did_you_mean(volume, drbd_volumes)
                    if drbd_volumes
                    else "add it to the node's volumes with purpose: drbd",
                    depends_on=depends,
                )
                continue
            if node_volumes[volume].purpose is not VolumePurpose.DRBD:
                report.problem(
                    path,
                    f"on {name} this volume is of purpose {node_volumes[volume].purpose.value}",
                    "write purpose: drbd there, and remove its mount",
                    depends_on=depends,
                )
            for other_name, other_volume in node_volumes.items():
                if other_volume.mount == ha_volume.mount:
                    report.problem(
                        (*path, "mount"),
                        f"on {name} the volume {other_name!r} is mounted at {ha_volume.mount}",
                        "mount one of them elsewhere",
                        depends_on=depends,
                    )
            sizes[name] = node_volumes[volume].size
        if len(set(sizes.values())) > 1:
            size_texts = [
                f"{format_size(size) if isinstance(size, int) else size} on {name}"
                for name, size in sizes.items()
            ]
            report.problem(
                path,
                f"the volume differs in size: {' and '.join(size_texts)}",
                "give both the same size",
                depends_on=[("nodes",), ("hardware",)],
            )
    mounts = [(name, volume.mount) for name, volume in site.ha.volumes.items()]
    for position, finding in rules.shared_mount_points(mounts):
        report.add(("ha", "volumes", mounts[position][0]), [finding])


def check_services(report: Report) -> None:
    """Check that each HA service is listed once, and has its data on a replicated volume."""
    site = report.site
    if site.ha is None:
        return
    for position, service in enumerate(site.ha.services):
        if service in site.ha.services[:position]:
            report.problem(
                ("ha", "services", position), f"{service.value} is named twice", "remove one"
            )
    uses_mariadb = site.opennebula.database is OpenNebulaDatabase.MARIADB
    if HaService.OPENNEBULA in site.ha.services and uses_mariadb:
        _check_database_failover(report)
    if HaService.MARIADB in site.ha.services and not uses_mariadb:
        report.problem(
            ("ha", "services"),
            f"OpenNebula uses {site.opennebula.database.value}, so MariaDB is not installed",
            "remove mariadb, or write opennebula: {database: mariadb}",
            depends_on=[("opennebula", "database")],
        )
    if HaService.MARIADB in site.ha.services:
        _check_data_replicated(report, HaService.MARIADB, MARIADB_DATA)
    if HaService.OPENNEBULA in site.ha.services and not uses_mariadb:
        _check_data_replicated(report, HaService.OPENNEBULA, ONEADMIN_HOME)


def check_datastores(report: Report) -> None:
    """Check that the front-end's datastore directories are on a replicated volume.

    Otherwise their images are unavailable after a failover. This is only a note if the directories
    belong to built-in datastores that may be unused.
    """
    site = report.site
    ha_pair = front_end_pair(site)
    if ha_pair is None:
        return
    unreplicated = {
        name: placement
        for name, placement in placements(site).items()
        if placement.on_front_end and not ha_pair.mounts(placement.folder)
    }
    if not unreplicated:
        return
    # A built-in datastore may be unused: the files datastore, or one whose type another datastore
    # covers.
    optional_types = {DatastoreType.FILE}
    optional_types |= {
        other.store.type for name, other in placements(site).items() if name not in unreplicated
    }
    is_used = any(
        name in site.opennebula.datastores or placement.store.type not in optional_types
        for name, placement in unreplicated.items()
    )
    mount = (
        ONEADMIN_HOME
        if is_inside(datastore_location(site), ONEADMIN_HOME)
        else datastore_location(site)
    )
    report_finding = report.fault if is_used else report.note
    noun = "datastores" if len(unreplicated) > 1 else "datastore"
    report_finding(
        ("ha", "volumes"),
        f"the directories of the {noun}"
        f" {short_list([repr(name) for name in unreplicated])} in {datastore_location(site)} on"
        " the front-end are not replicated: after a failover, those images and undeployed VMs"
        " are unavailable",
        f"add a volume of purpose drbd with mount: {mount}; on a deployed site, see"
        " docs/guides/repair-the-ha-pair.md, Replicate the datastores of a deployed site",
        depends_on=[("opennebula",), ("nfs",), ("san",), ("nodes",)],
    )


def _check_database_failover(report: Report) -> None:
    """Check that MariaDB is a single server that fails over with, and starts before, oned."""
    site = report.site
    assert site.ha is not None
    if site.mariadb.mode is DatabaseMode.GALERA:
        report.problem(
            ("ha",),
            "a Galera cluster has its own copies on all nodes: an HA pair moves one server",
            "write mariadb: {mode: single}, or remove this section",
            depends_on=[("mariadb", "mode")],
        )
        return
    order = list(site.ha.services)
    if HaService.MARIADB not in order:
        report.problem(
            ("ha", "services"),
            "OpenNebula would move away from its database",
            "write services: [mariadb, opennebula]",
            depends_on=[("opennebula", "database")],
        )
    elif order.index(HaService.MARIADB) > order.index(HaService.OPENNEBULA):
        report.problem(
            ("ha", "services"),
            rules.DATABASE_TOO_LATE,
            "write services: [mariadb, opennebula]",
        )
    if site.mariadb.nodes:
        report.problem(
            ("mariadb", "nodes"),
            "the database moves with the HA pair",
            "remove this setting, or the section ha",
            depends_on=[("ha",)],
        )


def _check_data_replicated(report: Report, service: HaService, folder: str) -> None:
    """Report a service whose data directory is not on a replicated volume."""
    section = report.site.ha
    assert section is not None
    mounts = [volume.mount for volume in section.volumes.values()]
    report.add(
        ("ha", "volumes"),
        rules.unreplicated_data(service.value, folder, mounts),
        depends_on=[("ha", "services"), ("opennebula", "database")],
    )
