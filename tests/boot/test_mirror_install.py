"""A server with a mirrored system and further RAIDs: installed, its disks pulled and replaced.

It is installed once with each firmware; each test works on a copy of the disks.
"""

from __future__ import annotations

import dataclasses
import functools
import json
import re
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.image.build import ensure
from b2ct.image.recipe import recipe
from b2ct.load import load_site
from b2ct.system.ssh_keys import new_key, write_private
from iso_builder.progress import silent
from tests.boot.diskview import gpt
from tests.boot.installer import digest, read_volume_group
from tests.boot.qemu import Drive, Firmware, Machine, MachineSpec, free_port
from tests.boot.ssh import Ssh
from tests.boot.test_image_install import STORE, make_key, site_text
from tests.boot.test_install import machine_spec

pytestmark = pytest.mark.install

#: The disks by their serial numbers, with their sizes in MiB. site.yml does not choose OTHER.
DISKS = {
    "OTHER": 64,
    **dict.fromkeys(("SYS0", "SYS1"), 6200),
    **dict.fromkeys(("DATA0", "DATA1"), 600),
    **dict.fromkeys(("WORK0", "WORK1", "WORK2"), 450),
}
HARDWARE = """\
disk: {raid: 1, rule: {min_size: 6GiB}, count: 2, erase: b2ct}
disks:
  data: {raid: 1, rule: {min_size: 590MiB, max_size: 1GiB}, count: 2, erase: b2ct}
  work: {raid: 5, rule: {min_size: 440MiB, max_size: 499MiB}, count: 3, erase: b2ct}
volumes:
  root: {size: 4GiB, mount: /}
  images: {disk: data, purpose: datastore, size: 200MiB, mount: /var/lib/one, keep: true}
  work: {disk: work, purpose: data, size: 100MiB, mount: /srv/work, options: [noatime, noexec]}
"""
LIMIT_S = 1800
READY = "server1 is ready"


def prepare(folder: Path, public_key: str, hardware: str = HARDWARE, **settings: object) -> Path:
    """Write the site with this hardware for server1, and return its key."""
    data = yaml.safe_load(site_text("https://mirror.example", public_key, other="control"))
    data["nodes"]["server1"] |= yaml.safe_load(hardware)
    other = data["nodes"].pop("server2")
    if "raid" not in hardware:
        # With a RAID somewhere, the site has the same system image.
        other["disk"] = {"raid": 1, "members": [{"serial": "A"}, {"serial": "B"}]}
        data["nodes"]["server2"] = other
    data["install"] |= settings
    (folder / "site.yml").write_text(yaml.safe_dump(data))
    site = load_site(folder / "site.yml")
    with pytest.MonkeyPatch.context() as environment:
        environment.setenv("B2CT_BASE_DIR", str(STORE))
        image = ensure(recipe(site, site.releases[0], services=False), silent)
    return make_key(site, (image,), folder / "key.img").out


@dataclasses.dataclass(frozen=True)
class Server:
    """A server with slots for SCSI disks, which are files in its folder."""

    folder: Path
    firmware: Firmware

    def blank(self, serial: str, mib: int) -> None:
        with (self.folder / serial).open("wb") as file:
            file.truncate(mib << 20)

    def spec(
        self, name: str, disks: Sequence[str], key: Path | None = None, port: int | None = None
    ) -> MachineSpec:
        extra = ["-device", "virtio-scsi-pci,id=slots"]
        for number, serial in enumerate(disks, 1):
            file = "format=raw,cache=unsafe,discard=unmap,detect-zeroes=unmap"
            extra += ["-drive", f"if=none,id={serial},{file},file={self.folder / serial}"]
            disk = f"scsi-hd,bus=slots.0,drive={serial},serial={serial},device_id={serial}"
            # The firmware may try only the first disk that it can read.
            starts = f",bootindex={number}" if serial.startswith("SYS") else ""
            extra += ["-device", disk + starts]
        plain = machine_spec(name, (Drive(key, "usb", boot=True),) if key else (), port)
        variables = self.folder / "efi-variables.fd"
        cards = tuple(dataclasses.replace(card, restrict=True) for card in plain.networks)
        return dataclasses.replace(
            plain,
            firmware=self.firmware,
            efi_variables=variables,
            networks=cards,
            extra=tuple(extra),
        )

    def install(self, key: Path, name: str, until: str = READY) -> str:
        """Run the key until a message, cut the power unless it is the last; return the console."""
        before = digest(self.folder / "OTHER")
        with Machine(self.spec(name, tuple(DISKS), key), self.folder) as machine:
            seen = machine.wait_for(rf"b2ct: {until}|\*\*\* .*[\s\S]*Press Enter", limit_s=LIMIT_S)
            assert until in seen[0], seen[0]
            if until == READY:
                machine.wait_exit(limit_s=LIMIT_S)
        assert digest(self.folder / "OTHER") == before, "the other disk was changed"
        return machine.console

    @contextmanager
    def running(self, name: str, disks: Sequence[str], site: Path) -> Iterator[tuple[Machine, Ssh]]:
        """Start it with these disks, and tell b2ct where its ssh is."""
        port = free_port()
        login = {
            "ansible_host": "127.0.0.1",
            "ansible_port": port,
            "ansible_user": "ada",
            "ansible_ssh_private_key_file": str(site / "id"),
            "ansible_ssh_common_args": "-o UserKnownHostsFile=/dev/null -o LogLevel=ERROR",
            "ansible_host_key_checking": False,
            "ansible_timeout": 60,
        }
        (site / "host_vars").mkdir(exist_ok=True)
        (site / "host_vars/server1.yml").write_text(json.dumps(login))
        ssh = Ssh(site / "id", port)
        with Machine(self.spec(name, disks, port=port), self.folder) as machine:
            # Only the first card leads to the host.
            machine.qmp("set_link", name="net1", up=False)
            ssh.wait(machine, LIMIT_S)
            yield machine, ssh

    def plug(self, machine: Machine, serial: str, mib: int) -> None:
        """Put a new disk into the running server."""
        self.blank(serial, mib)
        file = {"driver": "file", "filename": str(self.folder / serial), "discard": "unmap"}
        options = {"node-name": serial, "detect-zeroes": "unmap", "cache": {"no-flush": True}}
        machine.qmp("blockdev-add", driver="raw", file=file, discard="unmap", **options)
        names = {"drive": serial, "serial": serial, "device_id": serial}
        machine.qmp("device_add", driver="scsi-hd", bus="slots.0", **names)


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
