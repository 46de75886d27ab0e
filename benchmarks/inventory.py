"""Measure how the time and size of the Ansible inventory grow from 50 nodes to 500.

    .venv/bin/python benchmarks/inventory.py [--rounds 3]

Times are CPU seconds, the mean of the rounds. The target is at most 12 times as much for 10 times
the nodes; the exit code is 1 if a figure misses it.
"""

from __future__ import annotations

import argparse
import gc
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import fmean

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from b2ct.inventory import inventory  # noqa: E402
from b2ct.load import VaultOptions, load_site  # noqa: E402
from b2ct.remote.fleet import fleet  # noqa: E402
from b2ct.system.gc_tuning import collect_rarely  # noqa: E402
from benchmarks.sites import site_text  # noqa: E402

NODE_COUNTS = (50, 500)
MAX_RATIO = 12


def measure_site(file: Path) -> dict[str, float]:
    """Return the size and the CPU times of the inventory of one site file, by row title."""
    program = Path(sys.executable).parent / "ansible-inventory"
    before = os.times()
    listing = subprocess.run(
        [program, "-i", file, "--list"], capture_output=True, check=True
    ).stdout
    after = os.times()
    gc.collect()  # free the garbage of the previous measurement
    started_at = time.process_time()
    host_count = len(inventory(load_site(file)).with_references()[0].host_variables)
    derived_at = time.process_time()
    # Ansible only warns if it cannot read an inventory.
    if (
        not host_count
        == len(fleet(file, (), VaultOptions()).targets)
        == listing.count(b'"b2ct_fqdn"')
    ):
        raise SystemExit(f"Ansible has not read all nodes of {file}")
    return {
        "`ansible-inventory --list`, MB": len(listing) / 1e6,
        "`ansible-inventory --list`, s": sum(after[2:4]) - sum(before[2:4]),
        "load the site and derive all variables, s": derived_at - started_at,
        "expand all hosts' variables for `deploy` and `verify`, s": time.process_time()
        - derived_at,
    }


def main(rounds: int) -> int:
    """Print a table of both site sizes, and return 1 if a figure grows more than allowed.

    The sizes alternate, so that other load affects both.
    """
    collect_rarely()  # as the command b2ct does
    with tempfile.TemporaryDirectory(prefix="b2ct-bench-") as folder:
        files = [Path(folder) / str(count) / "site.yml" for count in NODE_COUNTS]
        for count, file in zip(NODE_COUNTS, files, strict=True):
            file.parent.mkdir()
            file.write_text(site_text(count, nat=True))
        measure_site(files[0])  # warm up: imports would otherwise count against the small site
        measured = [[measure_site(file) for file in files] for _ in range(rounds)]
    print(f"| inventory | {NODE_COUNTS[0]} nodes | {NODE_COUNTS[1]} nodes | ratio | target |")
    print("|---|---|---|---|---|")
    missed = False
    for name in measured[0][0]:
        small, large = (
            fmean(round_results[size_index][name] for round_results in measured)
            for size_index in (0, 1)
        )
        print(f"| {name} | {small:.2f} | {large:.2f} | {large / small:.1f} | ≤ {MAX_RATIO} |")
        missed |= large / small > MAX_RATIO
    return int(missed)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=3)
    sys.exit(main(parser.parse_args().rounds))
