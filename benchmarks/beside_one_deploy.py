"""Deploy the same site with b2ct and with OpenNebula's one-deploy, and compare their times.

    B2CT_BENCH_ONE_DEPLOY=CHECKOUT B2CT_BENCH_ONE_DEPLOY_VENV=FOLDER \\
        .venv/bin/python benchmarks/beside_one_deploy.py [--against COMMIT]

The first variable names a checkout of one-deploy, and the second a virtual environment with the
Ansible, collections and libraries that it requires. tests/opennebula/README.md explains how to
supply OpenNebula's real packages.

Each tool gets fresh Debian 13 containers: a front-end with MariaDB, and two hypervisors with local
datastores. Both use pipelining, and one-deploy its own ansible.cfg. The containers share the local
CPU cores with the controller, so nothing else should run. Their creation is not timed.
"""

from __future__ import annotations

import argparse
import os
import re
import statistics
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import yaml

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from b2ct.deploy.mitogen import mitogen_environment  # noqa: E402 - needs the path
from benchmarks.container_site import Measurement, Site, started_site  # noqa: E402 - needs the path
from tests.containers.places import SCENARIOS  # noqa: E402 - needs the path
from tests.containers.session import ADMIN  # noqa: E402 - needs the path
from tests.opennebula import which  # noqa: E402 - needs the path

PEER_FIRST = "one-deploy, first run, until both hosts are monitored"
PEER_SECOND = "one-deploy, second run"
PASSWORD = "Tr0mbone-Quarry-71-Velvet"
REPEATS = 3
#: A shell command that ends when OpenNebula monitors both hosts.
AWAIT_HOSTS = (
    "timeout 300 podman exec --user oneadmin control1 sh -c"
    ' \'until [ "$(onehost list --xml | grep -o "<STATE>2<" | wc -l)" = 2 ]; do sleep 0.2; done\''
)
#: The settings that docs/guides/use-plain-ansible.md gives for Mitogen.
WITH_MITOGEN = mitogen_environment() | {
    "ANSIBLE_CALLBACKS_ENABLED": "b2ct.cloud.preload",
    "ANSIBLE_INJECT_FACT_VARS": "false",
}


@dataclass(frozen=True)
class Run:
    """A run of b2ct, and the largest acceptable ratio of its time to that of ``baseline``."""

    title: str
    baseline: str
    target: float


FIRST = Run("first `b2ct deploy`, until both hosts are monitored", PEER_FIRST, 0.75)
UNCHANGED = Run("unchanged site", PEER_SECOND, 0.1)
USER_ADDED = Run("one user added", PEER_SECOND, 0.18)
FULL = Run("`b2ct deploy --full`", PEER_SECOND, 0.6)
PLAIN = Run("plain `ansible-playbook`, unchanged site", PEER_SECOND, 1.5)
MITOGEN = Run("the same with Mitogen", PEER_SECOND, 0.8)


@contextmanager
def fresh_site() -> Iterator[Site]:
    """Yield the containers of the scenario first_cloud, with a site that bridges its VMs."""
    with started_site(SCENARIOS / "first_cloud/inventory", ["debian13"]) as site:
        site.create("first_cloud/prepare.yml")
        settings = yaml.safe_load(site.file.read_text())
        vm_range = {"first": "10.89.0.200", "last": "10.89.0.249"}
        settings["networks"]["service"]["ipv4"]["vm_ranges"] = [vm_range]
        settings["hardware"]["machine"]["attach"]["service"]["bridge"] = "br0"
        settings["opennebula"] |= {
            "repository": which.repository_setting("address"),
            "gpg_key": which.repository_setting("key"),
            "gpg_fingerprint": which.fingerprint(),
        }
        site.file.write_text(yaml.safe_dump(settings, sort_keys=False))
        secrets = {
            "vault_oneadmin_password": PASSWORD,
            "vault_opennebula_db_password": PASSWORD,
            "vault_opennebula_user_passwords": {"user0": PASSWORD},
        }
        (site.file.parent / "group_vars/all.yml").write_text(yaml.safe_dump(secrets))
        yield site


def _median(measurements: list[Measurement]) -> Measurement:
    wall_s = statistics.median_low(measurement.wall_s for measurement in measurements)
    return next(measurement for measurement in measurements if measurement.wall_s == wall_s)


