"""b2ct new: what it writes is sound, and it writes over nothing."""

from __future__ import annotations

import errno
import json
import os
import re
import shlex
import sys
from pathlib import Path

import jsonschema
import pexpect
import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.derived.cloud_resolved import bridge_of, virtual_networks
from b2ct.derived.pair import resolve_ha_pair
from b2ct.errors import ProblemsError
from b2ct.load import VaultOptions, load_secrets, load_site, read_site
from b2ct.model import Disk
from b2ct.model.paths import DATASTORES
from b2ct.new import read_defaults
from b2ct.schema import schema_text
from tests.support.sites.new_command import (
    REQUIRED_OPTIONS,
    blank_workstation,
    hints_except_macs,
    run_new,
)
from tests.support.sites.site_texts import SSH_KEY
from tests.support.sites.vaults import vault_texts
from tests.support.waiting import LONG_TIMEOUT_S

__all__ = ["blank_workstation"]  # for pytest

pytestmark = pytest.mark.integration


@pytest.mark.main_path
@pytest.mark.parametrize(
    "more",
    [
        (),
        ("--controls", "2", "--hypervisors", "0"),
        ("--controls", "2", "--hypervisors", "100"),
        ("--subnet", "192.0.2.0/28", "--controls", "2", "--hypervisors", "8"),
        ("--subnet", "192.0.2.0/27", "--gateway", "192.0.2.11", "--dns", "192.0.2.5"),
        ("--release", "debian-13", "--keyboard", "no", "--admin", "no", "--dns", "192.0.2.53"),
        ("--timezone", "Europe/Rome", "--language", "it_IT.UTF-8", "--ntp", "192.0.2.1"),
    ],
)
def test_what_it_writes_is_sound(more: tuple[str, ...]) -> None:
    done = run_new("torino", *REQUIRED_OPTIONS, *more)
    assert done.exit_code == 0, done.output
    site = load_site(Path("inventories/torino"))
    assert site.site.name == "torino"
    assert site.site.label == "TORINO"
    assert "b2ct check torino" in done.output
    checked = CliRunner().invoke(main, ["check", "torino"])
    assert checked.exit_code == 0, checked.output


@pytest.mark.parametrize(
    ("release", "more", "version"),
    [
        ("debian-13", (), "7.4"),
        ("debian-13", ("--hypervisors", "0"), "7.4"),
        ("almalinux-9", (), "7.4"),
        ("rocky-8", (), "6.10"),
    ],
)
def test_the_newest_line_of_the_release_is_written(
    release: str, more: tuple[str, ...], version: str
) -> None:
    done = run_new("torino", *REQUIRED_OPTIONS, "--release", release, *more)
    assert load_site(Path("inventories/torino")).opennebula.version == version
    assert (f"b2ct base fetch {release}" in done.output) == (release != "debian-13")
    assert done.output.index('sudo "$(command -v b2ct)" usb write') < done.output.index(
        "b2ct deploy torino"
    )


def test_a_virtual_machine_can_start_at_once() -> None:
    """The range is free, the hypervisors have a bridge, and the admin's key opens the machine."""
    assert (
        run_new("torino", *REQUIRED_OPTIONS, "--controls", "2", "--hypervisors", "190").exit_code
        == 0
    )
    site = load_site(Path("inventories/torino"))
    (machines,) = virtual_networks(site)
    assert machines == "service"
    assert bridge_of(site, machines) == "br-service"
    assert site.resolved["control1"].links[0].bridge is None
    side = site.networks["service"].ipv4
    assert side is not None
    assert [str(side.vm_ranges[0].first), str(side.vm_ranges[0].last)] == [
        "10.20.0.211",
        "10.20.0.249",
    ]
    cloud = site.opennebula
    assert cloud.test_template == "debian-13"
    template = cloud.templates["debian-13"].attributes
    assert template["DISK"] == [{"IMAGE": "debian-13", "SIZE": 10240}]
    assert cloud.images["debian-13"].cloud_image == "debian-13-cloud"
    assert template["NIC"] == [{"NETWORK": machines}]
    assert template["CONTEXT"] == {
        "NETWORK": True,
        "SSH_PUBLIC_KEY": "$USER[SSH_PUBLIC_KEY]",
        "TOKEN": True,
        "REPORT_READY": True,
    }
    assert template["GRAPHICS"]["RANDOM_PASSWD"] is True
    assert cloud.users["oneadmin"].attributes["SSH_PUBLIC_KEY"] == SSH_KEY


