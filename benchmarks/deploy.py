"""Measure how long b2ct deploy (all roles, and after a small change), plan and verify take.

    .venv/bin/python benchmarks/deploy.py [--hosts 1 4 16] [--no-site]

The hosts are containers with systemd, as in the molecule scenarios. First all stages run on the
scenario `site` (a control node, two hypervisors and a cache), then the stage `base` on sites with
the given numbers of Debian 12 nodes. Controller and hosts share the cores of this machine. The
time to create the containers is not included. CPU times are those of the controller.
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import re
import resource
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

#: The run with which the others are compared.
FULL = "`b2ct deploy --full`, nothing to change"
ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from tests.containers import images  # noqa: E402
from tests.containers.places import SCENARIOS  # noqa: E402
from tests.containers.runner import environment_of, images_of  # noqa: E402
from tests.containers.session import Session, admin_public_key  # noqa: E402
from tests.opennebula import which  # noqa: E402

#: A short run varies much, so the table has the median of this many.
_CHANGES = 5
#: Scenarios start a program for each address of their packages. Real sites have plain values.
_LOOKUP = re.compile(r"\{\{ lookup\([^)]*tests\.opennebula\.which (\w+)'\) \}\}")
_SITE = """\
plugin: b2ct.cloud.site
site:
  name: bench
  domain: bench.example.org
  admins: [{{name: ada, ssh_keys: [{key}]}}]
  dns: {{servers: [10.89.0.1]}}
  time_servers: [10.89.0.5]
networks:
  service: {{purpose: service, ipv4: {{subnet: 10.89.0.0/24, gateway: 10.89.0.1}}}}
install: {{release: debian-12}}
hardware:
  machine:
    nics: [eth0]
    attach: {{service: {{device: eth0}}}}
    disk: {{rule: {{type: ssd, min_size: 50GB, max_size: 200GB}}}}
    volumes: {{root: {{size: 20GiB, mount: /}}}}
nodes:
  control1: {{roles: [control], hardware: machine, addresses: {{service: 10.89.0.11}}}}
