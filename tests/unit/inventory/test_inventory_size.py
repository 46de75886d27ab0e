"""A large site's inventory grows linearly, and its hosts still get fully expanded values."""

from __future__ import annotations

import base64
import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from ansible.parsing.vault import VaultLib, VaultSecret

from b2ct.inventory import Inventory, inventory
from b2ct.inventory.shared import MAX_INLINE_ENTRIES
from b2ct.load import VaultOptions, load_site
from b2ct.remote.fleet import fleet
from benchmarks.sites import reference_site, site_text
from tests.support.ansible.inventory import EXAMPLE, ansible

NODE_COUNT = MAX_INLINE_ENTRIES + 8
VXLAN = """\
    overlay:
      vn_mad: vxlan
      attributes: {PHYDEV: eno1, VLAN_ID: 77}
      ranges: [{type: IP4, ip: 10.60.0.10, size: 100}]
"""


def large_site(folder: Path, count: int) -> Path:
    """Write a site in which NAT, VXLAN and a SAN connect each hypervisor to all others."""
    text = site_text(count, nat=True)
    for old, new in (
        ("  nodes: [node1, node2]\n", ""),
        (", journals: 4", ""),
        ("release: debian-13", "release: almalinux-9"),
        ("  virtual_networks:\n", f"  virtual_networks:\n{VXLAN}"),
    ):
        assert old in text
        text = text.replace(old, new)
    (folder / "site.yml").write_text(text)
    return folder / "site.yml"


def variables_of_host(site_inventory: Inventory, name: str) -> dict[str, Any]:
    return {**site_inventory.site_variables, **site_inventory.host_variables[name]}


def test_size_of_hypervisor_variables_is_independent_of_site_size(tmp_path: Path) -> None:
    """``with_references`` stores long lists once, and gives each host only a reference."""
    sizes = []
    for count in (NODE_COUNT, 2 * NODE_COUNT):
        site_inventory, _ = inventory(load_site(large_site(tmp_path, count))).with_references()
        variables = variables_of_host(site_inventory, "node1")
        sizes.append(
            {
                key: len(json.dumps(value, default=lambda secret: secret.name))
                for key, value in variables.items()
            }
        )
    assert sizes[0] == sizes[1]


def test_size_of_hypervisor_variables_is_independent_of_the_number_of_users(tmp_path: Path) -> None:
    sizes = set()
    for users in (700, 1400):  # more than MAX_INLINE_ENTRIES groups
        (tmp_path / "site.yml").write_text(json.dumps(reference_site(5, users), indent=1))
        site_inventory, _ = inventory(load_site(tmp_path)).with_references()
        variables = variables_of_host(site_inventory, "node1")
        sizes.add(len(json.dumps(variables, default=lambda secret: secret.name)))
    assert len(sizes) == 1


def test_small_site_uses_no_references_to_shared_values() -> None:
    _, store = inventory(load_site(EXAMPLE)).with_references()
    assert store.references == {}


def test_a_host_is_not_its_own_peer(tmp_path: Path) -> None:
    """node1 has 10.20.0.21. Its peer lists have node2 and the generated nodes, but not itself."""
    variables = inventory(load_site(large_site(tmp_path, NODE_COUNT))).host_variables["node1"]
    rules = {rule["name"]: rule["sources"] for rule in variables["base_firewall_rules"]}
    for peers in (variables["vm_network_peers"], rules["Corosync"], rules["VXLAN of OpenNebula"]):
        assert "10.20.0.21" not in peers
        assert {"10.20.0.22", f"10.20.4.{NODE_COUNT - 6}"} <= set(peers)


def shared_variables(file: Path, host: str) -> dict[str, Any]:
    """Return the expanded values of the host's variables that refer to shared values."""
    site_inventory = inventory(load_site(file))
    stored = variables_of_host(site_inventory.with_references()[0], host)
    expanded = {
        key: value
        for key, value in variables_of_host(site_inventory, host).items()
        if "b2ct.cloud.shared" in str(stored[key])
    }
    assert {"base_hosts", "base_firewall_rules", "cluster_members", "san_members"} <= set(expanded)
    return expanded


