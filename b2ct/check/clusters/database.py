"""Rules about OpenNebula's database."""

from __future__ import annotations

from b2ct.check.named import check_names, report_missing, with_paths
from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import DatabaseMode, OpenNebulaDatabase, Role


def check_nodes(report: Report) -> None:
    """Check that the database servers and the Galera arbitrator are distinct site nodes."""
    site = report.site
    section = site.mariadb
    check_names(report, "nodes", with_paths(("mariadb", "nodes"), section.nodes))
    arbitrator = section.arbitrator
    if arbitrator is None:
        return
    path: YamlPath = ("mariadb", "arbitrator")
    if section.mode is not DatabaseMode.GALERA:
        report.problem(
            path,
            "an arbitrator votes in a Galera cluster only, and this is a single server",
            "remove it, or write mode: galera",
        )
    elif arbitrator not in site.nodes:
        report_missing(report, "nodes", path, arbitrator)
    elif arbitrator in site.database_nodes:
        report.problem(
            path,
            f"{arbitrator!r} is already a database server, and has a vote",
            "name another node, or remove it",
            depends_on=[("nodes",)],
        )


def check_quorum(report: Report) -> None:
    """Check the number of database servers: one in single mode, at least two for Galera.

    Galera also needs an odd number of votes, the arbitrator's included, so that a majority is left
    when a member fails.
    """
    site = report.site
    section = site.mariadb
    servers = site.database_nodes
    if section.mode is not DatabaseMode.GALERA:
        if len(section.nodes) > 1:
            report.problem(
                ("mariadb", "nodes"),
                f"{len(section.nodes)} servers are named, but mode single uses one",
                "name one, or write mode: galera",
            )
        return
    vote_count = len(servers)
    if section.arbitrator is not None:
        vote_count += 1
    depends: list[YamlPath] = [("nodes",), ("mariadb", "nodes"), ("mariadb", "arbitrator")]
    path: YamlPath = ("mariadb", "mode")
    if len(servers) < 2:
        noun = "server" if len(servers) == 1 else "servers"
        report.problem(
            path,
            f"a Galera cluster of {len(servers)} {noun} replicates nothing",
            "name two servers and an arbitrator, or three servers, in nodes",
            depends_on=depends,
        )
    elif vote_count % 2 == 0:
        report.problem(
            path,
            f"{vote_count} votes give no majority when the network splits the servers in halves",
            "add an arbitrator, or make the number of servers odd",
            depends_on=depends,
        )


def check_galera_ipv4(report: Report) -> None:
    """Check that Galera members have IPv4 addresses: the role supports no others."""
    site = report.site
    if site.mariadb.mode is not DatabaseMode.GALERA:
        return
    for name in (*site.database_nodes, site.mariadb.arbitrator):
        if name in site.resolved and ":" in site.resolved[name].address:
            report.problem(
                ("mariadb", "mode"),
                f"the members of a Galera cluster connect over IPv4, and {name} has no IPv4 address"
                " on the service network",
                "give it one, or write mode: single",
                depends_on=[("nodes", name)],
            )


def check_on_control_nodes(report: Report) -> None:
    """Check that each node that runs OpenNebula is also a MariaDB server.

    OpenNebula connects to the database only locally, never over the network.
    """
    site = report.site
    servers = site.database_nodes
    if site.opennebula.database is not OpenNebulaDatabase.MARIADB or not site.mariadb.nodes:
        return
    control_nodes = site.with_role(Role.CONTROL)
    if site.mariadb.mode is DatabaseMode.SINGLE:
        control_nodes = control_nodes[:1]
    for name in control_nodes:
        if name not in servers:
            report.problem(
                ("mariadb", "nodes"),
                f"{name} runs OpenNebula, which reaches the database on its own node only",
                f"add {name}, or remove this setting",
                depends_on=[("nodes", name), ("opennebula", "database")],
            )
