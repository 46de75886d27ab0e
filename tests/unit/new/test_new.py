"""``b2ct new`` writes a valid site and never overwrites a file."""

from __future__ import annotations

import errno
import json
import os
import re
import shlex
import sys
from pathlib import Path
from types import SimpleNamespace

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
from b2ct.new.defaults import WorkstationDefaults, read_defaults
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
    "extra_options",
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
def test_new_site_passes_b2ct_check(extra_options: tuple[str, ...]) -> None:
    result = run_new("torino", *REQUIRED_OPTIONS, *extra_options)
    assert result.exit_code == 0, result.output
    site = load_site(Path("inventories/torino"))
    assert site.site.name == "torino"
    assert site.site.label == "TORINO"
    assert result.stdout.endswith("\nNext: b2ct usb create torino\n")
    check_result = CliRunner().invoke(main, ["check", "torino"])
    assert check_result.exit_code == 0, check_result.output


@pytest.mark.parametrize(
    ("release", "extra_options", "version"),
    [
        ("debian-13", (), "7.4"),
        ("debian-13", ("--hypervisors", "0"), "7.4"),
        ("almalinux-9", (), "7.4"),
        ("rocky-8", (), "6.10"),
    ],
)
def test_new_site_gets_the_newest_opennebula_for_its_os_release(
    release: str, extra_options: tuple[str, ...], version: str
) -> None:
    run_new("torino", *REQUIRED_OPTIONS, "--release", release, *extra_options)
    assert load_site(Path("inventories/torino")).opennebula.version == version


def test_new_sites_template_gives_its_guests_no_onegate_token() -> None:
    run_new("torino", *REQUIRED_OPTIONS, "--release", "debian-13")
    site = yaml.safe_load(Path("inventories/torino/site.yml").read_text())
    (template,) = site["opennebula"]["templates"].values()
    assert "TOKEN" not in template["attributes"]["CONTEXT"]


def test_new_site_has_network_image_and_template_for_a_first_vm() -> None:
    """VMs get a network of their own, the admin's key, and no token."""
    assert run_new("torino", *REQUIRED_OPTIONS, "--controls", "2").exit_code == 0
    site = load_site(Path("inventories/torino"))
    (vm_network,) = virtual_networks(site)
    assert site.networks[vm_network].nat
    assert not site.networks["service"].ipv4.vm_ranges
    cloud = site.opennebula
    assert cloud.test_template == "debian-13"
    template = cloud.templates["debian-13"].attributes
    assert template["DISK"] == [{"IMAGE": "debian-13", "SIZE": 10240}]
    assert cloud.images["debian-13"].cloud_image == "debian-13-cloud"
    assert template["NIC"] == [{"NETWORK": vm_network}]
    assert template["CONTEXT"] == {
        "NETWORK": True,
        "SSH_PUBLIC_KEY": "$USER[SSH_PUBLIC_KEY]",
    }
    assert template["GRAPHICS"]["RANDOM_PASSWD"] is True
    assert cloud.users["oneadmin"].attributes["SSH_PUBLIC_KEY"] == SSH_KEY


@pytest.mark.parametrize(
    ("extra_options", "subnet"),
    [
        ((), "10.213.0.0/22"),
        (("--subnet", "10.208.0.0/12"), "172.28.0.0/22"),
        (("--dns", "10.213.0.53"), "172.28.0.0/22"),
    ],
)
def test_vm_range_none_puts_vms_on_an_unused_private_subnet(
    extra_options: tuple[str, ...], subnet: str
) -> None:
    """The first choice, 10.213.0.0/22, is skipped if the site uses an address in it."""
    result = run_new("torino", *REQUIRED_OPTIONS, "--vm-range", "none", *extra_options)
    assert result.exit_code == 0, result.output
    site = load_site(Path("inventories/torino"))
    (vm_network,) = virtual_networks(site)
    ipv4 = site.networks[vm_network].ipv4
    assert ipv4 is not None
    assert str(ipv4.subnet) == subnet
    assert site.opennebula.templates["debian-13"].attributes["NIC"] == [{"NETWORK": vm_network}]
    assert bridge_of(site, vm_network) == "br-vms"
    assert CliRunner().invoke(main, ["check", "torino"]).exit_code == 0


