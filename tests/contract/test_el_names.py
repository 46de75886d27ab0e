"""Every EL package, unit and SELinux name that b2ct uses is in b2ct/check/data/el.txt."""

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
#: Roles that never run on EL nodes: `b2ct check` rejects Heartbeat and the Slurm controller there.
DEBIAN_ROLES = {"batch", "grid", "heartbeat", "pair_heartbeat", "workers_vpn"}
#: Units that only Debian has, or that only Debian's roles use.
DEBIAN_UNITS = {
    "chrony", "garb", "heartbeat", "munge", "nfs-server", "open-iscsi", "slurmctld", "slurmdbd",
    "arc-arex", "arc-arex-ws", "ssh",
    "systemd-networkd",
}  # fmt: skip
#: Extra packages requested by the site from which the golden kickstarts are rendered.
SITE_PACKAGES = {"tcpdump"}
#: Matches the names of variables that hold package names.
PACKAGE_VARIABLE = re.compile(r"(packages|tools|ping)$")
#: Third-party repositories by role. Either the role writes the repository file, or the site lists
#: the repository in install.repositories.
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
#: EL repository names by ID. The ID is in lower case, without the hyphen that some rebuilds use.
REPOSITORY_NAMES = {"highavailability": "HighAvailability", "resilientstorage": "ResilientStorage"}
#: Packages that some release lacks, each with the `b2ct check` rule that reports this.
RULE_BY_MISSING_PACKAGE = {
    "dlm": san.check_driver,
    "gfs2-utils": san.check_driver,
    "wireguard-tools": vpn.check_vpn_nodes,
    "opennebula-sunstone": sources.check_packages_published,
    "/usr/bin/alertmanager": monitoring.check_el_packages,
    "/usr/bin/amtool": monitoring.check_el_packages,
    "/usr/bin/prometheus": monitoring.check_el_packages,
    "/usr/bin/promtool": monitoring.check_el_packages,
}


def role_variables(role: str, major: int) -> dict[str, Any]:
    """Return a role's vars on an EL release, merged in the order that its tasks load them."""
    folder = ROOT / "roles" / role / "vars"
    release_file = folder / f"RedHat_{major}.yml"
    merged: dict[str, Any] = {}
    for file in (
        folder / "main.yml",
        release_file if release_file.exists() else folder / "RedHat.yml",
    ):
        if file.exists():
            merged |= yaml.safe_load(file.read_text()) or {}
    return merged


def package_names(value: Any, major: int, *, in_package_list: bool = False) -> Iterator[str]:
    """Yield the names of packages in a role's variables, for the EL release ``major``.

    They are the values below a key that matches ``PACKAGE_VARIABLE``. Keys of other releases, such
    as "Debian 13", are skipped. From a Jinja expression, the quoted strings are taken.
    """
    if isinstance(value, Mapping):
        for key, child in value.items():
            release_key = re.fullmatch(r"(RedHat|Debian) (\d+)", str(key))
            if not release_key or release_key.groups() == ("RedHat", str(major)):
                holds_packages = in_package_list or bool(PACKAGE_VARIABLE.search(str(key)))
                yield from package_names(child, major, in_package_list=holds_packages)
    elif isinstance(value, list):
        for child in value:
            yield from package_names(child, major, in_package_list=in_package_list)
    elif in_package_list and "{{" in str(value):
        yield from re.findall(r"'([a-z][\w.+-]+)'", value)
    elif in_package_list:
        yield str(value)


def role_tasks(role: str) -> Iterator[dict[str, Any]]:
    """Yield every task of a role, those in blocks too."""

    def flatten(items: list[dict[str, Any]]) -> Iterator[dict[str, Any]]:
        for task in items:
            yield task
            yield from flatten(task.get("block", []))

    for file in sorted((ROOT / "roles" / role / "tasks").rglob("*.yml")):
        yield from flatten(yaml.safe_load(file.read_text()) or [])


def installed_packages(role: str, major: int) -> set[str]:
    """Return the packages that a role may install on an EL release.

    Fail if a task installs from a variable that ``package_names`` would not find.
    """
    if role == "fence":
        return fence_packages(major)
    packages = set(package_names(role_variables(role, major), major))
    for task in role_tasks(role):
        name = (task.get("b2ct.cloud.package") or task.get("ansible.builtin.dnf") or {}).get("name")
        if isinstance(name, list):
            packages.update(name)
        elif "{{" not in (name or "{{"):
            packages.add(name)
        elif name not in (None, "{{ base_packages }}", "{{ jail_packages }}"):  # chosen by the site
            assert re.search(
                r"\b__\w*(packages|tools|ping|packages_to_install)\b|__squid_chosen.packages", name
            ), f"{role} installs {name}, and nobody collects that"
    return packages


def fence_packages(major: int) -> set[str]:
    """Return the packages that the ``fence`` role installs for all power fencing agents."""
    fence_vars = role_variables("fence", major) | {
        "__fence_missing": sorted(FENCE_AGENTS - AGENTS_WITHOUT_POWER_OFF.keys())
    }
    return set(evaluate("{{ __fence_packages }}", fence_vars))


ROLES = sorted(path.name for path in (ROOT / "roles").iterdir() if path.name not in DEBIAN_ROLES)


