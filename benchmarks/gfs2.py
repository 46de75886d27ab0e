"""Compare GFS2 on a shared disk with ext4 on a node's own disk, in the same virtual machines.

    .venv/bin/python benchmarks/gfs2.py [--site tests/lab/sites/san3] [--rounds 3] [--running]

This starts the lab of a site and deploys the stage `storage`. `--running` uses a lab that is
already running and has its datastore mounted. Each round runs on one node while the others are
idle, then on all nodes at once. It writes and syncs a file and reads it without the cache; then it
creates, stats and removes small files. The result is a table of medians and of ratios to ext4.
Emulated VMs are slow, so only the ratios are meaningful.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import sys
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from b2ct.lab.inventory import write_inventory  # noqa: E402
from b2ct.lab.lab import Lab  # noqa: E402
from b2ct.lab.open import find  # noqa: E402
from tests.lab.runs import play_checked, running_lab  # noqa: E402

GFS2_FOLDER = "/var/lib/one/datastores"
EXT4_FOLDER = "/var/tmp"
BENCHMARK_SCRIPT = (ROOT / "benchmarks/programs/file_rates.py").read_text()


def measure_node(lab: Lab, node: str, folder: str, mib: int, files: int) -> dict[str, float]:
    """Run the file benchmark in ``folder`` on one node, and return its rates by operation.

    ``mib`` is the size of the large file, and ``files`` the number of small files.
    """
    command = f"python3 - {folder} {mib} {files}"
    result = lab.run(node, command, stdin=BENCHMARK_SCRIPT, limit_s=3600)
    if result.returncode:
        raise SystemExit(f"{node}: {result.stderr.strip()}")
    rates: dict[str, float] = json.loads(result.stdout)
    return rates


def measure(lab: Lab, rounds: int, mib: int, files: int) -> dict[str, list[dict[str, float]]]:
    """Return the rates of each round for ext4 and GFS2, on one node and on all nodes at once.

    Every round runs all four cases, so that other load on the host affects them equally.
    """
    nodes = [guest.name for guest in lab.running.guests]
    rates_by_case: dict[str, list[dict[str, float]]] = {}
    for round_number in range(1, rounds + 1):
        print(f"round {round_number} (load {os.getloadavg()[0]:.1f})", file=sys.stderr, flush=True)
        for case, folder, case_nodes in (
            ("ext4", EXT4_FOLDER, nodes[:1]),
            ("gfs2", GFS2_FOLDER, nodes[:1]),
            (f"ext4, {len(nodes)} nodes", EXT4_FOLDER, nodes),
            (f"gfs2, {len(nodes)} nodes", GFS2_FOLDER, nodes),
        ):
            with ThreadPoolExecutor(len(case_nodes)) as pool:
                rates = list(
                    pool.map(
                        lambda node, folder=folder: measure_node(lab, node, folder, mib, files),
                        case_nodes,
                    )
                )
            # The total rate of all nodes.
            rates_by_case.setdefault(case, []).append(
                {name: sum(rate[name] for rate in rates) for name in rates[0]}
            )
    return rates_by_case


def table(rates_by_case: dict[str, list[dict[str, float]]]) -> str:
    """Return the medians, and the ratios of GFS2 to ext4, as a Markdown table."""
    operations = list(next(iter(rates_by_case.values()))[0])
    units = {"write": "MiB/s", "read": "MiB/s"}
    headers = [f"{operation} {units.get(operation, 'files/s')}" for operation in operations]
    lines = [f"| file system | {' | '.join(headers)} |", f"|{'---|' * (len(operations) + 1)}"]
    medians = {
        case: {
            operation: statistics.median(rates[operation] for rates in rounds)
            for operation in operations
        }
        for case, rounds in rates_by_case.items()
    }
    for case, values in medians.items():
        cells = [f"{values[operation]:.1f}" for operation in operations]
        if case.startswith("gfs2"):
            ext4_values = medians[case.replace("gfs2", "ext4")]
            cells = [
                f"{cell} ({values[operation] / ext4_values[operation]:.2f} ×)"
                for cell, operation in zip(cells, operations, strict=True)
            ]
        lines.append(f"| {case} | {' | '.join(cells)} |")
    return "\n".join(lines)


def main(arguments: Sequence[str] | None = None) -> None:
    """Start the lab, measure, print the results, and remove the lab."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--site", type=Path, default=ROOT / "tests/lab/sites/san3")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--mib", type=int, default=64, help="size of the file")
    parser.add_argument("--files", type=int, default=300, help="number of small files")
    parser.add_argument(
        "--running", action="store_true", help="use a running lab with a mounted datastore"
    )
    options = parser.parse_args(arguments)
    if options.running:
        print(table(measure(find(options.site), options.rounds, options.mib, options.files)))
        return
    with (
        tempfile.TemporaryDirectory(prefix="b2ct-gfs2-") as temporary,
        running_lab(options.site, Path(temporary)) as lab,
    ):
        print("running the stage storage", file=sys.stderr, flush=True)
        play_checked(write_inventory(lab.folder, lab.running), ROOT / "playbooks" / "storage.yml")
        print(table(measure(lab, options.rounds, options.mib, options.files)))


if __name__ == "__main__":
    main()
