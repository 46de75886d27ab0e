"""Test that error hints show a setting, file or command in a form that works."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.commands import _mistyped
from b2ct.errors import ProblemsError
from b2ct.load import check_text
from tests.support.sites.san_site import IPMI, WWID, san_site

PLAIN_INVENTORY = Path(__file__).resolve().parents[3] / "inventories/plain"
MACS = '{eno1: "52:54:00:20:00:11"}'
DISK = "{rule: {type: nvme, min_size: 900GB}}"
ROOT_VOLUME = "root: {size: 40GiB, mount: /}"


def error_hints(text: str) -> list[str]:
    """Return the hints of all problems in an invalid site text."""
    with pytest.raises(ProblemsError) as caught:
        check_text(text, Path("site.yml"))
    return [problem.hint for problem in caught.value.problems]


@pytest.mark.parametrize(
    ("correct", "mistyped"),
    [
        (MACS, '["52:54:00:20:00:11"]'),
        (MACS, "52:54:00:20:00:11"),
        (f"macs: {MACS}", "mac: 52:54:00:20:00:11"),
        ("{servers: [192.0.2.53]}", "[192.0.2.53]"),
        ("{servers: [192.0.2.53]}", "192.0.2.53"),
        ("[ntp.example.org]", "{servers: [ntp.example.org]}"),
        ("{service: 10.20.0.11}", "[10.20.0.11]"),
        ("addresses: {service: 10.20.0.11}", "ip: 10.20.0.11"),
        ("{service: {device: eno1}}", "eno1"),
        (DISK, "ssd"),
        (DISK, "/dev/disk/by-path/pci-0000:3b:00.0-nvme-1"),
        (DISK, "[/dev/sda, /dev/sdb]"),
        ("{size: 40GiB, mount: /}", "40GiB"),
        ('{version: "7.4"}', "7.4"),
        (f'{{disk1: {{wwid: "{WWID}"}}}}', f"[{WWID}]"),
        ("{ip: 10.30.0.21, username: b2ct, lanplus: true}", "ip=10.30.0.21 username=b2ct"),
        (IPMI.replace("N", "1"), "10.30.0.21"),
    ],
)
def test_pasting_the_hint_makes_the_site_valid(correct: str, mistyped: str) -> None:
    assert correct in san_site()
    (hint,) = error_hints(san_site().replace(correct, mistyped))
    suggestion = hint.removeprefix("write ").removeprefix("it as ")
    check_text(san_site().replace(correct, suggestion), Path("site.yml"))


@pytest.mark.parametrize(
    ("correct", "mistyped", "hint"),
    [
        (ROOT_VOLUME, f"{ROOT_VOLUME}, swap: {{size: 8GiB}}", "for swap space, add purpose: swap"),
        (ROOT_VOLUME, f"{ROOT_VOLUME}, swap: 8GiB", "write {size: 8GiB, purpose: swap}"),
        (ROOT_VOLUME, f"{ROOT_VOLUME}, swap: {{size: 8GiB, mount: swap}}", "write purpose: swap"),
        (
            ROOT_VOLUME,
            f"{ROOT_VOLUME}, swap: {{size: 8GiB, filesystem: swap}}",
            "write purpose: swap",
        ),
        (ROOT_VOLUME, f"{ROOT_VOLUME}, home: {{size: 8GiB}}", "add mount: /home"),
        ("nics: [eno1]", "bonds: [eno1, eno2]", "write {bond0: {members: [eno1, eno2]}}"),
        ("nics: [eno1]", "board: 10.30.0.5", 'write {url: "https://10.30.0.5"}'),
        ("{device: eno1}", "[eno1, eno2]", "list them under bonds:"),
        ("{name: case}", "[node1, node2]", "write {name: …, nodes: [node1, node2]}"),
    ],
)
def test_hint_for_common_mistake_names_the_fix(correct: str, mistyped: str, hint: str) -> None:
    assert hint in "\n".join(error_hints(san_site().replace(correct, mistyped)))


def test_hint_uses_the_sites_own_nic_name() -> None:
    text = san_site().replace(MACS, "52:54:00:20:00:11").replace("eno1", "enp1s0")
    assert error_hints(text) == ['write {enp1s0: "52:54:00:20:00:11"}']


@pytest.mark.parametrize(
    ("name", "text", "remedy"),
    [
        ("hosts.ini", (PLAIN_INVENTORY / "hosts.ini").read_text(), "ansible-playbook -i hosts.ini"),
        ("hosts", "[hypervisor]\nnode1\n", "ansible-playbook -i hosts"),
        ("hosts.yml", "all:\n  hosts:\n    node1:\n", "ansible-playbook -i hosts.yml"),
        ("cloud.yml", (PLAIN_INVENTORY / "cloud.yml").read_text(), "-i SITE/site.yml cloud.yml"),
        ("servers.csv", "node,eno1\n", "b2ct discover servers.csv SITE"),
        ("secrets.yml", "$ANSIBLE_VAULT;1.1;AES256\n3030\n", "b2ct vault view secrets.yml"),
        ("ks.cfg", "lang en_US\n%packages\n%end\n", "b2ct kickstart SITE"),
    ],
    ids=lambda value: value[:12],
)
def test_check_of_non_site_file_suggests_the_right_command(
    name: str, text: str, remedy: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path(name).write_text(text)
    result = CliRunner().invoke(main, ["check", name])
    assert (result.exit_code, remedy in result.stderr) == (2, True), result.output
    assert "not valid YAML" not in result.stderr


def test_check_of_plain_inventory_suggests_ansible_playbook() -> None:
    """The folder has an ordinary Ansible inventory, and no site.yml."""
    assert "ansible-playbook -i" in CliRunner().invoke(main, ["check", str(PLAIN_INVENTORY)]).stderr


@pytest.mark.parametrize(
    ("mistyped", "suggestion"),
    [
        ("validate torino", "Run: b2ct check SITE"),
        ("drain torino node1", "Run: b2ct node drain SITE NODE"),
        ("init", "Run: b2ct new SITE"),
        ("help", "Run: b2ct --help"),
        ("unban", "Run: b2ct user unban"),
        ("usb-write", "Run: b2ct usb write"),
        ("vault show torino", "Run: b2ct vault view SITE"),
        ("vault help", "Run: b2ct vault --help"),
        ("node add", "Run: b2ct discover"),
        ("ha failover", "Run: b2ct ha switch SITE"),
        ("ha xyzzy", "Choose from: drill, status, switch."),
        ("reference check", "The command comes before the site: b2ct COMMAND reference."),
    ],
)
def test_unknown_command_suggests_its_b2ct_equivalent(
    mistyped: str, suggestion: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(PLAIN_INVENTORY.parents[1])
    result = CliRunner().invoke(main, mistyped.split())
    assert (result.exit_code, suggestion in result.stderr) == (2, True), result.output
    assert "evacuate" not in result.stderr


def test_each_suggested_command_exists() -> None:
    """The two tables hold the commands that b2ct suggests for an unknown command name."""
    for command in {*_mistyped._SYNONYMS, *_mistyped._OUTSIDE_GROUP.values()}:
        assert CliRunner().invoke(main, [*command.split(), "--help"]).exit_code == 0, command


def test_hint_for_undefined_bond_shows_how_to_define_it() -> None:
    (hint,) = set(error_hints(san_site().replace("{device: eno1", "{device: bond0")))
    assert "bonds: {bond0: {members: [eno1, eno2]}}" in hint


@pytest.mark.parametrize("command", ["vault edit", "lab status"])
def test_a_suggested_command_quotes_a_path_with_a_space(command: str, tmp_path: Path) -> None:
    folder = tmp_path / "my site"
    folder.mkdir()
    (folder / "site.yml").write_text(san_site())
    stderr = CliRunner().invoke(main, [*command.split(), str(folder)]).stderr
    assert shlex.split(stderr.partition("with: b2ct")[2])[-1].startswith(str(folder))
