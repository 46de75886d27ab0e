"""Rules about OpenNebula's database."""

from __future__ import annotations

from b2ct.check.named import check_names, report_missing, with_paths
from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import DatabaseMode, OpenNebulaDatabase, Role


def nodes(report: Report) -> None:
    """The servers and the arbitrator are nodes of the site, each once."""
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


def votes(report: Report) -> None:
    """A majority is left when one of the members of a cluster fails."""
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
    members = len(servers)
    if section.arbitrator is not None:
        members += 1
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
    elif members % 2 == 0:
        report.problem(
            path,
            f"{members} votes give no majority when the network splits the servers in halves",
            "add an arbitrator, or make the number of servers odd",
            depends_on=depends,
        )


def addresses(report: Report) -> None:
    """The members of a cluster have IPv4 addresses: the role cannot set up Galera for others."""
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


def local(report: Report) -> None:
    """OpenNebula asks the database on its own machine only: nothing of it is in the network."""
    site = report.site
    servers = site.database_nodes
    if site.opennebula.database is not OpenNebulaDatabase.MARIADB or not site.mariadb.nodes:
        return
    control = site.with_role(Role.CONTROL)
    if site.mariadb.mode is DatabaseMode.SINGLE:
        control = control[:1]
    for name in control:
        if name not in servers:
            report.problem(
                ("mariadb", "nodes"),
                f"{name} runs OpenNebula, which reaches the database on its own node only",
                f"add {name}, or remove this setting",
                depends_on=[("nodes", name), ("opennebula", "database")],
            )
