"""Change a value in a site file, and see how it is read."""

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


def changed(old: str, new: str) -> str:
    assert BASE.count(old) == 1
    return BASE.replace(old, new)


def cloud(text: str) -> str:
    return f"{BASE}opennebula:\n  {text}\n"


def value(text: str, path: str) -> Any:
    here = check_text(text, Path("site.yml")).model_dump(mode="json")
    for step in path.split("."):
        here = here[int(step) if isinstance(here, list) else step]
    return here


def problems(text: str) -> list[str]:
    with pytest.raises(ProblemsError) as caught:
        check_text(text, Path("site.yml"))
    return [f"{one.message}; {one.hint}" for one in caught.value.problems]


def checked(folder: Path, site: str = BASE, lab: str | None = None) -> dict[str, list[str]]:
    (folder / "site.yml").write_text(site)
    if lab is not None:
        (folder / "lab.yml").write_text(lab)
    done = CliRunner().invoke(main, ["check", str(folder), "--json"])
    report = json.loads(done.stdout)
    assert done.exit_code == (2 if report["problems"] else 0)
    return {
        kind: [
            f"{Path(o['file']).name}:{o['line']}: {o['message']}; {o['hint']}" for o in report[kind]
        ]
        for kind in ("problems", "notes")
    }
