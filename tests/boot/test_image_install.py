"""A server installs from the system image on its USB key, offline, up to an SSH login."""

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
from tests.boot.installer import blank_disk, proxy_archive, read_volume_group, sparse_file_digest
from tests.boot.qemu import Drive, QemuVm, free_port
from tests.boot.ssh import Ssh
from tests.support.installers.image_install import (
    PreparedSite,
    QemuServer,
    has_debian_boot_entry,
    make_usb_key,
    prepare_site,
    site_text,
    ssh_key,
)
from tests.support.installers.vm_install import (
    SITE,
    TARGET_SERIAL,
    check_first_boot,
    check_installed,
    read_public_key,
    server_spec,
)
from tests.support.media.starters import BOOT_FILES
from tests.support.sites.site_texts import SSH_KEY

__all__ = ["ssh_key"]  # for pytest

pytestmark = pytest.mark.boot


@pytest.fixture(scope="module")
def mirror():
    """The mirror in the installed system's apt sources; the installation does not use it."""
    with proxy_archive() as proxy:
        yield proxy


@pytest.fixture(scope="module")
def prepared_site(tmp_path_factory: pytest.TempPathFactory, ssh_key: Path, mirror) -> PreparedSite:
    """The test site with its system images and its USB key."""
    return prepare_site(tmp_path_factory.mktemp("key"), ssh_key, mirror)


@pytest.fixture
def work_folder(tmp_path: Path) -> Path:
    """Return the folder for disks and logs; set ``B2CT_TEST_KEEP`` to a folder to keep them."""
    return Path(os.environ.get("B2CT_TEST_KEEP") or tmp_path)


def install(server: QemuServer) -> None:
    """Boot the server from its USB key, and wait until the installation has finished."""
    with QemuVm(server.spec("install"), server.folder) as vm:
        vm.wait_for(r"b2ct: this server is server1 of site lab", limit_s=900)
        vm.wait_for(r"b2ct: installing on vdb ", limit_s=300)
        vm.wait_for(r"b2ct: server1 is ready", limit_s=1800)
        vm.wait_exit(limit_s=120)
    print(f"\ninstallation: {vm.wall_s:.0f} s, {vm.cpu_s:.0f} CPU s")


@pytest.mark.install
def test_system_image_build_is_reproducible(
    tmp_path: Path, mirror, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "site.yml").write_text(site_text(mirror.address, SSH_KEY))
    (recipe,) = site_recipes(load_site(tmp_path / "site.yml"))
    packages = read_archive(recipe.release)
    hashes = []
    for store in ("first", "second"):
        monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / store))
        files = build_image(recipe, packages, silent).manifest.files
        hashes.append({name: files[name] for name in (SQUASHFS_FILE, *BOOT_FILES)})
    assert hashes[0] == hashes[1]


@pytest.mark.install
def test_usb_key_installs_image_and_server_accepts_ssh_login(
    work_folder: Path, prepared_site, ssh_key: Path
) -> None:
    """Only the target disk changes, its volume group is tagged, and the first boot is checked."""
    server = QemuServer(work_folder, "bios", prepared_site.key.out)
    digests_before = server.untouched_disk_digests()
    install(server)
    assert server.untouched_disk_digests() == digests_before, (
        "the key or the other disk was changed"
    )
    sha256 = prepared_site.sha256("debian-13")
    group = read_volume_group(
        work_folder / "right.img", gpt(work_folder / "right.img")[2].start * 512
    )
    assert set(group.tags) == {"b2ct-site-lab", f"b2ct-kickstart-{sha256[:16]}"}
    check_first_boot(work_folder, ssh_key, sha256)


@pytest.mark.install
def test_debian_12_image_installs_and_boots_in_uefi(
    work_folder: Path, ssh_key: Path, mirror
) -> None:
    """The USB key boots Debian 13's kernel, which installs the Debian 12 image."""
    debian_12_site = prepare_site(work_folder, ssh_key, mirror, release="debian-12")
    install(QemuServer(work_folder, "uefi", debian_12_site.key.out))
    assert has_debian_boot_entry(work_folder / "efi-variables.fd")
    sha256 = debian_12_site.sha256("debian-12")
    check_first_boot(work_folder, ssh_key, sha256, "uefi", "debian-12")


