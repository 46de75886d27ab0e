"""The real Debian installer boots from b2ct's USB key and partitions the right disk.

Each VM has the USB key and two disks, the wrong disk first. It is stopped when the installer moves
on to the base system: by then preseed, network, mirror, disk, partitions and file systems are
settled. The remaining steps take much longer, and test_install.py covers them.
"""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.load import load_site
from b2ct.load.vault import Secrets
from tests.boot.archive import ProxyArchive
from tests.boot.diskview import gpt
from tests.boot.installer import (
    GATEWAY,
    NAME_SERVER,
    RELEASE,
    SUBNET,
    SystemLog,
    blank_disk,
    build_site_usb_key,
    proxy_archive,
    read_volume_group,
    sparse_file_digest,
    wait_for_log,
)
from tests.boot.qemu import Drive, Firmware, Network, QemuVm, VmSpec
from tests.support.sites.site_texts import SSH_KEY

pytestmark = [pytest.mark.boot, pytest.mark.install]

MIB = 1 << 20
FIRST_MAC = "52:54:00:b2:c7:11"
SECOND_MAC = "52:54:00:b2:c7:12"
FOREIGN_MACS = ("52:54:00:b2:c7:99", "52:54:00:b2:c7:9a")
TARGET = "TARGET01"
SITE = f"""\
plugin: b2ct.cloud.site
site:
  name: lab
  domain: lab.example.org
  label: B2CT-LAB
  timezone: Europe/Rome
  keyboard: it
  language: en_US.UTF-8
  admins:
    - name: ada
      ssh_keys: [{SSH_KEY}]
  dns: {{servers: [{NAME_SERVER}]}}
  time_servers: [{GATEWAY}]
networks:
  service:
    purpose: service
    ipv4: {{subnet: {SUBNET}, gateway: {GATEWAY}}}
install:
  release: {RELEASE}
  mirrors: {{{RELEASE}: {{url: "{{mirror}}"}}}}
  menu_timeout: 1
  serial_console: ttyS0,115200n8
opennebula: {{version: "7.4"}}
nodes:
  boot1:
    roles: [hypervisor]
    macs: {{lan1: "{FIRST_MAC}", lan2: "{SECOND_MAC}"}}
    bonds:
      bond0: {{members: [lan1, lan2], mode: active-backup}}
    attach:
      service: {{device: bond0}}
    addresses: {{service: 10.0.2.50}}
    disk: {{serial: {TARGET}, size: 16GiB}}
    volumes:
      root: {{size: 10GiB, mount: /}}
      swap: {{purpose: swap, size: 256MiB}}
      database: {{purpose: drbd, size: 200MiB}}
      images: {{purpose: datastore, size: rest, mount: /var/lib/one, filesystem: xfs}}
"""
#: The installer logs this when everything that these tests check has happened. (Waiting for the
#: volumes is too early: partman sets the partition types last.)
PARTITIONED = r"main-menu\[\d+\]: INFO: Menu item 'bootstrap-base' selected"


def two_disk_server_spec(
    name: str, firmware: Firmware, usb_key: Path, disks: tuple[Path, Path], macs: tuple[str, ...]
) -> VmSpec:
    """Return a QEMU server with the USB key, a decoy disk first, and a NIC per MAC address."""
    decoy_disk, target_disk = disks
    return VmSpec(
        name,
        firmware=firmware,
        drives=(
            Drive(usb_key, "usb", boot=True, serial="KEY01", keep_writes=True),
            Drive(decoy_disk, "virtio", serial="WRONG01", keep_writes=True),
            Drive(target_disk, "virtio", serial=TARGET, keep_writes=True),
        ),
        networks=tuple(Network(restrict=False, mac=mac) for mac in macs),
        memory_mib=1024,
        cpus=2,
    )