def test_node_addresses_are_chosen_outside_the_vm_range() -> None:
    result = run_new("torino", *REQUIRED_OPTIONS, "--vm-range", "10.20.0.10 - 10.20.0.21")
    assert result.exit_code == 0, result.output
    nodes = load_site(Path("inventories/torino")).resolved.values()
    assert [node.address for node in nodes] == ["10.20.0.22", "10.20.0.23", "10.20.0.24"]


@pytest.mark.parametrize(
    ("vm_range", "message"),
    [
        ("10.20.0.200", "'10.20.0.200' is not a range; write the first and the last address"),
        ("10.20.0.9-10.20.0.5", "10.20.0.9-10.20.0.5 ends before it starts"),
        ("10.20.0.200-10.20.1.5", "10.20.0.200-10.20.1.5 is not in 10.20.0.0/24"),
        ("10.20.0.200-10.20.0.255", "contains 10.20.0.255, which is not free"),
        ("10.20.0.2-10.20.0.254", "leaves no addresses for the nodes"),
    ],
)
def test_invalid_or_occupied_vm_range_is_refused(vm_range: str, message: str) -> None:
    result = run_new("torino", *REQUIRED_OPTIONS, "--vm-range", vm_range)
    assert result.exit_code == 2
    assert "--vm-range: " in result.stderr
    assert message in result.stderr
    assert not Path("inventories").exists()


