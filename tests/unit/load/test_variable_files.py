"""Test what group_vars and host_vars override, and the notes of ``b2ct check`` about them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.commands.check import command
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, load_site
from b2ct.load.variable_files import variable_notes
from b2ct.remote.fleet import fleet
from tests.support.ansible.inventory import ansible
from tests.support.sites.variable_files import (
    PASSWORD_FILE,
    WITH_VAULT_PASSWORD,
    example_site_with,
    variable_by_node,
    vault_encrypted,
)

pytestmark = pytest.mark.integration


def notes_for_files(
    folder: Path, files: Mapping[str, str], options: VaultOptions = WITH_VAULT_PASSWORD
) -> list[str]:
    """Create a site with these variable files, and return its notes with relative paths."""
    notes = variable_notes(folder, load_site(example_site_with(folder, files)), options)
    return [str(note).replace(f"{folder}/", "") for note in sorted(notes)]


def test_variable_files_override_with_ansible_precedence(tmp_path: Path) -> None:
    files = {
        "group_vars/el.yml": "precheck_memory_mb: 1",
        "group_vars/el9/deep/limits.yaml": "precheck_memory_mb: 2",
        "group_vars/debian12.yml": vault_encrypted("precheck_memory_mb: 3"),
        "host_vars/node2.yml": "precheck_memory_mb: 4",
    }
    assert variable_by_node(example_site_with(tmp_path, files), "precheck_memory_mb") == {
        **dict.fromkeys(("control1", "control2", "node1"), 2),
        "node2": 4,
        "node3": 3500,  # the default, as no file applies to node3
        "cache1": 3,
    }


@pytest.mark.slow
def test_a_playbook_takes_the_users_passwords_from_group_vars(tmp_path: Path) -> None:
    assertions = [
        "opennebula_objects_user_passwords == {'belle': 'own'}",
        "pair_pacemaker_fence_delay == 45",
    ]
    play = [
        {
            "hosts": "pair_pacemaker",
            "gather_facts": False,
            "tasks": [{"assert": {"that": assertions}}],
        }
    ]
    files = {
        "group_vars/all/secret.yml": vault_encrypted(
            "opennebula_objects_user_passwords: {belle: own}"
        ),
        "group_vars/pair_pacemaker.yml": "pair_pacemaker_fence_delay: 45",
        "play.yml": json.dumps(play),
    }
    example_site_with(tmp_path, files)
    vault_option = f"--vault-password-file={PASSWORD_FILE}"
    result = ansible("ansible-playbook", "-i", "site.yml", vault_option, "play.yml", cwd=tmp_path)
    assert (result.returncode, result.stdout.count("ok=1")) == (0, 2), result.stdout + result.stderr


def test_encrypted_group_vars_need_password_only_for_that_group(tmp_path: Path) -> None:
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
    ids=lambda value: value[:24],  # keep the random salt of an encrypted text out of the test ID
)
def test_suspicious_variable_file_gets_note_without_its_values(
    tmp_path: Path, name: str, text: str, expected: str
) -> None:
    (note,) = notes_for_files(tmp_path, {name: text})
    assert note.startswith(name)
    assert expected in note
    assert "secret" not in note


def test_file_shadowed_by_folder_of_same_name_fails_the_check(tmp_path: Path) -> None:
    (note,) = notes_for_files(
        tmp_path, {"group_vars/all/a.yml": "a: 1", "group_vars/all.yml": "b: 1"}
    )
    assert note.startswith("group_vars/all.yml: note: is ignored: Ansible reads only all;")
    (site_file,) = tmp_path.rglob("site.yml")
    result = CliRunner().invoke(main, ["check", str(site_file)])
    assert (result.exit_code, "is ignored" in result.stderr) == (2, True)


def test_encrypted_file_without_password_is_noted_as_unchecked(tmp_path: Path) -> None:
    (note,) = notes_for_files(
        tmp_path, {"group_vars/all.yml": vault_encrypted("a: 1")}, VaultOptions()
    )
    assert "no vault password is given, so it is not checked" in note


def test_ordinary_files_get_no_note(tmp_path: Path) -> None:
    """The admin's own variables, harmless overrides, a README and an editor's backup are fine."""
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
    assert notes_for_files(tmp_path, files) == []


def test_check_shows_the_notes_and_still_accepts_the_site(tmp_path: Path) -> None:
    file = example_site_with(tmp_path, {"group_vars/all.yml": "base_update: false"})
    result = CliRunner().invoke(command, [str(file)])
    assert result.exit_code == 0
    assert "all.yml:1: note: no role reads base_update" in result.output
