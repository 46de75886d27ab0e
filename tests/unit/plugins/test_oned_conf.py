"""oned.conf: changed in place, and nothing but what was asked for."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from ansible.module_utils import basic
from ansible_collections.b2ct.cloud.plugins.modules import oned_conf

from plugins.module_utils.oned_conf import (
    ConfError,
    merge_settings,
    parse,
    replace_settings,
    without_secrets,
)

TEXT = """\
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


def test_reading() -> None:
    entries = parse(TEXT)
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
def test_only_that_changes(settings: dict, old: str, new: str) -> None:
    after = merge_settings(TEXT, settings)
    assert TEXT.count(old) == 1
    assert after == TEXT.replace(old, new)
    assert merge_settings(after, settings) == after


def _read_by_oned(quoted: str) -> str:
    """Read a value as oned does: src/parsers/template_parser.l and template_syntax.y."""
    found = re.fullmatch(r'"((?:[^"]|\\")*)"', quoted)
    assert found is not None
    return found[1].replace('\\"', '"')


@pytest.mark.parametrize("value", [r"^[a-z]\.b$", r"DOM\ada", r"a\\b", r"say \"x\" \ y", "\\", '"'])
def test_oned_reads_a_value_as_it_was_meant(value: str) -> None:
    value += "."
    after = merge_settings(TEXT, {"VM_MAD": {"NAME": "kvm", "ARGUMENTS": value}})
    line = next(line for line in after.splitlines() if "ARGUMENTS" in line)
    written = line.partition("ARGUMENTS = ")[2].removesuffix(" ]")
    assert _read_by_oned(written) == value
    assert merge_settings(after, {"VM_MAD": {"NAME": "kvm", "ARGUMENTS": value}}) == after


def test_what_stands_already_stays_to_the_letter() -> None:
    wanted = {"PORT": 2633, "LOG": {"SYSTEM": "file"}, "DB": {"BACKEND": "sqlite"}}
    assert merge_settings(TEXT, wanted) == TEXT
    assert merge_settings(TEXT, {"PORT": "2633"}) == TEXT


def test_new_attributes_go_to_the_end() -> None:
    after = merge_settings(TEXT, {"ONEGATE_ENDPOINT": "https://f/onegate", "HOOK": {"A": 1}})
    assert after == TEXT + 'ONEGATE_ENDPOINT = "https://f/onegate"\nHOOK = [\n    A = 1 ]\n'


def test_a_vector_as_a_whole() -> None:
    wanted = {"DB": {"BACKEND": "mysql", "SERVER": "localhost", "PASSWD": "p"}}
    after = merge_settings(TEXT, wanted, frozenset({"DB"}))
    assert "TIMEOUT" not in after
    assert merge_settings(after, wanted, frozenset({"DB"})) == after
    assert "SERVER" in merge_settings(after, wanted)


@pytest.mark.parametrize(
    ("text", "settings", "words"),
    [
        (TEXT, {"VM_MAD": {"EXECUTABLE": "x"}}, "VM_MAD occurs 2 times"),
        (TEXT, {"PORT": {"A": 1}}, "PORT is a single value"),
        (TEXT, {"LOG": "file"}, "LOG is a list of keys"),
        ("A = 1\nB [", {"A": 1}, "line 2: an = is expected after B"),
        ("A = [ B = 1", {"A": {"B": 1}}, "line 1: a name is expected here"),
        ("A = \n", {"A": 1}, "line 2: a value is expected here"),
        (TEXT, {"PORT": "x\\"}, "a value that ends in a backslash cannot be written"),
    ],
)
def test_refusals(text: str, settings: dict, words: str) -> None:
    with pytest.raises(ConfError, match=words.replace("[", r"\[")):
        merge_settings(text, settings)


def test_no_password_in_a_diff() -> None:
    text = merge_settings(TEXT, {"DB": {"PASSWD": 'se"cr]et', "X": 1}})
    assert 'se\\"cr]et' in text
    told = without_secrets(text)
    assert "se" not in told.split("PASSWD")[1].split(",")[0]
    assert "cr]et" not in told
    assert "secret" not in without_secrets("DB = [passwd = secret]")


