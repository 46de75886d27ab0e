"""A site as an inventory: groups, hosts and variables, as data and through Ansible itself."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

import pytest

from b2ct.declarations.stages import read_plays
from b2ct.errors import ProblemsError
from b2ct.inventory import Group, Secret, inventory
from b2ct.inventory.facts import host_facts, site_facts
from b2ct.inventory.groups import OPTIONAL_GROUPS
from b2ct.load import load_site
from tests.support.ansible.inventory import EXAMPLE, ROOT, ansible
from tests.support.sites.site_texts import BASE

pytestmark = pytest.mark.integration


@pytest.mark.main_path
def test_example_site_has_groups_by_role_os_and_hardware() -> None:
    groups = {group.name: group for group in inventory(load_site(EXAMPLE)).groups}
    assert groups["control"].hosts == ("control1", "control2")
    assert groups["hypervisor"].hosts == ("node1", "node2", "node3")
    assert groups["cache"].hosts == ("cache1",)
    assert groups["el9"].hosts == ("control1", "control2", "node1", "node2")
    assert groups["debian"] == Group("debian", (), ("debian12", "debian13"))
    assert groups["hardware_control"].hosts == ("control1", "control2")


def test_each_role_has_a_group_even_without_nodes(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(BASE)
    groups = {group.name: group for group in inventory(load_site(tmp_path)).groups}
    assert groups["cache"].hosts == ()


def _groups_in_playbooks() -> set[str]:
    """Return every group that a play of the collection targets."""
    plays = [
        play
        for playbook in sorted((ROOT / "playbooks").glob("*.yml"))
        for play in read_plays(playbook)
    ]
    patterns = [play["hosts"] for play in plays if "hosts" in play]
    return {name for pattern in patterns for name in re.split(r"[:&!,]+", pattern)}


def test_node_named_like_a_group_is_refused(tmp_path: Path) -> None:
    """Otherwise a play for the group would run on that node alone."""
    example_groups = {group.name for group in inventory(load_site(EXAMPLE)).groups}
    names = example_groups | _groups_in_playbooks() | {"all", "ungrouped", "debian12", "el8"}
    # Host names cannot contain an underscore, so such groups cannot clash.
    valid_host_names = sorted(name for name in names - OPTIONAL_GROUPS if "_" not in name)
    assert {"cache", "database", "el8"} <= set(valid_host_names)
    accepted = []
    for name in valid_host_names:
        (tmp_path / "site.yml").write_text(BASE.replace("  node1:", f"  {name}:"))
        with pytest.raises(ProblemsError) as raised:
            load_site(tmp_path)
        messages = [problem.message for problem in raised.value.problems]
        if f"nodes.{name}: {name!r} is a group of the inventory too" not in messages:
            accepted.append((name, messages))
    assert accepted == []


def test_facts_are_json_data_with_b2ct_or_ansible_prefix() -> None:
    """Facts here are the inventory variables that describe the site and its nodes."""
    site = load_site(EXAMPLE)
    for variables in (site_facts(site), *map(host_facts, site.resolved.values())):
        assert json.loads(json.dumps(variables)) == variables
        assert all(name.startswith(("b2ct_", "ansible_")) for name in variables)


def test_interpreter_is_system_python_except_3_12_on_el_8(tmp_path: Path) -> None:
    pythons = dict.fromkeys(("almalinux-9", "rocky-10", "debian-12"), "/usr/bin/python3")
    for release, python in (pythons | {"rocky-8": "/usr/bin/python3.12"}).items():
        text = BASE.replace("almalinux-9", release, 1) + "opennebula: {version: '6.10'}\n"
        (tmp_path / "site.yml").write_text(text)
        for node in load_site(tmp_path).resolved.values():
            assert host_facts(node).get("ansible_python_interpreter") == python


def test_variables_are_json_or_secrets() -> None:
    site_inventory = inventory(load_site(EXAMPLE))
    for variables in (site_inventory.site_variables, *site_inventory.host_variables.values()):
        serialized = json.dumps(variables, default=lambda secret: secret.name)
        assert set(json.loads(serialized)) == set(variables)


def test_host_variables_describe_address_links_and_volumes() -> None:
    variables = inventory(load_site(EXAMPLE)).host_variables["control1"]
    assert variables["ansible_host"] == "10.20.0.11"
    assert variables["b2ct_fqdn"] == "control1.cloud.example.org"
    assert variables["b2ct_default_network"] == "public"
    assert variables["b2ct_links"]["public"] == {
        "purpose": "public",
        "device": "bond0",
        "vlan": 40,
        "bridge": None,
        "interface": "bond0.40",
        "mtu": 1500,
        "ipv4": {
            "method": "static",
            "address": "198.51.100.11",
            "prefix": 24,
            "gateway": "198.51.100.1",
        },
        "ipv6": {
            "method": "static",
            "address": "2001:db8:40::11",
            "prefix": 64,
            "gateway": "2001:db8:40::1",
        },
    }
    assert variables["b2ct_volumes"]["database"] == {
        "purpose": "drbd",
        "size": 100 << 30,
        "mount": None,
        "filesystem": None,
    }


def test_dhcp_host_is_reached_by_fqdn(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(BASE.replace("{service: 10.20.0.21}", "{service: dhcp}"))
    variables = inventory(load_site(tmp_path)).host_variables["node1"]
    assert variables["ansible_host"] == "node1.example.org"
    assert variables["b2ct_links"]["service"]["ipv4"]["method"] == "dhcp"
    assert variables["b2ct_links"]["service"]["ipv6"] is None


# -- Tests through Ansible itself: it starts slowly, so each of the few calls checks a lot.


def test_ansible_lists_the_example_with_its_vault(tmp_path: Path) -> None:
    """ansible-inventory shows b2ct's variables, with each secret as a reference to the vault."""
    result = ansible(
        "ansible-inventory",
        *("-i", str(EXAMPLE / "site.yml"), "--list"),
        *("--vault-password-file", str(EXAMPLE / "vault-password.example")),
        cwd=tmp_path,
    )
    assert (result.returncode, result.stderr) == (0, "")
    # Ansible marks strings with braces, such as a repository URL, as unsafe (not templates).
    listed = json.loads(
        result.stdout, object_hook=lambda mapping: mapping.get("__ansible_unsafe", mapping)
    )
    site_inventory = inventory(load_site(EXAMPLE))
    hosts = listed["_meta"]["hostvars"]
    assert sorted(hosts) == sorted(site_inventory.host_variables)
    for name, variables in site_inventory.host_variables.items():
        for key, value in {**site_inventory.site_variables, **variables}.items():
            if isinstance(value, Secret):
                # Before ansible-core 2.19, a filter follows that stops a string from being parsed
                # as data.
                prefix = "{{ " + value.name + " | default({})" * value.optional
                assert hosts[name][key].startswith((prefix + " }}", prefix + " | string if ")), key
            else:
                assert hosts[name][key] == value, key
    assert listed["debian"] == {"children": ["debian12", "debian13"]}
    assert listed["control"] == {"hosts": ["control1", "control2"]}
    assert set(hosts["node1"]["vault_admin_passwords"]) == {"ada"}


