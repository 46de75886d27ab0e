"""Press the power button of simulated VMs."""

from __future__ import annotations

import time


def press_power_button(bench, guests):
    """Shut down the running VMs with these domain names, unless they ignore ACPI.

    A VM ignores ACPI if its scripted shutdown time is None. For any other VM that is RUNNING (LCM
    state 3), the state ends now, so that the fake oned powers it off.
    """
    for guest in guests:
        vm = bench.oned.world.get("vm", int(guest.removeprefix("one-")))
        if vm["fate"]["shutdown"] is not None and vm["lcm"] == 3:
            vm["due"] = time.time()
