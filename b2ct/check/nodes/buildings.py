"""Rules for ``building``: which services the loss of a building would take down."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from b2ct.check.report import Report, short_list
from b2ct.derived.pair import resolve_ha_pair as pair_of_site
from b2ct.inventory.roles.cluster import member_id
from b2ct.inventory.roles.mariadb import database_members
from b2ct.model import SBD_AGENT, DatabaseMode, HaEngine, ResolvedNode, SanDriver, Site

_GUIDE = "docs/optional/span-two-buildings.md"
#: These agents fence through the surviving array, and need nothing in the lost building.
_STORAGE_AGENTS = frozenset({SBD_AGENT, "fence_mpath", "fence_scsi"})
_UNTIL_ADMIN_ACTS = "until an admin has seen that its nodes are off, and runs"


def check_all_named(report: Report) -> None:
    """Check that either all nodes name their building, or none does."""
    site = report.site
    unnamed = [name for name, node in site.nodes.items() if not node.building]
    if site.buildings and unnamed:
        report.note(
            ("nodes", unnamed[0]),
            f"the building of {short_list(unnamed)} is not named, unlike that of other nodes",
            "add building: NAME; b2ct evacuate would move VMs there",
            depends_on=[("nodes", name, "building") for name in unnamed],
        )


def check_building_loss(report: Report) -> None:
    """Note each redundant service that the loss of a single building would take down."""
    site = report.site
    if len(site.buildings) < 2:
        return
    for building, nodes in site.buildings.items():
        for section, service, hint in services_lost_with(site, nodes):
            report.note((section,), f"the loss of {building} takes down {service}", hint)


def services_lost_with(site: Site, nodes: Sequence[str]) -> Iterator[tuple[str, str, str]]:
    """Yield each redundant service that fails if ``nodes``, those of one building, are lost.

    Each item is (the service's section in site.yml, a description of what is lost, a remedy).
    """
    directors = site.lvs.directors if site.lvs else ()
    for section, service, members in (
        ("ha", "both nodes of the HA pair", site.ha_nodes),
        ("lvs", "both directors", directors),
    ):
        if members and set(members) <= set(nodes):
            yield section, service, "put one of them into another building"
    galera_members = database_members(site) if site.mariadb.mode is DatabaseMode.GALERA else ()
    galera_survivors = set(galera_members) - set(nodes)
    if galera_members and 2 * len(galera_survivors) <= len(galera_members):
        remedy = "spread its members so that each building has less than half"
        yield "mariadb", "the database's majority", remedy
    if site.cluster and site.cluster_nodes and not _keeps_quorum(site, nodes):
        remedy = "put at most half of its members there, and cluster.arbitrator in a third location"
        yield "cluster", "the cluster's quorum", remedy


def _keeps_quorum(site: Site, lost: Sequence[str]) -> bool:
    """Return whether the cluster keeps its quorum without the ``lost`` nodes.

    Votes are counted as Corosync does with the role's corosync.conf. Without an arbitrator, exactly
    half of the votes are enough in a cluster of two (``two_node``), or if that half has the lowest
    node ID (``auto_tie_breaker``).
    """
    members = [name for name in site.cluster_nodes if name in site.resolved]
    voters = [*members, site.cluster_arbitrator] if site.cluster_arbitrator else members
    votes_left = len(set(voters) - set(lost))
    is_tie = votes_left > 0 and 2 * votes_left == len(voters)
    if site.cluster_arbitrator or not is_tie:
        return 2 * votes_left > len(voters)
    lowest_id_member = min(
        members, key=lambda name: member_id(site, site.cluster_links, site.resolved[name])
    )
    # Without IPv4, members keep the IDs of their first deployment, which site.yml does not show.
    has_ipv4 = any(site.networks[name].ipv4 for name in site.cluster_links if name in site.networks)
    return len(members) == 2 or (
        has_ipv4 and lowest_id_member not in lost
    )  # two_node, auto_tie_breaker


def check_gfs2_survival(report: Report) -> None:
    """Note for each building whether GFS2 survives its loss, or which commands it then needs."""
    site = report.site
    if not (site.cluster and site.san and site.san.driver is SanDriver.GFS2):
        return
    # A node without a building may be in any of them.
    if not all(node.building for node in site.nodes.values()):
        return
    depends = [("cluster",), ("nodes",), ("hardware",)]
    survivable_buildings = []
    for building, nodes in site.buildings.items():
        if set(site.cluster_nodes) <= set(nodes):
            continue
        if commands := list(_commands_after_loss(site, nodes)):
            report.note(
                ("san",),
                f"after the loss of {building} with its BMCs, GFS2 is frozen {_UNTIL_ADMIN_ACTS}"
                f" {' and '.join(commands)} on a remaining member",
                f"to continue unattended, see {_GUIDE}",
                depends_on=depends,
            )
        elif not set(nodes).isdisjoint(site.cluster_nodes):
            survivable_buildings.append(building)
    if survivable_buildings:
        placements = {
            1: " and the SBD disk is in a third location",
            3: " and the SBD disks are in three locations",
        }
        placement = placements.get(len(site.sbd.disks), "") if site.sbd else ""
        report.note(
            ("san",),
            f"GFS2 survives the loss of {' or '.join(survivable_buildings)} unattended, if its"
            f" LUNs stay reachable{placement}",
            f"b2ct cannot see where the arrays are, so test it: see {_GUIDE}",
            depends_on=depends,
        )


def _commands_after_loss(site: Site, nodes: Sequence[str]) -> Iterator[str]:
    """Yield the commands that an admin must run to unfreeze GFS2 after losing ``nodes``."""
    lost = [site.resolved[name] for name in site.cluster_nodes if name in nodes]
    if not _keeps_quorum(site, nodes):
        yield restore_quorum_command(site, len(site.cluster_nodes) - len(lost))
    if not all(map(_is_fenced_by_storage, lost)):
        yield "stonith_admin --confirm NODE"


def _is_fenced_by_storage(node: ResolvedNode) -> bool:
    """Return whether a node has a fencing level that uses only storage-based agents.

    Such agents (SBD, SCSI reservations) still work when the node's building is lost with its BMC.
    """
    lost_levels = {device.level for device in node.fence if device.agent not in _STORAGE_AGENTS}
    return any(device.level not in lost_levels for device in node.fence)


def restore_quorum_command(site: Site, survivor_count: int) -> str:
    """Return the command that restores quorum for the remaining members."""
    command = f"corosync-quorumtool -e {survivor_count}"
    if survivor_count == 1 and site.cluster_arbitrator:  # Corosync would still expect two votes
        return f"corosync-cmapctl -s quorum.device.votes u32 0 && {command}"
    return command


def check_ha_pair_fencing(report: Report) -> None:
    """Note that an HA pair in two buildings cannot fence a node that is lost with its BMC."""
    site = report.site
    buildings = [name for name, nodes in site.buildings.items() if set(nodes) & set(site.ha_nodes)]
    if len(buildings) != 2 or (ha_pair := pair_of_site(site)) is None:
        return
    is_heartbeat = ha_pair.engine is HaEngine.HEARTBEAT
    command = "b2ct-ha-alone --peer-is-off" if is_heartbeat else "stonith_admin --confirm NODE"
    report.note(
        ("ha",),
        f"after the loss of {' or '.join(buildings)} with its BMCs, the HA pair stops"
        f" {_UNTIL_ADMIN_ACTS} {command} on the remaining node",
        f"the pair uses neither SBD nor an arbitrator: see {_GUIDE}",
    )
