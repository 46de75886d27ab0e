"""Simulated lives. They run in a process of their own, because they replace the clock."""

from __future__ import annotations

import secrets
import subprocess
import sys
from pathlib import Path

import pytest

#: What a life must report if a guard is taken out of b2ct.
FOUND = {
    "new-ids": "an ID is given twice",
    "held-addresses": "an address is given twice",
    "locked-images": "a disk is given twice",
    "locked-machines": "a machine runs twice",
    "quorum": "has broken the quorum",
    "backup-waits": "a listed backup cannot be restored",
    "retention": "no restorable backup is left",
    "unfinished-in-status": "FAILS",
}
#: The same for guards that need a site with helper services.
FOUND_WITH_SERVICES = {
    "causes": "a step is stopped although the site works",
    "preemption": "workers stop a drain half-way",
    "final-check": "finished work is repeated",
    "give-up-hint": "advises a give-up that it refuses",
}
#: Lives beyond the first that have found a fault. They tell another story once the steps change.
RARE = [527, 825, 66625669]
#: A hypervisor misses the download of an upgrade, and is back for the installation;
#: a worker that a restore has locked takes the room that an evacuation needs;
#: the front-end is lost after an upgrade can no longer be undone;
#: it is lost again while the final check of its restore has not passed.
RARE_WITH_SERVICES = [89, 348, 468, 73]


def live(*words):
    argv = [sys.executable, "-m", "tests.simulation", *map(str, words)]
    root = Path(__file__).parents[2]
    done = subprocess.run(argv, cwd=root, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


@pytest.mark.slow
def test_the_first_lives_pass():
    assert "400 of 400 lives pass" in (said := live(1, 400, "--plain")), said


@pytest.mark.slow
def test_the_first_lives_with_helper_services_pass():
    assert "100 of 100 lives pass" in (said := live(1, 100)), said


@pytest.mark.slow
@pytest.mark.parametrize("seed", RARE)
def test_a_rare_life_passes(seed):
    assert "1 of 1 lives pass" in (said := live(seed, seed, "--plain")), said


@pytest.mark.slow
@pytest.mark.parametrize("seed", RARE_WITH_SERVICES)
def test_a_rare_life_with_helper_services_passes(seed):
    assert "1 of 1 lives pass" in (said := live(seed, seed)), said


@pytest.mark.fuzz
@pytest.mark.parametrize("kind", [["--plain"], []], ids=["plain", "services"])
def test_new_lives_pass(kind):
    first = secrets.randbelow(10**9)
    assert "1000 of 1000 lives pass" in (said := live(first, first + 999, *kind)), said


@pytest.mark.fuzz
@pytest.mark.parametrize("guard", FOUND)
def test_a_life_fails_without_a_guard(guard):
    assert FOUND[guard] in live(1, 2000, "--without", guard, "--plain")


@pytest.mark.fuzz
@pytest.mark.parametrize("guard", FOUND_WITH_SERVICES)
def test_a_life_with_helper_services_fails_without_a_guard(guard):
    assert FOUND_WITH_SERVICES[guard] in live(1, 2000, "--without", guard)