@pytest.mark.parametrize(
    ("disk_option", "expected_disk"),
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
def test_disk_and_nic_options_are_written_to_the_hardware_profile(
    disk_option: str, expected_disk: dict[str, object]
) -> None:
    """A disk size becomes a rule with about 5 % tolerance. The default minimum is 100 GB."""
    result = run_new("torino", *REQUIRED_OPTIONS, "--disk", disk_option, "--card", "enp1s0f0")
    assert result.exit_code == 0, result.output
    server = load_site(Path("inventories/torino")).hardware["server"]
    assert server.nics == ("enp1s0f0",)
    assert server.attach["service"].device == "enp1s0f0"
    assert server.disk is not None
    assert server.disk == Disk.model_validate(expected_disk)


@pytest.mark.parametrize(
    ("disk_option", "message"),
    [
        ("sda", "'sda' does not describe a disk; write 'only', type and size such as 'ssd 480GB'"),
        ("ssd hdd", "'ssd hdd' does not describe a disk"),
        ("", "'' does not describe a disk"),
        ("20GB", "20GB is too small: the volumes"),
        ("480", "480 has no unit; write for example 480GB"),
        ("16384", "16384 has no unit; write for example 16384GB"),
        ("pci-0000:00:14.0-usb-0:1:1.0-scsi-0:0:0:0", "does not describe a disk"),
        ("pci-0000:3b:00.0-nvme-1-part1", "does not describe a disk"),
        ("wwn-0x5000c500a1b2c3d4", "identifies a disk of one server; set it for that node"),
    ],
)
def test_invalid_disk_description_is_refused(disk_option: str, message: str) -> None:
    result = run_new("torino", *REQUIRED_OPTIONS, "--disk", disk_option)
    assert result.exit_code == 2
    assert message in result.stderr
    assert not Path("inventories").exists()


def test_new_writes_an_encrypted_vault_when_given_a_password_file(blank_workstation: Path) -> None:
    """The five passwords are for root, the admin, the boot menu, oneadmin and the database.

    None of them may appear in the output or in site.yml.
    """
    (blank_workstation / "password").write_text("correct horse\n")
    result = run_new(
        "torino", *REQUIRED_OPTIONS, "--vault-password-file", "password", "--admin", "ada"
    )
    assert result.exit_code == 0
    folder = Path("inventories/torino")
    assert (folder / "vault.yml").read_bytes().startswith(b"$ANSIBLE_VAULT;")
    options = VaultOptions(password_files=("password",))
    secrets = load_secrets(folder, load_site(folder), options)
    secret_values = vault_texts(folder, Path("password"))
    assert len(secret_values) == 5
    assert secrets.hashed("ada")
    for secret in secret_values:
        assert len(secret) > 30
        assert secret not in result.output + (folder / "site.yml").read_text()


@pytest.mark.parametrize("extra_options", [(), ("--controls", "2")], ids=["one front-end", "two"])
def test_new_vault_has_every_secret_that_the_roles_need(extra_options: tuple[str, ...]) -> None:
    """``b2ct check`` would mention the vault if a secret were missing."""
    Path("password").write_text("correct horse\n")
    vault_options = ("--vault-password-file", "password")
    result = run_new("torino", *REQUIRED_OPTIONS, *extra_options, *vault_options)
    assert result.exit_code == 0, result.output
    check_result = CliRunner().invoke(main, ["check", "torino", *vault_options])
    assert check_result.exit_code == 0, check_result.output
    assert "vault" not in check_result.output


def test_all_invalid_options_are_reported_in_one_run() -> None:
    result = run_new(
        "Torino!", "--subnet", "10.0.0.1/24", "--release", "centos-7", "--controls", "0"
    )
    assert result.exit_code == 2
    reported_options = {line.partition(":")[0] for line in result.stderr.splitlines()[:-1]}
    assert reported_options == {
        "--controls",
        "--domain",
        "--release",
        "--ssh-key",
        "--subnet",
        "the site's name",
    }
    assert not Path("inventories").exists()


def test_gateway_or_node_count_that_does_not_fit_the_subnet_is_refused() -> None:
    result = run_new("torino", *REQUIRED_OPTIONS, "--gateway", "10.99.0.1", "--hypervisors", "200")
    assert "--gateway: 10.99.0.1 is not a host address of 10.20.0.0/24" in result.stderr
    result = run_new("torino", *REQUIRED_OPTIONS, "--subnet", "10.20.0.0/28", "--hypervisors", "20")
    assert "--subnet: 10.20.0.0/28 has too few addresses for 21 nodes" in result.stderr


@pytest.mark.parametrize("existing", ["site.yml", "vault.yml"])
def test_new_refuses_to_overwrite_an_existing_site_or_vault(
    existing: str, blank_workstation: Path
) -> None:
    folder = Path("inventories/torino")
    folder.mkdir(parents=True)
    (folder / existing).write_text("mine")
    (blank_workstation / "password").write_text("x")
    result = run_new("torino", *REQUIRED_OPTIONS, "--vault-password-file", "password")
    assert result.exit_code == 2
    assert f"{existing} already exists" in result.stderr
    assert [path.name for path in folder.iterdir()] == [existing]
    assert (folder / existing).read_text() == "mine"


def test_full_disk_leaves_no_orphan_vault_that_blocks_a_retry(
    blank_workstation: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The disk has space for vault.yml only. ``b2ct new`` never overwrites a leftover one."""
    real_write_bytes = Path.write_bytes

    def write_only_vault(path: Path, content: bytes) -> None:
        if "vault.yml" not in path.name:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        real_write_bytes(path, content)

    (blank_workstation / "password").write_text("x")
    monkeypatch.setattr(Path, "write_bytes", write_only_vault)
    options = ("torino", *REQUIRED_OPTIONS, "--vault-password-file", "password")
    result = run_new(*options)
    assert (result.exit_code, "No space left on device" in result.stderr) == (2, True)
    monkeypatch.undo()
    monkeypatch.chdir(blank_workstation)
    assert run_new(*options).exit_code == 0


def test_missing_vault_password_file_fails_before_anything_is_written() -> None:
    result = run_new("torino", *REQUIRED_OPTIONS, "--vault-password-file", "nowhere")
    assert result.exit_code == 2
    assert "cannot get the vault password" in result.stderr
    assert not Path("inventories").exists()


def test_folder_that_cannot_be_created_is_reported(blank_workstation: Path) -> None:
    (blank_workstation / "file").write_text("")
    result = run_new("file/torino", *REQUIRED_OPTIONS)
    assert result.exit_code == 2
    assert "cannot create the folder file/torino" in result.stderr


def test_defaults_are_read_from_the_workstation_configuration(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Loopback and IPv6 name servers are skipped, and the first keyboard layout is taken."""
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
    defaults = read_defaults(tmp_path, etc)
    assert defaults.domain == "example.org"
    assert defaults.login == "ken"
    assert defaults.ssh_key == SSH_KEY
    assert defaults.name_servers == ("192.0.2.7", "192.0.2.8")
    assert defaults.timezone == "Asia/Tokyo"
    assert defaults.keyboard == "jp"
    assert defaults.language == "ja_JP.UTF-8"


def test_interactive_prompts_reject_bad_answers_and_write_the_site(blank_workstation: Path) -> None:
    """Each answer is validated immediately, and Enter accepts the default."""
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
    child.expect("Next: ")
    child.expect(pexpect.EOF)
    child.close()
    assert child.exitstatus == 0
    site = load_site(blank_workstation / "inventories" / "torino")
    assert site.site.admins[0].name == "ada"
    assert len(site.nodes) == 5
    assert site.install.release == "debian-13"
    assert site.resolved["control2"].fence[0].options["ip"] == "10.20.0.249"


def test_without_disk_option_the_rule_selects_the_only_fixed_disk() -> None:
    """The rule must match exactly one disk, so no disk is guessed."""
    result = run_new("torino", "--domain", "cloud.example.org", "--ssh-key", SSH_KEY, "--yes")
    assert result.exit_code == 0, result.output
    assert "each server must have exactly one fixed disk" in result.stderr
    assert "rule: {type: any, min_size: 100GB}" in Path("inventories/torino/site.yml").read_text()


def test_enter_at_every_prompt_writes_the_same_site_as_yes(monkeypatch: pytest.MonkeyPatch) -> None:
    workstation = WorkstationDefaults(
        "cloud.example.org", "ada", SSH_KEY, name_servers=("192.0.2.7", "192.0.2.8")
    )
    monkeypatch.setattr("b2ct.commands.new.read_defaults", lambda home: workstation)
    file = Path("inventories/torino/site.yml")
    assert run_new("torino", "--yes").exit_code == 0
    with_yes = file.read_text()
    file.unlink()
    file.with_name("vault.yml").unlink()
    terminal = SimpleNamespace(isatty=lambda: True)
    monkeypatch.setattr("b2ct.commands.new.sys", SimpleNamespace(stdin=terminal, stdout=terminal))
    result = CliRunner().invoke(main, ["new", "torino"], input="\n" * 30)
    assert "Release to install [debian-13]" in result.output
    assert file.read_text() == with_yes
    assert load_site(file).install.release == "debian-13"
    assert len(load_site(file).site.dns.servers) == 2


@pytest.mark.parametrize(
    "extra_options",
    [
        ("--release", "debian-13", "--disk", "40GB"),
        ("--release", "rocky-9", "--disk", "40GB"),
        ("--vm-range", "none"),
    ],
    ids=lambda extra_options: extra_options[1],
)
def test_two_control_nodes_form_an_ha_pair_with_shared_datastores(
    extra_options: tuple[str, ...],
) -> None:
    """Apart from MAC addresses, the only advice left is to add a second cluster link."""
    result = run_new("torino", *REQUIRED_OPTIONS, "--controls", "2", *extra_options)
    assert "BMCs at bmc-control1.cloud.example.org and bmc-control2" in result.stderr
    assert "BMC passwords into vault_fence_passwords" in result.stdout
    loaded = read_site(Path("inventories/torino"))
    assert loaded.site.ha_nodes == ("control1", "control2")
    ha_pair = resolve_ha_pair(loaded.site)
    assert ha_pair and ha_pair.mounts(DATASTORES), "the other node needs the images, too"
    assert hints_except_macs(loaded) == ["name a second network under links"]


def test_node_and_vm_addresses_avoid_dns_ntp_and_bmc_addresses() -> None:
    """Control nodes would start at .11 and hypervisors at .21, but those are taken.

    ``--boards`` gives the BMC addresses of the control nodes.
    """
    server_options = ("--dns", "10.20.0.21, 10.20.0.249", "--ntp", "ntp.example.org 10.20.0.22")
    result = run_new(
        "torino",
        *REQUIRED_OPTIONS,
        *server_options,
        "--controls",
        "2",
        "--boards",
        "10.20.0.11,10.20.0.5",
    )
    assert result.exit_code == 0, result.output
    site = load_site(Path("inventories/torino"))
    assert list(map(str, site.site.dns.servers)) == ["10.20.0.21", "10.20.0.249"]
    assert site.site.time_servers == ("ntp.example.org", "10.20.0.22")
    last_octets = [node.address.rpartition(".")[2] for node in site.resolved.values()]
    assert last_octets == ["12", "13", "23", "24"]
    assert CliRunner().invoke(main, ["check", "torino"]).exit_code == 0


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--boards a,b", "--boards: is for an HA pair; add --controls 2"),
        ("--controls 2 --boards a,a", "'a,a' is not two BMC addresses"),
        ("--controls 2 --boards a,10.20.0.1", "--boards: 10.20.0.1 is not free"),
        ("--controls 2 --board-user a:b", "'a:b' is not a user name"),
        ("--dns 192.0.2.53,ns2", "--dns: 'ns2'"),
        ("--dns ,", "--dns: ','"),
    ],
)
def test_invalid_dns_and_bmc_options_are_refused(options: str, message: str) -> None:
    result = run_new("torino", *REQUIRED_OPTIONS, *options.split())
    assert (result.exit_code, message in result.stderr) == (2, True), result.output


