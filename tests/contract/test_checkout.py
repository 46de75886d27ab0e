"""Tests leave no files in the checkout, and work wherever the checkout is located."""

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


def test_checkout_guard_is_registered_only_in_main_pytest_process(
    request: pytest.FixtureRequest,
) -> None:
    """The guard is the plugin that fails a session whose tests leave files in the checkout."""
    guards = [
        plugin for plugin in request.config.pluginmanager.get_plugins() if isinstance(plugin, Guard)
    ]
    assert len(guards) == (0 if "PYTEST_XDIST_WORKER" in os.environ else 1)


@pytest.mark.parametrize(
    ("name", "exit_code"), [("ignored.raw", 1), ("new.txt", 1), ("build/a", 0)]
)
def test_file_left_in_checkout_outside_build_fails_the_session(
    tmp_path: Path, name: str, exit_code: int
) -> None:
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    (tmp_path / "build").mkdir()
    (tmp_path / ".gitignore").write_text("*.raw\n")
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_it.py").write_text(f"def test_it():\n    open({name!r}, 'w').close()\n")
    result = subprocess.run(
        [sys.executable, "-m", "pytest"],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == exit_code, result.stdout
    assert "1 passed" in result.stdout
    assert (f"left in the checkout: {name}" in result.stdout) == bool(exit_code)


def test_checkout_stays_visible_when_tmpfs_covers_its_parent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Some tests mount over a folder such as /var/lib, below which Jenkins has the checkout."""
    checkout_dir = tmp_path / "jenkins/my job"
    checkout_dir.mkdir(parents=True)
    (checkout_dir / "README.md").touch()
    (tmp_path / "hidden").touch()
    monkeypatch.setattr(checkout, "ROOT", checkout_dir)
    mount_script = checkout.keeping_checkout('mount -t tmpfs none "$0"')
    argv = ["unshare", "-rm", "sh", "-ec", f'{mount_script}; find "$0" -type f', tmp_path]
    assert subprocess.check_output(argv, text=True) == f"{checkout_dir}/README.md\n"
