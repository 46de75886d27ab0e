"""Measure how long b2ct needs to load and check a site file.

    .venv/bin/python benchmarks/load.py [--rounds 5]

The time is that of `b2ct.load.load_site` in a running process: reading, YAML, model, rules.
The target is 5,000 nodes in under 5 s, growing linearly.
"""

from __future__ import annotations

import argparse
import contextlib
import statistics
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from b2ct.errors import ProblemsError  # noqa: E402
from b2ct.load import load_site  # noqa: E402
from benchmarks.sites import site_text  # noqa: E402

NODE_COUNTS = (10, 100, 1_000, 5_000)


def median_load_time(text: str, rounds: int) -> float:
    """Return the median time to load ``text`` as a site file, whether it is valid or not."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "site.yml"
        file.write_text(text)
        durations = []
        for _ in range(rounds):
            started_at = time.perf_counter()
            with contextlib.suppress(ProblemsError):
                load_site(file)
            durations.append(time.perf_counter() - started_at)
        return statistics.median(durations)


def table(rounds: int) -> str:
    """Return a Markdown table of load times by site size, and with an error in every node."""
    lines = ["| load and check | s | µs a node | target |", "|---|---|---|---|"]
    for count in NODE_COUNTS:
        elapsed_s = median_load_time(site_text(count), rounds)
        target = "< 5 s" if count == NODE_COUNTS[-1] else ""
        lines.append(
            f"| {count:,} nodes | {elapsed_s:.3f} | {1e6 * elapsed_s / count:.0f} | {target} |"
        )
    broken = site_text(NODE_COUNTS[-1]).replace("roles: [hypervisor]", "roles: [hypervsor]")
    elapsed_s = median_load_time(broken, rounds)
    lines.append(
        f"| {NODE_COUNTS[-1]:,} nodes, each with a fault | {elapsed_s:.3f} |"
        f" {1e6 * elapsed_s / count:.0f} | |"
    )
    return "\n".join(lines)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=5)
    print(table(parser.parse_args().rounds))
