"""Rules about the BMCs that `b2ct install` uses."""

from __future__ import annotations

from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath


def check_bmc_settings(report: Report) -> None:
    """Check that each BMC has a URL and a user, and not both a fingerprint and a CA.

    In site.yml, the BMC is ``board`` and its CA is ``authority``. The URL and the user default to
    those of the node's fence devices.
    """
    site = report.site
    for section, entries in (("hardware", site.hardware), ("nodes", site.nodes)):
        for name, entry in entries.items():
            if entry.board and entry.board.fingerprint and entry.board.authority:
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
        bmc = site.resolved[name].board
        assert bmc is not None
        if not bmc.url or not bmc.user:
            key, example = ("user", "NAME") if bmc.url else ("url", "https://HOST")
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
