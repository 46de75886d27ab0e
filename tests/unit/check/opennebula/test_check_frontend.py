"""Rules about the front-end: settings that would fail or be lost, and what is not set up."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.check.opennebula.frontend import oned_attributes
from b2ct.model.opennebula.lines import LINES
from plugins.module_utils.oned_conf import merge_settings
from tests.support.sites.ha import SITE as PAIR
from tests.support.sites.site_texts import BASE, notes_of, problems_of

LINE = BASE.count("\n") + 3


def site(line: str) -> str:
    return f'{BASE}opennebula:\n  version: "7.0"\n  {line}\n'


def advice(folder: Path, line: str) -> list[str]:
    """Return the notes about this line of the section opennebula."""
    start = f"{LINE}: note: opennebula."
    return [
        one.removeprefix(start) for one in notes_of(folder, site(line)) if one.startswith(start)
    ]


@pytest.mark.parametrize(
    ("setting", "problem"),
    [
        ("VM_MAD: {ARGUMENTS: x}", "VM_MAD: occurs several times in oned.conf; say which one"),
        ("TM_MAD_CONF: ssh", "TM_MAD_CONF: occurs several times in oned.conf"),
        ("VM_MAD: [{NAME: a}, {NAME: a}]", "VM_MAD[1]: a is named twice"),
        ("LOG: 3", "LOG: has keys in oned.conf; write LOG: {KEY: VALUE}"),
        ("DEFAULT_UMASK: {A: 1}", "DEFAULT_UMASK: has no keys in oned.conf"),
        ("INHERIT_VNET_ATTR: {A: 1}", "INHERIT_VNET_ATTR: has no keys in oned.conf"),
        ("MAC_PREFIX: [a, b]", "MAC_PREFIX: occurs only once in oned.conf"),
        ("VM_RESTRICTED_ATTR: [A, 'B\\']", "VM_RESTRICTED_ATTR[1]: ends in a backslash"),
        ("GRPC_LISTEN_ADDRESS: 0.0.0.0", "GRPC_LISTEN_ADDRESS: b2ct itself sets"),
    ],
)
def test_a_setting_that_cannot_be_written(tmp_path: Path, setting: str, problem: str) -> None:
    (one,) = problems_of(tmp_path, site(f"settings: {{{setting}}}"))
    assert one.startswith(f"{LINE}: opennebula.settings.{problem}")


@pytest.mark.parametrize(
    ("setting", "note"),
    [
        ("MONITORING_INTERVAL_HOST: 60", "oned 7.0 does not read MONITORING_INTERVAL_HOST"),
        ("DEFAULT_UMASKS: 77", "did you mean 'DEFAULT_UMASK'?"),
        ("GRPC_PORT: 2635", "oned 7.0 does not read GRPC_PORT"),
        ("DEFAULT_AUTH: ldap", "b2ct configures no server for ldap"),
        ("VNC_PORTS: {START: 40000}", "opens only the ports 5900-32767"),
        ("HOSTNAME: '{{ vault_key }}'", "settings take no variables"),
        ("RAFT: {LIMIT_PURGE: 1}", "has no effect"),
        ("IM_MAD: {NAME: kvm}", "edit /etc/one/monitord.conf"),
        ("ONEGATE_ENDPOINT: 'http://10.20.0.11:5030'", "remove it to use https://10.20.0.11,"),
        ("ONEGATE_ENDPOINT: 'https://control1/gate'", "nothing serves OneGate at"),
        ("ONEGATE_ENDPOINT: 'http://localhost:5030'", "guests cannot reach OneGate"),
        ("ONEGATE_ENDPOINT: 'https://control1:x'", "guests cannot reach OneGate"),
        ("ONEGATE_ENDPOINT: 10.20.0.11", "guests cannot reach OneGate"),
    ],
)
def test_a_setting_that_does_not_work(tmp_path: Path, setting: str, note: str) -> None:
    (one,) = advice(tmp_path, f"settings: {{{setting}}}")
    assert note in one


@pytest.mark.parametrize(
    "setting",
    [
        "VM_RESTRICTED_ATTR: CPU_MODEL",
        "INHERIT_VNET_ATTR: [A, B]",
        "VM_MAD: [{NAME: kvm, KEEP_SNAPSHOTS: 'no'}, {NAME: qemu, KEEP_SNAPSHOTS: 'no'}]",
        "VNC_PORTS: {START: 6000}",
        "DATASTORE_LOCATION: /srv/one",
        "ONEGATE_ENDPOINT: 'https://10.20.0.11'",
        "ONEGATE_ENDPOINT: 'http://gate.example.org:8030'",
    ],
)
def test_a_good_setting(tmp_path: Path, setting: str) -> None:
    assert advice(tmp_path, f"settings: {{{setting}}}") == []


def test_what_the_dummy_drivers_overwrite(tmp_path: Path) -> None:
    line = "settings: {VM_MAD: {NAME: dummy, TYPE: kvm}}"
    assert advice(tmp_path, line) == []
    (one,) = advice(tmp_path, line + "\n  hosts: {node1: {drivers: dummy}}")
    assert one.startswith("settings.VM_MAD.TYPE: b2ct overwrites it")


def test_the_module_adds_to_exactly_the_lists_of_the_table() -> None:
    for name, (kind, lines) in oned_attributes().items():
        assert set(lines) <= set(LINES)
        assert merge_settings(f"{name} = 1\n", {name: 2}).count(name) == (
            2 if kind == "list" else 1
        )


def test_a_user_of_a_directory(tmp_path: Path) -> None:
    (one,) = advice(tmp_path, "users: {grace: {auth_driver: ldap}}")
    assert one.startswith("users.grace.auth_driver: b2ct configures no server for ldap")


@pytest.mark.parametrize(
    ("graphics", "is_open"),
    [
        ("{TYPE: VNC, LISTEN: 0.0.0.0}", True),
        ("[{TYPE: spice, RANDOM_PASSWD: 'NO'}]", True),
        ("{TYPE: VNC, RANDOM_PASSWD: true}", False),
        ("{TYPE: VNC, RANDOM_PASSWD: 'yes'}", False),
        ("{TYPE: VNC, PASSWD: abc}", False),
    ],
)
def test_a_console_without_a_password(tmp_path: Path, graphics: str, is_open: bool) -> None:
    found = advice(tmp_path, f"templates: {{vm: {{attributes: {{GRAPHICS: {graphics}}}}}}}")
    assert any("the console has no password" in one for one in found) == is_open


def test_guests_without_a_way_to_onegate(tmp_path: Path) -> None:
    line = "templates: {vm: {attributes: {NIC: {NETWORK: private}, CONTEXT: {TOKEN: true}}}}"
    assert any("guests on private have no gateway" in one for one in advice(tmp_path, line))
    named = advice(tmp_path, line + "\n  settings: {ONEGATE_ENDPOINT: 'https://10.30.0.1'}")
    assert not any("OneGate" in one for one in named)


def test_front_ends_that_never_take_over(tmp_path: Path) -> None:
    def idle(text: str) -> list[str]:
        return [one.partition("note: ")[2] for one in notes_of(tmp_path, text) if "stopped" in one]

    third = "  control3: {roles: [control], hardware: box, serial: SN9, addresses:"
    third += " {service: 10.20.0.13, replica: 10.40.0.13}}\n"
    assert idle(BASE) == idle(PAIR) == []
    (one,) = idle(BASE.replace("[hypervisor]", "[control, hypervisor]"))
    assert one.startswith("nodes.node1.roles: OpenNebula runs on control1 only: on node1")
    (one,) = idle(PAIR.replace("ha:\n", "ha:\n  nodes: [control1, control2]\n") + third)
    assert "runs on control1 or control2 only: on control3 it is installed but stopped" in one


def test_another_script_folder_or_key_gets_a_warning(tmp_path):
    assert advice(tmp_path, "settings: {SCRIPTS_REMOTE_DIR: /var/tmp/one/}") == []
    folder, key = advice(tmp_path, "settings: {SCRIPTS_REMOTE_DIR: /srv/one, ONE_KEY: hidden}")
    assert "work only with /var/tmp/one" in folder
    assert "stored secrets are unreadable" in key
    assert "hidden" not in key
