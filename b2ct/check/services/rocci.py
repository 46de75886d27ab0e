"""Rules about rOCCI-server."""

from __future__ import annotations

from b2ct.check.report import Report
from b2ct.derived.pair import front_end_pair
from b2ct.model import Role
from b2ct.text.suggest import did_you_mean


def node(report: Report) -> None:
    """It runs on a control node, beside oned."""
    section = report.site.rocci
    control = report.site.with_role(Role.CONTROL)
    if not section.enabled or section.node is None:
        return
    path = ("rocci", "node")
    if section.node not in control:
        report.problem(
            path,
            f"{section.node!r} is not a control node",
            did_you_mean(section.node, control),
            depends_on=[("nodes",)],
        )
    elif front_end_pair(report.site) is not None:
        report.note(
            path,
            "has no effect: rOCCI-server runs on both nodes of the HA pair",
            "remove it",
            depends_on=[("nodes",), ("ha",)],
        )
    elif section.node != control[0]:
        report.note(
            path,
            f"rOCCI-server can reach only the oned of its own node, and oned runs on {control[0]}",
            "remove this setting",
            depends_on=[("nodes",), ("ha",)],
        )
