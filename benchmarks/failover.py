"""Measure the outage of a failover, on virtual machines of the lab.

    .venv/bin/python benchmarks/failover.py [--site tests/lab/sites/ha2] [--count 5] [--kind kill …]

This starts the lab of a site, deploys the stage `ha`, and then repeatedly takes down the active
node while a client writes data. `kill` kills its QEMU process, like a power cut; `power`, `crash`
and `switch` are those of `b2ct ha drill`. The result is a table with the time of each step, in
seconds after the last write before the outage (median and maximum), and the number of acknowledged
writes that were lost. `--running` uses a lab that is already running. Without KVM the VMs are
emulated, so compare only the rows of one run. With B2CT_LAB_DEBIAN=13, they have Debian 13.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from b2ct.clusters import drill as drills  # noqa: E402
from b2ct.clusters.drill import Disruption, DrillReport  # noqa: E402
from b2ct.lab.lab import Lab  # noqa: E402
from b2ct.lab.open import find  # noqa: E402
from tests.lab.pairs import MOUNT, TIMEOUT_S, LabPair, install_answer_unit, open_lab_pair, pair_lab  # noqa: E402

_STEPS = (
    *("detected", "fenced", "promoting", "mounting", "address", "starting", "complete"),
    *("address answers", "first answer"),
)
_KILL = "kill"


def disruption_of(pair: LabPair, kind: str) -> Disruption:
    """Return the function that takes down the active node."""
    return pair.kill_active if kind == _KILL else drills.DISRUPTIONS[kind]


def measure(pair: LabPair, kinds: Sequence[str], count: int) -> dict[str, list[DrillReport]]:
    """Run ``count`` failover drills of each kind, and return their reports by kind.

    After each drill it prints the outage of the virtual IP, the total outage and the number of lost
    writes.
    """
    reports_by_kind: dict[str, list[DrillReport]] = {}
    for kind in kinds:
        for drill_number in range(1, count + 1):
            pair.wait_healthy()
            load = os.getloadavg()[0]
            report = drills.run_drill(
                pair.nodes, kind, disruption_of(pair, kind), lambda *_: None, limit_s=TIMEOUT_S
            )
            reports_by_kind.setdefault(kind, []).append(report)
            vip_outage_s = report.phases.get("address answers", report.outage)
            line = (
                f"{kind} {drill_number}: {vip_outage_s:.1f} / {report.outage:.1f} s,"
                f" {len(report.lost)} lost"
            )
            print(f"{line} (load {load:.1f})", file=sys.stderr, flush=True)
    return reports_by_kind


def table(reports_by_kind: dict[str, list[DrillReport]]) -> str:
    """Return the drill reports as a Markdown table, with a row for each kind of drill.

    The times of the steps and of the recovery ("as before") are medians. "worst of both" has the
    longest times until the virtual IP and the service answered. The last two columns count writes.
    """
    headers = ["what", "drills", *_STEPS, "worst of both", "as before", "acknowledged", "lost"]
    lines = [f"| {' | '.join(headers)} |", f"|{'---|' * len(headers)}"]
    for kind, reports in reports_by_kind.items():
        steps = [_median([drill.phases[step] for drill in reports if step in drill.phases])
                 for step in _STEPS]  # fmt: skip
        worst = f"{_worst(reports, 'address answers')} / {_worst(reports, 'first answer')}"
        recovery = _median(
            [drill_report.returned for drill_report in reports if drill_report.returned is not None]
        )
        totals = [
            sum(drill_report.acknowledged for drill_report in reports),
            sum(len(drill_report.lost) for drill_report in reports),
        ]
        cells = [kind, str(len(reports)), *steps, worst, recovery, *map(str, totals)]
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


def _worst(reports: Sequence[DrillReport], step: str) -> str:
    """Return the longest time of a failover step in any report, as a table cell."""
    return f"{max(drill_report.phases.get(step, 0.0) for drill_report in reports):.1f}"


def _median(values: Sequence[float]) -> str:
    """Return the median as a table cell, which is empty if there are no values."""
    return f"{statistics.median(values):.1f}" if values else ""


def main() -> None:
    """Start the lab, run the drills, print the results, and remove the lab."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--site", type=Path, default=ROOT / "tests/lab/sites/ha2")
    parser.add_argument("--count", type=int, default=5, help="number of drills of each kind")
    parser.add_argument(
        "--kind",
        nargs="+",
        choices=[_KILL, *drills.DISRUPTIONS],
        default=[_KILL, "switch"],
        metavar="KIND",
    )
    parser.add_argument(
        "--running", action="store_true", help="use a running lab with a deployed pair"
    )
    options = parser.parse_args()
    if options.running:
        report(find(options.site), options.kind, options.count)
        return
    with (
        tempfile.TemporaryDirectory(prefix="b2ct-failover-") as temporary,
        pair_lab(options.site, Path(temporary)) as lab,
    ):
        install_answer_unit(lab)
        with open_lab_pair(lab) as pair:
            print("running the stage ha", file=sys.stderr, flush=True)
            pair.play()
        report(lab, options.kind, options.count)


def report(lab: Lab, kinds: Sequence[str], count: int) -> None:
    """Run the drills in a lab with a deployed pair, and print the table."""
    with open_lab_pair(lab) as pair:
        pair.wait_healthy()
        assert pair.nodes.run(pair.active(), f"echo one > {MOUNT}/name").code == 0
        reports_by_kind = measure(pair, kinds, count)
        section = pair.nodes.pair.section
        print(
            f"{pair.nodes.pair.engine.value}, deadtime {section.deadtime} s, {lab.running.accel},"
            f" {os.cpu_count()} cores, load {os.getloadavg()[2]:.1f}. Seconds, medians.\n"
        )
    print(table(reports_by_kind))


if __name__ == "__main__":
    main()
