"""oned.conf is edited in place, and only the requested settings change."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from ansible.module_utils import basic
from ansible_collections.b2ct.cloud.plugins.modules import oned_conf

from b2ct.shared.oned_conf import (
    ConfError,
    merge_settings,
    parse,
    replace_settings,
    without_secrets,
)

ONED_CONF = """\
# The daemon. PORT = 1 is no setting.
LOG = [
  SYSTEM      = "file",   # or syslog
  DEBUG_LEVEL = 3
]
PORT = 2633
LISTEN_ADDRESS = "0.0.0.0"
DB = [ BACKEND = "sqlite",
       TIMEOUT = 2500 ]
#LISTEN_ADDRESS = "10.0.0.1"
VM_MAD = [
    NAME = "kvm", EXECUTABLE = "one_vmm_exec", ARGUMENTS = "-t 15 -r 0 kvm # a" ]
VM_MAD = [
    NAME = "lxc", EXECUTABLE = "one_vmm_exec" ]
AUTH_MAD = [ EXECUTABLE = "one_auth_mad", AUTHN = "ssh,x509" ]
"""


def test_parse_skips_comments_but_keeps_a_hash_inside_quotes() -> None:
    entries = parse(ONED_CONF)
    assert [entry.name for entry in entries] == [
        "LOG", "PORT", "LISTEN_ADDRESS", "DB", "VM_MAD", "VM_MAD", "AUTH_MAD",
    ]  # fmt: skip
    keys = entries[4].keys
    assert keys is not None
    assert keys["ARGUMENTS"].value == "-t 15 -r 0 kvm # a"


@pytest.mark.parametrize(
    ("settings", "old", "new"),
    [
        ({"PORT": 2634}, "PORT = 2633", "PORT = 2634"),
        ({"LISTEN_ADDRESS": "127.0.0.1"}, 'ADDRESS = "0.0.0.0"', 'ADDRESS = "127.0.0.1"'),
        ({"LOG": {"DEBUG_LEVEL": 5}}, "DEBUG_LEVEL = 3", "DEBUG_LEVEL = 5"),
        ({"LOG": {"USE_VMS": "yes"}}, "LEVEL = 3\n", 'LEVEL = 3,\n    USE_VMS = "yes"\n'),
        ({"VM_MAD": {"NAME": "lxc", "EXECUTABLE": "x"}}, '"lxc", EXECUTABLE = "one_vmm_exec"',
         '"lxc", EXECUTABLE = "x"'),
        ({"VM_MAD": {"NAME": "kvm", "ARGUMENTS": 'a"b\\c'}}, '"-t 15 -r 0 kvm # a"',
         '"a\\"b\\c"'),
    ],
)  # fmt: skip
def test_merge_changes_only_the_requested_value_and_is_idempotent(
    settings: dict, old: str, new: str
) -> None:
    edited = merge_settings(ONED_CONF, settings)
    assert ONED_CONF.count(old) == 1
    assert edited == ONED_CONF.replace(old, new)
    assert merge_settings(edited, settings) == edited


def _unquote_like_oned(quoted: str) -> str:
    """Read a value as oned does: src/parsers/template_parser.l and template_syntax.y."""
    match = re.fullmatch(r'"((?:[^"]|\\")*)"', quoted)
    assert match is not None
    return match[1].replace('\\"', '"')


@pytest.mark.parametrize("value", [r"^[a-z]\.b$", r"DOM\ada", r"a\\b", r"say \"x\" \ y", "\\", '"'])
def test_quotes_and_backslashes_are_written_so_that_oned_reads_them_back(value: str) -> None:
    """A dot is appended, because oned.conf cannot hold a value that ends in a backslash."""
    value += "."
    edited = merge_settings(ONED_CONF, {"VM_MAD": {"NAME": "kvm", "ARGUMENTS": value}})
    line = next(line for line in edited.splitlines() if "ARGUMENTS" in line)
    quoted = line.partition("ARGUMENTS = ")[2].removesuffix(" ]")
    assert _unquote_like_oned(quoted) == value
    assert merge_settings(edited, {"VM_MAD": {"NAME": "kvm", "ARGUMENTS": value}}) == edited


def test_merge_of_existing_values_leaves_the_text_identical() -> None:
    desired = {"PORT": 2633, "LOG": {"SYSTEM": "file"}, "DB": {"BACKEND": "sqlite"}}
    assert merge_settings(ONED_CONF, desired) == ONED_CONF
    assert merge_settings(ONED_CONF, {"PORT": "2633"}) == ONED_CONF


def test_new_attributes_are_appended_to_the_file() -> None:
    edited = merge_settings(ONED_CONF, {"ONEGATE_ENDPOINT": "https://f/onegate", "HOOK": {"A": 1}})
    assert edited == ONED_CONF + 'ONEGATE_ENDPOINT = "https://f/onegate"\nHOOK = [\n    A = 1 ]\n'


def test_vector_marked_as_whole_loses_its_other_keys() -> None:
    """The third argument names the vectors to replace as a whole, instead of merging."""
    desired = {"DB": {"BACKEND": "mysql", "SERVER": "localhost", "PASSWD": "p"}}
    edited = merge_settings(ONED_CONF, desired, frozenset({"DB"}))
    assert "TIMEOUT" not in edited
    assert merge_settings(edited, desired, frozenset({"DB"})) == edited
    assert "SERVER" in merge_settings(edited, desired)


@pytest.mark.parametrize(
    ("text", "settings", "message"),
    [
        (ONED_CONF, {"VM_MAD": {"EXECUTABLE": "x"}}, "VM_MAD occurs 2 times"),
        (ONED_CONF, {"PORT": {"A": 1}}, "PORT is a single value"),
        (ONED_CONF, {"LOG": "file"}, "LOG is a list of keys"),
        ("A = 1\nB [", {"A": 1}, "line 2: an = is expected after B"),
        ("A = [ B = 1", {"A": {"B": 1}}, "line 1: a name is expected here"),
        ("A = \n", {"A": 1}, "line 2: a value is expected here"),
        (ONED_CONF, {"PORT": "x\\"}, "a value that ends in a backslash cannot be written"),
    ],
)
def test_ambiguous_settings_type_mismatches_and_syntax_errors_are_refused(
    text: str, settings: dict, message: str
) -> None:
    with pytest.raises(ConfError, match=message.replace("[", r"\[")):
        merge_settings(text, settings)


def test_without_secrets_masks_passwords() -> None:
    text = merge_settings(ONED_CONF, {"DB": {"PASSWD": 'se"cr]et', "X": 1}})
    assert 'se\\"cr]et' in text
    masked = without_secrets(text)
    assert "se" not in masked.split("PASSWD")[1].split(",")[0]
    assert "cr]et" not in masked
    assert "secret" not in without_secrets("DB = [passwd = secret]")


def test_repeatable_attribute_gets_new_values_and_keeps_the_old_ones() -> None:
    text = 'VM_ENCRYPTED_ATTR = "A"\nINHERIT_VNET_ATTR = "B"\nINHERIT_VNET_ATTR = "C"\n'
    edited = merge_settings(text, {"VM_ENCRYPTED_ATTR": "X", "INHERIT_VNET_ATTR": ["C", "Y"]})
    assert edited == text + 'VM_ENCRYPTED_ATTR = "X"\nINHERIT_VNET_ATTR = "Y"\n'
    assert (
        merge_settings(edited, {"VM_ENCRYPTED_ATTR": "X", "INHERIT_VNET_ATTR": ["C", "Y"]})
        == edited
    )


def test_list_of_vectors_updates_each_driver_by_name() -> None:
    edited = merge_settings(
        ONED_CONF, {"VM_MAD": [{"NAME": "kvm", "A": 1}, {"NAME": "lxc", "A": 2}]}
    )
    drivers = [entry.keys for entry in parse(edited) if entry.name == "VM_MAD"]
    assert [keys["A"].value for keys in drivers if keys] == ["1", "2"]


SETTINGS: dict = {
    "PORT": 1,
    "LOG": {"DEBUG_LEVEL": 5, "NEW": "a", "NEWER": 'b"'},
    "VM_MAD": [{"NAME": "lxc", "EXECUTABLE": "x"}, {"NAME": "own", "TYPE": "xml"}],
    "VM_RESTRICTED_ATTR": ["A", "B"],
    "SCRIPTS_REMOTE_DIR": "/var/one",
}


def test_settings_no_longer_requested_revert_to_their_former_values() -> None:
    """``replace_settings`` records the former values in the file, to undo earlier calls."""
    changed = replace_settings(ONED_CONF, SETTINGS)
    assert merge_settings(changed, SETTINGS) == changed
    assert replace_settings(replace_settings(changed, SETTINGS | {"PORT": 2}), {}) == ONED_CONF
    fewer_settings = {"LOG": {"NEWER": 'b"'}, "VM_RESTRICTED_ATTR": ["B"]}
    assert replace_settings(changed, fewer_settings) == replace_settings(ONED_CONF, fewer_settings)


def test_manual_edits_are_not_reverted_when_settings_are_dropped() -> None:
    """An admin changes a value that b2ct has set and one that it has not, and adds a third."""
    edited = replace_settings(ONED_CONF, SETTINGS).replace("PORT = 1\n", "PORT = 7\n")
    edited = edited.replace('"file"', '"syslog"') + 'VM_RESTRICTED_ATTR = "C"\n'
    assert replace_settings(edited, SETTINGS | {"PORT": 7}) == edited
    expected = ONED_CONF.replace("2633", "7").replace('"file"', '"syslog"')
    assert replace_settings(edited, {}) == expected + 'VM_RESTRICTED_ATTR = "C"\n'
    assert replace_settings(ONED_CONF, {"PORT": 2633}) == ONED_CONF


def test_damaged_record_of_former_values_is_an_error() -> None:
    """``replace_settings`` keeps the former values as JSON in the file, which loses a quote."""
    with pytest.raises(ConfError, match="remove"):
        replace_settings(replace_settings(ONED_CONF, {"PORT": 1}).replace('["PORT"', '[PORT"'), {})


def test_passwords_are_also_masked_in_the_record_of_former_values() -> None:
    assert "hunter2" not in without_secrets(
        replace_settings(ONED_CONF, {"LOG": {"PASSWD": "hunter2"}})
    )


def test_module_output_does_not_show_a_secret_that_is_being_removed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The second run has no secret settings, and so no ``no_log``, but removes the token."""
    file = tmp_path / "oned.conf"
    file.write_text(ONED_CONF)
    for settings in ({"TOKEN": "hunter2"}, {}):
        module_arguments = {"path": str(file), "settings": settings, "exclusive": True}
        module_arguments |= {"_ansible_no_log": bool(settings), "_ansible_tmpdir": str(tmp_path)}
        arguments = json.dumps({"ANSIBLE_MODULE_ARGS": module_arguments}).encode()
        monkeypatch.setattr(basic, "_ANSIBLE_ARGS", arguments)
        monkeypatch.setattr(basic, "_ANSIBLE_PROFILE", "legacy", raising=False)
        with pytest.raises(SystemExit):
            oned_conf.main()
        output = capsys.readouterr().out
        assert json.loads(output)["changed"]
    assert "hunter2" not in output
    assert file.read_text() == ONED_CONF
