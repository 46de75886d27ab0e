"""A site of containers, and the time and memory of the commands that run on it."""

from __future__ import annotations

import json
import os
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import yaml

from tests.containers import images, usage
from tests.containers.places import ROOT, SCENARIOS
from tests.containers.runner import environment_of
from tests.containers.session import Session
from tests.containers.watching import sampled


@dataclass(frozen=True)
class Measurement:
    """The time and memory that one command used."""

    wall_s: float
    controller_s: float
    hosts_s: float
    controller_mb: float
    #: The mean time of a fixed calibration loop during the command. The speed of a shared computer
    #: can change twofold within minutes.
    loop_ms: float

    @property
    def cpu_s(self) -> float:
        """The CPU time of controller and hosts together."""
        return self.controller_s + self.hosts_s

    def ratio_cells(self, other: Measurement) -> str:
        """Return two table cells: the wall time relative to ``other``, raw and corrected.

        The correction divides out the change in CPU speed that the calibration loop measured.
        """
        ratio = self.wall_s / other.wall_s
        return f"{ratio:.2f} | {ratio * other.loop_ms / self.loop_ms:.2f}"


def _loop_time() -> Iterator[float]:
    """Yield the CPU time of a fixed loop, as a sample of the computer's current speed."""
    started_at = time.thread_time()
    sum(n * n for n in range(50_000))
    yield time.thread_time() - started_at


@dataclass
class Site:
    """A site of containers, on which commands are measured."""

    session: Session
    file: Path
    environment: dict[str, str]

    def create(self, prepare: str) -> None:
        """Create the containers, and run a scenario's playbook that prepares them."""
        for playbook in ("shared/create.yml", prepare):
            self.run("ansible-playbook", "--inventory", self.file.parent, SCENARIOS / playbook)

    def at(self, commit: str) -> Site:
        """Return this site with b2ct and the collection from ``commit``, and current libraries."""
        collections = self.session.folder / "collections" / commit
        tree = collections / "ansible_collections/b2ct/cloud"
        tree.mkdir(parents=True)
        archive = subprocess.check_output(["git", "-C", ROOT, "archive", commit])
        subprocess.run(["tar", "-x", "-C", tree], input=archive, check=True)
        subprocess.run([sys.executable, "-m", "compileall", "-q", tree / "b2ct"], check=True)
        paths = {"PYTHONPATH": str(tree), "ANSIBLE_COLLECTIONS_PATH": str(collections)}
        return replace(self, environment=self.environment | paths)

    @contextmanager
    def without(self, *nodes: str) -> Iterator[None]:
        """Leave some nodes out of site.yml until the block ends.

        cache1 is the only cache node, so the settings that depend on it are left out with it.
        """
        original_text = self.file.read_text()
        settings = yaml.safe_load(original_text)
        settings["nodes"] = {
            name: node for name, node in settings["nodes"].items() if name not in nodes
        }
        if "cache1" in nodes:
            del settings["squid"], settings["cvmfs"], settings["hardware"]["cache"]
        self.file.write_text(yaml.safe_dump(settings, sort_keys=False))
        yield
        self.file.write_text(original_text)

    def run(self, *argv: str | Path) -> str:
        """Run a command and return its stdout; exit if it fails.

        A fallback to plain ssh counts as a failure, because it would distort the timings.
        """
        result = self.session.run([str(arg) for arg in argv], extra=self.environment,
                                  capture_output=True, stdin=subprocess.DEVNULL)  # fmt: skip
        if result.returncode or "plain ssh is used" in result.stderr:
            raise SystemExit(
                f"{argv}: code {result.returncode}\n{result.stdout[-3000:]}{result.stderr}"
            )
        return result.stdout

    def measure_program(self, *argv: str | Path) -> tuple[Measurement, str]:
        """Run a program, and return its time and memory use, and its output."""
        print(*argv, file=sys.stderr, flush=True)
        cpu_before = usage.cpu_seconds(self.session)
        started_at = time.monotonic()
        with (
            usage.controller_memory(self.session) as memory_samples,
            sampled(_loop_time, 0.5) as loop_times,
        ):
            output = self.run(*argv)
            wall_s = time.monotonic() - started_at
        cpu_after = usage.cpu_seconds(self.session)
        cpu = cpu_after[0] - cpu_before[0], cpu_after[1] - cpu_before[1]
        measurement = Measurement(
            wall_s, *cpu, max(memory_samples) / 1e6, statistics.mean(loop_times) * 1000
        )
        print(f"  {measurement}", file=sys.stderr, flush=True)
        return measurement, output

    def measure(self, command: str, *args: str, changes: bool = False) -> Measurement:
        """Run a b2ct command and return its time and memory use.

        A deployment must change something if ``changes`` is true, and nothing otherwise.
        """
        measurement, output = self.measure_program("b2ct", command, self.file, "--json", *args)
        if command == "deploy":
            events = [json.loads(line) for line in output.splitlines()]
            changed = [
                event for event in events if event.get("status") == "changed" and "host" in event
            ]
            if bool(changed) != changes:
                raise SystemExit(f"b2ct deploy {' '.join(args)} changed: {changed}")
        return measurement


@contextmanager
def started_site(inventory: Path, image_names: Sequence[str]) -> Iterator[Site]:
    """Start a session, and yield a site with a copy of a scenario's inventory and no containers."""
    images.ensure(image_names)
    session = Session(f"bench-{os.getpid()}")
    try:
        session.start()
        folder = shutil.copytree(inventory, session.folder / "inventory")
        (session.folder / "molecule").mkdir(exist_ok=True)
        environment = {
            **environment_of(image_names, session),
            "ANSIBLE_CONFIG": str(SCENARIOS / "ansible.cfg"),
            "MOLECULE_PROJECT_DIRECTORY": str(ROOT),
        }
        yield Site(session, folder / "site.yml", environment)
    finally:
        session.stop()
