"""Lint the workflows with actionlint. Debian lacks it, so only `make workflow-test` runs this."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.project.workflows import TEXTS


def run_actionlint(text: str) -> subprocess.CompletedProcess[str]:
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    program = shutil.which("actionlint", path=path)
    assert program, "install actionlint; with micromamba or conda, make workflow-test does so"
    return subprocess.run([program, "-"], input=text, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("name", TEXTS)
def test_workflow_passes_actionlint(name: str) -> None:
    result = run_actionlint(TEXTS[name])
    assert result.returncode == 0, result.stdout + result.stderr


def test_actionlint_rejects_undefined_matrix_key() -> None:
    assert run_actionlint(TEXTS["test.yml"].replace("matrix.scenario", "matrix.x")).returncode == 1
