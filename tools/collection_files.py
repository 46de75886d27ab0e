"""Copy the collection for publishing, with each role's defaults added to its documentation.

In the source, the defaults are only in the role's defaults/main.yml. ansible-doc and antsibull-docs
look for them in meta/argument_specs.yml.

Usage: python tools/collection_files.py FOLDER
"""

from __future__ import annotations

import shutil
import sys
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[1]


def copy(target: Path) -> None:
    """Copy the collection into a folder, which is replaced."""
    shutil.rmtree(target, ignore_errors=True)
    for name in ("meta", "playbooks", "plugins", "roles"):
        shutil.copytree(ROOT / name, target / name, ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(ROOT / "galaxy.yml", target)
    for role in (target / "roles").iterdir():
        text = yaml.safe_dump(documentation(role), allow_unicode=True, sort_keys=False, width=120)
        (role / "meta" / "argument_specs.yml").write_text(text, encoding="utf-8")


def documentation(role: Path) -> dict[str, Any]:
    """Return a role's argument_specs.yml, with the defaults."""
    file = role / "meta" / "argument_specs.yml"
    specs: dict[str, Any] = yaml.safe_load(file.read_text(encoding="utf-8"))
    defaults = yaml.safe_load((role / "defaults" / "main.yml").read_text(encoding="utf-8"))
    for name, value in defaults.items():
        specs["argument_specs"]["main"]["options"][name]["default"] = value
    return specs


if __name__ == "__main__":
    copy(Path(sys.argv[1]))
