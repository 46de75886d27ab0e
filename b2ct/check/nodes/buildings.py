"""Rules for ``building``: what the loss of one would take down."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from b2ct.check.report import Report, short_list
from b2ct.derived.pair import pair as pair_of_site
from b2ct.inventory.roles.cluster import member_id
from b2ct.inventory.roles.mariadb import database_members
from b2ct.model import SBD_AGENT, DatabaseMode, HaEngine, ResolvedNode, SanDriver, Site

_HOW_TO = "docs/optional/span-two-buildings.md"
#: These fence through the surviving array, and need nothing in the lost building.
_STORAGE_AGENTS = frozenset({SBD_AGENT, "fence_mpath", "fence_scsi"})
_UNTIL = "until an admin has seen that its nodes are off, and runs"


def names(report: Report) -> None:
    """Either all nodes name their building, or none."""
    site = report.site
    unnamed = [name for name, node in site.nodes.items() if not node.building]
    if site.buildings and unnamed:
        report.note(
            ("nodes", unnamed[0]),
            f"the building of {short_list(unnamed)} is not named, unlike that of other nodes",
            "add building: NAME; b2ct evacuate would move VMs there",
            depends_on=[("nodes", name, "building") for name in unnamed],
        )


def majorities(report: Report) -> None:
    """On a site with several buildings, no service depends on one of them."""
    site = report.site
    if len(site.buildings) < 2:
        return
    for building, nodes in site.buildings.items():
        for section, service, hint in lost_with(site, nodes):
            report.note((section,), f"the loss of {building} takes down {service}", hint)


def lost_with(site: Site, nodes: Sequence[str]) -> Iterator[tuple[str, str, str]]:
    """Iterate over the redundant services that need one of some nodes: section, name and remedy."""
    directors = site.lvs.directors if site.lvs else ()
    for section, service, members in (
        ("ha", "both nodes of the HA pair", site.ha_nodes),
        ("lvs", "both directors", directors),
    ):
        if members and set(members) <= set(nodes):
            yield section, service, "put one of them into another building"
    galera = database_members(site) if site.mariadb.mode is DatabaseMode.GALERA else ()
    galera_survivors = set(galera) - set(nodes)
    if galera and 2 * len(galera_survivors) <= len(galera):
        spread = "spread its members so that each building has less than half"
        yield "mariadb", "the database's majority", spread
    if site.cluster and site.cluster_nodes and not _keeps_quorum(site, nodes):
        spread = "put at most half of its members there, and cluster.arbitrator in a third location"
        yield "cluster", "the cluster's quorum", spread


def _keeps_quorum(site: Site, lost: Sequence[str]) -> bool:
    """Count the votes as Corosync does with the role's corosync.conf."""
    members = [name for name in site.cluster_nodes if name in site.resolved]
    voters = [*members, site.cluster_arbitrator] if site.cluster_arbitrator else members
    left = len(set(voters) - set(lost))
    is_tie = left > 0 and 2 * left == len(voters)
    if site.cluster_arbitrator or not is_tie:
        return 2 * left > len(voters)
    lowest = min(members, key=lambda name: member_id(site, site.cluster_links, site.resolved[name]))
    # Without IPv4, members keep the IDs of their first deployment, which site.yml does not show.
    has_ipv4 = any(site.networks[name].ipv4 for name in site.cluster_links if name in site.networks)
    return len(members) == 2 or (has_ipv4 and lowest not in lost)  # two_node, auto_tie_breaker


def san(report: Report) -> None:
    """Say for each building whether GFS2 continues without it, or which commands it waits for."""
    site = report.site
    if not (site.cluster and site.san and site.san.driver is SanDriver.GFS2):
        return
    # A node without a building may be in any of them.
    if not all(node.building for node in site.nodes.values()):
        return
    depends = [("cluster",), ("nodes",), ("hardware",)]
    survived = []
    for building, nodes in site.buildings.items():
        if set(site.cluster_nodes) <= set(nodes):
            continue
        if commands := list(_commands_after_loss(site, nodes)):
            report.note(
                ("san",),
                f"after the loss of {building} with its BMCs, GFS2 is frozen {_UNTIL}"
                f" {' and '.join(commands)} on a remaining member",
                f"to continue unattended, see {_HOW_TO}",
                depends_on=depends,
            )
        elif not set(nodes).isdisjoint(site.cluster_nodes):
            survived.append(building)
    if survived:
        placements = {
            1: " and the SBD disk is in a third location",
            3: " and the SBD disks are in three locations",
        }
        placement = placements.get(len(site.sbd.disks), "") if site.sbd else ""
        report.note(
            ("san",),
            f"GFS2 survives the loss of {' or '.join(survived)} unattended, if its LUNs stay"
            f" reachable{placement}",
            f"b2ct cannot see where the arrays are, so test it: see {_HOW_TO}",
            depends_on=depends,
        )


def _commands_after_loss(site: Site, nodes: Sequence[str]) -> Iterator[str]:
    lost = [site.resolved[name] for name in site.cluster_nodes if name in nodes]
    if not _keeps_quorum(site, nodes):
        yield restore_quorum(site, len(site.cluster_nodes) - len(lost))
    if not all(map(_is_fenced_by_storage, lost)):
        yield "stonith_admin --confirm NODE"


def _is_fenced_by_storage(node: ResolvedNode) -> bool:
    lost_levels = {device.level for device in node.fence if device.agent not in _STORAGE_AGENTS}
    return any(device.level not in lost_levels for device in node.fence)


def restore_quorum(site: Site, survivors: int) -> str:
    """Return the command that gives quorum to the remaining members."""
    command = f"corosync-quorumtool -e {survivors}"
    if survivors == 1 and site.cluster_arbitrator:  # Corosync would still expect two votes
        return f"corosync-cmapctl -s quorum.device.votes u32 0 && {command}"
    return command


def pair(report: Report) -> None:
    """An HA pair in two buildings cannot fence a node whose BMC is lost with it."""
    site = report.site
    buildings = [name for name, nodes in site.buildings.items() if set(nodes) & set(site.ha_nodes)]
    if len(buildings) != 2 or (resolved := pair_of_site(site)) is None:
        return
    is_heartbeat = resolved.engine is HaEngine.HEARTBEAT
    command = "b2ct-ha-alone --peer-is-off" if is_heartbeat else "stonith_admin --confirm NODE"
    report.note(
        ("ha",),
        f"after the loss of {' or '.join(buildings)} with its BMCs, the HA pair stops {_UNTIL}"
        f" {command} on the remaining node",
        f"the pair uses neither SBD nor an arbitrator: see {_HOW_TO}",
    )
