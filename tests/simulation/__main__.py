"""Run simulations; print the events of failed ones, and a summary."""

from __future__ import annotations

import argparse
import sys
import time
from collections import Counter

from tests.simulation.guards import GUARDS
from tests.simulation.run import InvariantError, Simulation
from tests.simulation.wiring import patched_b2ct


def main():
    """Run one simulation per seed, print a table of exit codes, and return whether any failed.

    ``--without`` disables one of b2ct's safety checks, and stops at the first failure.
    """
    parser = argparse.ArgumentParser("python -m tests.simulation", description=__doc__)
    parser.add_argument("first", type=int, help="the first seed")
    parser.add_argument("last", type=int, nargs="?", help="the last; without it, all output shows")
    parser.add_argument("--without", choices=GUARDS, help="take a guard out; stop at a failure")
    parser.add_argument("--plain", action="store_true", help="sites without helper services")
    options = parser.parse_args()
    seeds = range(options.first, (options.last or options.first) + 1)
    counts = Counter()
    failed = []
    with patched_b2ct() as (wiring, patch):
        if options.without:
            GUARDS[options.without](patch)
        for seed in seeds:
            simulation = Simulation(
                seed, wiring, verbose_stream=not options.last and sys.stdout, plain=options.plain
            )
            try:
                simulation.run()
            except InvariantError as error:
                failed.append(seed)
                print(f"FAILS: {error}", flush=True)
                if options.without:
                    return 1
            counts += simulation.counts
    outcomes = (0, 1, 2, "killed")
    print(
        f"{'command':12}",
        *(f"{outcome if outcome == 'killed' else f'exit {outcome}':>7}" for outcome in outcomes),
    )
    for name in sorted({name for name, _ in counts}):
        print(f"{name:12}", *(f"{counts[name, outcome]:7}" for outcome in outcomes))
    print(
        f"{len(seeds) - len(failed)} of {len(seeds)} lives pass,"
        f" with {counts.total()} commands, in {time.process_time():.0f} s of a processor",
        *(["; these fail:", *failed] if failed else ()),
    )
    return bool(failed)


sys.exit(main())
