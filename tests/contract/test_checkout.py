"""Tests leave nothing in the checkout, and find it wherever it lies."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import checkout
from tests.support.checkout import Guard

ROOT = Path(__file__).resolve().parents[2]
CONFTEST = """\
from tests.support.checkout import Guard
def pytest_configure(config):
    config.pluginmanager.register(Guard(config.rootpath))
"""


def test_this_session_is_guarded(request: pytest.FixtureRequest) -> None:
    guards = [one for one in request.config.pluginmanager.get_plugins() if isinstance(one, Guard)]
    assert len(guards) == (0 if "PYTEST_XDIST_WORKER" in os.environ else 1)


@pytest.mark.parametrize(("name", "code"), [("ignored.raw", 1), ("new.txt", 1), ("build/a", 0)])
def test_a_file_that_is_left_fails_the_session(tmp_path: Path, name: str, code: int) -> None:
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    (tmp_path / "build").mkdir()
    (tmp_path / ".gitignore").write_text("*.raw\n")
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_it.py").write_text(f"def test_it():\n    open({name!r}, 'w').close()\n")
    done = subprocess.run(
        [sys.executable, "-m", "pytest"],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == code, done.stdout
    assert "1 passed" in done.stdout
    assert (f"left in the checkout: {name}" in done.stdout) == bool(code)


def test_a_covered_checkout_is_shown_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    job = tmp_path / "jenkins/my job"
    job.mkdir(parents=True)
    (job / "README.md").touch()
    (tmp_path / "hidden").touch()
    monkeypatch.setattr(checkout, "ROOT", job)
    mounts = checkout.keeping_checkout('mount -t tmpfs none "$0"')
    argv = ["unshare", "-rm", "sh", "-ec", f'{mounts}; find "$0" -type f', tmp_path]
    assert subprocess.check_output(argv, text=True) == f"{job}/README.md\n"
