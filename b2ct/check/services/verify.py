"""Rules for the section ``verify``."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path

from b2ct.check.named import with_paths
from b2ct.check.report import Report
from b2ct.data import BUILTIN_CHECKS, SITE_CHECKS
from b2ct.shared.suggest import did_you_mean


def check_accept_entries(report: Report) -> None:
    """Check that each ``verify.accept`` entry names an existing check and existing nodes.

    The entries list failures that `b2ct verify` tolerates. A wrong one merely accepts nothing, so
    only `b2ct check` refuses it (a fault), and other commands can still use the site.
    """
    entries = report.site.verify.accept
    known_checks = list(_verify_check_names(report.folder)) if entries else []
    for position, entry in enumerate(entries):
        entry_path = ("verify", "accept", position)
        name = entry.check.partition("[")[0]
        if name not in known_checks:
            hint = (
                did_you_mean(name, known_checks, at_most=0) or "b2ct verify names each failed check"
            )
            report.fault((*entry_path, "check"), f"unknown check {entry.check!r}", hint)
        for path, node in with_paths((*entry_path, "nodes"), entry.nodes):
            if node not in report.site.nodes:
                hint = did_you_mean(node, report.site.nodes)
                report.fault(path, f"unknown node {node!r}", hint, depends_on=[("nodes", node)])


def _verify_check_names(site_folder: Path) -> Iterator[str]:
    """Yield ``area.function`` for each built-in and site-specific check of `b2ct verify`."""
    for folder in (BUILTIN_CHECKS, site_folder / SITE_CHECKS):
        for file in folder.glob("test_*.py"):
            area = file.stem.removeprefix("test_")
            # `b2ct verify` reports a file that cannot be read.
            with contextlib.suppress(OSError):
                functions = re.findall(r"\bdef (test\w*)", file.read_text("utf-8", "replace"))
                yield from (f"{area}.{function}" for function in functions)
