"""A server with a mirrored system and further RAIDs: installed, its disks pulled and replaced.

It is installed once with each firmware; each test works on a copy of the disks.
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
from tests.boot.installer import digest, read_volume_group
from tests.boot.qemu import Firmware
from tests.boot.ssh import Ssh
from tests.support.installers.mirror_install import DISKS, READY, Server, prepare

pytestmark = pytest.mark.install


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of the site, with its install key and the admin's ssh key."""
    folder = tmp_path_factory.mktemp("site")
    pair = new_key("test")
    write_private(folder / "id", pair.private)
    (folder / "id.pub").write_text(pair.public)
    prepare(folder, pair.public.strip())
    return folder


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory, site: Path) -> Callable[[Firmware], Path]:
    @functools.cache
    def install(firmware: Firmware) -> Path:
        server = Server(tmp_path_factory.mktemp(firmware), firmware)
        for serial, mib in DISKS.items():
            server.blank(serial, mib)
        subprocess.run(["mkfs.ext4", "-q", server.folder / "OTHER"], check=True)
        server.install(site / "key.img", "install")
        return server.folder

    return install


@pytest.fixture
def installed(tmp_path: Path, original) -> Callable[[Firmware], Server]:
    def copy(firmware: Firmware) -> Server:
        subprocess.run(["cp", "-rT", original(firmware), tmp_path / "server"], check=True)
        return Server(tmp_path / "server", firmware)

    return copy


def b2ct(*words: object, status: int = 0) -> str:
    done = CliRunner().invoke(main, list(map(str, words)), catch_exceptions=False)
    print(done.output)
    assert done.exit_code == status, done.output
    return done.stdout if status < 2 else done.output


def missing(ssh: Ssh) -> int:
    """Return how many members the arrays lack together."""
    return sum(map(int, ssh.run("cat /sys/block/md*/md/degraded").split()))


@pytest.mark.parametrize(
    ("firmware", "first", "second"), [("bios", "SYS0", "SYS1"), ("uefi", "SYS1", "SYS0")]
)
def test_both_disks_of_the_mirror_are_lost_one_after_the_other(
    installed, site: Path, firmware: Firmware, first: str, second: str
) -> None:
    server = installed(firmware)
    system_arrays = 3 if firmware == "uefi" else 2
    other = digest(server.folder / "OTHER")
    disks = [serial for serial in DISKS if serial != first]
    with server.running("degraded", disks, site) as (machine, ssh):
        assert missing(ssh) == system_arrays
        assert {"noatime", "noexec"} <= set(ssh.run("findmnt -no OPTIONS /srv/work").split(","))
        ssh.run("echo the data of a year | sudo tee /root/precious /srv/work/precious")
        assert "is degraded" in b2ct("verify", site, "server1", "--only", "system", status=1)
        assert "no new disk" in b2ct("disk", "replace", site, "server1", status=2)

        server.plug(machine, "SYS2", DISKS[first])
        ssh.run("until ls /dev/disk/by-id/*SYS2; do sleep 1; done")
        b2ct("disk", "replace", site, "server1", "--dry-run")
        assert (server.folder / "SYS2").stat().st_blocks < 8, "the dry run has written"
        report = json.loads(b2ct("disk", "replace", site, "server1", "--json"))
        assert [disk["serial"] for disk in report["disks"]] == ["SYS2"]
        assert missing(ssh) == 0
        assert "Every RAID is complete" in b2ct("disk", "replace", site, "server1")
        if firmware == "uefi":
            assert len(re.findall(r"Boot\w{4}\* debian", ssh.run("efibootmgr"))) == 2
            update = "grub-efi-amd64"
        else:
            named = ssh.run("sudo debconf-show grub-pc | grep install_devices:")
            assert "SYS2" in named and second in named and first not in named
            update = "grub-pc"
        told = ssh.run(f"sudo dpkg-reconfigure -f noninteractive {update} 2>&1")
        assert told.count("No error reported") == (1 if firmware == "uefi" else 2), told
        ssh.run("sudo systemctl poweroff", check=False)
        machine.wait_exit(limit_s=600)

    # Now also a RAID that the initrd does not wait for lacks a disk.
    disks = [*(serial for serial in disks if serial not in {second, "WORK1"}), "SYS2"]
    with server.running("replaced", disks, site) as (machine, ssh):
        assert missing(ssh) == system_arrays + 1
        files = ssh.run("sudo cat /root/precious /srv/work/precious")
        assert files.splitlines() == ["the data of a year"] * 2
        failed = "systemctl list-units --failed --plain --no-legend 'md*' 'b2ct*' '*.mount'"
        assert ssh.run(failed) == ""
    assert digest(server.folder / "OTHER") == other


def volume_on(disk: Path, volume: str) -> str:
    """Return debugfs's name for a logical volume on a member of a mirror."""
    start = gpt(disk)[-1].start * 512
    with disk.open("rb") as file:
        file.seek(start + 4096 + 128)  # data_offset in struct mdp_superblock_1
        start += int.from_bytes(file.read(8), "little") * 512
    group = read_volume_group(disk, start)
    start += group.first_extent_byte + group.first_extents[volume] * group.extent_bytes
    return f"{disk}?offset={start}"


def test_a_power_cut_spares_other_disks_and_kept_data(installed, site: Path, tmp_path) -> None:
    """The mirror and the RAID 5 are made again; the kept volume is on a further mirror."""
    server = installed("bios")
    (tmp_path / "precious").write_text("the data of a year")
    data = [server.folder / serial for serial in ("DATA0", "DATA1")]
    for disk in data:
        write = f"write {tmp_path / 'precious'} precious"
        subprocess.run(["debugfs", "-w", "-R", write, volume_on(disk, "images")], check=True)
    tables = [gpt(disk) for disk in data]
    key = prepare(tmp_path, (site / "id.pub").read_text().strip(), ask_timeout=77)
    for name, until in (("cut", "copying the system"), ("again", READY)):
        assert "the data stay on: images" in server.install(key, name, until)
        assert [gpt(disk) for disk in data] == tables
        for disk in data:
            shown = ["debugfs", "-R", "cat precious", volume_on(disk, "images")]
            assert subprocess.check_output(shown, text=True) == "the data of a year"