def test_deploy_and_verify_get_expanded_shared_values(tmp_path: Path) -> None:
    """In a large site, hosts have only references to long lists; b2ct must expand them.

    Receipts, the records by which a deploy skips unchanged roles, hash these values. Hashing only
    the reference would hide a new node.
    """
    file = large_site(tmp_path, NODE_COUNT)
    (tmp_path / "group_vars").mkdir()
    (tmp_path / "group_vars/all.yml").write_text("mine: '{{ vm_network_peers }}'\n")
    for target in fleet(file, ("node1", "node2"), VaultOptions()).targets:
        expected = shared_variables(file, target.name)
        assert {key: target.variables[key] for key in expected} == expected
        assert target.variables["mine"] == expected["vm_network_peers"]


@pytest.mark.slow
@pytest.mark.parametrize("source", ["site.yml", "saved.yml"])
def test_playbook_gets_expanded_shared_values(tmp_path: Path, source: str) -> None:
    """In a large site, hosts have only references to long lists; Ansible must expand them.

    That also holds through ``hostvars``, and in an inventory exported as saved.yml.
    """
    file = large_site(tmp_path, NODE_COUNT)
    if source == "saved.yml":
        export_options = ("--list", "--yaml", "--limit=node1", f"--output={source}")
        assert (
            ansible("ansible-inventory", "-i", "site.yml", *export_options, cwd=tmp_path).returncode
            == 0
        )
    expected = shared_variables(file, "node1")
    values = {
        "own": {key: f"{{{{ {key} }}}}" for key in expected},
        "by_hostvars": {key: f"{{{{ hostvars.node1.{key} }}}}" for key in expected},
    }
    task = {"debug": {"msg": "RESULT{{ found | to_json | b64encode }}"}, "vars": {"found": values}}
    play = [{"hosts": "node1", "gather_facts": False, "tasks": [task]}]
    (tmp_path / "play.yml").write_text(json.dumps(play))
    result = ansible("ansible-playbook", "-i", source, "play.yml", cwd=tmp_path)
    assert result.returncode == 0, result.stdout + result.stderr
    actual = json.loads(base64.b64decode(result.stdout.split("RESULT")[1].split('"')[0]))
    assert actual == {"own": expected, "by_hostvars": expected}


@pytest.mark.slow
@pytest.mark.ansible_release
def test_many_passwords_are_stored_once_and_stay_literal(tmp_path: Path) -> None:
    """Also in an exported inventory, and for b2ct, which must hide them in its logs."""
    site = reference_site(5, NODE_COUNT)
    (tmp_path / "site.yml").write_text(yaml.safe_dump(site, sort_keys=False))
    passwords = {name: f"{{{{1+1}}}}'secret-{name}" for name in site["opennebula"]["users"]}
    passwords |= {"user1": "0123456789012", "user2": '{"like":"json"}'}
    text = yaml.safe_dump({"vault_opennebula_user_passwords": passwords})
    (tmp_path / "vault.yml").write_bytes(VaultLib().encrypt(text, VaultSecret(b"vault password")))
    (tmp_path / "password").write_text("vault password")
    unlock = "--vault-password-file=password"
    export = ("-i", "site.yml", "--list", "--yaml", "--output=saved.yml")
    assert ansible("ansible-inventory", unlock, *export, cwd=tmp_path).returncode == 0
    saved = (tmp_path / "saved.yml").read_text()
    assert "secret-user3" not in saved and "user3@" not in saved

    found = [
        "opennebula_objects_user_passwords",
        "hostvars.node1.vault_opennebula_user_passwords",
        "b2ct_opennebula.users.user3.attributes.EMAIL",
        "opennebula_objects_quotas | length",
    ]
    task = {"debug": {"msg": f"RESULT{{{{ [{', '.join(found)}] | to_json | b64encode }}}}"}}
    play = [{"hosts": "node1", "gather_facts": False, "tasks": [task]}]
    (tmp_path / "play.yml").write_text(json.dumps(play))
    for source in ("site.yml", "saved.yml"):
        result = ansible("ansible-playbook", unlock, "-i", source, "play.yml", cwd=tmp_path)
        assert result.returncode == 0, result.stdout + result.stderr
        actual = json.loads(base64.b64decode(result.stdout.split("RESULT")[1].split('"')[0]))
        assert actual == [passwords, passwords, "user3@example.org", NODE_COUNT]

    vault = VaultOptions(password_files=(str(tmp_path / "password"),))
    (target,) = fleet(tmp_path / "site.yml", ("control1",), vault).targets
    assert {*target.secrets} >= {*passwords.values()}
    assert target.variables["opennebula_objects_user_passwords"] == passwords
