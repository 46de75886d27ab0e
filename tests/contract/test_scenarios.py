"""Static checks of the Molecule scenarios and their role coverage; `make test` runs few of them."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

from tests.containers import el, runner, verify
from tests.containers.places import ROOT, SCENARIOS
from tests.containers.session import admin_public_key
from tests.support.project.scenarios import ENABLING_VARIABLES, active_roles, inventory_of

#: Roles that cannot run in a container, as they need their own kernel. Each has its lab test, site
#: and playbook.
LAB_ONLY_ROLES = {
    "drbd": ("test_ha", "ha2", "ha"),
    "pair_heartbeat": ("test_ha", "ha2", "ha"),
    "pair_pacemaker": ("test_ha", "ha2p", "ha"),
    "san": ("test_san", "san3", "storage"),
    "nfs_client": ("test_nfs", "nfs2", "storage"),
    "lvs": ("test_lvs", "lvs4", "lvs"),
}


def with_included_roles(roles: set[str]) -> set[str]:
    """Return these roles plus all roles that they include, recursively."""
    tasks = [file.read_text() for role in roles for file in ROOT.glob(f"roles/{role}/tasks/*.yml")]
    new_roles = set(re.findall(r"\bname: b2ct\.cloud\.(\w+)$", "\n".join(tasks), re.M)) - roles
    return with_included_roles(roles | new_roles) if new_roles else roles


def test_every_role_runs_in_a_scenario_except_lab_only_roles() -> None:
    """The scenarios that need the real OpenNebula do not count, as they do not run by default."""
    folders = [SCENARIOS / name for name in runner.scenarios() if name not in runner.REAL_SCENARIOS]
    roles_per_scenario = [
        active_roles(folder / "converge.yml", folder / "inventory") for folder in folders
    ]
    roles = {path.name for path in (ROOT / "roles").iterdir()}
    assert roles - with_included_roles(set().union(*roles_per_scenario)) == set(LAB_ONLY_ROLES)


def test_disabled_or_hostless_role_does_not_count_as_run() -> None:
    """The ``site`` scenario runs all playbooks, but has no HA pair and does not enable rOCCI."""
    roles = active_roles(SCENARIOS / "site/converge.yml", SCENARIOS / "site/inventory")
    assert "opennebula_frontend" in roles
    assert not roles & {"drbd", "rocci"}


def test_switch_table_matches_the_enabled_variables_of_roles() -> None:
    """``ENABLING_VARIABLES`` maps each optional role to the variable that turns it on."""
    for file in ROOT.glob("roles/*/defaults/main.yml"):
        role = file.parents[1].name
        defaults = yaml.safe_load(file.read_text()) or {}
        if isinstance(defaults.get(f"{role}_enabled"), bool):
            assert ENABLING_VARIABLES[role] == f"{role}_enabled"
        assert role not in ENABLING_VARIABLES or ENABLING_VARIABLES[role] in defaults


@pytest.mark.parametrize("role", LAB_ONLY_ROLES)
def test_lab_only_role_is_deployed_by_its_lab_test(role: str) -> None:
    """A role that cannot run in a container must run in the lab's VMs instead.

    The lab test is not run here: its source must name the site and the playbook that apply the
    role.
    """
    test, site, playbook = LAB_ONLY_ROLES[role]
    lab = ROOT / "tests/lab"
    assert role in active_roles(ROOT / f"playbooks/{playbook}.yml", lab / "sites" / site)
    text = (lab / f"{test}.py").read_text()
    assert f'"{site}"' in text and ".play(" in text
    helpers = re.findall(r"^from tests\.lab\.(\w+) import", text, re.M)
    text += "".join((lab / f"{name}.py").read_text() for name in helpers)
    assert f'"playbooks" / "{playbook}.yml"' in text


def test_developer_guide_lists_the_lab_only_roles() -> None:
    page = ROOT / "docs/developers/working-on-b2ct.md"
    (names,) = re.findall(r"The roles (.*?) run only", page.read_text())
    assert set(re.findall(r"`(\w+)`", names)) == set(LAB_ONLY_ROLES)


@pytest.mark.parametrize("scenario", runner.scenarios())
def test_scenario_has_inventory_images_admin_key_and_checks(scenario: str) -> None:
    folder = SCENARIOS / scenario
    inventory_of(folder / "inventory")
    assert runner.images_of(scenario)
    assert admin_public_key().rpartition(" ")[0] in (folder / "inventory/site.yml").read_text()
    checks = [verify.CHECKS_FOLDER / f"test_{role}.py" for role in verify.roles(folder)]
    assert any(file.exists() for file in (*checks, *folder.glob("tests/test_*.py")))


def test_el_like_image_recipes_have_no_duplicate_or_missing_package() -> None:
    """A recipe builds a mock EL package from the Debian packages in its ``from_``."""
    packages = el.recipes()
    debian_packages = [debian for package in packages.values() for debian in package.from_]
    assert sorted(debian_packages) == sorted(set(debian_packages)), (
        "a Debian package is carried twice"
    )
    for package in packages.values():
        assert set(package.requires) <= set(packages), f"{package.name} requires what is not there"


def test_skipped_tests_do_not_make_a_scenario_pass(tmp_path: Path) -> None:
    report = tmp_path / "verify-own.xml"
    report.write_text('<testsuite><testcase name="a"><skipped/></testcase></testsuite>')
    assert runner._count_tests(report) == 0
