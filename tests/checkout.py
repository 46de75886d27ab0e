"""A plugin of pytest that fails a session which leaves files in the checkout."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

#: What tools and `make` may write, as patterns of .gitignore.
CACHES = (
    *("__pycache__/", ".*_cache/", ".hypothesis/", "/.ansible/"),
    *("/.venv/", "/build/", "/docs/reference/collection/"),
)


class Guard:
    """Compares the files that git does not track, ignored ones too, with those at the start."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._before = self._untracked()
        self._left: list[str] = []

    def _untracked(self) -> set[str]:
        if not (self._root / ".git").exists():
            return set()
        argv = ["git", "ls-files", "-z", "--others", *(f"--exclude={cache}" for cache in CACHES)]
        return set(subprocess.check_output(argv, cwd=self._root, text=True).split("\0"))

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        self._left = sorted(self._untracked() - self._before)
        if self._left and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for name in self._left:
            terminalreporter.write_line(f"FAILED: left in the checkout: {name}", red=True)
