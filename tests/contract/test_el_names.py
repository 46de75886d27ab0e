"""Every name of Enterprise Linux that the project uses is in b2ct/check/data/el.txt."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
import yaml

from b2ct.check.clusters import san
from b2ct.check.el import EL_MAJORS, el_facts, package_repository
from b2ct.check.networks import vpn
from b2ct.check.nodes import sources
from b2ct.check.rules import RULES
from b2ct.check.services import monitoring
from b2ct.model import AGENTS_WITHOUT_POWER_OFF, FENCE_AGENTS, Kind
from tests.support.ansible.templates import evaluate
from tests.support.installers.cases import rendered_kickstart

ROOT = Path(__file__).parents[2]
#: Roles that nodes of EL never have: `b2ct check` refuses Heartbeat and Slurm's controller there.
DEBIAN_ROLES = {"batch", "grid", "heartbeat", "pair_heartbeat", "workers_vpn"}
#: Units that only Debian has, or that only Debian's roles use.
DEBIAN_UNITS = {
    "chrony", "garb", "heartbeat", "munge", "nfs-server", "open-iscsi", "slurmctld", "slurmdbd",
    "arc-arex", "arc-arex-ws", "ssh",
    "systemd-networkd",
}  # fmt: skip
#: What the site of the golden kickstarts asks for itself.
SITE_PACKAGES = {"tcpdump"}
#: Variables that hold names of packages.
HOLDS_PACKAGES = re.compile(r"(packages|tools|ping)$")
#: Repositories besides the distribution's own: the role writes the repository's file, or the site
#: names it in install.repositories.
OWN_REPOSITORIES = {
    "ceph_client": {"Ceph"},
    "cvmfs_client": {"CernVM"},
    "drbd": {"ELRepo"},
    "ec2": {"EPEL"},  # OpenNebula needs it
    "monitoring": {"EPEL"},
    "opennebula_frontend": {"OpenNebula"},
    "opennebula_node": {"OpenNebula"},
    "squid": {"Frontier"},
}
#: How EL's repositories are called, in small letters and without the hyphen of some rebuilds.
IDS = {"highavailability": "HighAvailability", "resilientstorage": "ResilientStorage"}
#: What a release lacks, and the rule of `b2ct check` that tells of it.
TOLD = {
    "dlm": san.check_driver,
    "gfs2-utils": san.check_driver,
    "wireguard-tools": vpn.check_vpn_nodes,
    "opennebula-sunstone": sources.check_packages_published,
    "/usr/bin/alertmanager": monitoring.check_el_packages,
    "/usr/bin/amtool": monitoring.check_el_packages,
    "/usr/bin/prometheus": monitoring.check_el_packages,
    "/usr/bin/promtool": monitoring.check_el_packages,
}


def variables(role: str, major: int) -> dict[str, Any]:
    """Return what a role's vars say on a release, as its tasks load them."""
    folder = ROOT / "roles" / role / "vars"
    own = folder / f"RedHat_{major}.yml"
    found: dict[str, Any] = {}
    for file in (folder / "main.yml", own if own.exists() else folder / "RedHat.yml"):
        if file.exists():
            found |= yaml.safe_load(file.read_text()) or {}
    return found


def named(value: Any, major: int, *, packages: bool = False) -> Iterator[str]:
    """Yield the names of packages in a role's variables."""
    if isinstance(value, Mapping):
        for key, inner in value.items():
            other = re.fullmatch(r"(RedHat|Debian) (\d+)", str(key))
            if not other or other.groups() == ("RedHat", str(major)):
                holds = packages or bool(HOLDS_PACKAGES.search(str(key)))
                yield from named(inner, major, packages=holds)
    elif isinstance(value, list):
        for inner in value:
            yield from named(inner, major, packages=packages)
    elif packages and "{{" in str(value):
        yield from re.findall(r"'([a-z][\w.+-]+)'", value)
    elif packages:
        yield str(value)


def tasks(role: str) -> Iterator[dict[str, Any]]:
    """Yield every task of a role, those in blocks too."""

    def inside(items: list[dict[str, Any]]) -> Iterator[dict[str, Any]]:
        for task in items:
            yield task
            yield from inside(task.get("block", []))

    for file in sorted((ROOT / "roles" / role / "tasks").rglob("*.yml")):
        yield from inside(yaml.safe_load(file.read_text()) or [])


def installed(role: str, major: int) -> set[str]:
    """Return the packages that a role may install on a release."""
    if role == "fence":
        return fence_packages(major)
    found = set(named(variables(role, major), major))
    for task in tasks(role):
        name = (task.get("b2ct.cloud.package") or task.get("ansible.builtin.dnf") or {}).get("name")
        if isinstance(name, list):
            found.update(name)
        elif "{{" not in (name or "{{"):
            found.add(name)
        elif name not in (None, "{{ base_packages }}", "{{ jail_packages }}"):  # the site's own
            assert re.search(
                r"\b__\w*(packages|tools|ping|packages_to_install)\b|__squid_chosen.packages", name
            ), f"{role} installs {name}, and nobody collects that"
    return found


def fence_packages(major: int) -> set[str]:
    """Return the packages that the role ``fence`` installs for all agents that switch machines."""
    given = variables("fence", major) | {
        "__fence_missing": sorted(FENCE_AGENTS - AGENTS_WITHOUT_POWER_OFF.keys())
    }
    return set(evaluate("{{ __fence_packages }}", given))


