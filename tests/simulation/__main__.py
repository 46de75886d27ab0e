"""Live some lives, print the stories of those that fail, and a summary."""

from __future__ import annotations

import argparse
import sys
import time
from collections import Counter

from tests.simulation.guards import GUARDS
from tests.simulation.run import BrokenError, Life
from tests.simulation.wiring import wired


def main():
    parser = argparse.ArgumentParser("python -m tests.simulation", description=__doc__)
    parser.add_argument("first", type=int, help="the first seed")
    parser.add_argument("last", type=int, nargs="?", help="the last; without it, all output shows")
    parser.add_argument("--without", choices=GUARDS, help="take a guard out; stop at a failure")
    parser.add_argument("--plain", action="store_true", help="sites without helper services")
    seeds = parser.parse_args()
    numbers = range(seeds.first, (seeds.last or seeds.first) + 1)
    counts = Counter()
    failed = []
    with wired() as (wiring, patch):
        if seeds.without:
            GUARDS[seeds.without](patch)
        for seed in numbers:
            life = Life(seed, wiring, loud=not seeds.last and sys.stdout, plain=seeds.plain)
            try:
                life.live()
            except BrokenError as error:
                failed.append(seed)
                print(f"FAILS: {error}", flush=True)
                if seeds.without:
                    return 1
            counts += life.counts
    ends = (0, 1, 2, "killed")
    print(f"{'command':12}", *(f"{it if it == 'killed' else f'exit {it}':>7}" for it in ends))
    for name in sorted({name for name, _ in counts}):
        print(f"{name:12}", *(f"{counts[name, end]:7}" for end in ends))
    print(
        f"{len(numbers) - len(failed)} of {len(numbers)} lives pass,"
        f" with {counts.total()} commands, in {time.process_time():.0f} s of a processor",
        *(["; these fail:", *failed] if failed else ()),
    )
    return bool(failed)


sys.exit(main())
