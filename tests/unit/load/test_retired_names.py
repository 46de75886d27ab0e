"""Retired variables and groups are refused with their successors, by b2ct and by plain Ansible."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.declarations.roles import arguments_by_role
from b2ct.errors import ProblemsError
from b2ct.inventory.groups import GROUP_NAMES
from b2ct.shared import retired
from b2ct.verify.areas import areas
from tests.support.ansible.inventory import ansible
from tests.support.sites.variable_files import (
    PASSWORD_FILE,
    example_site_with,
    vault_encrypted,
)

pytestmark = pytest.mark.integration

ROOT = Path(__file__).resolve().parents[3]
LOCAL_NODE = "[control]\nnode1 ansible_connection=local ansible_become=false\n"
VAULT_OPTION = f"--vault-password-file={PASSWORD_FILE}"
FENCING_OFF = "opennebula_frontend_host_failure: false"
RETIRED_PLAY = "# ha_heartbeat\n- hosts: ha_pacemaker\n"


def check_problems(site_file: Path) -> list[dict[str, str]]:
    argv = ["check", str(site_file), "--json", VAULT_OPTION]
    result = CliRunner().invoke(main, argv)
    assert result.exit_code == 2, result.output
    return json.loads(result.stdout)["problems"]


def test_each_successor_exists_and_is_in_the_upgrade_guide() -> None:
    arguments = arguments_by_role()
    assert set(retired.VARIABLES.values()) <= set().union(*arguments.values())
    assert set(retired.ROLES.values()) <= arguments.keys()
    assert set(retired.GROUPS.values()) <= GROUP_NAMES
    guide = (ROOT / "docs/guides/upgrade-b2ct.md").read_text()
    for old, new in (retired.ROLES | retired.GROUPS).items():
        assert f"`{old}`" in guide and f"`{new}`" in guide


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "successor"),
    [
        ("group_vars/all.yml", FENCING_OFF, "opennebula_frontend_fenced_hosts"),
        ("host_vars/control1/a.yml", "control_ha_timeout: 1", "pair_pacemaker_timeout"),
        ("group_vars/ha.yml", vault_encrypted("heartbeat_units: []"), "pair_heartbeat_units"),
        ("group_vars/ha_pacemaker.yml", "base_updates: false", "pair_pacemaker"),
        ("group_vars/ha_heartbeat/a.yml", "base_updates: false", "pair_heartbeat"),
    ],
    ids=["switch", "host", "encrypted", "group file", "group folder"],
)
def test_check_and_inventory_refuse_variable_files(
    tmp_path: Path, name: str, text: str, successor: str
) -> None:
    site_file = example_site_with(tmp_path, {name: text})
    (problem,) = check_problems(site_file)
    assert str(tmp_path / name).startswith(problem["file"])
    assert problem["message"].endswith(f" {successor}")
    result = ansible("ansible-inventory", "-i", "site.yml", "--graph", VAULT_OPTION, cwd=tmp_path)
    assert result.returncode != 0
    assert problem["message"] in " ".join(result.stderr.split())


def test_command_prints_only_the_file_line_and_successor(tmp_path: Path) -> None:
    files = {"group_vars/all.yml": "---\ncontrol_ha_timeout: 1", "group_vars/ha.bak": FENCING_OFF}
    result = CliRunner().invoke(
        main, ["plan", str(example_site_with(tmp_path, files)), VAULT_OPTION]
    )
    assert result.exit_code == 2
    assert result.output.splitlines()[:-1] == [
        f"{tmp_path}/group_vars/all.yml:2: the variable control_ha_timeout is now called"
        " pair_pacemaker_timeout; rename it"
    ]


@pytest.mark.parametrize(
    ("text", "successor"),
    [
        ('\nGROUPS = ("ha_heartbeat",)', "pair_heartbeat"),
        ('GROUPS = ("ha",)\nROLES = ("control_ha",)', "pair_pacemaker"),
        ('GROUPS = ("ha",)\nNAME = "heartbeat_deadtime"', "pair_heartbeat_deadtime"),
    ],
)
def test_custom_check_is_refused(tmp_path: Path, text: str, successor: str) -> None:
    (problem,) = check_problems(example_site_with(tmp_path, {"checks/test_own.py": text}))
    assert (problem["line"], problem["message"].split()[-1]) == (2, successor)
    with pytest.raises(ProblemsError):
        areas([tmp_path / "checks"])


def site_with_own_playbook(folder: Path, files: dict[str, str]) -> Path:
    site_file = example_site_with(folder, files)
    text = site_file.read_text().replace("\nsite:\n", "\nsite:\n  playbooks: {after: [own.yml]}\n")
    site_file.write_text(text)
    return site_file


@pytest.mark.parametrize(
    "files",
    [
        {"own.yml": RETIRED_PLAY},
        {
            "own.yml": "- import_playbook: more/pair.yml\n",
            "more/pair.yml": f"{RETIRED_PLAY}- import_playbook: ../own.yml\n",
        },
    ],
    ids=["listed", "imported"],
)
def test_commands_refuse_own_playbook_for_a_retired_group(
    tmp_path: Path, files: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("b2ct.deploy.session.open_session", lambda *_, **__: pytest.fail("it runs"))
    site_file = site_with_own_playbook(tmp_path, files)
    message = "the group ha_pacemaker is now called pair_pacemaker"
    (problem,) = check_problems(site_file)
    assert (problem["line"], problem["message"]) == (2, message)
    for command in ("plan", "deploy"):
        result = CliRunner().invoke(main, [command, str(site_file), VAULT_OPTION])
        assert result.exit_code == 2
        assert f"{tmp_path / list(files)[-1]}:2: {message}" in result.output
    assert CliRunner().invoke(main, ["show", str(site_file)]).exit_code == 0


@pytest.mark.slow
def test_precheck_refuses_own_playbook_for_a_retired_group(tmp_path: Path) -> None:
    files = {
        "own.yml": RETIRED_PLAY,
        "group_vars/all.yml": "ansible_connection: local\nansible_become: false\n",
        "host_vars/cache1.yml": "precheck_names: []\nprecheck_repositories: []\nprecheck_ports: []",
    }
    site_with_own_playbook(tmp_path, files)
    argv = ("-i", "site.yml", "--limit", "cache1", VAULT_OPTION, "b2ct.cloud.precheck")
    result = ansible("ansible-playbook", *argv, cwd=tmp_path)
    assert result.returncode != 0
    assert "is now called pair_pacemaker" in " ".join((result.stdout + result.stderr).split())


def test_custom_check_may_be_about_the_heartbeat_service(tmp_path: Path) -> None:
    (tmp_path / "test_heartbeat.py").write_text('GROUPS = ("ha",)\nUNITS = ("heartbeat",)')
    assert [area.units for area in areas([tmp_path])] == [("heartbeat",)]


@pytest.mark.slow
def test_roles_refuse_variables_of_a_plain_inventory(tmp_path: Path) -> None:
    """Each role runs on its own host, in check mode, and must fail in its first own task."""
    variable_by_role = {
        "pair_heartbeat": "heartbeat_deadtime",
        "pair_pacemaker": "control_ha_fence_delay",
        "opennebula_frontend": "opennebula_frontend_host_failure",
    }
    hosts = {}
    tasks = []
    for role, variable in variable_by_role.items():
        hosts[role] = {variable: False, "ansible_connection": "local"}
        include = {"name": f"b2ct.cloud.{role}", "rolespec_validate": False}
        tasks.append({"include_role": include, "when": f"inventory_hostname == '{role}'"})
    (tmp_path / "hosts.json").write_text(json.dumps({"all": {"hosts": hosts}}))
    play = {"hosts": "all", "gather_facts": False, "tasks": tasks}
    (tmp_path / "play.yml").write_text(json.dumps([play]))
    result = ansible("ansible-playbook", "-i", "hosts.json", "--check", "play.yml", cwd=tmp_path)
    assert result.stdout.count("failed=1") == 3, result.stdout + result.stderr
    for variable in variable_by_role.values():
        assert retired.refusal(variable)[0] in result.stdout


@pytest.mark.slow
@pytest.mark.parametrize(
    ("lines", "name"),
    [
        ("[ha_pacemaker]\nnode1\n", "ha_pacemaker"),
        ("[control:vars]\nheartbeat_deadtime=45\n", "heartbeat_deadtime"),
    ],
    ids=["group", "variable"],
)
def test_precheck_refuses_a_plain_inventory(tmp_path: Path, lines: str, name: str) -> None:
    (tmp_path / "hosts").write_text(LOCAL_NODE + lines)
    result = ansible("ansible-playbook", "-i", "hosts", "b2ct.cloud.precheck", cwd=tmp_path)
    assert result.returncode != 0
    assert retired.refusal(name)[0] in result.stdout + result.stderr


@pytest.mark.slow
def test_inventory_refuses_group_vars_beside_a_playbook(tmp_path: Path) -> None:
    files = {"own/play.yml": "- hosts: all", "own/group_vars/ha_pacemaker.yml": "a: 1"}
    example_site_with(tmp_path, files)
    argv = ("ansible-playbook", "-i", "site.yml", "--list-hosts", "own/play.yml")
    result = ansible(*argv, cwd=tmp_path)
    assert result.returncode != 0
    assert "is now called pair_pacemaker" in " ".join(result.stderr.split())
