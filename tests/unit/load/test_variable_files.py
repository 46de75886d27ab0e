"""group_vars and host_vars beside a site file: what they override, and what `b2ct check` notes."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.commands.check import command
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, load_site
from b2ct.load.variable_files import variable_notes
from b2ct.remote.fleet import fleet, select_hosts
from tests.support.ansible.inventory import ansible
from tests.support.sites.variable_files import (
    PASSWORD_FILE,
    WITH_VAULT_PASSWORD,
    example_site_with,
    variable_by_node,
    vault_encrypted,
)

pytestmark = pytest.mark.integration


def notes(
    folder: Path, files: Mapping[str, str], options: VaultOptions = WITH_VAULT_PASSWORD
) -> list[str]:
    found = variable_notes(folder, load_site(example_site_with(folder, files)), options)
    return [str(note).replace(f"{folder}/", "") for note in sorted(found)]


def test_group_vars_override_in_the_order_of_ansible(tmp_path: Path) -> None:
    files = {
        "group_vars/el.yml": "precheck_memory_mb: 1",
        "group_vars/el9/deep/limits.yaml": "precheck_memory_mb: 2",
        "group_vars/debian12.yml": vault_encrypted("precheck_memory_mb: 3"),
        "host_vars/node2.yml": "precheck_memory_mb: 4",
    }
    assert variable_by_node(example_site_with(tmp_path, files), "precheck_memory_mb") == {
        **dict.fromkeys(("control1", "control2", "node1"), 2),
        "node2": 4,
        "node3": 3500,  # no file is about it
        "cache1": 3,
    }


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"group_vars/all.yml": "control_ha_fence_delay: 45"}, (45, 45)),
        ({"group_vars/ha_pacemaker.yml": "pair_pacemaker_fence_delay: 45"}, (45, 45)),
        (
            {
                "group_vars/all.yml": "pair_pacemaker_fence_delay: 1",
                "host_vars/control1.yml": "control_ha_fence_delay: 45",
            },
            (45, 1),
        ),
        (
            {
                "group_vars/ha.yml": "pair_pacemaker_fence_delay: 1",
                "group_vars/ha_pacemaker.yml": "pair_pacemaker_fence_delay: 2",
            },
            (2, 2),
        ),
        (
            {
                "group_vars/ha_pacemaker.yml": "pair_pacemaker_fence_delay: 2",
                "group_vars/pair_pacemaker.yml": "pair_pacemaker_fence_delay: 3",
            },
            (3, 3),
        ),
    ],
)
def test_old_names_override(
    tmp_path: Path, files: dict[str, str], expected: tuple[int, int]
) -> None:
    found = variable_by_node(example_site_with(tmp_path, files), "pair_pacemaker_fence_delay")
    assert (found["control1"], found["control2"]) == expected


def test_an_old_group_selects_its_hosts(tmp_path: Path) -> None:
    selected = select_hosts(example_site_with(tmp_path, {}), "ha_pacemaker", WITH_VAULT_PASSWORD)
    assert selected.hosts == ("control1", "control2")


@pytest.mark.slow
def test_a_playbook_takes_the_users_passwords_from_group_vars(tmp_path: Path) -> None:
    that = [
        "opennebula_objects_user_passwords == {'belle': 'own'}",
        "pair_pacemaker_fence_delay == 45",
    ]
    play = [{"hosts": "ha_pacemaker", "gather_facts": False, "tasks": [{"assert": {"that": that}}]}]
    files = {
        "group_vars/all/secret.yml": vault_encrypted(
            "opennebula_objects_user_passwords: {belle: own}"
        ),
        "group_vars/ha_pacemaker.yml": "control_ha_fence_delay: 45",
        "play.yml": json.dumps(play),
    }
    example_site_with(tmp_path, files)
    unlock = f"--vault-password-file={PASSWORD_FILE}"
    done = ansible("ansible-playbook", "-i", "site.yml", unlock, "play.yml", cwd=tmp_path)
    assert (done.returncode, done.stdout.count("ok=1")) == (0, 2), done.stdout + done.stderr


def test_a_locked_file_stops_only_those_who_need_it(tmp_path: Path) -> None:
    file = example_site_with(
        tmp_path, {"group_vars/control.yml": vault_encrypted("precheck_memory_mb: 1")}
    )
    assert fleet(file, ("node1",), VaultOptions()).targets
    with pytest.raises(B2ctError, match="vault"):
        fleet(file, ("control1",), VaultOptions())


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        (
            "group_vars/all.yml",
            "---\nbase_update: false",
            ":2: note: no role reads base_update; did you mean 'base_updates'?",
        ),
        ("host_vars/node1/a.yml", "bse_updates: false", "did you mean 'base_updates'?"),
        ("group_vars/all.json", '{\n\t"base_update": 1}', ":2: note: no role reads base_update"),
        (
            "group_vars/all.yml",
            vault_encrypted("\n\nbase_update: 1"),
            ":3: note: no role reads base_update",
        ),
        ("group_vars/all.yml", "heartbeat_deadtim: 1", "did you mean 'pair_heartbeat_deadtime'?"),
        ("group_vars/all.yml", "rocci_commit: abc", "no role reads rocci_commit"),
        (
            "host_vars/control1.yml",
            "heartbeat_deadtime: 45",
            "heartbeat_deadtime is now called pair_heartbeat_deadtime; the old name still works",
        ),
        ("group_vars/ha_heartbeat.yml", "", "the group ha_heartbeat is now called pair_heartbeat"),
        (
            "group_vars/hypervisors.yml",
            "a: 1",
            "no group 'hypervisors'; did you mean 'hypervisor'?",
        ),
        ("host_vars/nod1.yml", "a: 1", "no node 'nod1'; did you mean 'node1'?"),
        ("host_vars/node1.cloud.example.org.yml", "a: 1", "call it node1.yml"),
        ("group_vars/all.yml", "a: 1\nb: [secret\n", ":3: note: is not valid YAML"),
        ("group_vars/all.yml", "- a", ": note: is not valid YAML with variables"),
        (
            "group_vars/control.yml",
            "opennebula_objects_user_passwords: !vault |\n  secret",
            "replaces the value that site.yml gives for control1 and control2",
        ),
    ],
    ids=lambda value: value[:24],  # the salt of an encrypted text follows
)
def test_note(tmp_path: Path, name: str, text: str, expected: str) -> None:
    (note,) = notes(tmp_path, {name: text})
    assert note.startswith(name)
    assert expected in note
    assert "secret" not in note


def test_a_file_that_another_one_hides_is_noted(tmp_path: Path) -> None:
    (note,) = notes(tmp_path, {"group_vars/all/a.yml": "a: 1", "group_vars/all.yml": "b: 1"})
    assert note.startswith("group_vars/all.yml: note: is ignored: Ansible reads only all;")


def test_a_locked_file_is_noted_as_not_checked(tmp_path: Path) -> None:
    (note,) = notes(tmp_path, {"group_vars/all.yml": vault_encrypted("a: 1")}, VaultOptions())
    assert "no vault password is given, so it is not checked" in note


def test_ordinary_files_get_no_note(tmp_path: Path) -> None:
    files = {
        "group_vars/all.yml": "base_updates: false\ncolour: blue\nansible_user: ada\n"
        "base_url: http://x\nmine: '{{ base_url }}'\nnetwork_switch: a\nmonitoring_disk_percent: 5",
        "group_vars/control.yml": "precheck_optional: false  # as site.yml has it",
        "group_vars/cache.yml": "precheck_memory_mb: 1",
        "host_vars/cache1.yml": "precheck_memory_mb: 2",
        "host_vars/localhost.yml": "---\n",
        "group_vars/README.md": "Ours",
        "group_vars/all.yml~": "base_update: 1",
        "checks/test_own.py": "variables['network_switch']",
    }
    assert notes(tmp_path, files) == []


def test_check_shows_the_notes_and_still_accepts_the_site(tmp_path: Path) -> None:
    file = example_site_with(tmp_path, {"group_vars/all.yml": "base_update: false"})
    done = CliRunner().invoke(command, [str(file)])
    assert done.exit_code == 0
    assert "all.yml:1: note: no role reads base_update" in done.output
