"""Install a server with a mirrored system and more RAIDs, then pull and replace its disks.

The server is installed once per firmware; each test works on a copy of its disks.
"""

from __future__ import annotations

import functools
import json
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.system.ssh_keys import new_key, write_private
from tests.boot.diskview import gpt
from tests.boot.installer import read_volume_group, sparse_file_digest
from tests.boot.qemu import Firmware
from tests.boot.ssh import Ssh
from tests.support.installers.mirror_install import (
    DISKS,
    READY_MESSAGE,
    MultiDiskServer,
    prepare_usb_key,
)

pytestmark = pytest.mark.install


@pytest.fixture(scope="module")
def site_folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The site's folder, with its USB key image and the admin's SSH key."""
    folder = tmp_path_factory.mktemp("site")
    key_pair = new_key("test")
    write_private(folder / "id", key_pair.private)
    (folder / "id.pub").write_text(key_pair.public)
    prepare_usb_key(folder, key_pair.public.strip())
    return folder


@pytest.fixture(scope="module")
def install_once(
    tmp_path_factory: pytest.TempPathFactory, site_folder: Path
) -> Callable[[Firmware], Path]:
    """A function that installs the server once per firmware, and returns its disks' folder."""

    @functools.cache
    def install(firmware: Firmware) -> Path:
        server = MultiDiskServer(tmp_path_factory.mktemp(firmware), firmware)
        for serial, mib in DISKS.items():
            server.create_blank_disk(serial, mib)
        subprocess.run(["mkfs.ext4", "-q", server.folder / "OTHER"], check=True)
        server.install(site_folder / "key.img", "install")
        return server.folder

    return install


@pytest.fixture
def installed_server(tmp_path: Path, install_once) -> Callable[[Firmware], MultiDiskServer]:
    """A function that returns a copy of the installed server for a firmware."""

    def copy(firmware: Firmware) -> MultiDiskServer:
        subprocess.run(["cp", "-rT", install_once(firmware), tmp_path / "server"], check=True)
        return MultiDiskServer(tmp_path / "server", firmware)

    return copy


def b2ct(*arguments: object, status: int = 0) -> str:
    """Run b2ct, assert that it exits with ``status``, and return its stdout.

    For an error (status 2 or higher), the result includes stderr.
    """
    result = CliRunner().invoke(main, list(map(str, arguments)), catch_exceptions=False)
    print(result.output)
    assert result.exit_code == status, result.output
    return result.stdout if status < 2 else result.output


def count_missing_members(ssh: Ssh) -> int:
    """Return the total number of members that the server's RAID arrays lack."""
    return sum(map(int, ssh.run("cat /sys/block/md*/md/degraded").split()))


