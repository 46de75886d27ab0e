"""Rules about rOCCI-server."""

from __future__ import annotations

from b2ct.check.report import Report
from b2ct.derived.pair import front_end_pair
from b2ct.model import Role
from b2ct.shared.suggest import did_you_mean


def check_node(report: Report) -> None:
    """Check that ``rocci.node`` is the control node on which oned runs."""
    section = report.site.rocci
    control_nodes = report.site.with_role(Role.CONTROL)
    if not section.enabled or section.node is None:
        return
    path = ("rocci", "node")
    if section.node not in control_nodes:
        report.problem(
            path,
            f"{section.node!r} is not a control node",
            did_you_mean(section.node, control_nodes),
            depends_on=[("nodes",)],
        )
    elif front_end_pair(report.site) is not None:
        report.note(
            path,
            "has no effect: rOCCI-server runs on both nodes of the HA pair",
            "remove it",
            depends_on=[("nodes",), ("ha",)],
        )
    elif section.node != control_nodes[0]:
        report.note(
            path,
            "rOCCI-server can reach only the oned of its own node, and oned runs on"
            f" {control_nodes[0]}",
            "remove this setting",
            depends_on=[("nodes",), ("ha",)],
        )
