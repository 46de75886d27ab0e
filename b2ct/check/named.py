"""Checks for lists of names in the site file: each name exists, and stands there once."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Literal

from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.text.suggest import did_you_mean


def check_names(
    report: Report,
    section: Literal["nodes", "networks"],
    named: Iterable[tuple[YamlPath, str]],
    *,
    again: str = "remove one",
    among: Iterable[str] | None = None,
    fits: Callable[[YamlPath, str], bool] = lambda path, name: True,
) -> list[tuple[YamlPath, str]]:
    """Report unknown and repeated names; return the others.

    :param again: the hint for a repeated name.
    :param among: names to suggest; if None, all names of the section.
    :param fits: checks a known name; it reports problems itself, and then returns False.
    """
    known = report.site.nodes if section == "nodes" else report.site.networks
    seen: set[str] = set()
    good = []
    for path, name in named:
        if name not in known:
            report_missing(report, section, path, name, among)
        elif fits(path, name):
            if name in seen:
                report.problem(path, f"{name!r} is named twice", again)
            else:
                good.append((path, name))
        seen.add(name)
    return good


def report_missing(
    report: Report,
    section: Literal["nodes", "networks"],
    path: YamlPath,
    name: str,
    among: Iterable[str] | None = None,
) -> None:
    """Report a name that is not in ``section``."""
    known = report.site.nodes if section == "nodes" else report.site.networks
    report.problem(
        path,
        f"unknown {section.removesuffix('s')} {name!r}",
        did_you_mean(name, known if among is None else among),
        depends_on=[(section, name)],
    )


def with_paths(where: YamlPath, names: Iterable[str]) -> list[tuple[YamlPath, str]]:
    """Return each name of a list with its path in the site file."""
    return [((*where, position), name) for position, name in enumerate(names)]
