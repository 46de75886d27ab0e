"""Checks of the front-end: oned.conf settings that would fail or be lost, and missing set-up."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.check.opennebula.frontend import oned_attributes
from b2ct.model.opennebula.lines import LINES
from b2ct.shared.oned_conf import merge_settings
from tests.support.sites.ha import SITE as PAIR
from tests.support.sites.site_texts import BASE, notes_of, problems_of

SETTING_LINE_NUMBER = BASE.count("\n") + 3


def site_with(line: str) -> str:
    """Return the text of an OpenNebula 7.0 site with this line in the ``opennebula`` section."""
    return f'{BASE}opennebula:\n  version: "7.0"\n  {line}\n'


def notes_for_line(folder: Path, line: str) -> list[str]:
    """Add a line to the ``opennebula`` section, and return the notes about it, without prefix."""
    prefix = f"{SETTING_LINE_NUMBER}: note: opennebula."
    return [
        note.removeprefix(prefix)
        for note in notes_of(folder, site_with(line))
        if note.startswith(prefix)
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
def test_setting_that_cannot_be_written_to_oned_conf_is_refused(
    tmp_path: Path, setting: str, problem: str
) -> None:
    (reported,) = problems_of(tmp_path, site_with(f"settings: {{{setting}}}"))
    assert reported.startswith(f"{SETTING_LINE_NUMBER}: opennebula.settings.{problem}")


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
def test_ineffective_oned_setting_gets_a_note(tmp_path: Path, setting: str, note: str) -> None:
    (reported,) = notes_for_line(tmp_path, f"settings: {{{setting}}}")
    assert note in reported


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
def test_valid_oned_setting_gets_no_note(tmp_path: Path, setting: str) -> None:
    assert notes_for_line(tmp_path, f"settings: {{{setting}}}") == []


def test_dummy_driver_setting_gets_note_only_if_a_host_uses_it(tmp_path: Path) -> None:
    line = "settings: {VM_MAD: {NAME: dummy, TYPE: kvm}}"
    assert notes_for_line(tmp_path, line) == []
    (note,) = notes_for_line(tmp_path, line + "\n  hosts: {node1: {drivers: dummy}}")
    assert note.startswith("settings.VM_MAD.TYPE: b2ct overwrites it")


def test_oned_conf_merge_appends_exactly_to_known_list_attributes() -> None:
    """The check's table of oned.conf attributes agrees with the code that edits the file.

    Merging adds a second line for an attribute of kind ``list``, and replaces any other.
    """
    for name, (kind, release_lines) in oned_attributes().items():
        assert set(release_lines) <= set(LINES)
        assert merge_settings(f"{name} = 1\n", {name: 2}).count(name) == (
            2 if kind == "list" else 1
        )


def test_ldap_user_without_configured_server_gets_a_note(tmp_path: Path) -> None:
    (note,) = notes_for_line(tmp_path, "users: {grace: {auth_driver: ldap}}")
    assert note.startswith("users.grace.auth_driver: b2ct configures no server for ldap")


@pytest.mark.parametrize(
    ("graphics", "lacks_password"),
    [
        ("{TYPE: VNC, LISTEN: 0.0.0.0}", False),
        ("[{TYPE: spice, RANDOM_PASSWD: 'NO'}]", True),
        ("{TYPE: VNC, RANDOM_PASSWD: true}", False),
        ("{TYPE: VNC, RANDOM_PASSWD: 'yes'}", False),
        ("{TYPE: VNC, PASSWD: abc}", False),
    ],
)
def test_console_whose_password_is_switched_off_is_refused(
    tmp_path: Path, graphics: str, lacks_password: bool
) -> None:
    site = site_with(f"templates: {{vm: {{attributes: {{GRAPHICS: {graphics}}}}}}}")
    messages = problems_of(tmp_path, site) if lacks_password else notes_of(tmp_path, site)
    assert ("no password" in " ".join(messages)) == lacks_password


def test_guests_without_route_to_onegate_get_note_unless_endpoint_set(tmp_path: Path) -> None:
    line = "templates: {vm: {attributes: {NIC: {NETWORK: private}, CONTEXT: {TOKEN: true}}}}"
    assert any(
        "guests on private have no gateway" in note for note in notes_for_line(tmp_path, line)
    )
    with_endpoint = notes_for_line(
        tmp_path, line + "\n  settings: {ONEGATE_ENDPOINT: 'https://10.30.0.1'}"
    )
    assert not any("OneGate" in note for note in with_endpoint)


def test_control_node_on_which_opennebula_never_runs_gets_a_note(tmp_path: Path) -> None:
    """This applies to a second control node without HA, and to a third beside the HA pair."""

    def stopped_notes(text: str) -> list[str]:
        return [
            entry.partition("note: ")[2] for entry in notes_of(tmp_path, text) if "stopped" in entry
        ]

    third_control = "  control3: {roles: [control], hardware: box, serial: SN9, addresses:"
    third_control += " {service: 10.20.0.13, replica: 10.40.0.13}}\n"
    assert stopped_notes(BASE) == stopped_notes(PAIR) == []
    (note,) = stopped_notes(BASE.replace("[hypervisor]", "[control, hypervisor]"))
    assert note.startswith("nodes.node1.roles: OpenNebula runs on control1 only: on node1")
    (note,) = stopped_notes(
        PAIR.replace("ha:\n", "ha:\n  nodes: [control1, control2]\n") + third_control
    )
    assert "runs on control1 or control2 only: on control3 it is installed but stopped" in note


def test_custom_scripts_dir_or_one_key_gets_note_that_hides_the_key(tmp_path):
    assert notes_for_line(tmp_path, "settings: {SCRIPTS_REMOTE_DIR: /var/tmp/one/}") == []
    folder_note, key_note = notes_for_line(
        tmp_path, "settings: {SCRIPTS_REMOTE_DIR: /srv/one, ONE_KEY: hidden}"
    )
    assert "work only with /var/tmp/one" in folder_note
    assert "stored secrets are unreadable" in key_note
    assert "hidden" not in key_note