def _one_deploy_inventory() -> dict[str, object]:
    """Return the same site in one-deploy's terms. It is not asked to build the bridge."""
    network = {
        "VN_MAD": "bridge",
        "BRIDGE": "br0",
        "AR": {"TYPE": "IP4", "IP": "10.89.0.200", "SIZE": 50},
    }
    variables = {
        "ansible_user": ADMIN,
        "one_version": "7.4",
        "one_pass": PASSWORD,
        "db_password": PASSWORD,
        "features": {"form": False},
        "ds": {"mode": "ssh"},
        "vn": {"service": {"managed": True, "template": network}},
        "opennebula_repo_url": {"Debian": f"{which.repository_setting('address')}/7.4/Debian/13"},
        "opennebula_repo_key_url": {"Debian": which.repository_setting("key")},
    }
    hypervisors = {"node1": {"ansible_host": "10.89.0.21"}, "node2": {"ansible_host": "10.89.0.22"}}
    return {
        "all": {"vars": variables},
        "frontend": {"hosts": {"control1": {"ansible_host": "10.89.0.11"}}},
        "node": {"hosts": hypervisors},
    }


def measure_one_deploy(checkout: Path, venv: Path) -> dict[str, Measurement]:
    """Measure one-deploy's first run, and the median of its later ones."""
    with fresh_site() as site:
        inventory = site.session.folder / "one-deploy.yml"
        inventory.write_text(yaml.safe_dump(_one_deploy_inventory()))
        peer = replace(site, environment={"ANSIBLE_CONFIG": str(checkout / "ansible.cfg")})
        argv = (venv / "bin/ansible-playbook", "--inventory", inventory, "opennebula.deploy.main")
        first, _ = peer.measure_program("sh", "-ec", f'"$@"; {AWAIT_HOSTS}', "sh", *argv)
        later = [peer.measure_program(*argv)[0] for _ in range(REPEATS)]
        return {PEER_FIRST: first, PEER_SECOND: _median(later)}


def measure_playbook(site: Site, settings: Mapping[str, str]) -> Measurement:
    """Measure plain ansible-playbook with these variables, on a site that must not change."""
    configured = replace(site, environment=site.environment | settings)
    argv = ("ansible-playbook", "--inventory", site.file, "b2ct.cloud.site")
    measurement, output = configured.measure_program(*argv)
    if re.search(r"changed=[1-9]", output):
        raise SystemExit(f"the playbook has changed a deployed site:\n{output}")
    return measurement


def measure_b2ct(commit: str | None) -> dict[Run, Measurement]:
    """Measure each run with this checkout, or with an earlier commit."""
    with fresh_site() as containers:
        site = containers.at(commit) if commit else containers
        results = {FIRST: site.measure("deploy", changes=True)}
        site.run("sh", "-c", AWAIT_HOSTS)
        results[UNCHANGED] = _median([site.measure("deploy") for _ in range(REPEATS)])
        text = site.file.read_text()
        site.file.write_text(text.replace("\nopennebula:", "\nopennebula:\n  users: {user0: {}}"))
        results[USER_ADDED] = site.measure("deploy", changes=True)
        results[FULL] = site.measure("deploy", "--full")
        results[PLAIN] = measure_playbook(site, {})
        results[MITOGEN] = measure_playbook(site, WITH_MITOGEN)
        return results


def _cells(title: str, measurement: Measurement) -> str:
    seconds = (measurement.wall_s, measurement.controller_s, measurement.hosts_s)
    return " | ".join([title, *(f"{value:.1f}" for value in seconds)])


def print_table(peer: Mapping[str, Measurement], results: Mapping[Run, Measurement]) -> None:
    """Print the times of both tools, and the ratios of their wall times."""
    print("| run | wall s | controller, CPU s | hosts, CPU s | of one-deploy's | target |")
    print("|---|---|---|---|---|---|")
    for title, measurement in peer.items():
        print(f"| {_cells(title, measurement)} | | |")
    for run, measurement in results.items():
        ratio = measurement.wall_s / peer[run.baseline].wall_s
        print(f"| {_cells(run.title, measurement)} | {ratio:.2f} | {run.target} |", flush=True)


def main() -> None:
    """Measure both tools, and print the table."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--against", metavar="COMMIT", help="also measure b2ct at this commit")
    options = parser.parse_args()
    checkout = os.environ.get("B2CT_BENCH_ONE_DEPLOY")
    venv = os.environ.get("B2CT_BENCH_ONE_DEPLOY_VENV")
    if not (checkout and venv and which.is_real()):
        parser.error(
            f"set B2CT_BENCH_ONE_DEPLOY, B2CT_BENCH_ONE_DEPLOY_VENV and {which.REPO_ENV_VAR}"
        )
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # an installed b2ct is compiled
    print(f"{os.cpu_count()} cores; load {os.getloadavg()[0]:.1f}\n{which.report_header()}\n")
    peer = measure_one_deploy(Path(checkout).resolve(), Path(venv).resolve())
    print_table(peer, measure_b2ct(None))
    if options.against:
        print(f"\nAt {options.against}:\n")
        print_table(peer, measure_b2ct(options.against))


if __name__ == "__main__":
    main()
