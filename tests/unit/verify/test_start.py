"""The work before the first check, which every deployment repeats."""

from __future__ import annotations

import ast
import shutil
import subprocess
import sys
from pathlib import Path
from unittest.mock import patch

from b2ct.verify import find_areas
from b2ct.verify.areas import BUILTIN_CHECKS, areas


def test_workers_inherit_what_checks_import_but_not_the_checks(tmp_path: Path) -> None:
    """In a new process, because other tests have imported these modules."""
    program = """
import sys
from pathlib import Path
from unittest.mock import Mock
from b2ct.verify import engine

engine.SessionBackend = Mock()
engine._run_all = lambda *_: print(*sys.modules)
target = Mock(timeout_factor=1)
plan = [(target, engine.find_areas(Path(), ["cluster"]))]
engine.run_areas(Mock(), Mock(targets=[target]), plan, engine.Limits(), shared=Path())
"""
    at_fork = subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path).split()
    assert b"b2ct.clusters.fencing" in at_fork
    assert b"b2ct.verify.checks.test_cluster" not in at_fork


def test_own_checks_are_not_searched_for_retired_names_and_have_none(tmp_path: Path) -> None:
    with patch.object(ast, "walk", wraps=ast.walk) as walk:
        own = find_areas(tmp_path, ())
    assert walk.call_count == 0
    copies = areas([Path(shutil.copytree(BUILTIN_CHECKS, tmp_path / "copy"))])
    assert [area.checks for area in copies] == [area.checks for area in own]