@pytest.mark.parametrize(
    ("more", "subnet"),
    [
        ((), "10.213.0.0/22"),
        (("--subnet", "10.208.0.0/12"), "172.28.0.0/22"),
        (("--dns", "10.213.0.53"), "172.28.0.0/22"),
    ],
)
def test_without_a_range_virtual_machines_have_a_private_network(
    more: tuple[str, ...], subnet: str
) -> None:
    done = run_new("torino", *REQUIRED_OPTIONS, "--vm-range", "none", *more)
    assert done.exit_code == 0, done.output
    site = load_site(Path("inventories/torino"))
    (machines,) = virtual_networks(site)
    side = site.networks[machines].ipv4
    assert side is not None
    assert str(side.subnet) == subnet
    assert site.opennebula.templates["debian-13"].attributes["NIC"] == [{"NETWORK": machines}]
    assert bridge_of(site, machines) == "br-vms"
    assert CliRunner().invoke(main, ["check", "torino"]).exit_code == 0


def test_a_site_without_hypervisors_has_no_virtual_machines() -> None:
    assert run_new("torino", *REQUIRED_OPTIONS, "--hypervisors", "0").exit_code == 0
    site = load_site(Path("inventories/torino"))
    assert (virtual_networks(site), site.opennebula.images) == ({}, {})
    assert all(link.bridge is None for node in site.resolved.values() for link in node.links)


def test_the_nodes_keep_out_of_the_range() -> None:
    done = run_new("torino", *REQUIRED_OPTIONS, "--vm-range", "10.20.0.10 - 10.20.0.21")
    assert done.exit_code == 0, done.output
    nodes = load_site(Path("inventories/torino")).resolved.values()
    assert [node.address for node in nodes] == ["10.20.0.22", "10.20.0.23", "10.20.0.24"]


@pytest.mark.parametrize(
    ("answer", "told"),
    [
        ("10.20.0.200", "'10.20.0.200' is not a range; write the first and the last address"),
        ("10.20.0.9-10.20.0.5", "10.20.0.9-10.20.0.5 ends before it starts"),
        ("10.20.0.200-10.20.1.5", "10.20.0.200-10.20.1.5 is not in 10.20.0.0/24"),
        ("10.20.0.200-10.20.0.255", "contains 10.20.0.255, which is not free"),
        ("10.20.0.2-10.20.0.254", "leaves no addresses for the nodes"),
    ],
)
def test_a_range_that_is_not_free_is_refused(answer: str, told: str) -> None:
    done = run_new("torino", *REQUIRED_OPTIONS, "--vm-range", answer)
    assert done.exit_code == 2
    assert "--vm-range: " in done.stderr
    assert told in done.stderr
    assert not Path("inventories").exists()


@pytest.mark.parametrize(
    ("answer", "disk"),
    [
        ("only", {"rule": {"min_size": 100 * 10**9}}),
        ("NVMe", {"rule": {"type": "nvme", "min_size": 100 * 10**9}}),
        ("hdd", {"rule": {"type": "hdd", "min_size": 100 * 10**9}}),
        (
            "480 GB",
            {"rule": {"min_size": 456 * 10**9, "max_size": 505 * 10**9}, "size": 480 * 10**9},
        ),
        (
            "SSD 480GB",
            {
                "rule": {"type": "ssd", "min_size": 456 * 10**9, "max_size": 505 * 10**9},
                "size": 480 * 10**9,
            },
        ),
        ("/dev/disk/by-path/pci-0000:3b:00.0-nvme-1", {"by_path": "pci-0000:3b:00.0-nvme-1"}),
    ],
)
def test_the_disk_and_the_card_are_as_told(answer: str, disk: dict[str, object]) -> None:
    done = run_new("torino", *REQUIRED_OPTIONS, "--disk", answer, "--card", "enp1s0f0")
    assert done.exit_code == 0, done.output
    server = load_site(Path("inventories/torino")).hardware["server"]
    assert server.nics == ("enp1s0f0",)
    assert server.attach["service"].device == "enp1s0f0"
    assert server.disk is not None
    assert server.disk == Disk.model_validate(disk)


