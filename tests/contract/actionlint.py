"""actionlint on the workflows. Debian lacks it, so only `make workflow-test` runs this file."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.project.workflows import TEXTS


def actionlint(text: str) -> subprocess.CompletedProcess[str]:
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    program = shutil.which("actionlint", path=path)
    assert program, "install actionlint; with micromamba or conda, make workflow-test does so"
    return subprocess.run([program, "-"], input=text, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("name", TEXTS)
def test_actionlint_finds_nothing(name: str) -> None:
    done = actionlint(TEXTS[name])
    assert done.returncode == 0, done.stdout + done.stderr


def test_actionlint_finds_a_mistake() -> None:
    assert actionlint(TEXTS["test.yml"].replace("matrix.scenario", "matrix.x")).returncode == 1
