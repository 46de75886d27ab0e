"""Measure what the comparison of changed settings adds to the deployment of an unchanged site.

    .venv/bin/python benchmarks/changes.py [SITE [OPTION…]]

SITE is a deployed site, and the options are those of `b2ct deploy`. Without it, the containers of
benchmarks/deploy.py are deployed first. The comparison is timed within each run, because two runs
on a shared machine differ by more than it takes. The exit code is 1 if it adds more than the aim.
"""

from __future__ import annotations

import contextlib
import sys
import time
from unittest import mock

from b2ct.cli import main as b2ct
from b2ct.deploy.session import Session

AIM = 0.10


def measure(arguments: list[str]) -> tuple[float, float]:
    """Return the seconds of a deployment, and of the comparison in it."""
    compare = Session._changed_settings
    spans = []

    def timed(*args: object) -> object:
        start = time.monotonic()
        settings = compare(*args)
        spans.append(time.monotonic() - start)
        return settings

    start = time.monotonic()
    with (
        mock.patch.object(Session, "_changed_settings", timed),
        contextlib.redirect_stdout(sys.stderr),
    ):
        try:
            b2ct(["deploy", *arguments])
        except SystemExit as end:
            if end.code:
                raise
    return time.monotonic() - start, sum(spans)


def in_containers() -> None:
    """Deploy a site of containers, and run this program beside them."""
    from deploy import site

    with site() as hosts:
        hosts.measure("deploy", changes=True)
        print(hosts.run(sys.executable, __file__, hosts.file), end="")


def main() -> int:
    """Measure and print the table."""
    if not sys.argv[1:]:
        in_containers()
        return 0
    print("| unchanged site | deploy, s | comparison, s | adds | aim |\n|---|---|---|---|---|")
    shares = []
    for title, options in {"`deploy --full`": ["--full"], "`deploy`": []}.items():
        total_s, comparison_s = measure([*sys.argv[1:], *options])
        shares.append(comparison_s / (total_s - comparison_s))
        print(f"| {title} | {total_s:.1f} | {comparison_s:.2f} | {shares[-1]:.1%} | {AIM:.0%} |")
    return int(max(shares) > AIM)


if __name__ == "__main__":
    sys.exit(main())
