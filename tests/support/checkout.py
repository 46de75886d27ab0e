"""Ensure that tests leave no files in the checkout, and pass wherever it is located."""

from __future__ import annotations

import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
#: The paths that tools and `make` may write, as .gitignore patterns.
CACHES = (
    *("__pycache__/", ".*_cache/", ".hypothesis/", "/.ansible/"),
    *("/.venv/", "/build/", "/docs/reference/collection/"),
)


class Guard:
    """A pytest plugin that fails the run if it leaves new untracked or ignored files."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._before = self._untracked()
        self._new_files: list[str] = []

    def _untracked(self) -> set[str]:
        """Return the files that git does not track, including ignored ones but not known caches."""
        if not (self._root / ".git").exists():
            return set()
        argv = ["git", "ls-files", "-z", "--others", *(f"--exclude={cache}" for cache in CACHES)]
        return set(subprocess.check_output(argv, cwd=self._root, text=True).split("\0"))

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        self._new_files = sorted(self._untracked() - self._before)
        if self._new_files and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for name in self._new_files:
            terminalreporter.write_line(f"FAILED: left in the checkout: {name}", red=True)


def keeping_checkout(mounts: str) -> str:
    """Return shell code that runs ``mounts`` and then bind-mounts the checkout and Python back.

    They may lie below a folder that a test mounts over: /var/lib with Jenkins, or /mnt with WSL.
    """
    before = []
    after = []
    for descriptor, path in enumerate((ROOT, sys.prefix, sys.base_prefix), 7):
        folder = shlex.quote(str(Path(path).resolve()))
        bind = f"mount -n --no-canonicalize --rbind /proc/self/fd/{descriptor} {folder}"
        before.append(f"exec {descriptor}<{folder}")
        after.append(f"[ -e {folder} ] || {{ mkdir -p {folder} && {bind}; }}")
        after.append(f"exec {descriptor}<&-")
    return "\n".join([*before, mounts, *after])


def alias_python(config: pytest.Config) -> None:
    """Give ``sys.executable`` a path without special characters, such as a space.

    Neither a #! line nor ansible_python_interpreter can quote them.
    """
    if shlex.quote(sys.executable) == sys.executable:
        return
    folder = tempfile.TemporaryDirectory()
    config.add_cleanup(folder.cleanup)
    Path(folder.name).chmod(0o755)  # some tests run it as another user
    alias = Path(folder.name, "venv")
    alias.symlink_to(sys.prefix)
    sys.executable = str(alias / "bin" / Path(sys.executable).name)
