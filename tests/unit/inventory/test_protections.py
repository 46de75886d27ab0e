"""A list in group_vars or host_vars never replaces a protection unnoticed."""

from __future__ import annotations

import fnmatch
import shutil
from pathlib import Path

import pytest

from b2ct.declarations.roles import arguments_by_role
from b2ct.errors import ProblemsError
from b2ct.inventory.protections import REPLACEABLE
from b2ct.load import VaultOptions, load_site
from b2ct.load.variable_files import variable_notes
from tests.support.ansible.inventory import EXAMPLE, ROOT, ansible
from tests.support.sites.site_texts import BASE

pytestmark = pytest.mark.integration

DROPPING = [
    ("group_vars/all.yml", "opennebula_objects_quotas: [{user: ada}]", "belle"),
    ("group_vars/control.yml", "opennebula_frontend_fenced_hosts: [node1]", "node2, node3"),
    ("host_vars/control1.yml", "base_keep_volumes: {root: true}", "var, swap"),
    ("group_vars/all.yml", "opennebula_objects_security_groups: '{{ own }}'", "ssh"),
    ("host_vars/node1.yml", "base_firewall_guest_ports: [vnet*]", "one-*"),
    ("group_vars/control.yml", "opennebula_frontend_closed_networks: [192.0.2.1]", "10."),
    ("group_vars/hypervisor.yml", "opennebula_node_addresses: [192.0.2.1]", "10."),
    ("group_vars/all.yml", "base_firewall_rules: [{name: web, ports: ['81']}]", "Corosync"),
    ("group_vars/all.yml", "base_admins: [{name: eve, ssh_keys: []}]", "ada"),
    ("group_vars/all.yml", "base_hosts: [{address: 192.0.2.1, names: [nas]}]", "10.20.0.11"),
    ("group_vars/control.yml", "pair_pacemaker_units: [own.service]", "mariadb.service"),
    ("group_vars/control.yml", "drbd_resources: [{name: own}]", "database"),
    ("group_vars/hypervisor.yml", "san_members: [node1]", "node2"),
]


def write_site(folder: Path, file: str, text: str) -> None:
    shutil.copy(EXAMPLE / "site.yml", folder)
    (folder / file).parent.mkdir()
    (folder / file).write_text(f"---\n{text}\n")


def test_each_replaceable_name_is_a_variable_of_a_role() -> None:
    variables = set().union(*arguments_by_role().values())
    assert [pattern for pattern in REPLACEABLE if not fnmatch.filter(variables, pattern)] == []


@pytest.mark.parametrize(("file", "text", "dropped"), DROPPING)
def test_check_refuses_an_override_that_drops_entries(
    file: str, text: str, dropped: str, tmp_path: Path
) -> None:
    write_site(tmp_path, file, text)
    with pytest.raises(ProblemsError) as raised:
        variable_notes(tmp_path, load_site(tmp_path), VaultOptions())
    (problem,) = raised.value.problems
    assert (problem.file, problem.line) == (str(tmp_path / file), 2)
    assert f"drops what site.yml gives: {dropped}" in problem.message


@pytest.mark.parametrize(("file", "text", "dropped"), DROPPING[1:3])
def test_ansible_refuses_it_too(file: str, text: str, dropped: str, tmp_path: Path) -> None:
    write_site(tmp_path, file, text)
    result = ansible("ansible-inventory", "-i", "site.yml", "--graph", cwd=tmp_path)
    assert result.returncode != 0
    assert f"drops what site.yml gives: {dropped}" in result.stderr


