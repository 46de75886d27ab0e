"""The molecule scenarios, most of which `make test` does not run, and which roles they run."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

from b2ct.compat.old_names import Kind, plain_aliases
from tests.containers import el, runner, verify
from tests.containers.places import ROOT, SCENARIOS
from tests.containers.session import admin_public_key
from tests.support.project.scenarios import ENABLING_VARIABLES, active_roles, inventory_of

#: The roles that need a kernel of their own: the lab's test of each, with its site and playbook.
IN_THE_LAB = {
    "drbd": ("test_ha", "ha2", "ha"),
    "pair_heartbeat": ("test_ha", "ha2", "ha"),
    "pair_pacemaker": ("test_ha", "ha2p", "ha"),
    "san": ("test_san", "san3", "storage"),
    "nfs_client": ("test_nfs", "nfs2", "storage"),
    "lvs": ("test_lvs", "lvs4", "lvs"),
}


def with_included(roles: set[str]) -> set[str]:
    tasks = [file.read_text() for role in roles for file in ROOT.glob(f"roles/{role}/tasks/*.yml")]
    more = set(re.findall(r"\bname: b2ct\.cloud\.(\w+)$", "\n".join(tasks), re.M)) - roles
    return with_included(roles | more) if more else roles


def test_every_role_runs_in_a_scenario_but_for_those_of_the_lab() -> None:
    folders = [SCENARIOS / name for name in runner.scenarios() if name not in runner.REAL_SCENARIOS]
    at_work = [active_roles(folder / "converge.yml", folder / "inventory") for folder in folders]
    roles = {path.name for path in (ROOT / "roles").iterdir()} - set(plain_aliases(Kind.ROLE))
    assert roles - with_included(set().union(*at_work)) == set(IN_THE_LAB)


def test_a_role_without_hosts_or_switched_off_does_not_count() -> None:
    roles = active_roles(SCENARIOS / "site/converge.yml", SCENARIOS / "site/inventory")
    assert "opennebula_frontend" in roles
    assert not roles & {"drbd", "rocci"}


def test_every_switch_of_a_role_is_known() -> None:
    for file in ROOT.glob("roles/*/defaults/main.yml"):
        role = file.parents[1].name
        defaults = yaml.safe_load(file.read_text()) or {}
        if isinstance(defaults.get(f"{role}_enabled"), bool):
            assert ENABLING_VARIABLES[role] == f"{role}_enabled"
        assert role not in ENABLING_VARIABLES or ENABLING_VARIABLES[role] in defaults


@pytest.mark.parametrize("role", IN_THE_LAB)
def test_the_lab_runs_the_other_roles(role: str) -> None:
    test, site, playbook = IN_THE_LAB[role]
    lab = ROOT / "tests/lab"
    assert role in active_roles(ROOT / f"playbooks/{playbook}.yml", lab / "sites" / site)
    text = (lab / f"{test}.py").read_text()
    assert f'"{site}"' in text and ".play(" in text
    helpers = re.findall(r"^from tests\.lab\.(\w+) import", text, re.M)
    text += "".join((lab / f"{name}.py").read_text() for name in helpers)
    assert f'"playbooks" / "{playbook}.yml"' in text


def test_the_docs_name_the_roles_of_the_lab() -> None:
    page = ROOT / "docs/developers/working-on-b2ct.md"
    (names,) = re.findall(r"The roles (.*?) run only", page.read_text())
    assert set(re.findall(r"`(\w+)`", names)) == set(IN_THE_LAB)


@pytest.mark.parametrize("scenario", runner.scenarios())
def test_a_scenario_can_start_and_checks_something(scenario: str) -> None:
    folder = SCENARIOS / scenario
    inventory_of(folder / "inventory")
    assert runner.images_of(scenario)
    assert admin_public_key().rpartition(" ")[0] in (folder / "inventory/site.yml").read_text()
    checks = [verify.CHECKS_FOLDER / f"test_{role}.py" for role in verify.roles(folder)]
    assert any(file.exists() for file in (*checks, *folder.glob("tests/test_*.py")))


def test_the_packages_of_the_el_like_image_can_be_built() -> None:
    packages = el.recipes()
    carried = [debian for package in packages.values() for debian in package.from_]
    assert sorted(carried) == sorted(set(carried)), "a Debian package is carried twice"
    for package in packages.values():
        assert set(package.requires) <= set(packages), f"{package.name} requires what is not there"


def test_skipped_tests_do_not_make_a_scenario_pass(tmp_path: Path) -> None:
    report = tmp_path / "verify-own.xml"
    report.write_text('<testsuite><testcase name="a"><skipped/></testcase></testsuite>')
    assert runner._count_tests(report) == 0
