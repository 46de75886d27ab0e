"""Test that values in site.yml and lab.yml are read according to their setting's type."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path
from typing import Any

import jsonschema
import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.lab.settings import read_settings
from b2ct.lab.site import lab_site
from b2ct.load import read_site
from b2ct.load.document import MAX_VALUES
from b2ct.load.site import MAX_BYTES
from b2ct.load.text import MAX_DEPTH
from b2ct.schema import schema_text
from tests.support.sites.site_texts import BASE, SSH_KEY
from tests.support.sites.typed_values import (
    base_with,
    base_with_opennebula,
    check_report,
    parsed_value,
    problems_in,
)

RANGE = "{first: 10.30.1.0, last: 10.30.250.255}"
RANGE_ENDS = {"first": "10.30.1.0", "last": "10.30.250.255"}
SSH_KEYS_LINE = f"ssh_keys: [{SSH_KEY}]"
TCP_RULE = "protocol: tcp, direction: inbound"
KEY_BASE64 = SSH_KEY.split()[1]
PUTTY_KEY = (
    '---- BEGIN SSH2 PUBLIC KEY ----\nComment: "ada"\n'
    f"{KEY_BASE64[:64]}\n{KEY_BASE64[64:]}\n---- END SSH2 PUBLIC KEY ----\n"
)
RESTRICTED_KEY = f'from="10.0.0.0/8,::1",command="echo \\"it\'s ssh-rsa #1\\"",no-pty {SSH_KEY}'


def site_with_attributes(text: str) -> str:
    return base_with_opennebula(f"clusters: {{one: {{attributes: {{{text}}}}}}}")


def site_with_ssh_key(text: str) -> str:
    return base_with(
        SSH_KEYS_LINE, "ssh_keys:\n        - " + text.strip().replace("\n", "\n          ")
    )


ACCEPTED = [
    (base_with("vlan: 30", "vlan: 030"), "networks.private.vlan", 30),
    (base_with("vlan: 30", "vlan: 089"), "networks.private.vlan", 89),
    (base_with("vlan: 30", "vlan: '30'"), "networks.private.vlan", 30),
    (base_with("keyboard: it", "keyboard: no"), "site.keyboard", "no"),
    (base_with("label: UNIT", "label: 007"), "site.label", "007"),
    *(
        (base_with("SN0001", serial), "nodes.control1.serial", serial)
        for serial in ("0012", "1e5", "1.10", "0x1F", "1_000", "12:30", "2024-01-01", "ON")
    ),
    (
        base_with("SN0001", "&a 0012") + "opennebula: {clusters: {one: {attributes: {A: *a}}}}",
        "opennebula.clusters.one.attributes.A",
        "0012",
    ),
    (
        base_with('"52:54:00:20:00:11"', "52:54:00:20:00:11"),
        "nodes.control1.macs.eno1",
        "52:54:00:20:00:11",
    ),
    (
        base_with("[192.0.2.53]", "[192.0.2.53, 2001:0:0:0:0:0:0:53]"),
        "site.dns.servers.1",
        "2001::53",
    ),
    (base_with_opennebula("version: 6.10"), "opennebula.version", "6.10"),
    (base_with_opennebula("templates: {t: {mode: 640}}"), "opennebula.templates.t.mode", "640"),
    (BASE + "mariadb: {backup: {time: 12:30}}", "mariadb.backup.time", "12:30"),
    (base_with("name: ada", "name: ada.example"), "site.admins.0.name", "ada.example"),
    (
        base_with(SSH_KEYS_LINE, f"{SSH_KEYS_LINE}\n      full_name: Ada D'Example"),
        "site.admins.0.full_name",
        "Ada D'Example",
    ),
    (base_with(RANGE, "10.30.1.0-10.30.250.255"), "networks.private.ipv4.vm_ranges.0", RANGE_ENDS),
    (
        base_with(RANGE, "10.30.1.0 \u2013 10.30.250.255"),
        "networks.private.ipv4.vm_ranges.0",
        RANGE_ENDS,
    ),
    (base_with(RANGE, "10.30.1.0-99"), "networks.private.ipv4.vm_ranges.0.last", "10.30.1.99"),
    *(
        (
            base_with_opennebula(
                f"security_groups: {{s: {{rules: [{{{TCP_RULE}, ports: {spelling}}}]}}}}"
            ),
            "opennebula.security_groups.s.rules.0.ports",
            ports,
        )
        for spelling, ports in (("22", "22"), ("20:21", "20:21"), ("'22, 80-89'", "22,80:89"))
    ),
    (
        site_with_ssh_key(RESTRICTED_KEY.replace(" #1", "")),
        "site.admins.0.ssh_keys.0",
        RESTRICTED_KEY.replace(" #1", ""),
    ),
    (site_with_ssh_key(f'"\\ufeff{SSH_KEY}"'), "site.admins.0.ssh_keys.0", SSH_KEY),
    (site_with_ssh_key(f"|\n{PUTTY_KEY}"), "site.admins.0.ssh_keys.0", SSH_KEY),
    (site_with_ssh_key(f">\n{PUTTY_KEY}"), "site.admins.0.ssh_keys.0", SSH_KEY),
    (BASE + "format: 1", "format", 1),
]


@pytest.mark.parametrize(("text", "path", "expected"), ACCEPTED, ids=[case[1] for case in ACCEPTED])
def test_value_is_read_by_type_of_its_setting(text: str, path: str, expected: Any) -> None:
    assert parsed_value(text, path) == expected


def test_json_schema_for_editors_accepts_the_same_spellings() -> None:
    """Two cases are left out, which YAML reads as a date or a number instead of a string."""
    from ruamel.yaml import YAML

    validator = jsonschema.Draft202012Validator(json.loads(schema_text()))
    texts = [
        case[0] for case in ACCEPTED if "2024-01-01" not in case[0] and "2001:0" not in case[0]
    ]
    for text in (*texts, base_with_opennebula("users: {ada.example: {enabled: no}}")):
        # YAML 1.1 and 1.2
        for data in (yaml.safe_load(text), YAML(typ="safe", pure=True).load(text)):
            assert [error.message for error in validator.iter_errors(data)] == []


@pytest.mark.parametrize(
    ("key", "spelling", "expected"),
    [
        *(
            ("NOTE", text, text)
            for text in ("22.10", "0101", "52:54:00:12:34:56", "1_000", "0x10", "+39", "no", "On")
        ),
        ("KEYMAP", "no", "no"),
        ("CPU", "0.5", 0.5),
        ("MEMORY", "1024", 1024),
        ("MEMORY", "10_240", 10240),
        ("NOTE", "true", True),
        ("REPORT_READY", "yes", True),
        ("ACPI", "off", False),
    ],
)
def test_attributes_stay_text_unless_clearly_number_or_boolean(
    key: str, spelling: str, expected: Any
) -> None:
    """An OpenNebula attribute is read the same at top level, in a vector and in a list.

    The values are compared by ``repr``, because ``True == 1``.
    """
    text = site_with_attributes(
        f"{key}: {spelling}, V: {{{key}: {spelling}}}, L: [{{{key}: {spelling}}}]"
    )
    parsed = parsed_value(text, "opennebula.clusters.one.attributes")
    assert repr(parsed) == repr({key: expected, "V": {key: expected}, "L": [{key: expected}]})


def test_oned_settings_keep_their_text_and_true_is_flagged(tmp_path: Path) -> None:
    """``true`` would reach oned.conf as 1, which oned reads as NO, so ``b2ct check`` objects."""
    text = base_with_opennebula(
        "settings: {DEFAULT_UMASK: 077, MAC_PREFIX: 12:00, VM_SUBMIT_ON_HOLD: yes, MAX_CONN: 1_000,"
        " LOG: {USE_VMS_LOCATION: true}}"
    )
    assert parsed_value(text, "opennebula.settings") == {
        "DEFAULT_UMASK": "077",
        "MAC_PREFIX": "12:00",
        "VM_SUBMIT_ON_HOLD": "YES",
        "MAX_CONN": 1000,
        "LOG": {"USE_VMS_LOCATION": 1},
    }
    problems = check_report(tmp_path, text)["problems"]
    assert problems[-1].endswith("as 1, which oned reads as NO; write YES")
    assert all("write YES" in problem for problem in problems)
    assert not check_report(tmp_path, text.replace("LOCATION: true", "LOCATION: false"))["problems"]


def test_leading_zero_once_read_as_octal_gets_a_note(tmp_path: Path) -> None:
    report = check_report(tmp_path, base_with("vlan: 30", "vlan: 030"))
    assert not report["problems"]
    assert any(
        "030 is read as 30; b2ct 0.2.0 and older read it as 24" in note for note in report["notes"]
    )


@pytest.mark.parametrize(
    ("spelling", "message"), [("1:30", "write 90"), ("1.000", "can mean 1 or 1000")]
)
def test_an_ambiguous_number_loads_but_fails_the_check(
    tmp_path: Path, spelling: str, message: str
) -> None:
    (problem,) = check_report(tmp_path, base_with("vlan: 30", f"vlan: {spelling}"))["problems"]
    assert message in problem
    read_site(tmp_path)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (
            base_with("min_size: 900GB", "min_size: 1,5 TB"),
            "min_size: '1,5 TB' has a comma; write 1.5TB",
        ),
        (base_with("size: 960GB", "size: 1,5 TB"), "size: '1,5 TB' has a comma; write 1.5TB"),
        (base_with("size: 960GB", "size: 1,500GB"), "write 1.500GB or 1500GB, whichever you mean"),
        (
            site_with_attributes("CPU: 0,5, VCPU: 1"),
            'write 0.5, or put a value with a comma in quotes: "0,5"',
        ),
        (
            site_with_attributes("C: {DNS: 192.0.2.53,192.0.2.54, A: b}"),
            'in quotes: "192.0.2.53,192.0.2.54"',
        ),
        (site_with_attributes("DNS: fd00::1,fd00::2"), 'in quotes: "fd00::1,fd00::2"'),
        (site_with_attributes("A: X,Y,Y"), 'in quotes: "X,Y,Y"'),
        (site_with_attributes("<<: {A: X,Y}"), 'in quotes: "X,Y"'),
        (f"```yaml\n{BASE}", "Markdown's mark around code; remove it"),
        (base_with("purpose: service", "purpose: \uff53\uff45\uff52\uff56ice"), "mean 'service'?"),
        (site_with_attributes("A: X, Y: "), "Y: is empty; give a value"),
        (site_with_attributes("A: null"), 'for the word, write "null"'),
        (base_with(RANGE, "10.30.1.0"), "is not a range; write it like 10.20.0.200-10.20.0.249"),
        (
            base_with(RANGE, "10.30.1.0-300"),
            "'10.30.1.300' is not an IPv4 address; write it like 10.20.0.11",
        ),
        (
            site_with_ssh_key(f'form="::1" {SSH_KEY}'),
            'not an option that sshd knows; remove it, or write it like from="10.0.0.0/8"',
        ),
        (
            site_with_ssh_key("'PuTTY-User-Key-File-3: ssh-ed25519'"),
            "give what 'Save public key' writes",
        ),
        (
            site_with_ssh_key(f"ssh-dss {KEY_BASE64}"),
            "not supported; create one with: ssh-keygen -t ed25519",
        ),
    ],
    ids=lambda text: text[-30:],
)
def test_mistyped_value_gets_one_message_with_its_cause(text: str, message: str) -> None:
    (problem,) = problems_in(text)
    assert problem.endswith(message)


@pytest.mark.parametrize(
    ("next_line", "unknown_setting", "hint"),
    [
        ("    vlan: 30", "vlan_id", "did you mean 'vlan'?"),
        ("    vlan: 30", "gateway", "write it as networks.<name>.ipv4.gateway or"),
        ("    vlan: 30", "name", "choose from"),
        ("    vlan: 30", "netmask", "choose from"),
        ("    vlan: 30", "type", "choose from"),
        ("    serial: SN0001", "address", "did you mean 'addresses'?"),
        ("    serial: SN0001", "mac", "did you mean 'macs'?"),
        ("    serial: SN0001", "rack", "choose from"),
        ("    serial: SN0001", "memory", "choose from"),
        ("    serial: SN0001", "cores", "choose from"),
        ("    serial: SN0001", "arch", "choose from"),
        ("  label: UNIT", "hostname", "choose from"),
        ("  label: UNIT", "email", "choose from"),
        ("  label: UNIT", "timezoen", "did you mean 'timezone'?"),
        ("install:", "vlans", "see docs/reference/site.md for the settings"),
        ("install:", "notes", "did you mean 'nodes'?"),
        ("install:", "timezone", "write it as site.timezone"),
    ],
)
def test_unknown_setting_is_never_matched_to_unrelated_one(
    next_line: str, unknown_setting: str, hint: str
) -> None:
    """The setting is inserted above ``next_line``; only a real near miss gets "did you mean"."""
    indent = next_line.removesuffix(next_line.lstrip())
    (problem,) = problems_in(
        base_with(f"\n{next_line}", f"\n{indent}{unknown_setting}: x\n{next_line}")
    )
    assert problem.partition("; ")[2].startswith(hint)


def test_lab_copy_of_site_keeps_number_like_strings(tmp_path: Path) -> None:
    text = base_with_opennebula("version: 6.10").replace("SN0001", "0012")
    (tmp_path / "site.yml").write_text(text)
    lab_text = lab_site(read_site(tmp_path), ["control1", "node1"], rehearsal=True).text
    assert lab_text != text
    assert parsed_value(lab_text, "opennebula.version") == "6.10"
    assert parsed_value(lab_text, "nodes.control1.serial") == "0012"


def test_lab_yml_is_read_like_site_yml(tmp_path: Path) -> None:
    lab_yaml = "memory: 01000\nluns:\n  a: {size: 1GiB, wwid: 35000000000000001}\n"
    assert check_report(tmp_path, lab_text=lab_yaml)["problems"] == []
    settings = read_settings(tmp_path / "site.yml")
    assert (settings.memory, settings.luns["a"].wwid) == (1000, "35000000000000001")


@pytest.mark.parametrize(
    ("lab_yaml", "expected"),
    [
        ("# nothing yet\n", []),
        ("memroy: 768\n", ["lab.yml:1: memroy: unknown setting 'memroy'; did you mean 'memory'?"]),
        (
            "cpus: 1\nnodes: [nod1]\n",
            ["lab.yml:2: nodes: 'nod1' is not a node of the site; did you mean 'node1'?"],
        ),
    ],
)
def test_check_command_also_validates_lab_yml(
    tmp_path: Path, lab_yaml: str, expected: list[str]
) -> None:
    assert check_report(tmp_path, lab_text=lab_yaml)["problems"] == expected


def test_bad_lab_yml_is_ignored_when_checking_a_draft_file(tmp_path: Path) -> None:
    """A site file that is not named site.yml may be a draft, which lab.yml need not match."""
    assert check_report(tmp_path, lab_text="memroy: 1")["problems"]
    draft = (tmp_path / "site.yml").rename(tmp_path / "draft.yml")
    assert CliRunner().invoke(main, ["check", str(draft)]).exit_code == 0


def test_newer_format_is_reported_instead_of_all_other_errors(tmp_path: Path) -> None:
    message = "this file has format 2, and this b2ct reads only format 1; install a newer b2ct"
    report = check_report(tmp_path, "a: !new [\nformat: 2\n", lab_text="memroy: 1")
    assert report["problems"] == [f"site.yml:2: {message}"]
    assert check_report(tmp_path, lab_text="new: 1\nformat: 2")["problems"] == [
        f"lab.yml:2: {message}"
    ]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("content", [f"{SSH_KEY}\n", PUTTY_KEY], ids=["openssh", "putty"])
def test_new_command_reads_ssh_key_files_saved_on_windows(
    tmp_path: Path, content: str, encoding: str
) -> None:
    key_file = tmp_path / "my key.pub"
    key_file.write_text(content, encoding=encoding, newline="\r\n")
    options = [
        "--domain",
        "example.org",
        "--admin",
        "ada.example",
        "--dns",
        "192.0.2.53",
        "--disk",
        "only",
        "--yes",
    ]
    result = CliRunner().invoke(
        main, ["new", str(tmp_path / "x"), *options, "--ssh-key", str(key_file)]
    )
    assert result.exit_code == 0, result.output
    assert read_site(tmp_path / "x").site.site.admins[0].ssh_keys == (SSH_KEY,)


def test_ssh_keygen_agrees_on_key_with_options_and_putty_key(tmp_path: Path) -> None:
    """ssh-keygen finds the same key in both samples: ``-l`` fingerprints, ``-i`` converts."""

    def keygen(option: str, text: str) -> str:
        (tmp_path / "key").write_text(text)
        argv = ["ssh-keygen", option, "-f", str(tmp_path / "key")]
        return subprocess.run(argv, capture_output=True, text=True, check=True).stdout

    line = parsed_value(site_with_ssh_key(json.dumps(RESTRICTED_KEY)), "site.admins.0.ssh_keys.0")
    assert line == RESTRICTED_KEY
    assert keygen("-l", line) == keygen("-l", SSH_KEY)
    assert keygen("-i", PUTTY_KEY).split()[:2] == SSH_KEY.split()[:2]


def test_reference_page_documents_the_parser_limits() -> None:
    page = (Path(__file__).parents[3] / "docs/reference/the-site-file.md").read_text()
    for limit in (f"{MAX_BYTES >> 20} MiB", f"{MAX_DEPTH} levels", f"{MAX_VALUES:,}"):
        assert re.search(rf"\| {limit} \|", page)
