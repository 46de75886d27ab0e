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
import os
import re
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import yaml

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from b2ct.deploy.playbook import forks_for  # noqa: E402 - needs the path
from benchmarks.container_site import Measurement, Site, started_site  # noqa: E402 - needs the path
from tests.containers import images  # noqa: E402 - needs the path
from tests.containers.places import SCENARIOS  # noqa: E402 - needs the path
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
        *("gpg", "ovmf", "qemu-system-x86", "swtpm-tools", "unattended-upgrades"),
    ),
)
_INSTALLED_HOST_VARS = {
    "test_image": "installed",
    "test_commands": ["rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*"],
}


@contextmanager
def site(hypervisors: int = 2, *, installed: bool = False) -> Iterator[Site]:
    """Start containers for a control node, a cache node and hypervisors, and yield the site.

    The inventory is a copy of the test scenario `site`, and nothing is deployed yet. With
    ``installed``, the hypervisors use an image that already has Debian's packages.
    """
    releases = ["debian12", *["installed"] * installed]
    with started_site(SCENARIOS / "site/inventory", releases) as hosts:
        folder = hosts.file.parent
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
        # Override the scenarios' value.
        hosts.environment["ANSIBLE_FORKS"] = str(forks_for(hypervisors + 1))
        hosts.create("opennebula/prepare.yml")
        yield hosts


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
