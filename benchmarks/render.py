"""Measure how long b2ct needs to render and validate kickstarts, compared with pykickstart alone.

    .venv/bin/python benchmarks/render.py [--counts 10 100 1000 5000] [--rounds 3]

`render and validate` is `b2ct.render.render_all`: template, pykickstart and b2ct's linter for every
node. `bare parse` is the lower bound: pykickstart alone reads the same texts, in as many processes.
The target is at most 1.3 times that, and growth that is linear in the number of nodes.
"""

from __future__ import annotations

import argparse
import multiprocessing
import os
import platform
import statistics
import sys
import tempfile
import time
import warnings
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from pykickstart.parser import KickstartParser  # noqa: E402
from pykickstart.version import makeVersion  # noqa: E402

from b2ct.load import load_site  # noqa: E402
from b2ct.load.vault import Secrets  # noqa: E402
from b2ct.render import render_all  # noqa: E402
from benchmarks.sites import site_text  # noqa: E402

NODE_COUNTS = (10, 100, 1_000, 5_000)
MAX_RATIO = 1.3


def bare_parse(item: tuple[str, str]) -> None:
    """Parse a kickstart with pykickstart alone. ``item`` is (syntax version, text).

    Missing includes are ignored, because %pre would write them only during an installation.
    """
    handler, text = item
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        parser = KickstartParser(makeVersion(handler), missingIncludeIsFatal=False)
        parser.readKickstartFromString(text)


def bare_parse_all(items: list[tuple[str, str]], processes: int) -> None:
    """Parse all texts, with as many processes as b2ct uses."""
    if processes < 2:
        for item in items:
            bare_parse(item)
        return
    with ProcessPoolExecutor(processes, multiprocessing.get_context("fork")) as pool:
        for _ in pool.map(bare_parse, items, chunksize=12):
            pass


def timed(work: Callable[[], object]) -> float:
    """Return the elapsed seconds of ``work``."""
    started_at = time.perf_counter()
    work()
    return time.perf_counter() - started_at


def table_row(count: int, rounds: int) -> str:
    """Return the table row that compares b2ct with bare pykickstart for ``count`` nodes.

    The two alternate, so that other load affects both.
    """
    with tempfile.TemporaryDirectory(prefix="b2ct-bench-") as folder:
        file = Path(folder) / "site.yml"
        file.write_text(site_text(count))
        site = load_site(file)
    # As in b2ct.render.run: below 24 nodes, starting a process costs more than it saves.
    processes = min(len(os.sched_getaffinity(0)), count // 24)
    # Skip Debian's preseed files, which have no pykickstart handler.
    texts = [
        (rendered.release.handler, rendered.text)
        for rendered in render_all(site, Secrets("site"))
        if rendered.release.handler
    ]
    render_times = []
    parse_times = []
    for _ in range(rounds):
        parse_times.append(timed(lambda: bare_parse_all(texts, processes)))
        render_times.append(timed(lambda: render_all(site, Secrets("site"))))
    render_s = statistics.median(render_times)
    parse_s = statistics.median(parse_times)
    return (
        f"| {count:,} | {render_s:.2f} | {parse_s:.2f} | {render_s / parse_s:.2f} |"
        f" ≤ {MAX_RATIO} | {1e3 * render_s / count:.2f} |"
    )


def main() -> None:
    """Print a Markdown table, with one line for each size."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--counts", type=int, nargs="+", default=NODE_COUNTS)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    print(
        f"Python {platform.python_version()}, {os.cpu_count()} cores, medians of {options.rounds}\n"
    )
    print("| nodes | render and validate s | bare parse s | ratio | target | ms a node |")
    print("|---|---|---|---|---|---|")
    for count in options.counts:
        print(table_row(count, options.rounds), flush=True)


if __name__ == "__main__":
    main()
