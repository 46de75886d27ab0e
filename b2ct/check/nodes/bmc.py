"""Rules about the management boards that `b2ct install` uses."""

from __future__ import annotations

from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath


def settings(report: Report) -> None:
    """A board that site.yml describes has an address, a user, and one way to be verified."""
    site = report.site
    for section, machines in (("hardware", site.hardware), ("nodes", site.nodes)):
        for name, machine in machines.items():
            if machine.board and machine.board.fingerprint and machine.board.authority:
                report.problem(
                    (section, name, "board"), "has both fingerprint and authority", "keep one"
                )
    for name, node in site.nodes.items():
        path: YamlPath = ("nodes", name, "board")
        if node.board is None:
            hardware = site.hardware.get(node.hardware or "")
            if hardware is None or hardware.board is None:
                continue
            path = ("hardware", node.hardware or "", "board")
        board = site.resolved[name].board
        assert board is not None
        if not board.url or not board.user:
            key, example = ("user", "NAME") if board.url else ("url", "https://HOST")
            report.problem(
                path,
                f"the BMC of {name} has no {key}, and its fence devices do not name exactly one",
                f"add {key}: {example}",
                depends_on=[
                    ("nodes", name, "board"),
                    ("nodes", name, "fence"),
                    ("hardware", node.hardware or "", "board"),
                    ("hardware", node.hardware or "", "fence"),
                ],
            )
