"""Fixtures that create labs in a test's folder, and always stop them when the test run ends."""

from __future__ import annotations

import os
import resource
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from b2ct.lab.lab import Lab
from b2ct.lab.open import create
from b2ct.load import read_site
from tests.lab.marker import fill_disks

SITES = Path(__file__).parent / "sites"
#: The type of the ``make_lab`` fixture. It takes the name of a site in ``sites``.
MakeLab = Callable[[str], Lab]


class StepTimer:
    """Log the wall time and the QEMU CPU time of each step."""

    def __init__(self) -> None:
        self.lines: list[str] = []

    def note(self, step: str, started_at: float, cpu_s: float) -> None:
        self.lines.append(
            f"{step}: {time.monotonic() - started_at:.1f} s, {cpu_s:.1f} CPU s in QEMU"
        )
        sys.stderr.write(f"\nlab: {self.lines[-1]}")


@pytest.fixture(scope="session")
def lab_clock() -> StepTimer:
    return StepTimer()


@pytest.fixture(scope="session", autouse=True)
def _default_lab_cache() -> None:
    os.environ.setdefault("B2CT_LAB_CACHE", str(Path(__file__).parents[2] / "build/lab"))


@pytest.fixture(scope="module")
def make_lab(tmp_path_factory: pytest.TempPathFactory, lab_clock: StepTimer) -> Iterator[MakeLab]:
    """Return a function that starts the lab of a site; its VMs stop when the module ends."""
    labs: list[Lab] = []

    def start_lab(name: str) -> Lab:
        started_at = time.monotonic()
        cpu_s_before = _children_cpu_s()
        folder = tmp_path_factory.mktemp(name) / "lab"
        lab = create(read_site(SITES / name), folder, print)
        fill_disks(lab)
        lab_clock.note(
            f"{name}: image and saved machine", started_at, _children_cpu_s() - cpu_s_before
        )
        started_at = time.monotonic()
        labs.append(lab)
        lab.start_supervisor(end_with_caller=True)
        lab.start_guests(lambda step, done, total: None)
        lab_clock.note(
            f"{name}: {len(lab.running.guests)} nodes ready", started_at, qemu_cpu_s(lab)
        )
        return lab

    yield start_lab
    for lab in labs:
        lab.down()


def qemu_cpu_s(lab: Lab) -> float:
    """Return the total CPU seconds of the lab's running VMs."""
    processes = (lab.process(guest.name) for guest in lab.running.guests)
    return sum(process.cpu_s for process in processes if process is not None)


def _children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
