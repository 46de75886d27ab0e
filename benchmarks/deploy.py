"""Measure `b2ct deploy` against an earlier commit, and how its controller grows with the site.

    .venv/bin/python benchmarks/deploy.py [--against COMMIT] [--hypervisors 5 50]

The hosts are containers with systemd, and share the cores of this machine with the controller.
They have Debian 12 and OpenNebula 7.4; tests/opennebula/README.md tells how to give the real
packages. The first table is of a control node and two hypervisors, which a cache joins before the
small changes. In the second, the hypervisors have Debian's packages already, as after an
installation from a system image. The time to create the containers is not included. Give an option
without a value to leave its part out.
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

LINE = "7.4"
FIRST = "first deployment"
FULL = "`--full`, nothing to change"
SAME = "nothing has changed"
#: A small change of site.yml: a text, and what replaces it.
SMALL = {
    "one more user": ("\nopennebula:", "\nopennebula:\n  users: {ada: {}}"),
    "one line of squid's settings": ("memory: 64MiB", "memory: 65MiB"),
    "one line of oned.conf": ("\nopennebula:", "\nopennebula:\n  settings: {MAX_CONN: 100}"),
}
_RATIO = "ratio | at equal speed"
#: Scenarios start a program for each address of their packages. Real sites have plain values.
_LOOKUP = re.compile(r"\{\{ lookup\([^)]*tests\.opennebula\.which (\w+)'\) \}\}")

#: Without it, fifty hosts would keep the controller from the cores for an hour, with apt.
images.ALL["installed"] = replace(
    images.ALL["debian12"],
    name="installed",
    packages=(
        *("chrony", "ipset", "iptables", "libvirt-daemon-system", "nftables", "openssl"),
        *("gpg", "qemu-system-x86", "unattended-upgrades"),
    ),
)
_INSTALLED = {
    "test_image": "installed",
    "test_commands": ["rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*"],
}


@dataclass(frozen=True)
class Measured:
    """What one command has used."""

    wall_s: float
    controller_s: float
    hosts_s: float
    controller_mb: float
    #: What a fixed loop has taken meanwhile. A shared machine's speed changes twofold in minutes.
    loop_ms: float

    @property
    def cpu_s(self) -> float:
        """The CPU time of controller and hosts together."""
        return self.controller_s + self.hosts_s

    def against(self, other: Measured) -> str:
        """Return two cells: the ratio of the wall times, and that at the same speed of the loop."""
        ratio = self.wall_s / other.wall_s
        return f"{ratio:.2f} | {ratio * other.loop_ms / self.loop_ms:.2f}"


def _loop_time() -> Iterator[float]:
    """Yield the CPU time of a short loop."""
    begun = time.thread_time()
    sum(number * number for number in range(50_000))
    yield time.thread_time() - begun


@dataclass
class Site:
    """A site of containers, on which commands are measured."""

    session: Session
    file: Path
    environment: dict[str, str]

    def at(self, commit: str) -> Site:
        """Return the same site with the b2ct and collection of a commit, and today's libraries."""
        collections = self.session.folder / "collections" / commit
        tree = collections / "ansible_collections/b2ct/cloud"
        tree.mkdir(parents=True)
        packed = subprocess.check_output(["git", "-C", ROOT, "archive", commit])
        subprocess.run(["tar", "-x", "-C", tree], input=packed, check=True)
        subprocess.run([sys.executable, "-m", "compileall", "-q", tree / "b2ct"], check=True)
        paths = {"PYTHONPATH": str(tree), "ANSIBLE_COLLECTIONS_PATH": str(collections)}
        return replace(self, environment=self.environment | paths)

    @contextmanager
    def without(self, *nodes: str) -> Iterator[None]:
        """Leave some nodes out of site.yml until the block ends."""
        whole = self.file.read_text()
        text = yaml.safe_load(whole)
        text["nodes"] = {name: one for name, one in text["nodes"].items() if name not in nodes}
        if "cache1" in nodes:
            del text["squid"], text["cvmfs"], text["hardware"]["cache"]
        self.file.write_text(yaml.safe_dump(text, sort_keys=False))
        yield
        self.file.write_text(whole)

    def run(self, *argv: str | Path) -> str:
        """Run a command that must succeed."""
        done = self.session.run([str(word) for word in argv], extra=self.environment,
                                capture_output=True, stdin=subprocess.DEVNULL)  # fmt: skip
        if done.returncode or "plain ssh is used" in done.stderr:
            raise SystemExit(f"{argv}: code {done.returncode}\n{done.stdout[-3000:]}{done.stderr}")
        return done.stdout

    def measure(self, command: str, *words: str, changes: bool = False) -> Measured:
        """Measure a command of b2ct, which must change something, or else nothing."""
        print(f"b2ct {command}", *words, file=sys.stderr, flush=True)
        before = usage.cpu_seconds(self.session)
        begun = time.monotonic()
        with usage.controller_memory(self.session) as samples, sampled(_loop_time, 0.5) as loops:
            said = self.run("b2ct", command, self.file, "--json", *words)
        wall = time.monotonic() - begun
        after = usage.cpu_seconds(self.session)
        if command == "deploy":
            rows = [json.loads(line) for line in said.splitlines()]
            changed = [row for row in rows if row.get("status") == "changed" and "host" in row]
            if bool(changed) != changes:
                raise SystemExit(f"b2ct deploy {' '.join(words)} changed: {changed}")
        cpu = after[0] - before[0], after[1] - before[1]
        used = Measured(wall, *cpu, max(samples) / 1e6, statistics.mean(loops) * 1000)
        print(f"  {used}", file=sys.stderr, flush=True)
        return used


