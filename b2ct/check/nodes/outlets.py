"""Rules that ensure that fencing switches off all of a node's outlets, and no other node's."""

from __future__ import annotations

from collections.abc import Iterable

from b2ct.check.nodes.fencing import fence_device_path
from b2ct.check.report import Report
from b2ct.derived.pair import resolve_ha_pair
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import HaEngine
from b2ct.shared.rules import outlets as rules
from b2ct.shared.rules.finding import Finding


def check_outlets(report: Report) -> None:
    """Check that no two nodes share a BMC or an outlet, and that no fencing level repeats one."""
    site = report.site
    devices = {name: node.fence for name, node in site.resolved.items()}
    _add(report, rules.shared_outlets(devices, site.site.domain, ", or {node} in its name"))
    _add(report, rules.repeated_outlets(devices, site.site.domain))


def check_pacemaker_plugs(report: Report) -> None:
    """Check that no ``plug`` has a character at which Pacemaker would split it."""
    site = report.site
    members = set(site.cluster_nodes if site.cluster else ())
    ha_pair = resolve_ha_pair(site)
    if ha_pair and ha_pair.engine is HaEngine.PACEMAKER:
        members.update(site.ha_nodes)
    devices = {name: site.resolved[name].fence for name in sorted(members & site.resolved.keys())}
    _add(report, rules.split_plugs(devices))


def _add(report: Report, findings: Iterable[Finding]) -> None:
    """Report each finding where site.yml has the device: at the node, or at its hardware."""
    for finding in findings:
        name, position, *rest = finding.path
        path = fence_device_path(report.site, str(name), int(position))
        depends: list[YamlPath] = [("nodes", finding.other), ("hardware",)] if finding.other else []
        report.add(path, [finding._replace(path=tuple(rest))], depends_on=depends)