def site_with_minimal_node(*replacement: str) -> Path:
    """Create a site, add a node with only a name, address and MAC, and return its site.yml.

    ``replacement`` is an optional pair of old and new text to substitute in the file.
    """
    run_new("torino", *REQUIRED_OPTIONS, "--release", "debian-13")
    file = Path("inventories/torino/site.yml")
    node = '  node4: {macs: {eno1: "52:54:00:20:01:41"}, addresses: {service: 10.20.0.24}}\n'
    file.write_text(file.read_text().replace(*replacement or ("", "")) + node)
    return file


def schema_errors(file: Path) -> list[str]:
    """Return the JSON Schema errors that an editor would show for a site.yml."""
    validator = jsonschema.Draft202012Validator(json.loads(schema_text()))
    return [error.message for error in validator.iter_errors(yaml.safe_load(file.read_text()))]


def test_added_node_needs_only_name_address_and_mac() -> None:
    """``node_defaults`` supplies the rest, also for a node that ``b2ct discover`` adds."""
    file = site_with_minimal_node()
    loaded = read_site(file)
    node = loaded.site.resolved["node4"]
    assert (node.roles, node.links[0].interface) == (("hypervisor",), "eno1")
    assert (hints_except_macs(loaded), schema_errors(file)) == ([], [])
    Path("more.csv").write_text("node,eno1\nnode5,52:54:00:20:01:51\n")
    result = CliRunner().invoke(
        main, ["discover", "more.csv", "torino", "--like", "node4", "--yes"]
    )
    assert result.exit_code == 0, result.output
    assert load_site(file).nodes["node5"].hardware == "server"