@contextmanager
def site(hypervisors: int = 2, *, installed: bool = False) -> Iterator[Site]:
    """Start the control node and the cache of the scenario `site`, and some hypervisors."""
    releases = ["debian12", *["installed"] * installed]
    images.ensure(releases)
    session = Session(f"bench-{os.getpid()}")
    try:
        session.start()
        folder = shutil.copytree(SCENARIOS / "site/inventory", session.folder / "inventory")
        for file in folder.glob("host_vars/*.yml"):
            text = file.read_text().replace("/7.0/", f"/{LINE}/")
            file.write_text(_LOOKUP.sub(lambda it: which.answer(it[1]).strip(), text))
        with (folder / "group_vars/all.yml").open("a") as variables:
            variables.write("vault_opennebula_user_passwords: {ada: correct-horse-battery}\n")
        _grow(folder, hypervisors, yaml.safe_dump(_INSTALLED) if installed else "")
        environment = {
            **environment_of(releases, session),
            "ANSIBLE_CONFIG": str(SCENARIOS / "ansible.cfg"),
            "ANSIBLE_FORKS": str(forks_for(hypervisors + 1)),  # the scenarios have their own
            "MOLECULE_PROJECT_DIRECTORY": str(ROOT),
        }
        (session.folder / "molecule").mkdir(exist_ok=True)
        made = Site(session, folder / "site.yml", environment)
        for playbook in ("shared/create.yml", "opennebula/prepare.yml"):
            made.run("ansible-playbook", "--inventory", folder, SCENARIOS / playbook)
        yield made
    finally:
        session.stop()


def _grow(folder: Path, hypervisors: int, more_variables: str) -> None:
    text = yaml.safe_load((folder / "site.yml").read_text())
    like = text["nodes"]["node2"]
    variables = (folder / "host_vars/node2.yml").read_text()
    text["nodes"] = {name: text["nodes"][name] for name in ("control1", "cache1")}
    text["opennebula"]["version"] = LINE
    for number in range(1, hypervisors + 1):
        text["nodes"][f"node{number}"] = like | {
            "roles": ["hypervisor"],
            "addresses": {"service": f"10.89.0.{100 + number}"},
        }
        (folder / f"host_vars/node{number}.yml").write_text(variables + more_variables)
    (folder / "site.yml").write_text(yaml.safe_dump(text, sort_keys=False))


def _rounds(hosts: Site) -> dict[str, Measured]:
    with hosts.without("cache1"):
        first = hosts.measure("deploy", changes=True)
        same = sorted((hosts.measure("deploy") for _ in range(3)), key=lambda one: one.wall_s)[1]
        return {FIRST: first, SAME: same, FULL: hosts.measure("deploy", "--full")}


def against(commit: str) -> Iterator[str]:
    """Yield the table of three hosts."""
    with site() as hosts:
        now = _rounds(hosts)
        hosts.measure("deploy", changes=True)  # the cache joins
        for what, texts in SMALL.items():
            hosts.file.write_text(hosts.file.read_text().replace(*texts))
            now[what] = hosts.measure("deploy", changes=True)
    with site() as hosts:
        then = _rounds(hosts.at(commit))
    yield (
        f"| deploy | wall s | controller, CPU s | hosts, CPU s | against, s | {_RATIO} |"
        " controller's CPU, ratio | its memory, ratio |"
    )
    yield "|---|---|---|---|---|---|---|---|---|"
    for what, one in now.items():
        name, other = (commit, then[what]) if what in then else ("its `--full`", then[FULL])
        ratio = f"{name}: {other.wall_s:.0f} | {one.against(other)}"
        figures = f"{one.wall_s:.0f} | {one.controller_s:.0f} | {one.hosts_s:.0f}"
        cpu = one.controller_s / other.controller_s
        memory = one.controller_mb / other.controller_mb
        yield f"| {what} | {figures} | {ratio} | {cpu:.2f} | {memory:.2f} |"


def growth(counts: Sequence[int]) -> Iterator[str]:
    """Yield the table of the first deployment, and of one more, for each number of hypervisors."""
    yield f"| hypervisors | wall s | controller, CPU s | its MB | one more, wall s | {_RATIO} |"
    yield "|---|---|---|---|---|---|---|"
    least = None
    for count in sorted(counts):
        with site(count + 1, installed=True) as hosts, hosts.without("cache1"):
            with hosts.without(f"node{count + 1}"):
                first = hosts.measure("deploy", changes=True)
            more = hosts.measure("deploy", changes=True)
        least = least or more
        yield (
            f"| {count} | {first.wall_s:.0f} | {first.controller_s:.0f} |"
            f" {first.controller_mb:.0f} | {more.wall_s:.0f} | {more.against(least)} |"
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
    print(f"{os.cpu_count()} cores; load {os.getloadavg()[0]:.1f}\n{which.told()}\n")
    if options.against:
        print(*against(options.against), "", sep="\n", flush=True)
    for line in growth(options.hypervisors) if options.hypervisors else ():
        print(line, flush=True)
    print(f"\nload at the end: {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
