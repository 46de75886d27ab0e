"""Change a value in a site file, and see how b2ct parses it."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.errors import ProblemsError
from b2ct.load import check_text
from tests.support.sites.site_texts import BASE


def base_with(old: str, new: str) -> str:
    """Return the base site.yml with its only occurrence of ``old`` replaced."""
    assert BASE.count(old) == 1
    return BASE.replace(old, new)


def base_with_opennebula(text: str) -> str:
    return f"{BASE}opennebula:\n  {text}\n"


def parsed_value(site_text: str, path: str) -> Any:
    """Validate a site text, and return the JSON value at a dotted path."""
    current = check_text(site_text, Path("site.yml")).model_dump(mode="json")
    for key in path.split("."):
        current = current[int(key) if isinstance(current, list) else key]
    return current


def problems_in(site_text: str) -> list[str]:
    """Return ``message; hint`` for each problem of an invalid site text."""
    with pytest.raises(ProblemsError) as caught:
        check_text(site_text, Path("site.yml"))
    return [f"{problem.message}; {problem.hint}" for problem in caught.value.problems]


def check_report(
    folder: Path, site_text: str = BASE, lab_text: str | None = None
) -> dict[str, list[str]]:
    """Run `b2ct check`; return its problems and notes as ``file:line: message; hint``."""
    (folder / "site.yml").write_text(site_text)
    if lab_text is not None:
        (folder / "lab.yml").write_text(lab_text)
    result = CliRunner().invoke(main, ["check", str(folder), "--json"])
    report = json.loads(result.stdout)
    assert result.exit_code == (2 if report["problems"] else 0)
    return {
        kind: [
            f"{Path(entry['file']).name}:{entry['line']}: {entry['message']}; {entry['hint']}"
            for entry in report[kind]
        ]
        for kind in ("problems", "notes")
    }