@pytest.mark.parametrize("second_source", [[], ["-i", "own/hosts.ini"]])
def test_variables_beside_a_playbook_or_another_inventory_are_refused_too(
    second_source: list[str], tmp_path: Path
) -> None:
    for name in ("own", "torino", "plays"):
        (tmp_path / name).mkdir()
    write_site(tmp_path / "own", *DROPPING[0][:2])
    (tmp_path / "own/site.yml").rename(tmp_path / "torino/site.yml")
    (tmp_path / "own/hosts.ini").write_text("web1\n")
    playbook = "plays/play.yml" if second_source else "own/play.yml"
    (tmp_path / playbook).write_text("- hosts: control\n")
    arguments = ("-i", "torino/site.yml", *second_source, "--list-hosts", playbook)
    result = ansible("ansible-playbook", *arguments, cwd=tmp_path)
    assert result.returncode != 0
    assert "own/group_vars/all: opennebula_objects_quotas drops" in " ".join(result.stderr.split())


def test_own_oned_settings_may_replace_b2cts_tuning_but_not_those_of_the_site(
    tmp_path: Path,
) -> None:
    write_site(tmp_path, "group_vars/control.yml", "opennebula_frontend_settings: {MAX_CONN: 9}")
    without_vlan = BASE.replace("    vlan: 30\n", "")
    (tmp_path / "site.yml").write_text(without_vlan)
    variable_notes(tmp_path, load_site(tmp_path), VaultOptions())
    (tmp_path / "site.yml").write_text(BASE + "opennebula: {settings: {DEFAULT_UMASK: '177'}}\n")
    with pytest.raises(ProblemsError) as raised:
        variable_notes(tmp_path, load_site(tmp_path), VaultOptions())
    assert raised.value.problems[0].message.endswith("site.yml gives: DEFAULT_UMASK, VLAN_IDS")


def test_refusal_names_the_variable_for_own_firewall_rules(tmp_path: Path) -> None:
    write_site(tmp_path, "group_vars/all.yml", "base_firewall_rules: [{name: web}]")
    with pytest.raises(ProblemsError) as raised:
        variable_notes(tmp_path, load_site(tmp_path), VaultOptions())
    assert raised.value.problems[0].message.endswith("(put your own in base_firewall_extra_rules)")


def test_own_mounts_may_not_replace_those_of_the_site(tmp_path: Path) -> None:
    mount = "{source: 'nas:/own', path: /own, datastore: false, options: []}"
    write_site(tmp_path, "group_vars/all.yml", f"nfs_client_mounts: [{mount}]")
    nfs = "nfs: {one: {source: 'nas:/one', mount: /srv/one}}\n"
    (tmp_path / "site.yml").write_text(BASE + nfs)
    with pytest.raises(ProblemsError) as raised:
        variable_notes(tmp_path, load_site(tmp_path), VaultOptions())
    assert raised.value.problems[0].message.endswith("site.yml gives: /srv/one")


def test_a_longer_list_an_empty_one_and_a_replaceable_one_are_accepted(tmp_path: Path) -> None:
    text = "opennebula_objects_quotas: [{user: ada}, {user: belle}]\nbase_keep_volumes: {}"
    text += "\nbase_time_servers: [192.0.2.5]"
    write_site(tmp_path, "group_vars/all.yml", text)
    result = ansible("ansible-inventory", "-i", "site.yml", "--graph", cwd=tmp_path)
    assert result.returncode == 0, result.stderr


def test_own_kernel_parameters_add_to_the_hardening(tmp_path: Path) -> None:
    (tmp_path / "play.yml").write_text(f"""\
- hosts: localhost
  gather_facts: false
  vars: {{base_sysctl_harden: true, base_sysctl: {{vm.swappiness: 1, kernel.kptr_restrict: 2}}}}
  vars_files: [{ROOT}/roles/base/vars/main.yml]
  tasks:
    - template: {{src: {ROOT}/roles/base/templates/etc/sysctl.d/60-b2ct.conf.j2, dest: ./out}}
""")
    result = ansible("ansible-playbook", "play.yml", cwd=tmp_path)
    assert result.returncode == 0, result.stdout
    lines = set((tmp_path / "out").read_text().splitlines())
    assert {"fs.protected_symlinks = 1", "vm.swappiness = 1", "kernel.kptr_restrict = 2"} <= lines
