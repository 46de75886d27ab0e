"""Run the tests that the changes since a commit can affect, and list the long runs that are due.

Uncommitted and untracked files count as changes.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.changed.graph import DependencyGraph
from tests.changed.selection import Selection, Selector
from tests.support.markers import QUICK, SLOW

ROOT = Path(__file__).resolve().parents[2]


def git(root: Path, *arguments: str) -> list[str]:
    """Run git and return its output lines, or with ``-z`` the file names."""
    result = subprocess.run(["git", *arguments], cwd=root, capture_output=True, check=True)
    text = result.stdout.decode(errors="replace")
    return [name for name in text.split("\0" if "-z" in arguments else "\n") if name]


def changed_files(root: Path, since: str) -> list[str]:
    """Return the files that differ from the merge base of HEAD and ``since``."""
    (base,) = git(root, "merge-base", "--", since, "HEAD")
    tracked = git(root, "diff", "-z", "--name-only", "--no-renames", base, "--")
    return sorted({*tracked, *git(root, "ls-files", "-z", "--others", "--exclude-standard")})


def build_selector(root: Path, changed: Sequence[str] = ()) -> Selector:
    """Return a selector that includes deleted files, as other files may still refer to them."""
    files = git(root, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    return Selector(DependencyGraph(root, {*files, *changed}))


def report_lines(selection: Selection) -> Iterator[str]:
    """Yield the lines that describe the selection to the user, section by section."""
    due = [
        f"make {target}, for {' '.join(files)}" if files else f"make {target}"
        for target, files in selection.due.items()
    ]
    for title, rows in (
        ("Test files", sorted(selection.tests)),
        ("Scenarios", sorted(selection.scenarios)),
        ("Due, but not run by this command", due),
        ("Much depends on these files; THOROUGH=1 adds the distant tests", selection.central),
        ("Cannot place these files, so all quick tests run", selection.unplaced),
    ):
        if rows:
            yield f"{title} ({len(rows)}):"
            yield from (f"  {row}" for row in rows)


def runner_commands(selection: Selection, workers: int) -> Iterator[list[str]]:
    """Yield the commands that run the selection: quick tests, slow tests, then scenarios.

    If no test is known to use some changed file (``unplaced``), all quick tests run.
    """
    tests = sorted(selection.tests)
    for markers, files in ((QUICK, ["tests"] if selection.unplaced else tests), (SLOW, tests)):
        if files:
            yield [sys.executable, "-m", "pytest", "-q", f"-n{workers}", "-m", markers, *files]
    if selection.scenarios:
        yield ["tools/molecule", "test", *sorted(selection.scenarios)]


def run_selection(selection: Selection, workers: int) -> int:
    """Run the quickest tests first, stop at the first failing command; return the exit code."""
    for argv in runner_commands(selection, workers):
        if subprocess.call(argv, cwd=ROOT) not in (0, pytest.ExitCode.NO_TESTS_COLLECTED):
            return 1
    return 0


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.changed", description=__doc__)
    parser.add_argument("--since", default="main", metavar="COMMIT", help="default: main")
    parser.add_argument("--list", action="store_true", help="only list what would run")
    parser.add_argument("--thorough", action="store_true", help="add the distant tests")
    parser.add_argument("--workers", type=int, default=0, help="processes of pytest")
    options = parser.parse_args(arguments)
    try:
        changed = changed_files(ROOT, options.since)
    except subprocess.CalledProcessError as error:
        reason = error.stderr.decode(errors="replace").strip() or "no common history"
        parser.exit(2, f"error: cannot compare with '{options.since}': {reason}\n"
                       "  hint: name a commit or branch, such as SINCE=HEAD~1\n")  # fmt: skip
    print(f"Changed files since {options.since}: {len(changed)}")
    if not changed:
        return 0
    selection = build_selector(ROOT, changed).select(changed, thorough=options.thorough)
    print(*report_lines(selection), sep="\n", flush=True)
    return 0 if options.list else run_selection(selection, options.workers)


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(130)