def check_target_disk(disk: Path, firmware: Firmware) -> None:
    """Assert that a disk has exactly the partitions and volumes that the site declares."""
    partitions = gpt(disk)
    type_guids = [str(partition.kind).upper()[:8] for partition in partitions]
    boot_type = "C12A7328" if firmware == "uefi" else "21686148"  # EFI system, BIOS boot
    assert type_guids == [boot_type, "0FC63DAF", "E6D6D379"]  # Linux, LVM
    assert partitions[1].sectors * 512 >= 1024 * MIB
    start = partitions[2].start * 512
    group = read_volume_group(disk, start)
    assert group.name == "b2ct"
    sizes = {name: count * group.extent_bytes // MIB for name, count in group.extents.items()}
    images_mib = sizes.pop("images")
    assert sizes == {"root": 10240, "swap": 256, "database": 200}
    # The volume of size "rest" takes the remaining space: less than an extent stays free.
    usable_bytes = partitions[2].sectors * 512 - group.first_extent_byte
    assert usable_bytes // MIB - sum(sizes.values()) - images_mib <= 8


def site_text(mirror: ProxyArchive, release: str = RELEASE) -> str:
    """Return the test's site.yml for a release, with the archive as its mirror."""
    return SITE.replace(RELEASE, release).replace("{mirror}", mirror.address)


@pytest.fixture(scope="module")
def usb_key_and_log(tmp_path_factory):
    """A single USB key for both BIOS and UEFI, and the collector of the installer's syslog."""
    folder = tmp_path_factory.mktemp("debian-key")
    with SystemLog(folder / "syslog") as log, proxy_archive(lean=True) as mirror:
        # These guests need no CPU vulnerability mitigations, and run faster without them.
        arguments = f"mitigations=off {log.arguments}"
        yield build_site_usb_key(folder, site_text(mirror), Secrets("site"), mirror, arguments), log


def test_known_server_partitions_unattended_over_bond_in_bios(
    usb_key_and_log, tmp_path: Path
) -> None:
    """A server whose MACs are in site.yml is recognised and partitioned without any prompt.

    The USB key and the decoy disk, which comes before the target disk, must stay unchanged.
    """
    usb_key, log = usb_key_and_log
    log.mark()
    decoy_disk = blank_disk(tmp_path / "wrong.img", 16)
    target_disk = blank_disk(tmp_path / "right.img", 16)
    digests_before = sparse_file_digest(usb_key.image), sparse_file_digest(decoy_disk)
    vm = QemuVm(
        two_disk_server_spec(
            "debian-bios", "bios", usb_key.image, (decoy_disk, target_disk), (FIRST_MAC, SECOND_MAC)
        ),
        tmp_path,
    )
    with vm:
        # The bond must work with only a single link up.
        vm.qmp("set_link", name="net1", up=False)
        vm.wait_for("b2ct: this server is boot1 of site lab", limit_s=1800)
        vm.wait_for("b2ct: network is up: bond bond0 active-backup", limit_s=600)
        vm.wait_for(rf"b2ct: installing on vdb \(.*serial {TARGET}", limit_s=1800)
        wait_for_log(log, PARTITIONED, vm, limit_s=1800)
    print(f"\nBIOS: {vm.cpu_s:.0f} CPU s, {vm.wall_s:.0f} s")
    assert "Press Enter" not in vm.console
    check_target_disk(target_disk, "bios")
    assert (sparse_file_digest(usb_key.image), sparse_file_digest(decoy_disk)) == digests_before


def test_unknown_server_installs_by_dialog_and_is_discovered_in_uefi(
    usb_key_and_log, tmp_path: Path
) -> None:
    """A server whose MACs are not in site.yml is installed by answering the installer's prompts.

    The dialog rejects a name and addresses that are in use. The installer also records the server
    on the USB key, from which `b2ct discover` adds it to site.yml, with the next free name and
    address.
    """
    usb_key, log = usb_key_and_log
    log.mark()
    decoy_disk = blank_disk(tmp_path / "wrong.img", 16)
    target_disk = blank_disk(tmp_path / "right.img", 16)
    decoy_digest = sparse_file_digest(decoy_disk)
    vm = QemuVm(
        two_disk_server_spec(
            "debian-uefi", "uefi", usb_key.image, (decoy_disk, target_disk), FOREIGN_MACS
        ),
        tmp_path,
    )

    def answer(question: str, text: str, limit_s: float = 600) -> None:
        """Wait until the console shows the prompt ``question``, a regex, and type ``text``."""
        vm.wait_for(rf"{question}\s*$", limit_s=limit_s)
        vm.send(f"{text}\n")

    with vm:
        vm.wait_for("b2ct: recorded as 1 on the USB key", limit_s=900)
        answer("they appear on this server's last console.\\)", "", 900)
        answer(r"2\) hypervisor: VMs only\s+Number \[2\]:", "2")
        answer(r"Host name \(without \.lab\.example\.org\) \[hypervisor-b2c799\]:", "boot1")
        answer(r"boot1 is in site\.yml[^\[]*\[hypervisor-b2c799\]:", "rack7")
        answer(r"link up\s+Number \[1\]:", "1")
        answer(r"2\) static\s+Number \[1\]:", "2")
        # Two addresses are rejected: QEMU's name server answers ARP, and site.yml uses the
        # gateway's.
        answer(r"Address \[10\.0\.2\.1\]:", NAME_SERVER)
        answer(rf"Another host answers for {NAME_SERVER}\.\s+Address \[.*\]:", GATEWAY)
        answer(
            rf"site\.yml already uses {GATEWAY} for something else\.\s+Address \[.*\]:", "10.0.2.60"
        )
        answer(r"Gateway \(none: no default route\) \[10\.0\.2\.2\]:", "")
        answer(r"Name servers .*\[10\.0\.2\.3\]:", "")
        vm.wait_for(r"b2ct: network is up: card .*address .* 10\.0\.2\.60/24", limit_s=600)
        choice = vm.wait_for(rf"(\d)\) vdb: .*serial {TARGET}.*nothing: it is blank", limit_s=900)
        answer(r"Number \[none\]:", choice[1])
        vm.wait_for(rf"on disk vdb, which is blank:\s+model .*serial {TARGET}", limit_s=600)
        answer(r"Install\? \(yes, or no to begin again\) \[yes\]:", "yes")
        vm.wait_for("b2ct: installing on vdb", limit_s=600)
        wait_for_log(log, PARTITIONED, vm, limit_s=1800)
    print(f"\nUEFI: {vm.cpu_s:.0f} CPU s, {vm.wall_s:.0f} s")
    check_target_disk(target_disk, "uefi")
    assert sparse_file_digest(decoy_disk) == decoy_digest
    # `b2ct discover` adds the server to site.yml from the record on the USB key.
    site = usb_key.image.parent
    discover_result = CliRunner().invoke(main, ["discover", str(usb_key.image), str(site), "--yes"])
    assert discover_result.exit_code == 0, discover_result.output
    check_result = CliRunner().invoke(main, ["check", str(site)])
    assert check_result.exit_code == 0, check_result.output
    node = load_site(site).resolved["boot2"]
    assert (tuple(node.macs.values()), node.service_address) == (FOREIGN_MACS, "10.0.2.51")
    assert node.disk is not None and node.disk.by_path is not None


def test_debian_12_installer_boots_in_uefi_and_fetches_components(tmp_path: Path) -> None:
    """Debian 12 has an older GRUB and busybox; the later steps are the same in both releases.

    The test hosts' mirror lacks Debian 12 components that no package replaces, so the installer is
    stopped as soon as it starts to fetch components.
    """
    with SystemLog(tmp_path / "syslog") as log, proxy_archive("debian-12", lean=True) as mirror:
        usb_key = build_site_usb_key(
            tmp_path,
            site_text(mirror, "debian-12"),
            Secrets("site"),
            mirror,
            f"mitigations=off {log.arguments}",
            release="debian-12",
            complete=False,
        )
        disks = blank_disk(tmp_path / "wrong.img", 16), blank_disk(tmp_path / "right.img", 16)
        digests_before = [sparse_file_digest(path) for path in (usb_key.image, *disks)]
        vm = QemuVm(
            two_disk_server_spec(
                "debian-12-uefi", "uefi", usb_key.image, disks, (FIRST_MAC, SECOND_MAC)
            ),
            tmp_path,
        )
        with vm:
            vm.qmp("set_link", name="net1", up=False)
            vm.wait_for("b2ct: this server is boot1 of site lab", limit_s=900)
            vm.wait_for("b2ct: network is up: bond bond0 active-backup", limit_s=600)
            wait_for_log(log, r"anna\[\d+\]: DEBUG: retrieving", vm, limit_s=900)
    print(f"\nDebian 12: {vm.cpu_s:.0f} CPU s, {vm.wall_s:.0f} s")
    assert [sparse_file_digest(path) for path in (usb_key.image, *disks)] == digests_before
