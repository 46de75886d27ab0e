"""Simulation runs. They need a separate process, because they replace the clock."""

from __future__ import annotations

import secrets
import subprocess
import sys
from pathlib import Path

import pytest

#: For each safety check, the failure that some run must report when the check is disabled.
FAILURE_BY_GUARD = {
    "new-ids": "an ID is given twice",
    "held-addresses": "an address is given twice",
    "locked-images": "a disk is given twice",
    "locked-machines": "a machine runs twice",
    "quorum": "has broken the quorum",
    "backup-waits": "a listed backup cannot be restored",
    "retention": "no restorable backup is left",
    "unfinished-in-status": "FAILS",
}
#: The same, for safety checks that need a site with helper services.
FAILURE_BY_SERVICE_GUARD = {
    "causes": "a step is stopped although the site works",
    "preemption": "workers stop a drain half-way",
    "final-check": "finished work is repeated",
    "give-up-hint": "advises a give-up that it refuses",
}
#: Higher seeds that once found a bug. They produce different events whenever b2ct's steps change.
REGRESSION_SEEDS = [527, 825, 66625669]
#: In order: a hypervisor misses the download of an upgrade, and is back for the installation; a
#: worker locked by a restore takes the capacity that an evacuation needs; the front-end is lost
#: after an upgrade can no longer be undone; the front-end is lost again before the final check of
#: its restore has passed.
REGRESSION_SEEDS_SERVICES = [89, 348, 468, 73]


def simulate(*arguments):
    """Run ``python -m tests.simulation`` with these arguments, and return all its output."""
    argv = [sys.executable, "-m", "tests.simulation", *map(str, arguments)]
    root = Path(__file__).parents[2]
    result = subprocess.run(argv, cwd=root, capture_output=True, text=True, check=False)
    return result.stdout + result.stderr


@pytest.mark.slow
def test_first_400_seeds_pass_without_helper_services():
    """Each seed simulates days of commands and faults on a site, printed as one "life"."""
    assert "400 of 400 lives pass" in (output := simulate(1, 400, "--plain")), output


@pytest.mark.slow
def test_first_100_seeds_pass_with_helper_services():
    """Each seed simulates days of commands and faults on a site, printed as one "life"."""
    assert "100 of 100 lives pass" in (output := simulate(1, 100)), output


@pytest.mark.slow
@pytest.mark.parametrize("seed", REGRESSION_SEEDS)
def test_regression_seed_passes_without_helper_services(seed):
    """The simulation run (a "life" in the output) of this seed once found a bug in b2ct."""
    assert "1 of 1 lives pass" in (output := simulate(seed, seed, "--plain")), output


@pytest.mark.slow
@pytest.mark.parametrize("seed", REGRESSION_SEEDS_SERVICES)
def test_regression_seed_passes_with_helper_services(seed):
    """The simulation run (a "life" in the output) of this seed once found a bug in b2ct."""
    assert "1 of 1 lives pass" in (output := simulate(seed, seed)), output


@pytest.mark.fuzz
@pytest.mark.parametrize("options", [["--plain"], []], ids=["plain", "services"])
def test_1000_random_seeds_pass(options):
    """Look for new bugs with simulation runs ("lives" in the output) from a random seed on."""
    first_seed = secrets.randbelow(10**9)
    assert "1000 of 1000 lives pass" in (
        output := simulate(first_seed, first_seed + 999, *options)
    ), output


@pytest.mark.fuzz
@pytest.mark.parametrize("guard", FAILURE_BY_GUARD)
def test_simulation_detects_disabled_safety_check(guard):
    """With one of b2ct's safety checks removed, a seed up to 2000 must fail as expected."""
    assert FAILURE_BY_GUARD[guard] in simulate(1, 2000, "--without", guard, "--plain")


@pytest.mark.fuzz
@pytest.mark.parametrize("guard", FAILURE_BY_SERVICE_GUARD)
def test_simulation_with_services_detects_disabled_safety_check(guard):
    """With one of b2ct's safety checks removed, a seed up to 2000 must fail as expected."""
    assert FAILURE_BY_SERVICE_GUARD[guard] in simulate(1, 2000, "--without", guard)
