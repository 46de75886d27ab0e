"""Measure how much the comparison of settings slows the deployment of an unchanged site.

Usage: .venv/bin/python benchmarks/changes.py [SITE [OPTION…]]

SITE is a deployed site, and the options are those of `b2ct deploy`. Without SITE, the containers of
benchmarks/deploy.py are deployed first. The comparison is timed within each run, because on a
shared computer two runs differ by more than the comparison takes. The exit code is 1 if the
overhead exceeds the target.
"""

from __future__ import annotations

import contextlib
import sys
import time
from unittest import mock

from b2ct.cli import main as b2ct
from b2ct.deploy.session import Session

MAX_OVERHEAD = 0.10


def measure(arguments: list[str]) -> tuple[float, float]:
    """Run `b2ct deploy`, and return (total seconds, seconds spent comparing settings).

    The comparison is the step that finds which settings changed since the last deployment. The
    command's output goes to stderr, to keep stdout for the table.
    """
    compare_settings = Session.compare_settings
    durations = []

    def timed(*args: object, **kwargs: object) -> object:
        start = time.monotonic()
        settings = compare_settings(*args, **kwargs)
        durations.append(time.monotonic() - start)
        return settings

    start = time.monotonic()
    with (
        mock.patch.object(Session, "compare_settings", timed),
        contextlib.redirect_stdout(sys.stderr),
    ):
        try:
            b2ct(["deploy", *arguments])
        except SystemExit as exit_request:
            if exit_request.code:
                raise
    return time.monotonic() - start, sum(durations)


def measure_in_containers() -> None:
    """Deploy a site of containers, and run this benchmark against it."""
    from deploy import site

    with site() as hosts:
        hosts.measure("deploy", changes=True)
        print(hosts.run(sys.executable, __file__, hosts.file), end="")


def main() -> int:
    """Print the overhead with and without `--full`; return 1 if it exceeds the target."""
    if not sys.argv[1:]:
        measure_in_containers()
        return 0
    print("| unchanged site | deploy, s | comparison, s | adds | aim |\n|---|---|---|---|---|")
    overheads = []
    for title, options in {"`deploy --full`": ["--full"], "`deploy`": []}.items():
        total_s, comparison_s = measure([*sys.argv[1:], *options])
        overheads.append(comparison_s / (total_s - comparison_s))
        print(
            f"| {title} | {total_s:.1f} | {comparison_s:.2f} | {overheads[-1]:.1%} |"
            f" {MAX_OVERHEAD:.0%} |"
        )
    return int(max(overheads) > MAX_OVERHEAD)


if __name__ == "__main__":
    sys.exit(main())
