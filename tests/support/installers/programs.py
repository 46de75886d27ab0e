"""The programs that each installer's system has, as a folder for PATH."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Collection
from functools import cache
from pathlib import Path

import yaml

DATA = Path(__file__).parents[2] / "data"
_LISTED = yaml.safe_load((DATA / "installer-programs.yml").read_text())


@cache
def _program(name: str) -> str:
    """Return the program of this machine; one that always fails if it has none."""
    return shutil.which(name) or "/bin/false"


def make_programs(root: Path, installer: str, without: Collection[str] = ()) -> Path:
    """Return a folder below ``root`` with the programs of ``installer``, but for ``without``.

    An interpreter that the installer has beside PATH is put at its place below ``root``.
    """
    folder = root / "programs"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    facts = _LISTED["installers"][installer]
    assert {*facts["lacks"]} <= {*_LISTED["programs"]}, "lacks a program that is not listed"
    for name in {*_LISTED["programs"]} - {*facts["lacks"], *without}:
        (folder / name).symlink_to(_program(name))
    (folder / "sh").symlink_to(_program("bash"))
    if facts["python"]:
        python = (
            root / facts["python"].lstrip("/")
            if "/" in facts["python"]
            else folder / facts["python"]
        )
        python.parent.mkdir(parents=True, exist_ok=True)
        python.unlink(missing_ok=True)
        python.symlink_to(os.path.realpath(sys.executable))
    return folder