@pytest.mark.parametrize(
    ("answer", "told"),
    [
        ("sda", "'sda' does not describe a disk; write 'only', type and size such as 'ssd 480GB'"),
        ("ssd hdd", "'ssd hdd' does not describe a disk"),
        ("", "'' does not describe a disk"),
        ("20GB", "20GB is too small: the volumes"),
        ("480", "480 has no unit; write for example 480GiB"),
        ("16384", "16384 has no unit; write for example 16384MiB"),
        ("pci-0000:00:14.0-usb-0:1:1.0-scsi-0:0:0:0", "does not describe a disk"),
        ("pci-0000:3b:00.0-nvme-1-part1", "does not describe a disk"),
        ("wwn-0x5000c500a1b2c3d4", "identifies a disk of one server; set it for that node"),
    ],
)
def test_what_names_no_disk_is_refused(answer: str, told: str) -> None:
    done = run_new("torino", *REQUIRED_OPTIONS, "--disk", answer)
    assert done.exit_code == 2
    assert told in done.stderr
    assert not Path("inventories").exists()


def test_it_writes_an_encrypted_vault_when_it_can(blank_workstation: Path) -> None:
    (blank_workstation / "password").write_text("correct horse\n")
    done = run_new(
        "torino", *REQUIRED_OPTIONS, "--vault-password-file", "password", "--admin", "ada"
    )
    assert done.exit_code == 0
    folder = Path("inventories/torino")
    assert (folder / "vault.yml").read_bytes().startswith(b"$ANSIBLE_VAULT;")
    options = VaultOptions(password_files=("password",))
    secrets = load_secrets(folder, load_site(folder), options)
    texts = vault_texts(folder, Path("password"))
    assert len(texts) == 5
    assert secrets.hashed("ada")
    for text in texts:
        assert len(text) > 30
        assert text not in done.output + (folder / "site.yml").read_text()


@pytest.mark.parametrize("more", [(), ("--controls", "2")], ids=["one front-end", "two"])
def test_the_new_vault_has_all_that_the_roles_want(more: tuple[str, ...]) -> None:
    Path("password").write_text("correct horse\n")
    key = ("--vault-password-file", "password")
    done = run_new("torino", *REQUIRED_OPTIONS, *more, *key)
    assert done.exit_code == 0, done.output
    checked = CliRunner().invoke(main, ["check", "torino", *key])
    assert checked.exit_code == 0, checked.output
    assert "vault" not in checked.output


def test_the_next_steps_name_the_secrets_of_the_roles() -> None:
    done = run_new("torino", *REQUIRED_OPTIONS)
    assert "vault_oneadmin_password: …" in done.output
    assert "vault_opennebula_db_password: …" in done.output


def test_all_unfit_answers_are_told_in_one_run() -> None:
    done = run_new("Torino!", "--subnet", "10.0.0.1/24", "--release", "centos-7", "--controls", "0")
    assert done.exit_code == 2
    told = {line.partition(":")[0] for line in done.stderr.splitlines()[:-1]}
    assert told == {
        "--controls",
        "--domain",
        "--release",
        "--ssh-key",
        "--subnet",
        "the site's name",
    }
    assert not Path("inventories").exists()


