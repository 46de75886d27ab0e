"""Press the power button of simulated VMs."""

from __future__ import annotations

import time


def press_power_button(bench, guests):
    """Shut down the running VMs with these domain names, unless they ignore ACPI."""
    for guest in guests:
        vm = bench.oned.world.get("vm", int(guest.removeprefix("one-")))
        if vm["fate"]["shutdown"] is not None and vm["lcm"] == 3:
            vm["due"] = time.time()