@pytest.mark.parametrize("major", EL_MAJORS)
def test_role_packages_exist_in_an_enabled_el_repository(major: int) -> None:
    """Look up each role's packages in el.txt, the table of what each EL release provides.

    A release may lack a package only if a rule of `b2ct check` reports that.
    """
    problems = []
    for role in ROLES:
        repository_ids = role_variables(role, major).get(f"__{role}_repositories", [])
        enabled = {REPOSITORY_NAMES.get(name.replace("-", "")) for name in repository_ids}
        enabled |= OWN_REPOSITORIES.get(role, set()) | {"BaseOS", "AppStream", "extras"}
        for package in sorted(installed_packages(role, major)):
            if package not in el_facts("package"):
                problems.append(f"{role}: nobody knows whether EL {major} has {package}")
                continue
            repo = package_repository(package, major)
            if repo is None and package not in RULE_BY_MISSING_PACKAGE:
                problems.append(
                    f"{role}: EL {major} lacks {package}, and `b2ct check` says nothing"
                )
            elif repo is not None and repo not in enabled:
                problems.append(
                    f"{role}: {package} is in {repo}, which is not enabled on EL {major}"
                )
    assert problems == []


def test_rules_that_report_missing_packages_are_registered() -> None:
    assert set(RULE_BY_MISSING_PACKAGE.values()) <= set(RULES)


@pytest.mark.parametrize("major", EL_MAJORS)
def test_kickstart_packages_units_and_firewall_services_exist_on_el(major: int) -> None:
    """``el_facts`` reads el.txt, the table of the names that each EL release provides."""
    texts = {kind: rendered_kickstart(f"almalinux-{major}", kind).text for kind in (*Kind, None)}
    for file in ROOT.glob(f"tests/golden/kickstart-worker/*-{major}-*.ks"):
        texts["worker"] = file.read_text()
    for kind, text in texts.items():
        section = re.search(r"^%packages.*?\n(.*?)^%end", text, re.M | re.S)[1]
        # A site-wide kickstart only includes packages that %pre picks from those of the other
        # kickstarts.
        names = {name.replace("@^", "@") for name in re.findall(r"^[@\w]\S*", section, re.M)}
        unavailable = [
            name
            for name in names - SITE_PACKAGES
            if name not in el_facts("package")
            or package_repository(name, major) not in {"BaseOS", "AppStream"}
        ]
        assert unavailable == [], kind
        (units,) = re.findall(r"^services --enabled=(\S+)", text, re.M)
        assert set(units.split(",")) <= set(el_facts("unit"))
        services = re.findall(r"service=(\S+)", re.search(r"^firewall .*", text, re.M)[0])
        assert set(services) <= set(el_facts("firewall"))


def test_systemd_units_in_checks_and_roles_exist_on_el() -> None:
    """Each unit is listed in el.txt, the table of EL's names, and so is its package.

    Units that b2ct installs itself, and those used only on Debian, are exempt.
    """
    used_units: set[str] = set()
    for file in (ROOT / "b2ct/verify/checks").glob("test_*.py"):
        text = file.read_text()
        units = re.search(r"^UNITS = (\(.*?\))$", text, re.M | re.S)
        used_units |= set(ast.literal_eval(units[1])) if units else set()
        used_units |= set(re.findall(r'\.service\("([^"{]+)"\)', text))
    for role in ROLES:
        for major in EL_MAJORS:
            text = str(role_variables(role, major))
            used_units |= set(re.findall(r"[\w@-]+\.(?:service|socket|timer)\b", text))
        for task in role_tasks(role):
            service = task.get("b2ct.cloud.systemd_service")
            service = service or task.get("ansible.builtin.systemd_service", {})
            name = service.get("name") or "{{"
            used_units |= set() if "{{" in name else {name}
    b2ct_units = {
        file.name.partition(".")[0]
        for file in (ROOT / "roles").glob("*/templates/etc/systemd/system/*.j2")
    }
    distro_units = (
        {re.sub(r"\.(service|socket|timer)$", "", name) for name in used_units}
        - b2ct_units
        - DEBIAN_UNITS
    )
    units = el_facts("unit")
    assert {name for name in distro_units if not name.startswith("b2ct-")} - set(units) == set()
    assert {package for (package,) in units.values()} <= set(el_facts("package"))


def test_roles_use_expected_selinux_options_booleans_and_types() -> None:
    """The roles use exactly the SELinux booleans and types that el.txt lists for EL.

    The first assertion pins each task of the ``selinux`` module as "ROLE OPTION...", so that a new
    use is noticed.
    """
    selinux_tasks = {
        f"{role} {' '.join(task['b2ct.cloud.selinux'])}": task["b2ct.cloud.selinux"]
        for role in ROLES
        for task in role_tasks(role)
        if "b2ct.cloud.selinux" in task
    }
    assert set(selinux_tasks) == {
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
    booleans = set(
        re.findall(
            r"'(\w+)'", " ".join(str(options.get("booleans")) for options in selinux_tasks.values())
        )
    )
    texts = [
        str(options.get(kind, ""))
        for options in selinux_tasks.values()
        for kind in ("ports", "folders")
    ]
    texts += [
        re.sub(r"(?m)^;.*", "", file.read_text()) for file in (ROOT / "roles").glob("*/files/*.cil")
    ]
    types = {name for text in texts for name in re.findall(r"\b(?!b2ct_)\w+_t\b", text)}
    assert (booleans, types) == (set(el_facts("boolean")), set(el_facts("type")))


def test_each_package_fact_cites_a_listed_source() -> None:
    """In el.txt, a package's row has one repository per EL release, then one source for each.

    Every listed source is cited by some package, except ``policy``.
    """
    rows = el_facts("package").values()
    assert {len(row) for row in rows} == {2 * len(EL_MAJORS)}
    cited_sources = {source for row in rows for source in row[len(EL_MAJORS) :]}
    assert cited_sources | {"policy"} == set(el_facts("source"))
