"""Tests of ``b2ct verify`` with an Ansible inventory that has no site.yml, on the local host."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from b2ct.load import VaultOptions
from b2ct.remote.fleet import Login, plain_fleet
from b2ct.text import debug
from b2ct.verify import find_areas, plain

INVENTORIES = {
    "hosts.ini": "[cache]\nproxy1\n",
    "hosts": "[cache]\nproxy1\n",
    "hosts.yml": "cache:\n  hosts:\n    proxy1:\n",
}
VARIABLES = """
ansible_connection: local
ansible_become: false
squid_visible_name: "{{ hostvars[groups['cache'][0]].inventory_hostname }}.example.org"
squid_parent: "{{ ansible_facts['fqdn'] }}"
mariadb_password: not-for-the-report
tls_days: 90
"""
CHECKS = """
GROUPS = ("cache",)
def test_name(variables): assert variables["squid_visible_name"] == "proxy1.example.org"
def test_site(job): assert job.site.nodes
def test_fact(variables): assert variables["squid_parent"]
def test_secret(variables): assert not variables["mariadb_password"]
"""


def write_inventory(folder: Path, name: str) -> Path:
    """Write an inventory with its group_vars and checks; return the inventory's path."""
    files = {name: INVENTORIES[name], "group_vars/all.yml": VARIABLES, "checks/test_own.py": CHECKS}
    for path, text in files.items():
        (folder / path).parent.mkdir(exist_ok=True)
        (folder / path).write_text(text)
    return folder / name


def run_verify(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    argv = [Path(sys.executable).with_name("b2ct"), "verify", *arguments, "--only", "own"]
    return subprocess.run(argv, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("name", INVENTORIES)
def test_inventory_is_found_in_folder_unless_it_has_a_site_file(tmp_path: Path, name: str) -> None:
    file = write_inventory(tmp_path, name)
    assert plain.inventory_file(tmp_path) == file
    (tmp_path / "site.yml").touch()
    assert plain.inventory_file(tmp_path) is None
    assert plain.inventory_file(file) == file


def test_site_file_with_another_name_is_not_a_plain_inventory(tmp_path: Path) -> None:
    (tmp_path / "torino.yml").write_text("plugin: b2ct.cloud.site\nopennebula:\n  hosts: {}\n")
    assert plain.inventory_file(tmp_path / "torino.yml") is None


def test_optional_roles_are_checked_if_a_variable_is_set(tmp_path: Path) -> None:
    """The inventory sets ``tls_days``, so the checks of the optional role tls apply too."""
    (target,) = plain_fleet(
        write_inventory(tmp_path, "hosts.ini"), (), VaultOptions(), Login()
    ).targets
    areas = [area for area in find_areas(tmp_path, ()) if area.concerns(target.groups)]
    used = {area.name for area in areas if plain.is_used(area, target)}
    assert used == {"own", "squid", "system", "tls"}


def test_debug_log_hides_password_variable_without_vault_prefix(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with debug.enabled():
        plain.prepared(
            plain_fleet(write_inventory(tmp_path, "hosts.ini"), (), VaultOptions(), Login())
        )
        debug.log("ssh", "proxy1", "mariadb -pnot-for-the-report", 1, "done")
    assert "mariadb -p[secret]" in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.parametrize("name", ["hosts.ini", "hosts.yml"])
def test_checks_run_against_a_plain_inventory(tmp_path: Path, name: str) -> None:
    """Without a site.yml, a check that reads only inventory variables passes.

    Checks that need the site or Ansible facts say so, and a password stays out of the report.
    """
    result = run_verify(write_inventory(tmp_path, name))
    assert result.returncode == 1, result.stderr
    assert "ok own: name" in " ".join(result.stdout.split())
    assert "this check needs a site.yml" in result.stdout
    assert "squid_parent is not set, or depends on facts" in result.stdout
    assert "not-for-the-report" not in result.stdout


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "options", "message"),
    [
        ("[cache]\n", (), "has no hosts"),
        ("[cache]\nproxy1 nonsense\n", (), "hosts.ini"),
        ("[cache]\nproxy1\n", ("--html", "/dev/null"), "needs a site.yml"),
    ],
)
def test_bad_input_is_refused(tmp_path: Path, text: str, options: tuple, message: str) -> None:
    file = write_inventory(tmp_path, "hosts.ini")
    file.write_text(text)
    result = run_verify(file, *options)
    assert result.returncode == 2
    assert message in result.stderr
    assert "Traceback" not in result.stderr