@pytest.fixture
def site_folder(tmp_path: Path) -> Path:
    """Return a site folder with a vault, group and host variables, and braces in a setting."""
    braces = "opennebula: {settings: {X: '{{ undefined_thing }}'}}\n"
    text = BASE.replace("install:", f"{braces}install:")
    (tmp_path / "site.yml").write_text(text)
    shutil.copy(EXAMPLE / "vault.yml", tmp_path)
    for name, content in (
        ("group_vars/el9.yml", "colour: blue"),
        ("host_vars/node1.yml", "size: 3"),
    ):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(f"{content}\nb2ct_timezone: Asia/Tokyo\n")
    return tmp_path


def test_a_playbook_sees_the_site_as_its_inventory(site_folder: Path) -> None:
    """The playbook runs without a vault password.

    group_vars and host_vars override the site's values, and braces in site.yml are not treated as
    templates.
    """
    (site_folder / "play.yml").write_text(
        "- hosts: hypervisor:&el9\n"
        "  gather_facts: false\n"
        "  tasks:\n"
        "    - ansible.builtin.assert:\n"
        "        that:\n"
        "          - ansible_host == '10.20.0.21'\n"
        "          - colour == 'blue'\n"
        "          - size == 3\n"
        "          - b2ct_timezone == 'Asia/Tokyo'\n"
        "          - b2ct_opennebula.settings.X is search('undefined_thing')\n"
        "          - groups['control'] == ['control1']\n"
        "          - hostvars['control1'].b2ct_links.service.ipv4.prefix == 24\n"
        "          - vault_root_password is not defined\n"
    )
    result = ansible("ansible-playbook", "-i", "site.yml", "play.yml", cwd=site_folder)
    assert result.returncode == 0, result.stdout + result.stderr
    assert "ok=1" in result.stdout
    assert "no vault password is given" in result.stderr


def test_ansible_reports_all_problems_of_invalid_site(site_folder: Path) -> None:
    text = (site_folder / "site.yml").read_text()
    text = text.replace("Europe/Rome", "Mars").replace("10.20.0.21", "10.20.0.11")
    (site_folder / "site.yml").write_text(text)
    result = ansible("ansible-inventory", "-i", "site.yml", "--graph", cwd=site_folder)
    assert result.returncode != 0
    assert "site.yml:6: site.timezone: 'Mars' is not a time zone" in result.stderr
    assert "site.yml:57: nodes.node1.addresses.service: 10.20.0.11 is taken" in result.stderr
    assert "Traceback" not in result.stderr


def test_unencrypted_vault_is_refused_by_ansible_too(site_folder: Path) -> None:
    (site_folder / "vault.yml").write_text("vault_root_password: clear\n")
    result = ansible("ansible-inventory", "-i", "site.yml", "--graph", cwd=site_folder)
    assert "is not encrypted; encrypt it with: b2ct vault encrypt" in result.stderr


def test_ansible_doc_shows_inventory_plugin(tmp_path: Path) -> None:
    result = ansible("ansible-doc", "-t", "inventory", "b2ct.cloud.site", cwd=tmp_path)
    assert result.returncode == 0, result.stderr
    assert "Reads the `site.yml' that describes a site for b2ct" in " ".join(result.stdout.split())


def test_example_in_plugin_documentation_is_a_valid_site(tmp_path: Path) -> None:
    text = (ROOT / "plugins" / "inventory" / "site.py").read_text()
    example = text.split('EXAMPLES = r"""')[1].split('"""')[0]
    (tmp_path / "site.yml").write_text(example)
    assert list(load_site(tmp_path).nodes) == ["control1"]