@pytest.mark.parametrize(
    ("firmware", "first_lost", "second_lost"), [("bios", "SYS0", "SYS1"), ("uefi", "SYS1", "SYS0")]
)
def test_server_survives_losing_both_mirror_disks_in_turn(
    installed_server, site_folder: Path, firmware: Firmware, first_lost: str, second_lost: str
) -> None:
    """`b2ct disk replace` rebuilds the mirror on a new disk, which can then boot alone.

    The server boots without the first disk, gets the new disk SYS2, and then loses the second disk.
    Each system disk is a member of two arrays, or three under UEFI. The disk OTHER is in no RAID
    and must stay unchanged.
    """
    server = installed_server(firmware)
    system_arrays = 3 if firmware == "uefi" else 2
    other_disk_digest = sparse_file_digest(server.folder / "OTHER")
    disks = [serial for serial in DISKS if serial != first_lost]
    with server.running("degraded", disks, site_folder) as (vm, ssh):
        assert count_missing_members(ssh) == system_arrays
        assert {"noatime", "noexec"} <= set(ssh.run("findmnt -no OPTIONS /srv/work").split(","))
        ssh.run("echo the data of a year | sudo tee /root/precious /srv/work/precious")
        assert "is degraded" in b2ct("verify", site_folder, "server1", "--only", "system", status=1)
        assert "no new disk" in b2ct("disk", "replace", site_folder, "server1", status=2)

        server.plug(vm, "SYS2", DISKS[first_lost])
        ssh.run("until ls /dev/disk/by-id/*SYS2; do sleep 1; done")
        b2ct("disk", "replace", site_folder, "server1", "--dry-run")
        assert (server.folder / "SYS2").stat().st_blocks < 8, "the dry run has written"
        report = json.loads(b2ct("disk", "replace", site_folder, "server1", "--json"))
        assert [disk["serial"] for disk in report["disks"]] == ["SYS2"]
        assert count_missing_members(ssh) == 0
        assert "Every RAID is complete" in b2ct("disk", "replace", site_folder, "server1")
        if firmware == "uefi":
            assert len(re.findall(r"Boot\w{4}\* debian", ssh.run("efibootmgr"))) == 2
            grub_package = "grub-efi-amd64"
        else:
            install_devices = ssh.run("sudo debconf-show grub-pc | grep install_devices:")
            assert (
                "SYS2" in install_devices
                and second_lost in install_devices
                and first_lost not in install_devices
            )
            grub_package = "grub-pc"
        output = ssh.run(f"sudo dpkg-reconfigure -f noninteractive {grub_package} 2>&1")
        assert output.count("No error reported") == (1 if firmware == "uefi" else 2), output
        ssh.run("sudo systemctl poweroff", check=False)
        vm.wait_exit(limit_s=600)

    # Also remove a disk from a RAID that the initrd does not wait for.
    disks = [*(serial for serial in disks if serial not in {second_lost, "WORK1"}), "SYS2"]
    with server.running("replaced", disks, site_folder) as (vm, ssh):
        assert count_missing_members(ssh) == system_arrays + 1
        files = ssh.run("sudo cat /root/precious /srv/work/precious")
        assert files.splitlines() == ["the data of a year"] * 2
        list_failed_units = (
            "systemctl list-units --failed --plain --no-legend 'md*' 'b2ct*' '*.mount'"
        )
        assert ssh.run(list_failed_units) == ""
    assert sparse_file_digest(server.folder / "OTHER") == other_disk_digest


def debugfs_path_of(disk: Path, volume: str) -> str:
    """Return the ``FILE?offset=N`` with which debugfs opens a volume on a mirror member."""
    start = gpt(disk)[-1].start * 512
    with disk.open("rb") as file:
        file.seek(start + 4096 + 128)  # data_offset in struct mdp_superblock_1
        start += int.from_bytes(file.read(8), "little") * 512
    group = read_volume_group(disk, start)
    start += group.first_extent_byte + group.first_extents[volume] * group.extent_bytes
    return f"{disk}?offset={start}"


def test_interrupted_reinstall_preserves_other_disks_and_kept_volume(
    installed_server, site_folder: Path, tmp_path
) -> None:
    """A file on the volume ``images`` (``keep: true``) survives two reinstallations.

    The first ends in a power cut, and the second completes. They recreate the system mirror and the
    RAID 5, while the kept volume is on another mirror, DATA0 and DATA1. The changed ``ask_timeout``
    only makes the USB key differ from the one that installed the server.
    """
    server = installed_server("bios")
    (tmp_path / "precious").write_text("the data of a year")
    data_disks = [server.folder / serial for serial in ("DATA0", "DATA1")]
    for disk in data_disks:
        write_command = f"write {tmp_path / 'precious'} precious"
        subprocess.run(
            ["debugfs", "-w", "-R", write_command, debugfs_path_of(disk, "images")], check=True
        )
    partition_tables = [gpt(disk) for disk in data_disks]
    usb_key = prepare_usb_key(
        tmp_path, (site_folder / "id.pub").read_text().strip(), ask_timeout=77
    )
    for name, until in (("cut", "copying the system"), ("again", READY_MESSAGE)):
        assert "the data stay on: images" in server.install(usb_key, name, until)
        assert [gpt(disk) for disk in data_disks] == partition_tables
        for disk in data_disks:
            read_back = ["debugfs", "-R", "cat precious", debugfs_path_of(disk, "images")]
            assert subprocess.check_output(read_back, text=True) == "the data of a year"
