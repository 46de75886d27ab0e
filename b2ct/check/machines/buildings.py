"""Rules for ``building``: what the loss of one would take down."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from b2ct.check.report import Report, short_list
from b2ct.inventory.roles.mariadb import database_members
from b2ct.model import DatabaseMode, Site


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
    cluster = site.cluster_nodes
    for section, service, members in (
        ("mariadb", "the database's majority", galera),
        ("cluster" if site.cluster else "san", "the cluster's quorum", cluster),
    ):
        left = len(set(members) - set(nodes))
        # Corosync goes on with one of two members, and with the half that has the first member.
        tie = members is cluster and (len(members) == 2 or {*members[:1]}.isdisjoint(nodes))
        if members and (2 * left < len(members) or (2 * left == len(members) and not tie)):
            yield section, service, "spread its members so that each building has less than half"
