"""Tests that node programs get the same settings from their roles with every ansible-core."""

import base64
import io
import json
import re
import tarfile

import pytest
from ansible.inventory.manager import InventoryManager
from ansible.parsing.dataloader import DataLoader
from ansible.parsing.vault import VaultLib, VaultSecret
from ansible.template import Templar

from b2ct.load import VaultOptions
from b2ct.remote.fleet import select_hosts
from b2ct.shared.node import rounds
from b2ct.shared.node.programs import fence, jail, machine_secrets
from tests.support.ansible import role_settings
from tests.support.ansible.role_settings import ROLES, WRITERS
from tests.support.ansible.templates import trusted
from tests.support.sites.site_texts import BASE

TLS_SETTINGS = "tls/{{ item.name }}/service"


def test_every_settings_file_of_a_role_is_rendered_by_some_test():
    """Roles write /etc/b2ct/NAME.json for node programs, directly or as ``companion_name``.

    Some test must pass each NAME to ``role_settings``.
    """
    files = [*ROLES.parent.glob("tests/unit/**/*.py"), *ROLES.parent.glob("tests/support/**/*.py")]
    tests_text = "".join(file.read_text() for file in files)
    assert set(WRITERS) == set(
        re.findall(r'role_settings\.settings(?:_text)?\(\s*"(.+?)"', tests_text)
    )


@pytest.mark.parametrize("value", [12, "12", "{{ 3 * 4 }}"])
@pytest.mark.parametrize(
    ("file", "key", "variable"),
    [
        ("jail", "off_days", "jail_off_days"),
        ("jail", "check_minutes", "jail_check_minutes"),
        ("ban-list", "max_age_days", "ban_list_max_age_days"),
        ("metrics", "certificate_days", "monitoring_certificate_days"),
        ("metrics", "squid_port", "monitoring_squid_port"),
        (TLS_SETTINGS, "renew_days", "tls_renew_days"),
        (TLS_SETTINGS, "port", "tls_publish_port"),
    ],
)
def test_numeric_setting_is_rendered_as_json_number(file, key, variable, value):
    variables = {variable: value, "inventory_hostname": "node1", "item": {"hosts": []}}
    assert role_settings.settings(file, **variables)[key] == 12


def test_script_that_looks_like_a_list_stays_a_string():
    """``[ 1 ]`` is a shell test, which Ansible's templating must not turn into a list."""
    assert role_settings.settings("jail", jail_check="[ 1 ]")["check"] == "[ 1 ]"


@pytest.mark.parametrize("is_inline", [False, True])
@pytest.mark.parametrize("secret", ['{"key": [1, true]}\n', '["{{ 1 + 1 }}"]'])
def test_a_secret_file_reaches_the_vm_byte_for_byte(tmp_path, secret, is_inline):
    """The secrets look like JSON or Jinja, and Ansible must not evaluate them.

    With ``is_inline``, only the value is encrypted (``!vault``), and otherwise all of vault.yml.
    """
    grant = "machine_secrets: {se01: {owner: ada, files: {key: vault_key}}}\n"
    (tmp_path / "site.yml").write_text(BASE + "opennebula: {users: {ada: {}}}\n" + grant)
    passwords = [("default", VaultSecret(b"a-vault-password"))]
    encrypt = VaultLib(passwords).encrypt
    vault = encrypt(f"vault_key: {json.dumps(secret)}").decode()
    if is_inline:
        vault = f"vault_key: !vault {json.dumps(encrypt(secret).decode())}"
    (tmp_path / "vault.yml").write_text(vault)
    (tmp_path / "password").write_text("a-vault-password")
    options = VaultOptions(password_files=(str(tmp_path / "password"),))
    selected = select_hosts(tmp_path / "site.yml", "control1", options)
    assert secret in selected.secrets, "b2ct keeps it out of its logs"
    loader = DataLoader()
    loader.set_vault_secrets(passwords)
    inventory = InventoryManager(loader, [str(tmp_path / "site.yml")])
    template, variables = role_settings.source("machine-secrets")
    variables = variables | inventory.groups["all"].vars | inventory.hosts["control1"].vars
    grants = json.loads(Templar(loader, variables).template(trusted(template)))
    with tarfile.open(fileobj=io.BytesIO(machine_secrets.tar_archive(grants["se01"]))) as tar:
        assert tar.extractfile("key").read() == secret.encode()


def test_the_fence_agent_gets_its_options_and_password(tmp_path, monkeypatch):
    """The password looks like a list, and must stay a string in the role's settings file."""
    agent = tmp_path / "agent"
    agent.write_text('#!/bin/sh\ncat >"$0.input"\n')
    agent.chmod(0o755)
    device = {"level": 1, "agent": str(agent), "options": {"ipport": 623}}
    text = role_settings.settings_text(
        "fence/{{ item.key }}",
        item={"key": "node1", "value": [device]},
        fence_passwords={"node1": "[1,2]"},
    )
    (tmp_path / "node1.json").write_text(text)
    monkeypatch.setattr(fence, "FOLDER", tmp_path)
    monkeypatch.setattr("sys.argv", ["b2ct-fence", "node1", "status"])
    assert fence.main() == fence.ON
    assert (tmp_path / "agent.input").read_text() == "ipport=623\npassword=[1,2]\naction=status\n"


def test_quarantine_hook_reads_its_bridges_from_role_settings(tmp_path, monkeypatch):
    """The hook rejects the NIC's second TARGET only if it knows that ``br`` is its bridge."""
    text = role_settings.settings_text("jail-gate", jail_bridges=["br"])
    (tmp_path / "jail-gate.json").write_text(text)
    nic = "<NIC_ID>0</NIC_ID><BRIDGE>br</BRIDGE><TARGET>one-1-0</TARGET><TARGET>x</TARGET>"
    vm = f"<VM><ID>1</ID><TEMPLATE><NIC>{nic}</NIC></TEMPLATE></VM>"
    monkeypatch.setattr(rounds, "SETTINGS_PATH", f"{tmp_path}/{{}}.json")
    monkeypatch.setattr("sys.argv", ["b2ct-jail", "shut"])
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(base64.b64encode(vm.encode()))))
    with pytest.raises(SystemExit, match="another TARGET"):
        jail.main()


def test_downloads_allow_the_sites_images_without_their_passwords():
    images = [{"path": "https://ada:secret@images.example.org/a"}, {"path": "/srv/b"}, {}]
    rendered = role_settings.settings(
        "downloads",
        opennebula_frontend_image_sources=["10.0.0.7"],
        opennebula_frontend_node_networks=["10.0.0.0/24"],
        opennebula_objects_images=images,
    )
    assert rendered["sources"] == ["10.0.0.7", "https://images.example.org/a"]
    assert "10.0.0.0/24" in rendered["networks"]


@pytest.mark.parametrize(("mode", "isolates"), [("auto", True), ("always", True), ("never", False)])
def test_port_filter_isolates_vms_unless_the_site_declines(mode, isolates):
    rendered = role_settings.settings(
        "port-filter",
        ansible_managed="",
        inventory_hostname="node1",
        hostvars={"node1": {}},
        opennebula_node_addresses=["10.0.0.21"],
        opennebula_node_isolate_vms=mode,
    )
    assert (rendered["isolate"], rendered["all_tags"]) == (isolates, False)
    assert (rendered["nodes"], rendered["migration"]) == (["10.0.0.21"], [49152, 49215])