def test_a_list_is_only_added_to() -> None:
    text = 'VM_ENCRYPTED_ATTR = "A"\nINHERIT_VNET_ATTR = "B"\nINHERIT_VNET_ATTR = "C"\n'
    after = merge_settings(text, {"VM_ENCRYPTED_ATTR": "X", "INHERIT_VNET_ATTR": ["C", "Y"]})
    assert after == text + 'VM_ENCRYPTED_ATTR = "X"\nINHERIT_VNET_ATTR = "Y"\n'
    assert (
        merge_settings(after, {"VM_ENCRYPTED_ATTR": "X", "INHERIT_VNET_ATTR": ["C", "Y"]}) == after
    )


def test_several_drivers_at_once() -> None:
    after = merge_settings(TEXT, {"VM_MAD": [{"NAME": "kvm", "A": 1}, {"NAME": "lxc", "A": 2}]})
    drivers = [entry.keys for entry in parse(after) if entry.name == "VM_MAD"]
    assert [keys["A"].value for keys in drivers if keys] == ["1", "2"]


SETTINGS: dict = {
    "PORT": 1,
    "LOG": {"DEBUG_LEVEL": 5, "NEW": "a", "NEWER": 'b"'},
    "VM_MAD": [{"NAME": "lxc", "EXECUTABLE": "x"}, {"NAME": "own", "TYPE": "xml"}],
    "VM_RESTRICTED_ATTR": ["A", "B"],
    "SCRIPTS_REMOTE_DIR": "/var/one",
}


def test_settings_that_have_left_get_their_former_values() -> None:
    changed = replace_settings(TEXT, SETTINGS)
    assert merge_settings(changed, SETTINGS) == changed
    assert replace_settings(replace_settings(changed, SETTINGS | {"PORT": 2}), {}) == TEXT
    fewer = {"LOG": {"NEWER": 'b"'}, "VM_RESTRICTED_ATTR": ["B"]}
    assert replace_settings(changed, fewer) == replace_settings(TEXT, fewer)


def test_what_others_wrote_is_not_put_back() -> None:
    edited = replace_settings(TEXT, SETTINGS).replace("PORT = 1\n", "PORT = 7\n")
    edited = edited.replace('"file"', '"syslog"') + 'VM_RESTRICTED_ATTR = "C"\n'
    assert replace_settings(edited, SETTINGS | {"PORT": 7}) == edited
    expected = TEXT.replace("2633", "7").replace('"file"', '"syslog"')
    assert replace_settings(edited, {}) == expected + 'VM_RESTRICTED_ATTR = "C"\n'
    assert replace_settings(TEXT, {"PORT": 2633}) == TEXT


def test_a_damaged_note_is_told() -> None:
    with pytest.raises(ConfError, match="remove"):
        replace_settings(replace_settings(TEXT, {"PORT": 1}).replace('["PORT"', '[PORT"'), {})


def test_no_note_shows_a_password() -> None:
    assert "hunter2" not in without_secrets(replace_settings(TEXT, {"LOG": {"PASSWD": "hunter2"}}))


def test_no_diff_shows_a_secret_that_leaves(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "oned.conf"
    file.write_text(TEXT)
    for settings in ({"TOKEN": "hunter2"}, {}):
        given = {"path": str(file), "settings": settings, "exclusive": True}
        given |= {"_ansible_no_log": bool(settings), "_ansible_tmpdir": str(tmp_path)}
        arguments = json.dumps({"ANSIBLE_MODULE_ARGS": given}).encode()
        monkeypatch.setattr(basic, "_ANSIBLE_ARGS", arguments)
        monkeypatch.setattr(basic, "_ANSIBLE_PROFILE", "legacy", raising=False)
        with pytest.raises(SystemExit):
            oned_conf.main()
        shown = capsys.readouterr().out
        assert json.loads(shown)["changed"]
    assert "hunter2" not in shown
    assert file.read_text() == TEXT