@pytest.mark.install
@pytest.mark.parametrize(
    "controllers", [("megasas-gen2",), ("virtio-scsi-pci",) * 2], ids=["raid", "two-paths"]
)
def test_image_installs_behind_raid_controller_or_multipath(
    work_folder: Path, prepared_site, ssh_key: Path, controllers
) -> None:
    """The image installs and boots on a disk behind a RAID controller, or with two SCSI paths.

    A power cut interrupts the first attempt. With two paths, LVM must still be able to write after
    a path has failed.
    """
    disk = blank_disk(work_folder / "right.img", 16)
    qemu_args: tuple[str, ...] = ()
    for index, controller in enumerate(controllers, 1):
        drive_options = (
            f"if=none,id=path{index},format=raw,cache=unsafe,file.locking=off,file={disk}"
        )
        device = f"scsi-hd,bus=hba{index}.0,drive=path{index},bootindex={index}"
        device += f",serial={TARGET_SERIAL},wwn=0x50000b2c70000009"
        qemu_args += (
            "-device",
            f"{controller},id=hba{index}",
            "-drive",
            drive_options,
            "-device",
            device,
        )
    spec = server_spec("install", (Drive(prepared_site.key.out, "usb", boot=True),), None)
    # Cut the power once, so that the disk already has a volume group.
    with QemuVm(dataclasses.replace(spec, name="cut", extra=qemu_args), work_folder) as vm:
        vm.wait_for(r"b2ct: copying the system", limit_s=900)
    with QemuVm(dataclasses.replace(spec, extra=qemu_args), work_folder) as vm:
        vm.wait_for(r"b2ct: server1 is ready", limit_s=1800)
        vm.wait_exit(limit_s=120)
    port = free_port()
    ssh = Ssh(ssh_key, port)
    spec = server_spec("installed", (), port)
    with QemuVm(dataclasses.replace(spec, extra=qemu_args), work_folder) as vm:
        vm.qmp("set_link", name="net1", up=False)
        ssh.wait(vm, 1800)
        check_installed(ssh, read_public_key(ssh_key), "debian-13")
        if len(controllers) > 1:
            assert "mpath" in ssh.run("lsblk --inverse --output TYPE /dev/b2ct/root")
            ssh.run("echo offline | sudo tee /sys/block/sda/device/state")
        ssh.run("sudo vgchange --addtag changed b2ct")


#: The settings of the kept volume for the first installation, and for the reinstallation.
KEPT_VOLUME_SETTINGS = {
    "before": "{purpose: datastore, size: 2GiB, mount: /var/lib/one, keep: true}",
    "again": "{purpose: datastore, size: rest, mount: /var/lib/one, keep: true}",
}


@pytest.mark.install
def test_kept_volume_survives_power_cut_during_reinstall(
    tmp_path, work_folder: Path, prepared_site, mirror, ssh_key
) -> None:
    """After an interrupted and repeated reinstallation, the volume has its file and is larger."""
    usb_keys = {}
    for name, volume_settings in KEPT_VOLUME_SETTINGS.items():
        text = site_text(mirror.address, read_public_key(ssh_key))
        text = re.sub("images: {.*}", f"images: {volume_settings}", text)
        text = text.replace("size: 16GiB}", "size: 16GiB, erase: b2ct}")
        (tmp_path / "site.yml").write_text(text)
        site = load_site(tmp_path / "site.yml")
        usb_keys[name] = make_usb_key(site, prepared_site.images, work_folder / f"{name}.img").out
    install(QemuServer(work_folder, "bios", usb_keys["before"]))
    disk = work_folder / "right.img"
    partition_table = gpt(disk)
    write_to_volume(disk, "images", "the data of a year")

    server = QemuServer(work_folder, "bios", usb_keys["again"], blank=False)
    with QemuVm(server.spec("cut"), work_folder) as vm:
        vm.wait_for(r"b2ct: the data stay on: images", limit_s=900)
        vm.wait_for(r"b2ct: copying the system", limit_s=900)
    install(server)
    assert gpt(disk) == partition_table
    assert "b2ct-keep-images" in read_volume_group(disk, partition_table[2].start * 512).tags

    port = free_port()
    ssh = Ssh(ssh_key, port)
    drives = (Drive(disk, "virtio", serial=TARGET_SERIAL, keep_writes=True),)
    with QemuVm(server_spec("installed", drives, port), work_folder) as vm:
        # Only the first NIC is connected to the host.
        vm.qmp("set_link", name="net1", up=False)
        ssh.wait(vm, 1800)
        assert ssh.run("cat /var/lib/one/precious") == "the data of a year"
        assert ssh.run("findmnt -n -o SOURCE /var/lib/one") == "/dev/mapper/b2ct-images"
        assert int(ssh.run("df -m --output=size /var/lib/one | tail -n 1")) > 2500
        ssh.run("sudo systemctl poweroff", check=False)
        vm.wait_exit(limit_s=600)


def write_to_volume(disk: Path, volume: str, text: str) -> None:
    """Write the file ``precious`` to an ext4 file system on a logical volume.

    The volume is found in the disk image through the LVM metadata of the third partition, and
    written with debugfs, so nothing is mounted.
    """
    start = gpt(disk)[2].start * 512
    group = read_volume_group(disk, start)
    start += group.first_extent_byte + group.first_extents[volume] * group.extent_bytes
    source = disk.with_name("precious")
    source.write_text(text)
    command = ["debugfs", "-w", "-R", f"write {source} precious", f"{disk}?offset={start}"]
    subprocess.run(command, check=True)
    read_back = ["debugfs", "-R", "cat precious", f"{disk}?offset={start}"]
    assert subprocess.check_output(read_back, text=True) == text