"""
_NODE = (
    "  node{n}: {{roles: [hypervisor], hardware: machine, addresses: {{service: 10.89.0.{at}}}}}\n"
)
#: The first two are in the vault of a real site. In a container, only its own network can be set.
_VARIABLES = """\
vault_opennebula_db_password: correct-horse-battery
vault_oneadmin_password: not-a-real-password
base_sysctl: {net.ipv4.tcp_syncookies: 1}
precheck_virtualization: false
test_options: [--security-opt=unmask=/proc/sys]
"""


@dataclass(frozen=True)
class Measured:
    """The times of one command, and the number of its tasks or checks."""

    what: str
    wall_s: float
    cpu_s: float
    tasks: int
    changed: int


class Hosts:
    """A site of containers, on which commands are measured."""

    def __init__(self, session: Session, inventory: Path, environment: dict[str, str]) -> None:
        self.session, self.inventory, self.environment = session, inventory, environment

    def playbook(self, file: Path) -> None:
        """Run a playbook of a scenario without measuring it."""
        argv = ["ansible-playbook", "--inventory", str(self.inventory), str(file)]
        self._run(argv, good=(0,))

    def deploy(self, what: str, *words: str) -> Measured:
        """Measure `b2ct deploy`, and count the tasks that ran on all hosts."""
        text, wall, cpu = self._run(["b2ct", "deploy", self._site, "--json", *words], good=(0,))
        rows = [json.loads(line) for line in text.splitlines()]
        ran = [row["status"] for row in rows if row.get("status") in {"ok", "changed"}]
        return Measured(what, wall, cpu, len(ran), ran.count("changed"))

    def plan(self, what: str) -> Measured:
        """Measure `b2ct plan` when there is nothing to change."""
        _, wall, cpu = self._run(["b2ct", "plan", self._site, "--exit-code"], good=(0,))
        return Measured(what, wall, cpu, 0, 0)

    def edit(self, old: str, new: str) -> None:
        """Change site.yml."""
        text = Path(self._site).read_text()
        assert old in text
        Path(self._site).write_text(text.replace(old, new))

    def verify(self, what: str, *areas: str) -> Measured:
        """Measure `b2ct verify`, and count its checks."""
        options = [word for area in areas for word in ("--only", area)]
        text, wall, cpu = self._run(["b2ct", "verify", self._site, "--json", *options], good=(0, 1))
        found = json.loads(text)
        checks = [one for host in found["hosts"] for one in host["checks"] if "same_as" not in one]
        for check in checks:
            if check["outcome"] == "failed":
                raise SystemExit(f"{what} found a fault: {check['title']}: {check['detail']}")
        return Measured(what, wall, cpu, len(checks), 0)

    @property
    def _site(self) -> str:
        return str(self.inventory / "site.yml")

    def _run(self, argv: Sequence[str], *, good: Sequence[int]) -> tuple[str, float, float]:
        before, begun = _cpu(), time.monotonic()
        done = self.session.run(argv, extra=self.environment, stdout=subprocess.PIPE,
                                stderr=subprocess.PIPE, stdin=subprocess.DEVNULL)  # fmt: skip
        wall, cpu = time.monotonic() - begun, _cpu() - before
        if done.returncode not in good:
            raise SystemExit(f"{' '.join(argv)} ended with {done.returncode}:\n"
                             f"{done.stdout[-3000:]}{done.stderr[-3000:]}")  # fmt: skip
        return done.stdout, wall, cpu


def _cpu() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


@contextmanager
def hosts(
    name: str, releases: Sequence[str], inventory: Path | None, nodes: int
) -> Iterator[Hosts]:
    """Start the containers of an inventory, or of a site with a number of nodes."""
    images.ensure(releases)
    session = Session(f"bench-{name}-{os.getpid()}")
    try:
        session.start()
        environment = {
            **environment_of(releases, session),
            "ANSIBLE_CONFIG": str(SCENARIOS / "ansible.cfg"),
            "MOLECULE_PROJECT_DIRECTORY": str(ROOT),
            "XDG_STATE_HOME": str(session.folder / "state"),
        }
        if inventory is not None:
            inventory = shutil.copytree(inventory, session.folder / "inventory")
            for file in inventory.glob("host_vars/*.yml"):
                text = _LOOKUP.sub(lambda found: which.answer(found[1]).strip(), file.read_text())
                file.write_text(text)
        made = Hosts(session, inventory or _inventory(session.folder, nodes), environment)
        made.playbook(SCENARIOS / "shared" / "create.yml")
        yield made
    finally:
        session.stop()


def _inventory(folder: Path, nodes: int) -> Path:
    inventory = folder / "inventory"
    (inventory / "group_vars").mkdir(parents=True)
    text = _SITE.format(key=admin_public_key())
    text += "".join(_NODE.format(n=number, at=20 + number) for number in range(1, nodes))
    (inventory / "site.yml").write_text(text)
    # A time server outside of the site.
    shutil.copy(SCENARIOS / "base" / "inventory" / "outside.yml", inventory)
    (inventory / "group_vars" / "all.yml").write_text(_VARIABLES)
    return inventory


def whole_site() -> list[Measured]:
    """Measure all stages of the scenario `site`."""
    inventory = SCENARIOS / "site" / "inventory"
    with hosts("site", images_of("site"), inventory, 0) as site:
        site.playbook(SCENARIOS / "opennebula" / "prepare.yml")
        runs = [
            site.deploy("`b2ct deploy`, first run"),
            site.deploy(FULL, "--full"),
            site.deploy("`b2ct deploy`, nothing has changed"),
        ]
        changes = []
        for size in range(64, 64 + _CHANGES):
            site.edit(f"memory: {size}MiB", f"memory: {size + 1}MiB")
            changes.append(site.deploy("`b2ct deploy`, one role has changed on one node"))
        changes.sort(key=lambda one: one.wall_s)
        print("one role has changed, in s:", *(f"{one.wall_s:.1f}" for one in changes), end="\n\n")
        return [
            *runs,
            changes[_CHANGES // 2],
            site.plan("`b2ct plan`, nothing has changed"),
            site.verify("`b2ct verify`"),
        ]


def base_only(nodes: int) -> list[Measured]:
    """Measure the stage `base` on a number of nodes."""
    with hosts(f"{nodes}", ["debian12"], None, nodes) as site:
        return [
            site.deploy("first run", "--stage", "base"),
            site.deploy("second run", "--stage", "base"),
            site.verify("verify", "base", "tls", "system"),
        ]


def site_table(measured: Sequence[Measured]) -> str:
    """Return the times of the scenario `site` as a Markdown table."""
    lines = ["| what | wall s | of the full run | controller's CPU s | tasks or checks | changed |",
             "|---|---|---|---|---|---|"]  # fmt: skip
    (full,) = (one.wall_s for one in measured if one.what == FULL)
    for one in measured:
        lines.append(
            f"| {one.what} | {one.wall_s:.0f} | {one.wall_s / full:.2f} | {one.cpu_s:.0f} |"
            f" {one.tasks or ''} |"
            f" {one.changed if 'deploy' in one.what else ''} |"
        )
    return "\n".join(lines)


def hosts_table(measured: dict[int, list[Measured]]) -> str:
    """Return the times for each number of hosts as a Markdown table."""
    lines = ["| hosts | command | wall s | a host more s | controller's CPU s | work |",
             "|---|---|---|---|---|---|"]  # fmt: skip
    least = min(measured)
    for count, runs in measured.items():
        for position, one in enumerate(runs):
            first = measured[least][position]
            added = f"{(one.wall_s - first.wall_s) / (count - least):.1f}" if count > least else ""
            lines.append(
                f"| {count} | {one.what} | {one.wall_s:.1f} | {added} | {one.cpu_s:.1f} |"
                f" {one.tasks} |"
            )
    return "\n".join(lines)


def main() -> None:
    """Measure and print both tables."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--hosts", type=int, nargs="*", default=[1, 4, 16])
    parser.add_argument("--no-site", action="store_true", help="do not measure the scenario site")
    options = parser.parse_args()
    print(f"{os.cpu_count()} cores, {platform.machine()}; load {os.getloadavg()[0]:.1f}\n")
    if not options.no_site:
        print(site_table(whole_site()), flush=True)
        print()
    if options.hosts:
        print(hosts_table({count: base_only(count) for count in sorted(options.hosts)}))
    print(f"\nload at the end: {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
