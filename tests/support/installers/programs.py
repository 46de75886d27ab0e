"""Build a PATH folder with only the programs that a given installer has."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Collection
from functools import cache
from pathlib import Path

import yaml

DATA = Path(__file__).parents[2] / "data"
_INSTALLER_PROGRAMS = yaml.safe_load((DATA / "installer-programs.yml").read_text())


@cache
def _local_program(name: str) -> str:
    """Return the path of a program on this host, or /bin/false if it is not installed."""
    return shutil.which(name) or "/bin/false"


def make_programs(root: Path, installer: str, without: Collection[str] = ()) -> Path:
    """Create a folder under ``root`` with the installer's programs, except ``without``.

    If the installer's Python is outside PATH, it is linked at the same path under ``root``.
    """
    folder = root / "programs"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    installer_entry = _INSTALLER_PROGRAMS["installers"][installer]
    assert {*installer_entry["lacks"]} <= {*_INSTALLER_PROGRAMS["programs"]}, (
        "lacks a program that is not listed"
    )
    for name in {*_INSTALLER_PROGRAMS["programs"]} - {*installer_entry["lacks"], *without}:
        (folder / name).symlink_to(_local_program(name))
    (folder / "sh").symlink_to(_local_program("bash"))
    if installer_entry["python"]:
        python = (
            root / installer_entry["python"].lstrip("/")
            if "/" in installer_entry["python"]
            else folder / installer_entry["python"]
        )
        python.parent.mkdir(parents=True, exist_ok=True)
        python.unlink(missing_ok=True)
        python.symlink_to(os.path.realpath(sys.executable))
    return folder
