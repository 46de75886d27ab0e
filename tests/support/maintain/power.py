"""Press the power button of a simulated node."""

from __future__ import annotations

import time


def press(bench, guests):
    """Let guests obey their power button, unless they ignore ACPI."""
    for guest in guests:
        one = bench.oned.world.get("vm", int(guest.removeprefix("one-")))
        if one["fate"]["shutdown"] is not None and one["lcm"] == 3:
            one["due"] = time.time()