@pytest.mark.install
def test_install_succeeds_after_ten_random_power_cuts(
    work_folder: Path, prepared_site, ssh_key: Path
) -> None:
    """No interrupted attempt changes the USB key or the decoy disk, or blocks the last attempt."""
    server = QemuServer(work_folder, "bios", prepared_site.key.out)
    digests_before = server.untouched_disk_digests()
    for attempt in range(10):
        seconds = random.uniform(0, 90)
        with QemuVm(server.spec(f"cut{attempt}"), work_folder) as vm:
            vm.wait_for(r"b2ct: installing on vdb ", limit_s=900)
            vm.run_for(seconds)
            (last_message,) = re.findall(r"b2ct: .*", vm.console)[-1:]
            print(f"\ncut after {seconds:.1f} s: {last_message.strip()}")
        assert server.untouched_disk_digests() == digests_before, (
            "the key or the other disk was changed"
        )
    install(server)
    assert server.untouched_disk_digests() == digests_before, (
        "the key or the other disk was changed"
    )
    check_first_boot(work_folder, ssh_key, prepared_site.sha256("debian-13"))


def test_damaged_image_is_refused_without_changing_disk(work_folder: Path, prepared_site) -> None:
    """A single bit is flipped in the middle of the USB key, inside the system image."""
    damaged_key = work_folder / "damaged.img"
    subprocess.run(["cp", "--sparse=always", prepared_site.key.out, damaged_key], check=True)
    with damaged_key.open("r+b") as file:
        file.seek(damaged_key.stat().st_size // 2)
        byte = file.read(1)[0]
        file.seek(-1, os.SEEK_CUR)
        file.write(bytes([byte ^ 1]))
    server = QemuServer(work_folder, "bios", damaged_key)
    digest_before = sparse_file_digest(work_folder / "right.img")
    with QemuVm(server.spec("damaged"), work_folder) as vm:
        vm.wait_for("No disk has been changed", limit_s=900)
        vm.wait_for("Its system image is damaged", limit_s=60)
    assert sparse_file_digest(work_folder / "right.img") == digest_before


@pytest.mark.install
def test_unknown_server_is_recorded_and_installs_by_dialog(
    work_folder: Path, prepared_site
) -> None:
    """A server whose MACs are not in site.yml is installed by answering the installer's prompts.

    It is also recorded on the USB key, for `b2ct discover`. The test stops when copying begins;
    from there, all servers install the same way.
    """
    ask_everything = prepared_site.site.install.model_copy(update={"ask": tuple(Question)})
    usb_key = make_usb_key(
        prepared_site.site.with_sections(install=ask_everything),
        prepared_site.images,
        work_folder / "asking.img",
    ).out
    server = QemuServer(work_folder, "uefi", usb_key)
    decoy_digest = sparse_file_digest(work_folder / "wrong.img")
    macs = ("52:54:00:b2:c7:99", "52:54:00:b2:c7:9a")
    with QemuVm(server.spec("unknown", macs), work_folder) as vm:

        def answer(question: str, text: str, limit_s: float = 300) -> None:
            vm.wait_for(rf"{question}\s*$", limit_s=limit_s)
            vm.send(f"{text}\n")

        vm.wait_for("b2ct: recorded as 1 on the USB key", limit_s=900)
        answer(r"they appear on this server's last console.\)", "", 900)
        answer(r"2\) hypervisor: VMs only\s+Number \[2\]:", "1")
        answer(r"Host name \(without \.lab\.example\.org\) \[control-b2c799\]:", "rack7")
        answer(r"link up\s+Number \[1\]:", "1")
        answer(r"2\) static\s+Number \[1\]:", "2")
        answer(r"Address \[10\.0\.2\.1\]:", "10.0.2.60")
        answer(r"Gateway \(none: no default route\) \[10\.0\.2\.2\]:", "")
        answer(r"Name servers .*\[10\.0\.2\.3\]:", "")
        choice = vm.wait_for(rf"(\d)\) vdb: .*serial {TARGET_SERIAL}.*it is blank", limit_s=300)
        answer(r"Number \[none\]:", choice[1])
        answer(r"Install\? \(yes, or no to begin again\) \[yes\]:", "yes")
        vm.wait_for("b2ct: installing on vdb", limit_s=300)
        vm.wait_for("b2ct: copying the system", limit_s=600)
    assert sparse_file_digest(work_folder / "wrong.img") == decoy_digest
    # `b2ct discover` adds the server to site.yml from the record on the USB key.
    (work_folder / "site.yml").write_text(
        SITE.replace("{mirror}", "http://x.example").replace("{ssh_key}", SSH_KEY)
    )
    discover_result = CliRunner().invoke(
        main, ["discover", str(usb_key), str(work_folder), "--yes"]
    )
    assert discover_result.exit_code == 0, discover_result.output
    assert macs[0] in (work_folder / "site.yml").read_text()
