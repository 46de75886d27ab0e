"""Rules about rOCCI-server."""

from __future__ import annotations

from b2ct.check.report import Report
from b2ct.model import Role
from b2ct.text.suggest import did_you_mean


def node(report: Report) -> None:
    """It runs on a control node, beside oned."""
    section = report.site.rocci
    control = report.site.with_role(Role.CONTROL)
    if section.enabled and section.node is not None and section.node not in control:
        report.problem(
            ("rocci", "node"),
            f"{section.node!r} is not a control node",
            did_you_mean(section.node, control),
            depends_on=[("nodes",)],
        )