@pytest.mark.parametrize(
    ("old_text", "new_text", "message"),
    [
        ("\n  hardware: server", "\n  hardware: sever", "node_defaults.hardware: unknown hardware"),
        ("\n  hardware: server", "\n  hardwar: server", "node_defaults"),
        ("\n  roles: [hypervisor]", "\n  roles: [hypervsor]", "node_defaults.roles"),
        ("\n  roles: [hypervisor]", "", "nodes.node4"),
    ],
)
def test_mistake_in_node_defaults_is_reported_only_once(
    old_text: str, new_text: str, message: str
) -> None:
    """Each case breaks a line of ``node_defaults``, from which the nodes inherit.

    The last case removes the default roles, which the editor's JSON Schema must flag too.
    """
    file = site_with_minimal_node(old_text, new_text)
    with pytest.raises(ProblemsError) as caught:
        load_site(file)
    (problem,) = caught.value.problems
    assert problem.message.startswith(message)
    assert new_text or schema_errors(file) == ["'roles' is a required property"]


@pytest.mark.parametrize("site", ["torino", "my sites/torino"])
def test_commands_in_site_yml_comments_write_the_referenced_schema(site: str) -> None:
    """After the commands in the file's comments have run, its ``$schema`` file exists."""
    file = Path(run_new(site, *REQUIRED_OPTIONS).stdout.splitlines()[0].removeprefix("wrote "))
    for command in re.findall(r"(?m)^#.*  b2ct ((?:schema|check) .*)", file.read_text()):
        assert CliRunner().invoke(main, shlex.split(command)).exit_code == 0
    (schema,) = re.findall(r"\$schema=(.*)", file.read_text())
    assert (file.parent / schema).is_file()


def test_disk_size_with_bare_g_suffix_gets_a_note_that_it_means_gib() -> None:
    result = run_new("torino", *REQUIRED_OPTIONS, "--disk", "ssd 480G")
    assert "note: 480G is read as 480GiB" in result.stderr
