"""Compare `b2ct deploy` with an earlier commit, and measure how it scales with the site.

    .venv/bin/python benchmarks/deploy.py [--against COMMIT] [--hypervisors 5 50]

The hosts are containers with systemd, and share the local CPU cores with the controller. They have
Debian 12 and OpenNebula 7.4; tests/opennebula/README.md explains how to supply the real packages.
The first table is for a control node and two hypervisors; a cache node is added before the small
changes. In the second, the hypervisors already have Debian's packages, as after an installation
from a system image. The time to create the containers is not included. Give an option without a
value to skip its table.
"""

from __future__ import annotations

import argparse
import json
import os
import re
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

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from b2ct.deploy.playbook import forks_for  # noqa: E402 - needs the path
from tests.containers import images, usage  # noqa: E402 - needs the path
from tests.containers.places import SCENARIOS  # noqa: E402 - needs the path
from tests.containers.runner import environment_of  # noqa: E402 - needs the path
from tests.containers.session import Session  # noqa: E402 - needs the path
from tests.containers.watching import sampled  # noqa: E402 - needs the path
from tests.opennebula import which  # noqa: E402 - needs the path

OPENNEBULA_VERSION = "7.4"
FIRST_ROW = "first deployment"
FULL_ROW = "`--full`, nothing to change"
UNCHANGED_ROW = "nothing has changed"
#: Small changes of site.yml, by row title: the old text and its replacement.
SMALL_CHANGES = {
    "one more user": ("\nopennebula:", "\nopennebula:\n  users: {ada: {}}"),
    "one line of squid's settings": ("memory: 64MiB", "memory: 65MiB"),
    "one line of oned.conf": ("\nopennebula:", "\nopennebula:\n  settings: {MAX_CONN: 100}"),
}
_RATIO_COLUMNS = "ratio | at equal speed"
#: Scenarios run a lookup program for each package URL. Real sites have literal values.
_LOOKUP = re.compile(r"\{\{ lookup\([^)]*tests\.opennebula\.which (\w+)'\) \}\}")

#: An image with preinstalled packages. Otherwise apt on fifty hosts would starve the controller of
#: CPU for an hour.
images.ALL["installed"] = replace(
    images.ALL["debian12"],
    name="installed",
    packages=(
        *("chrony", "ipset", "iptables", "libvirt-daemon-system", "nftables", "openssl"),
        *("gpg", "qemu-system-x86", "unattended-upgrades"),
    ),
)
_INSTALLED_HOST_VARS = {
    "test_image": "installed",
    "test_commands": ["rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*"],
}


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

    def measure(self, command: str, *args: str, changes: bool = False) -> Measurement:
        """Run a b2ct command and return its time and memory use.

        A deployment must change something if ``changes`` is true, and nothing otherwise.
        """
        print(f"b2ct {command}", *args, file=sys.stderr, flush=True)
        cpu_before = usage.cpu_seconds(self.session)
        started_at = time.monotonic()
        with (
            usage.controller_memory(self.session) as memory_samples,
            sampled(_loop_time, 0.5) as loop_times,
        ):
            output = self.run("b2ct", command, self.file, "--json", *args)
        wall_s = time.monotonic() - started_at
        cpu_after = usage.cpu_seconds(self.session)
        if command == "deploy":
            events = [json.loads(line) for line in output.splitlines()]
            changed = [
                event for event in events if event.get("status") == "changed" and "host" in event
            ]
            if bool(changed) != changes:
                raise SystemExit(f"b2ct deploy {' '.join(args)} changed: {changed}")
        cpu = cpu_after[0] - cpu_before[0], cpu_after[1] - cpu_before[1]
        measurement = Measurement(
            wall_s, *cpu, max(memory_samples) / 1e6, statistics.mean(loop_times) * 1000
        )
        print(f"  {measurement}", file=sys.stderr, flush=True)
        return measurement


@contextmanager
def site(hypervisors: int = 2, *, installed: bool = False) -> Iterator[Site]:
    """Start containers for a control node, a cache node and hypervisors, and yield the site.

    The inventory is a copy of the test scenario `site`, and nothing is deployed yet. With
    ``installed``, the hypervisors use an image that already has Debian's packages.
    """
    releases = ["debian12", *["installed"] * installed]
    images.ensure(releases)
    session = Session(f"bench-{os.getpid()}")
    try:
        session.start()
        folder = shutil.copytree(SCENARIOS / "site/inventory", session.folder / "inventory")
        for file in folder.glob("host_vars/*.yml"):
            text = file.read_text().replace("/7.0/", f"/{OPENNEBULA_VERSION}/")
            file.write_text(
                _LOOKUP.sub(lambda match: which.repository_setting(match[1]).strip(), text)
            )
        with (folder / "group_vars/all.yml").open("a") as variables:
            variables.write("vault_opennebula_user_passwords: {ada: correct-horse-battery}\n")
        _set_hypervisors(
            folder, hypervisors, yaml.safe_dump(_INSTALLED_HOST_VARS) if installed else ""
        )
        environment = {
            **environment_of(releases, session),
            "ANSIBLE_CONFIG": str(SCENARIOS / "ansible.cfg"),
            "ANSIBLE_FORKS": str(forks_for(hypervisors + 1)),  # override the scenarios' value
            "MOLECULE_PROJECT_DIRECTORY": str(ROOT),
        }
        (session.folder / "molecule").mkdir(exist_ok=True)
        container_site = Site(session, folder / "site.yml", environment)
        for playbook in ("shared/create.yml", "opennebula/prepare.yml"):
            container_site.run("ansible-playbook", "--inventory", folder, SCENARIOS / playbook)
        yield container_site
    finally:
        session.stop()


