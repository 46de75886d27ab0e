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

COUNTS = (50, 500)
TARGET = 12


def figures(file: Path) -> dict[str, float]:
    """Measure one site once."""
    program = Path(sys.executable).parent / "ansible-inventory"
    before = os.times()
    listed = subprocess.run([program, "-i", file, "--list"], capture_output=True, check=True).stdout
    after = os.times()
    gc.collect()  # what the last measurement left behind
    begun = time.process_time()
    hosts = len(inventory(load_site(file)).with_references()[0].host_variables)
    derived = time.process_time()
    # Ansible only warns if it cannot read an inventory.
    if not hosts == len(fleet(file, (), VaultOptions()).targets) == listed.count(b'"b2ct_fqdn"'):
        raise SystemExit(f"Ansible has not read all nodes of {file}")
    return {
        "`ansible-inventory --list`, MB": len(listed) / 1e6,
        "`ansible-inventory --list`, s": sum(after[2:4]) - sum(before[2:4]),
        "load the site and derive all variables, s": derived - begun,
        "expand all hosts' variables for `deploy` and `verify`, s": time.process_time() - derived,
    }


def main(rounds: int) -> int:
    """Print a Markdown table; the sizes alternate, so that other load affects both."""
    collect_rarely()  # as the command b2ct does
    with tempfile.TemporaryDirectory(prefix="b2ct-bench-") as folder:
        files = [Path(folder) / str(count) / "site.yml" for count in COUNTS]
        for count, file in zip(COUNTS, files, strict=True):
            file.parent.mkdir()
            file.write_text(site_text(count, nat=True))
        figures(files[0])  # imports, which would count for the small site only
        measured = [[figures(file) for file in files] for _ in range(rounds)]
    print(f"| inventory | {COUNTS[0]} nodes | {COUNTS[1]} nodes | ratio | target |")
    print("|---|---|---|---|---|")
    missed = False
    for name in measured[0][0]:
        small, large = (fmean(one[size][name] for one in measured) for size in (0, 1))
        print(f"| {name} | {small:.2f} | {large:.2f} | {large / small:.1f} | ≤ {TARGET} |")
        missed |= large / small > TARGET
    return int(missed)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=3)
    sys.exit(main(parser.parse_args().rounds))
