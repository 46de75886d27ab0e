"""A server is installed from a system image on its key, without a network, up to a login."""

from __future__ import annotations

import dataclasses
import os
import random
import re
import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.image.archive import read_archive
from b2ct.image.build import build_image
from b2ct.image.recipe import site_recipes
from b2ct.image.store import SQUASHFS_FILE
from b2ct.load import load_site
from b2ct.model import Question
from iso_builder.progress import silent
from tests.boot.diskview import gpt
from tests.boot.installer import archive, blank_disk, digest, read_volume_group
from tests.boot.qemu import Drive, Machine, free_port
from tests.boot.ssh import Ssh
from tests.support.installers.image_install import (
    Prepared,
    Server,
    has_boot_entry,
    make_key,
    prepare,
    site_text,
    ssh_key,
)
from tests.support.installers.vm_install import (
    SITE,
    TARGET,
    check_first_start,
    check_installed,
    machine_spec,
    public,
)
from tests.support.media.starters import STARTERS
from tests.support.sites.site_texts import SSH_KEY

__all__ = ["ssh_key"]  # for pytest

pytestmark = pytest.mark.boot


@pytest.fixture(scope="module")
def mirror():
    """The installed machine reads its package sources there; the installation does not."""
    with archive() as served:
        yield served


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory, ssh_key: Path, mirror) -> Prepared:
    """The key of the site, with its system image."""
    return prepare(tmp_path_factory.mktemp("key"), ssh_key, mirror)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Return where disks and logs lie; ``B2CT_TEST_KEEP`` keeps them."""
    return Path(os.environ.get("B2CT_TEST_KEEP") or tmp_path)


def install(server: Server) -> None:
    """Install the server to the end."""
    with Machine(server.spec("install"), server.folder) as machine:
        machine.wait_for(r"b2ct: this server is server1 of site lab", limit_s=900)
        machine.wait_for(r"b2ct: installing on vdb ", limit_s=300)
        machine.wait_for(r"b2ct: server1 is ready", limit_s=1800)
        machine.wait_exit(limit_s=120)
    print(f"\ninstallation: {machine.wall_s:.0f} s, {machine.cpu_s:.0f} CPU s")


@pytest.mark.install
def test_two_builds_give_the_same_image(
    tmp_path: Path, mirror, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "site.yml").write_text(site_text(mirror.address, SSH_KEY))
    (recipe,) = site_recipes(load_site(tmp_path / "site.yml"))
    packages = read_archive(recipe.release)
    hashes = []
    for store in ("first", "second"):
        monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / store))
        files = build_image(recipe, packages, silent).manifest.files
        hashes.append({name: files[name] for name in (SQUASHFS_FILE, *STARTERS)})
    assert hashes[0] == hashes[1]


@pytest.mark.install
def test_from_the_key_to_ssh(folder: Path, made, ssh_key: Path) -> None:
    server = Server(folder, "bios", made.key.out)
    before = server.disks()
    install(server)
    assert server.disks() == before, "the key or the other disk was changed"
    sha256 = made.sha256("debian-13")
    group = read_volume_group(folder / "right.img", gpt(folder / "right.img")[2].start * 512)
    assert set(group.tags) == {"b2ct-site-lab", f"b2ct-kickstart-{sha256[:16]}"}
    check_first_start(folder, ssh_key, sha256)


@pytest.mark.install
def test_a_server_with_debian_12(folder: Path, ssh_key: Path, mirror) -> None:
    """The kernel that installs it is that of Debian 13, which the key boots."""
    made = prepare(folder, ssh_key, mirror, release="debian-12")
    install(Server(folder, "uefi", made.key.out))
    assert has_boot_entry(folder / "efi-variables.fd")
    sha256 = made.sha256("debian-12")
    check_first_start(folder, ssh_key, sha256, "uefi", "debian-12")


@pytest.mark.install
@pytest.mark.parametrize(
    "controllers", [("megasas-gen2",), ("virtio-scsi-pci",) * 2], ids=["raid", "two-paths"]
)
def test_a_disk_behind_controllers(folder: Path, made, ssh_key: Path, controllers) -> None:
    disk = blank_disk(folder / "right.img", 16)
    extra: tuple[str, ...] = ()
    for number, controller in enumerate(controllers, 1):
        file = f"if=none,id=path{number},format=raw,cache=unsafe,file.locking=off,file={disk}"
        device = f"scsi-hd,bus=hba{number}.0,drive=path{number},bootindex={number}"
        device += f",serial={TARGET},wwn=0x50000b2c70000009"
        extra += ("-device", f"{controller},id=hba{number}", "-drive", file, "-device", device)
    spec = machine_spec("install", (Drive(made.key.out, "usb", boot=True),), None)
    # After a power cut, the disk has a volume group already.
    with Machine(dataclasses.replace(spec, name="cut", extra=extra), folder) as machine:
        machine.wait_for(r"b2ct: copying the system", limit_s=900)
    with Machine(dataclasses.replace(spec, extra=extra), folder) as machine:
        machine.wait_for(r"b2ct: server1 is ready", limit_s=1800)
        machine.wait_exit(limit_s=120)
    port = free_port()
    ssh = Ssh(ssh_key, port)
    spec = machine_spec("installed", (), port)
    with Machine(dataclasses.replace(spec, extra=extra), folder) as machine:
        machine.qmp("set_link", name="net1", up=False)
        ssh.wait(machine, 1800)
        check_installed(ssh, public(ssh_key), "debian-13")
        if len(controllers) > 1:
            assert "mpath" in ssh.run("lsblk --inverse --output TYPE /dev/b2ct/root")
            ssh.run("echo offline | sudo tee /sys/block/sda/device/state")
        ssh.run("sudo vgchange --addtag changed b2ct")


#: The volume with the data: at first, and when the server is installed again.
KEPT = {
    "before": "{purpose: datastore, size: 2GiB, mount: /var/lib/one, keep: true}",
    "again": "{purpose: datastore, size: rest, mount: /var/lib/one, keep: true}",
}


@pytest.mark.install
def test_a_kept_volume_survives_a_power_cut(tmp_path, folder: Path, made, mirror, ssh_key) -> None:
    """Its file is there after a second installation that was interrupted, and it is larger."""
    keys = {}
    for name, images in KEPT.items():
        text = site_text(mirror.address, public(ssh_key))
        text = re.sub("images: {.*}", f"images: {images}", text)
        text = text.replace("size: 16GiB}", "size: 16GiB, erase: b2ct}")
        (tmp_path / "site.yml").write_text(text)
        site = load_site(tmp_path / "site.yml")
        keys[name] = make_key(site, made.images, folder / f"{name}.img").out
    install(Server(folder, "bios", keys["before"]))
    disk = folder / "right.img"
    table = gpt(disk)
    write_to_volume(disk, "images", "the data of a year")

    server = Server(folder, "bios", keys["again"], blank=False)
    with Machine(server.spec("cut"), folder) as machine:
        machine.wait_for(r"b2ct: the data stay on: images", limit_s=900)
        machine.wait_for(r"b2ct: copying the system", limit_s=900)
    install(server)
    assert gpt(disk) == table
    assert "b2ct-keep-images" in read_volume_group(disk, table[2].start * 512).tags

    port = free_port()
    ssh = Ssh(ssh_key, port)
    drives = (Drive(disk, "virtio", serial=TARGET, keep_writes=True),)
    with Machine(machine_spec("installed", drives, port), folder) as machine:
        # Only the first card leads to the host.
        machine.qmp("set_link", name="net1", up=False)
        ssh.wait(machine, 1800)
        assert ssh.run("cat /var/lib/one/precious") == "the data of a year"
        assert ssh.run("findmnt -n -o SOURCE /var/lib/one") == "/dev/mapper/b2ct-images"
        assert int(ssh.run("df -m --output=size /var/lib/one | tail -n 1")) > 2500
        ssh.run("sudo systemctl poweroff", check=False)
        machine.wait_exit(limit_s=600)


def write_to_volume(disk: Path, volume: str, text: str) -> None:
    """Write the file ``precious`` to an ext4 file system on a logical volume."""
    start = gpt(disk)[2].start * 512
    group = read_volume_group(disk, start)
    start += group.first_extent_byte + group.first_extents[volume] * group.extent_bytes
    source = disk.with_name("precious")
    source.write_text(text)
    command = ["debugfs", "-w", "-R", f"write {source} precious", f"{disk}?offset={start}"]
    subprocess.run(command, check=True)
    shown = ["debugfs", "-R", "cat precious", f"{disk}?offset={start}"]
    assert subprocess.check_output(shown, text=True) == text


@pytest.mark.install
def test_ten_power_cuts_at_random_moments(folder: Path, made, ssh_key: Path) -> None:
    server = Server(folder, "bios", made.key.out)
    before = server.disks()
    for number in range(10):
        seconds = random.uniform(0, 90)
        with Machine(server.spec(f"cut{number}"), folder) as machine:
            machine.wait_for(r"b2ct: installing on vdb ", limit_s=900)
            machine.rest(seconds)
            (last,) = re.findall(r"b2ct: .*", machine.console)[-1:]
            print(f"\ncut after {seconds:.1f} s: {last.strip()}")
        assert server.disks() == before, "the key or the other disk was changed"
    install(server)
    assert server.disks() == before, "the key or the other disk was changed"
    check_first_start(folder, ssh_key, made.sha256("debian-13"))


def test_a_damaged_image_is_refused(folder: Path, made) -> None:
    """One bit of the image has changed: no disk is touched."""
    stick = folder / "damaged.img"
    subprocess.run(["cp", "--sparse=always", made.key.out, stick], check=True)
    with stick.open("r+b") as key:
        key.seek(stick.stat().st_size // 2)
        byte = key.read(1)[0]
        key.seek(-1, os.SEEK_CUR)
        key.write(bytes([byte ^ 1]))
    server = Server(folder, "bios", stick)
    before = digest(folder / "right.img")
    with Machine(server.spec("damaged"), folder) as machine:
        machine.wait_for("No disk has been changed", limit_s=900)
        machine.wait_for("Its system image is damaged", limit_s=60)
    assert digest(folder / "right.img") == before


@pytest.mark.install
def test_an_unknown_server_is_recorded_and_asks(folder: Path, made) -> None:
    """It ends when the installation begins; from there on it is that of any server."""
    asking = made.site.install.model_copy(update={"ask": tuple(Question)})
    key = make_key(made.site.with_sections(install=asking), made.images, folder / "asking.img").out
    server = Server(folder, "uefi", key)
    before = digest(folder / "wrong.img")
    macs = ("52:54:00:b2:c7:99", "52:54:00:b2:c7:9a")
    with Machine(server.spec("unknown", macs), folder) as machine:

        def answer(question: str, text: str, limit_s: float = 300) -> None:
            machine.wait_for(rf"{question}\s*$", limit_s=limit_s)
            machine.send(f"{text}\n")

        machine.wait_for("b2ct: recorded as 1 on the USB key", limit_s=900)
        answer(r"they appear on this server's last console.\)", "", 900)
        answer(r"2\) hypervisor: VMs only\s+Number \[2\]:", "1")
        answer(r"Host name \(without \.lab\.example\.org\) \[control-b2c799\]:", "rack7")
        answer(r"link up\s+Number \[1\]:", "1")
        answer(r"2\) static\s+Number \[1\]:", "2")
        answer(r"Address \[10\.0\.2\.1\]:", "10.0.2.60")
        answer(r"Gateway \(none: no default route\) \[10\.0\.2\.2\]:", "")
        answer(r"Name servers .*\[10\.0\.2\.3\]:", "")
        choice = machine.wait_for(rf"(\d)\) vdb: .*serial {TARGET}.*it is blank", limit_s=300)
        answer(r"Number \[none\]:", choice[1])
        answer(r"Install\? \(yes, or no to begin again\) \[yes\]:", "yes")
        machine.wait_for("b2ct: installing on vdb", limit_s=300)
        machine.wait_for("b2ct: copying the system", limit_s=600)
    assert digest(folder / "wrong.img") == before
    # The site learns of the server from the key.
    (folder / "site.yml").write_text(
        SITE.replace("{mirror}", "http://x.example").replace("{ssh_key}", SSH_KEY)
    )
    found = CliRunner().invoke(main, ["discover", str(key), str(folder), "--yes"])
    assert found.exit_code == 0, found.output
    assert macs[0] in (folder / "site.yml").read_text()