def _set_hypervisors(folder: Path, hypervisors: int, extra_variables: str) -> None:
    """Rewrite the inventory to have control1, cache1 and the given number of hypervisors.

    Each hypervisor is a copy of node2. ``extra_variables`` is YAML to append to its host_vars.
    """
    settings = yaml.safe_load((folder / "site.yml").read_text())
    model_node = settings["nodes"]["node2"]
    variables = (folder / "host_vars/node2.yml").read_text()
    settings["nodes"] = {name: settings["nodes"][name] for name in ("control1", "cache1")}
    settings["opennebula"]["version"] = OPENNEBULA_VERSION
    for index in range(1, hypervisors + 1):
        settings["nodes"][f"node{index}"] = model_node | {
            "roles": ["hypervisor"],
            "addresses": {"service": f"10.89.0.{100 + index}"},
        }
        (folder / f"host_vars/node{index}.yml").write_text(variables + extra_variables)
    (folder / "site.yml").write_text(yaml.safe_dump(settings, sort_keys=False))


def _measure_deployments(hosts: Site) -> dict[str, Measurement]:
    """Measure the first deployment, an unchanged site (median of three) and `--full`."""
    with hosts.without("cache1"):
        first = hosts.measure("deploy", changes=True)
        unchanged = sorted(
            (hosts.measure("deploy") for _ in range(3)), key=lambda measurement: measurement.wall_s
        )[1]
        return {
            FIRST_ROW: first,
            UNCHANGED_ROW: unchanged,
            FULL_ROW: hosts.measure("deploy", "--full"),
        }


def comparison_table(commit: str) -> Iterator[str]:
    """Yield the lines of a table that compares this checkout with ``commit`` on three hosts.

    The small changes of site.yml are measured only for this checkout. Their baseline is the
    `--full` deployment of ``commit``.
    """
    with site() as hosts:
        current = _measure_deployments(hosts)
        hosts.measure("deploy", changes=True)  # adds the cache node
        for title, replacement in SMALL_CHANGES.items():
            hosts.file.write_text(hosts.file.read_text().replace(*replacement))
            current[title] = hosts.measure("deploy", changes=True)
    with site() as hosts:
        earlier = _measure_deployments(hosts.at(commit))
    yield (
        f"| deploy | wall s | controller, CPU s | hosts, CPU s | against, s | {_RATIO_COLUMNS} |"
        " controller's CPU, ratio | its memory, ratio |"
    )
    yield "|---|---|---|---|---|---|---|---|---|"
    for title, measurement in current.items():
        baseline_name, baseline = (
            (commit, earlier[title]) if title in earlier else ("its `--full`", earlier[FULL_ROW])
        )
        ratio = f"{baseline_name}: {baseline.wall_s:.0f} | {measurement.ratio_cells(baseline)}"
        figures = (
            f"{measurement.wall_s:.0f} | {measurement.controller_s:.0f} | {measurement.hosts_s:.0f}"
        )
        cpu_ratio = measurement.controller_s / baseline.controller_s
        memory_ratio = measurement.controller_mb / baseline.controller_mb
        yield f"| {title} | {figures} | {ratio} | {cpu_ratio:.2f} | {memory_ratio:.2f} |"


def scaling_table(counts: Sequence[int]) -> Iterator[str]:
    """Yield a table of the first deployment and of adding one hypervisor, by site size.

    The ratios compare the time to add a hypervisor with that at the smallest site.
    """
    yield (
        "| hypervisors | wall s | controller, CPU s | its MB | one more, wall s |"
        f" {_RATIO_COLUMNS} |"
    )
    yield "|---|---|---|---|---|---|---|"
    baseline = None
    for count in sorted(counts):
        with site(count + 1, installed=True) as hosts, hosts.without("cache1"):
            with hosts.without(f"node{count + 1}"):
                first = hosts.measure("deploy", changes=True)
            one_added = hosts.measure("deploy", changes=True)
        baseline = baseline or one_added
        yield (
            f"| {count} | {first.wall_s:.0f} | {first.controller_s:.0f} |"
            f" {first.controller_mb:.0f} | {one_added.wall_s:.0f} |"
            f" {one_added.ratio_cells(baseline)} |"
        )


def main() -> None:
    """Measure and print both tables."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--against", nargs="?", default="ca2e8d9", metavar="COMMIT")
    parser.add_argument("--hypervisors", type=int, nargs="*", default=[5, 50])
    options = parser.parse_args()
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # an installed b2ct is compiled
    print(f"{os.cpu_count()} cores; load {os.getloadavg()[0]:.1f}\n{which.report_header()}\n")
    if options.against:
        print(*comparison_table(options.against), "", sep="\n", flush=True)
    for line in scaling_table(options.hypervisors) if options.hypervisors else ():
        print(line, flush=True)
    print(f"\nload at the end: {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
