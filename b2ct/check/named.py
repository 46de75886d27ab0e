"""Checks for lists of names in the site file: each name must exist, and appear only once."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Literal

from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.shared.suggest import did_you_mean


def check_names(
    report: Report,
    section: Literal["nodes", "networks"],
    entries: Iterable[tuple[YamlPath, str]],
    *,
    repeat_hint: str = "remove one",
    suggestions: Iterable[str] | None = None,
    is_suitable: Callable[[YamlPath, str], bool] = lambda path, name: True,
) -> list[tuple[YamlPath, str]]:
    """Report names in a list that ``section`` of site.yml lacks, or that are repeated.

    ``entries`` are (path in site.yml, name). Return the valid ones.

    :param repeat_hint: the hint for a repeated name.

    :param suggestions: names to suggest; if None, all names of the section.

    :param is_suitable: checks a known name; it reports any problem itself and returns False.
    """
    defined_names = report.site.nodes if section == "nodes" else report.site.networks
    seen_names: set[str] = set()
    valid_entries = []
    for path, name in entries:
        if name not in defined_names:
            report_missing(report, section, path, name, suggestions)
        elif is_suitable(path, name):
            if name in seen_names:
                report.problem(path, f"{name!r} is named twice", repeat_hint)
            else:
                valid_entries.append((path, name))
        seen_names.add(name)
    return valid_entries


def report_missing(
    report: Report,
    section: Literal["nodes", "networks"],
    path: YamlPath,
    name: str,
    suggestions: Iterable[str] | None = None,
) -> None:
    """Report a name that is not in ``section``."""
    defined_names = report.site.nodes if section == "nodes" else report.site.networks
    report.problem(
        path,
        f"unknown {section.removesuffix('s')} {name!r}",
        did_you_mean(name, defined_names if suggestions is None else suggestions),
        depends_on=[(section, name)],
    )


def each_value(path: YamlPath, value: object) -> list[tuple[YamlPath, Any]]:
    """Return a single value, or each item of a list, with its path."""
    return with_paths(path, value) if isinstance(value, list | tuple) else [(path, value)]


def with_paths(list_path: YamlPath, names: Iterable[str]) -> list[tuple[YamlPath, str]]:
    """Return each name of a list with its path in the site file."""
    return [((*list_path, position), name) for position, name in enumerate(names)]
