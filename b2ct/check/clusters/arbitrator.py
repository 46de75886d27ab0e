"""Rules about the cluster's arbitrator, which serves Corosync's quorum device."""

from __future__ import annotations

from ipaddress import ip_address

from b2ct.check.named import report_missing
from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.shared.rules import cluster as rules

_ARBITRATOR_PATH: YamlPath = ("cluster", "arbitrator")
_MEMBER_PATHS: tuple[YamlPath, ...] = (("nodes",), ("cluster", "nodes"))


def check_node(report: Report) -> None:
    """Check that the arbitrator is a node outside a cluster with an even number of members.

    Also note an arbitrator in the same building as a member: both votes would be lost together.
    """
    site = report.site
    name = site.cluster_arbitrator
    if name is None:
        return
    if name not in site.nodes:
        report_missing(report, "nodes", _ARBITRATOR_PATH, name)
    elif name in site.cluster_nodes:
        report.add(_ARBITRATOR_PATH, [rules.arbitrator_is_member(name)], depends_on=_MEMBER_PATHS)
    elif set(site.buildings.get(site.nodes[name].building or "", ())) & set(site.cluster_nodes):
        report.note(
            _ARBITRATOR_PATH,
            f"{name} shares its building with members, so their votes would be lost together",
            "name a node in a third location",
            depends_on=_MEMBER_PATHS,
        )
    elif len(site.cluster_nodes) % 2:
        report.note(
            _ARBITRATOR_PATH,
            f"{len(site.cluster_nodes)} members cannot split into halves, so it does not help,"
            " and its failure costs a vote",
            "make the number of members even, or remove the arbitrator",
            depends_on=_MEMBER_PATHS,
        )


def check_addresses(report: Report) -> None:
    """Check that the arbitrator and the members have fixed addresses of one IP version.

    Corosync refers to the arbitrator by address, and the arbitrator's firewall to the members.
    """
    site = report.site
    arbitrator = site.resolved.get(site.cluster_arbitrator or "")
    if arbitrator is None:
        return
    ip_version = ip_address(arbitrator.service_address).version if arbitrator.service_address else 4
    members = (site.resolved[name] for name in site.cluster_nodes if name in site.resolved)
    for voter in (arbitrator, *members):
        fixed_addresses = voter.service_link.fixed if voter.service_link else ()
        if all(ip_address(address).version != ip_version for address in fixed_addresses):
            report.problem(
                _ARBITRATOR_PATH,
                f"{voter.name} has no fixed IPv{ip_version} address on a service network",
                f"write one under nodes.{voter.name}.addresses",
                depends_on=[*_MEMBER_PATHS, ("networks",), ("hardware",)],
            )


def check_watchdog_timeout(report: Report) -> None:
    """Check that SBD's watchdog waits as long as Corosync does for the arbitrator's vote."""
    site = report.site
    if site.cluster_arbitrator and site.sbd:
        findings = rules.watchdog_before_vote(site.sbd_times.watchdog, rules.OR_DEFAULT)
        report.add(("cluster", "sbd", "watchdog_timeout"), findings)