ROLES = sorted(path.name for path in (ROOT / "roles").iterdir() if path.name not in DEBIAN_ROLES)


@pytest.mark.parametrize("major", EL_MAJORS)
def test_packages_of_the_roles_are_known(major: int) -> None:
    wrong = []
    for role in ROLES:
        given = variables(role, major).get(f"__{role}_repositories", [])
        enabled = {IDS.get(name.replace("-", "")) for name in given}
        # The disks of a SAN are those of a cluster, whose role has enabled its repositories.
        enabled |= {"ResilientStorage"} if role == "san" else set()
        enabled |= OWN_REPOSITORIES.get(role, set()) | {"BaseOS", "AppStream", "extras"}
        for package in sorted(installed(role, major)):
            if package not in el_facts("package"):
                wrong.append(f"{role}: nobody knows whether EL {major} has {package}")
                continue
            found = package_repository(package, major)
            if found is None and package not in TOLD:
                wrong.append(f"{role}: EL {major} lacks {package}, and `b2ct check` says nothing")
            elif found is not None and found not in enabled:
                wrong.append(f"{role}: {package} is in {found}, which is not enabled on EL {major}")
    assert wrong == []


def test_what_a_release_lacks_is_told_by_a_rule_that_runs() -> None:
    assert set(TOLD.values()) <= set(RULES)


@pytest.mark.parametrize("major", EL_MAJORS)
def test_names_of_the_kickstarts_are_known(major: int) -> None:
    texts = {kind: rendered_kickstart(f"almalinux-{major}", kind).text for kind in (*Kind, None)}
    for file in ROOT.glob(f"tests/golden/kickstart-worker/*-{major}-*.ks"):
        texts["worker"] = file.read_text()
    for kind, text in texts.items():
        section = re.search(r"^%packages.*?\n(.*?)^%end", text, re.M | re.S)[1]
        # The kickstart of a whole site includes what %pre chooses from the others' names.
        names = {name.replace("@^", "@") for name in re.findall(r"^[@\w]\S*", section, re.M)}
        wrong = [
            name
            for name in names - SITE_PACKAGES
            if name not in el_facts("package")
            or package_repository(name, major) not in {"BaseOS", "AppStream"}
        ]
        assert wrong == [], kind
        (units,) = re.findall(r"^services --enabled=(\S+)", text, re.M)
        assert set(units.split(",")) <= set(el_facts("unit"))
        services = re.findall(r"service=(\S+)", re.search(r"^firewall .*", text, re.M)[0])
        assert set(services) <= set(el_facts("firewall"))


def test_units_of_the_checks_and_roles_are_known() -> None:
    found: set[str] = set()
    for file in (ROOT / "b2ct/verify/checks").glob("test_*.py"):
        text = file.read_text()
        units = re.search(r"^UNITS = (\(.*?\))$", text, re.M | re.S)
        found |= set(ast.literal_eval(units[1])) if units else set()
        found |= set(re.findall(r'\.service\("([^"{]+)"\)', text))
    for role in ROLES:
        for major in EL_MAJORS:
            text = str(variables(role, major))
            found |= set(re.findall(r"[\w@-]+\.(?:service|socket|timer)\b", text))
        for task in tasks(role):
            name = (task.get("ansible.builtin.systemd_service") or {}).get("name") or "{{"
            found |= set() if "{{" in name else {name}
    own = {
        file.name.partition(".")[0]
        for file in (ROOT / "roles").glob("*/templates/etc/systemd/system/*.j2")
    }
    plain = {re.sub(r"\.(service|socket|timer)$", "", name) for name in found} - own - DEBIAN_UNITS
    units = el_facts("unit")
    assert {name for name in plain if not name.startswith("b2ct-")} - set(units) == set()
    assert {package for (package,) in units.values()} <= set(el_facts("package"))


def test_roles_ask_selinux_for_what_they_need_and_by_known_names() -> None:
    asked = {
        f"{role} {' '.join(task['b2ct.cloud.selinux'])}": task["b2ct.cloud.selinux"]
        for role in ROLES
        for task in tasks(role)
        if "b2ct.cloud.selinux" in task
    }
    assert set(asked) == {
        "cluster policies",
        "drbd policies",
        "lvs booleans",
        "mariadb policies",
        "marketplace folders",
        "monitoring ports folders",
        "monitoring ports policies paths",
        "opennebula_frontend booleans",
        "opennebula_node booleans folders",
        "pair_pacemaker paths",
        "rocci ports policies",
        "san folders",
    }
    booleans = set(re.findall(r"'(\w+)'", " ".join(str(o.get("booleans")) for o in asked.values())))
    texts = [str(one.get(kind, "")) for one in asked.values() for kind in ("ports", "folders")]
    texts += [
        re.sub(r"(?m)^;.*", "", f.read_text()) for f in (ROOT / "roles").glob("*/files/*.cil")
    ]
    types = {name for text in texts for name in re.findall(r"\b(?!b2ct_)\w+_t\b", text)}
    assert (booleans, types) == (set(el_facts("boolean")), set(el_facts("type")))


def test_each_fact_has_its_source() -> None:
    rows = el_facts("package").values()
    assert {len(row) for row in rows} == {2 * len(EL_MAJORS)}
    used = {source for row in rows for source in row[len(EL_MAJORS) :]}
    assert used | {"policy"} == set(el_facts("source"))
