"""Rules about the cluster's arbitrator, which serves Corosync's quorum device."""

from __future__ import annotations

from ipaddress import ip_address

from b2ct.check.named import report_missing
from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.model.clusters.cluster import QDEVICE_SYNC_S

_PATH: YamlPath = ("cluster", "arbitrator")
_MEMBERS: tuple[YamlPath, ...] = (("nodes",), ("cluster", "nodes"))


def node(report: Report) -> None:
    """The arbitrator is a node outside a cluster with an even number of members."""
    site = report.site
    name = site.cluster_arbitrator
    if name is None:
        return
    if name not in site.nodes:
        report_missing(report, "nodes", _PATH, name)
    elif name in site.cluster_nodes:
        report.problem(
            _PATH,
            f"{name!r} is a member of the cluster, and already has a vote",
            "name another node, in a third location",
            depends_on=_MEMBERS,
        )
    elif set(site.buildings.get(site.nodes[name].building or "", ())) & set(site.cluster_nodes):
        report.note(
            _PATH,
            f"{name} shares its building with members, so their votes would be lost together",
            "name a node in a third location",
            depends_on=_MEMBERS,
        )
    elif len(site.cluster_nodes) % 2:
        report.note(
            _PATH,
            f"{len(site.cluster_nodes)} members cannot split into halves, so it does not help,"
            " and its failure costs a vote",
            "make the number of members even, or remove the arbitrator",
            depends_on=_MEMBERS,
        )


def addresses(report: Report) -> None:
    """Corosync names the arbitrator by its address, and its firewall names the members so."""
    site = report.site
    arbitrator = site.resolved.get(site.cluster_arbitrator or "")
    if arbitrator is None:
        return
    version = ip_address(arbitrator.service_address).version if arbitrator.service_address else 4
    members = (site.resolved[name] for name in site.cluster_nodes if name in site.resolved)
    for voter in (arbitrator, *members):
        fixed = voter.service_link.fixed if voter.service_link else ()
        if all(ip_address(address).version != version for address in fixed):
            report.problem(
                _PATH,
                f"{voter.name} has no fixed IPv{version} address on a service network",
                f"write one under nodes.{voter.name}.addresses",
                depends_on=[*_MEMBERS, ("networks",), ("hardware",)],
            )


def watchdog(report: Report) -> None:
    """SBD's watchdog waits as long as Corosync does for the arbitrator's vote."""
    site = report.site
    if site.cluster_arbitrator and site.sbd and site.sbd_times.watchdog < QDEVICE_SYNC_S:
        report.problem(
            ("cluster", "sbd", "watchdog_timeout"),
            f"the arbitrator's vote can take {QDEVICE_SYNC_S} s, so with"
            f" {site.sbd_times.watchdog} s SBD would distrust the quorum",
            f"write at least {QDEVICE_SYNC_S}, or leave it out",
        )