def test_answers_that_do_not_go_together() -> None:
    done = run_new("torino", *REQUIRED_OPTIONS, "--gateway", "10.99.0.1", "--hypervisors", "200")
    assert "--gateway: 10.99.0.1 is not a host address of 10.20.0.0/24" in done.stderr
    done = run_new("torino", *REQUIRED_OPTIONS, "--subnet", "10.20.0.0/28", "--hypervisors", "20")
    assert "--subnet: 10.20.0.0/28 has too few addresses for 21 nodes" in done.stderr


@pytest.mark.parametrize("existing", ["site.yml", "vault.yml"])
def test_it_writes_over_nothing(existing: str, blank_workstation: Path) -> None:
    folder = Path("inventories/torino")
    folder.mkdir(parents=True)
    (folder / existing).write_text("mine")
    (blank_workstation / "password").write_text("x")
    done = run_new("torino", *REQUIRED_OPTIONS, "--vault-password-file", "password")
    assert done.exit_code == 2
    assert f"{existing} already exists" in done.stderr
    assert [path.name for path in folder.iterdir()] == [existing]
    assert (folder / existing).read_text() == "mine"


def test_a_full_disk_leaves_no_vault_without_a_site(
    blank_workstation: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write = Path.write_bytes

    def full(path: Path, content: bytes) -> None:
        if "vault.yml" not in path.name:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        write(path, content)

    (blank_workstation / "password").write_text("x")
    monkeypatch.setattr(Path, "write_bytes", full)
    options = ("torino", *REQUIRED_OPTIONS, "--vault-password-file", "password")
    done = run_new(*options)
    assert (done.exit_code, "No space left on device" in done.stderr) == (2, True)
    monkeypatch.undo()
    monkeypatch.chdir(blank_workstation)
    assert run_new(*options).exit_code == 0


def test_a_missing_vault_password_stops_it() -> None:
    done = run_new("torino", *REQUIRED_OPTIONS, "--vault-password-file", "nowhere")
    assert done.exit_code == 2
    assert "cannot get the vault password" in done.stderr
    assert not Path("inventories").exists()


def test_a_folder_that_cannot_be_made(blank_workstation: Path) -> None:
    (blank_workstation / "file").write_text("")
    done = run_new("file/torino", *REQUIRED_OPTIONS)
    assert done.exit_code == 2
    assert "cannot create the folder file/torino" in done.stderr


def test_the_machine_at_hand_is_asked_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    etc = tmp_path / "etc"
    (etc / "default").mkdir(parents=True)
    (etc / "resolv.conf").write_text(
        "search x\nnameserver 127.0.0.53\nnameserver 2001:db8::53\nnameserver 192.0.2.7\n"
        "nameserver 192.0.2.8\n"
    )
    (etc / "localtime").symlink_to("/usr/share/zoneinfo/Asia/Tokyo")
    (etc / "default" / "keyboard").write_text('XKBMODEL="pc105"\nXKBLAYOUT="jp,us"\n')
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh" / "id_ed25519.pub").write_text(f"{SSH_KEY}\n")
    monkeypatch.setenv("LANG", "ja_JP.utf8")
    monkeypatch.setenv("USER", "ken")
    monkeypatch.setattr("socket.gethostname", lambda: "laptop.Example.org")
    machine = read_defaults(tmp_path, etc)
    assert machine.domain == "example.org"
    assert machine.login == "ken"
    assert machine.ssh_key == SSH_KEY
    assert machine.name_servers == ("192.0.2.7", "192.0.2.8")
    assert machine.timezone == "Asia/Tokyo"
    assert machine.keyboard == "jp"
    assert machine.language == "ja_JP.UTF-8"


def test_questions_at_a_terminal(blank_workstation: Path) -> None:
    """Each answer is judged at once, and Enter takes the guess."""
    program = Path(sys.executable).parent / "b2ct"
    child = pexpect.spawn(
        str(program), ["new", "torino"], cwd=blank_workstation, timeout=LONG_TIMEOUT_S
    )
    child.expect("DNS domain of the nodes")
    child.sendline("under_score.example")
    child.expect("is not a valid domain name")
    child.sendline("cloud.example.org")
    child.expect("Login name")
    child.sendline("ada")
    child.expect("ssh public key")
    child.sendline(SSH_KEY)
    child.expect("Enterprise Linux .* was never installed")
    for question in (
        "Release to install",
        "Subnet",
        "Gateway",
        "DNS server",
        "NTP server",
        "Time zone",
        "keyboard",
        "Language",
        "NIC on the",
    ):
        child.expect(question)
        child.sendline("")
    child.expect("Disk to install on")
    child.sendline("sda")
    child.expect("'sda' does not describe a disk")
    child.sendline("nvme 960GB")
    child.expect("control nodes")
    child.sendline("2")
    child.expect("BMC addresses")
    child.sendline("10.20.0.249")
    child.expect("is not two BMC addresses")
    child.sendline("10.20.0.248, 10.20.0.249")
    child.expect("User name")
    child.sendline("")
    child.expect("hypervisors")
    child.sendline("3")
    child.expect("Address range for VMs")
    child.sendline("10.20.0.1-10.20.0.9")
    child.expect("10.20.0.1-10.20.0.9 contains 10.20.0.1, which is not free")
    child.sendline("")
    child.expect("Next steps")
    child.expect(pexpect.EOF)
    child.close()
    assert child.exitstatus == 0
    site = load_site(blank_workstation / "inventories" / "torino")
    assert site.site.admins[0].name == "ada"
    assert len(site.nodes) == 5
    assert site.install.release == "debian-13"
    assert site.resolved["control2"].fence[0].options["ip"] == "10.20.0.249"


def test_without_a_disk_the_installer_takes_the_only_one() -> None:
    """The rule must match exactly one disk, so no disk is guessed."""
    done = run_new("torino", "--domain", "cloud.example.org", "--ssh-key", SSH_KEY, "--yes")
    assert done.exit_code == 0, done.output
    assert "each server must have exactly one fixed disk" in done.stderr
    assert "rule: {type: any, min_size: 100GB}" in Path("inventories/torino/site.yml").read_text()


def test_without_questions_the_release_stays_and_gets_a_note() -> None:
    assert "debian-13 is the best tested" in run_new("torino", *REQUIRED_OPTIONS, "--yes").stderr
    assert load_site(Path("inventories/torino")).install.release == "almalinux-9"
    assert run_new("chosen", *REQUIRED_OPTIONS, "--release", "almalinux-9").stderr == ""


@pytest.mark.parametrize(
    "more",
    [
        ("--release", "debian-13", "--disk", "40GB"),
        ("--release", "rocky-9", "--disk", "40GB"),
        ("--vm-range", "none"),
    ],
    ids=lambda more: more[1],
)
def test_two_control_nodes_are_a_pair(more: tuple[str, ...]) -> None:
    done = run_new("torino", *REQUIRED_OPTIONS, "--controls", "2", *more)
    assert "BMCs at bmc-control1.cloud.example.org and bmc-control2" in done.stderr
    assert "vault_fence_passwords: {control1: …, control2: …}" in done.stdout
    loaded = read_site(Path("inventories/torino"))
    assert loaded.site.ha_nodes == ("control1", "control2")
    failover = resolve_ha_pair(loaded.site)
    assert failover and failover.mounts(DATASTORES), "the other node needs the images, too"
    assert hints_except_macs(loaded) == ["name a second network under links"]


def test_nodes_and_machines_keep_clear_of_all_servers_and_boards() -> None:
    servers = ("--dns", "10.20.0.21, 10.20.0.249", "--ntp", "ntp.example.org 10.20.0.22")
    done = run_new(
        "torino", *REQUIRED_OPTIONS, *servers, "--controls", "2", "--boards", "10.20.0.11,10.20.0.5"
    )
    assert done.exit_code == 0, done.output
    site = load_site(Path("inventories/torino"))
    assert list(map(str, site.site.dns.servers)) == ["10.20.0.21", "10.20.0.249"]
    assert site.site.time_servers == ("ntp.example.org", "10.20.0.22")
    ends = [node.address.rpartition(".")[2] for node in site.resolved.values()]
    assert ends == ["12", "13", "23", "24"]
    assert CliRunner().invoke(main, ["check", "torino"]).exit_code == 0


@pytest.mark.parametrize(
    ("words", "told"),
    [
        ("--boards a,b", "--boards: is for an HA pair; add --controls 2"),
        ("--controls 2 --boards a,a", "'a,a' is not two BMC addresses"),
        ("--controls 2 --boards a,10.20.0.1", "--boards: 10.20.0.1 is not free"),
        ("--controls 2 --board-user a:b", "'a:b' is not a user name"),
        ("--dns 192.0.2.53,ns2", "--dns: 'ns2'"),
        ("--dns ,", "--dns: ','"),
    ],
)
def test_wrong_servers_and_boards_are_refused(words: str, told: str) -> None:
    done = run_new("torino", *REQUIRED_OPTIONS, *words.split())
    assert (done.exit_code, told in done.stderr) == (2, True), done.output


def with_further_node(*changes: str) -> Path:
    """Return a new site with a node that has only a name, an address and a MAC address."""
    run_new("torino", *REQUIRED_OPTIONS, "--release", "debian-13")
    file = Path("inventories/torino/site.yml")
    node = '  node4: {macs: {eno1: "52:54:00:20:01:41"}, addresses: {service: 10.20.0.24}}\n'
    file.write_text(file.read_text().replace(*changes or ("", "")) + node)
    return file


def editor_s_messages(file: Path) -> list[str]:
    validator = jsonschema.Draft202012Validator(json.loads(schema_text()))
    return [error.message for error in validator.iter_errors(yaml.safe_load(file.read_text()))]


def test_a_further_node_needs_only_name_address_and_mac() -> None:
    file = with_further_node()
    loaded = read_site(file)
    node = loaded.site.resolved["node4"]
    assert (node.roles, node.links[0].bridge) == (("hypervisor",), "br-service")
    assert (hints_except_macs(loaded), editor_s_messages(file)) == ([], [])
    Path("more.csv").write_text("node,eno1\nnode5,52:54:00:20:01:51\n")
    done = CliRunner().invoke(main, ["discover", "more.csv", "torino", "--like", "node4", "--yes"])
    assert done.exit_code == 0, done.output
    assert load_site(file).nodes["node5"].hardware == "server"


@pytest.mark.parametrize(
    ("old", "typed", "told"),
    [
        ("\n  hardware: server", "\n  hardware: sever", "node_defaults.hardware: unknown hardware"),
        ("\n  hardware: server", "\n  hardwar: server", "node_defaults"),
        ("\n  roles: [hypervisor]", "\n  roles: [hypervsor]", "node_defaults.roles"),
        ("\n  roles: [hypervisor]", "", "nodes.node4"),
    ],
)
def test_a_mistake_in_the_nodes_defaults_is_told_once(old: str, typed: str, told: str) -> None:
    file = with_further_node(old, typed)
    with pytest.raises(ProblemsError) as caught:
        load_site(file)
    (problem,) = caught.value.problems
    assert problem.message.startswith(told)
    assert typed or editor_s_messages(file) == ["'roles' is a required property"]


@pytest.mark.parametrize("site", ["torino", "my sites/torino"])
def test_the_file_s_command_writes_the_schema_where_the_editor_looks(site: str) -> None:
    file = Path(run_new(site, *REQUIRED_OPTIONS).stdout.splitlines()[0].removeprefix("wrote "))
    for command in re.findall(r"(?m)^#.*  b2ct ((?:schema|check) .*)", file.read_text()):
        assert CliRunner().invoke(main, shlex.split(command)).exit_code == 0
    (schema,) = re.findall(r"\$schema=(.*)", file.read_text())
    assert (file.parent / schema).is_file()


def test_a_bare_letter_in_the_size_of_the_disk_gets_a_note() -> None:
    done = run_new("torino", *REQUIRED_OPTIONS, "--disk", "ssd 480G")
    assert "note: 480G is read as 480GiB" in done.stderr
