"""Test each step of the Debian preseed's script on a fake server, under real shells."""

from __future__ import annotations

import json

import pytest

from b2ct.load.vault import Secrets
from tests.support.doubles.fake_server import GIB, real_pv
from tests.support.installers.debian_installer import (
    MIB,
    REPOSITORIES,
    FakeDebianInstaller,
    disk_ends_digest,
    read_device,
    render_preseed,
    set_up_node1,
)

pytestmark = pytest.mark.integration

#: The installer uses BusyBox; dash and bash reveal mistakes that only one shell tolerates.
EVERY_SHELL = pytest.mark.parametrize("shell", ["busybox", "dash", "bash"])
BUSYBOX = pytest.mark.parametrize("shell", ["busybox"])


@pytest.fixture(scope="module")
def preseed():
    return render_preseed(install__repositories=REPOSITORIES)


@pytest.fixture(scope="module")
def erasing_preseed():
    """Return a preseed whose hypervisor disk has ``erase: anything``."""
    rule = {"type": "nvme", "min_size": "900GB"}
    return render_preseed(hardware__hypervisor__disk={"rule": rule, "erase": "anything"})


@pytest.mark.main_path
@EVERY_SHELL
def test_known_server_gets_network_early_and_disk_in_later_step(fake_server, preseed, shell):
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, shell)
    installer.run_step("early")
    calls = fake_server.calls()
    assert "ip link set dev eno1 up" in calls
    assert "ip addr add 10.20.0.21/24 dev eno1" in calls
    assert "ip route add default via 10.20.0.1 dev eno1" in calls
    assert "hostname node1" in calls
    root = fake_server.root
    assert (root / "etc/resolv.conf").read_text().splitlines()[0] == "nameserver 192.0.2.53"
    assert "10.20.0.21 node1.cloud.example.org node1" in (root / "etc/hosts").read_text()
    assert (root / "etc/hostname").read_text() == "node1\n"
    assert "exit 0" in (root / "var/lib/dpkg/info/netcfg.postinst").read_text()
    assert installer.debconf_selections() is None, "no answer about disks before a disk was seen"

    # Disks appear only now, because the installer downloads their drivers over that network.
    fake_server.disk("nvme0n1", 894, model="KIOXIA", serial="K1")
    fake_server.disk("sda", 447, model="SAMSUNG")
    installer.run_step("disk")
    answers = installer.debconf_selections()
    assert "d-i partman-auto/disk string /dev/nvme0n1\n" in answers
    assert "d-i grub-installer/bootdev string /dev/nvme0n1\n" in answers
    assert "d-i partman/confirm boolean true\n" in answers
    assert "$bios_boot{ }" in answers and "method{ efi }" not in answers
    assert "libvirt-daemon-system" in answers
    assert "sdz" not in answers and "sda" not in answers and "@{" not in answers
    assert "blockdev" not in fake_server.calls(), "a blank disk is not cleared"
    installed = json.loads(fake_server.written("root/etc/b2ct/installed.json"))
    assert installed["kickstart_sha256"] == preseed.sha256


@BUSYBOX
def test_disk_step_talks_to_debconf_on_its_original_descriptors(fake_server, preseed, shell):
    """debconf is asked on fd 3 and answers on fd 0, whatever the dialog redirects.

    The files ``questions`` and ``answers`` stand for debconf's two pipes.
    """
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, shell)
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894)
    installer.script = (
        f'exec <"{fake_server.root}/answers" 3>"{fake_server.root}/questions"\n' + installer.script
    )
    fake_server.write("answers", "0 ok\n")
    installer.run_step("disk")
    assert (fake_server.root / "questions").read_text() == "asked\n"
    assert "0 ok" in fake_server.log()


def test_uefi_server_gets_an_efi_partition(fake_server, preseed):
    set_up_node1(fake_server)
    (fake_server.root / "sys/firmware/efi").mkdir(parents=True)
    installer = FakeDebianInstaller(fake_server, preseed, "busybox")
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894)
    installer.run_step("disk")
    assert (
        "method{ efi }" in installer.debconf_selections()
        and "$bios_boot" not in installer.debconf_selections()
    )


@BUSYBOX
def test_early_step_sets_up_bond_through_sysfs(fake_server, preseed, shell):
    """The server is control1. The fake ``slaves`` is a plain file that keeps the last write."""
    fake_server.dmi("HPE", "DL380", "CZ3001AAAA")
    fake_server.nic("eno1", "52:54:00:20:00:11")
    fake_server.nic("eno2", "52:54:00:20:00:12")
    fake_server.key()
    sys_net = fake_server.root / "sys/class/net"
    fake_server.write("sys/class/net/bonding_masters", "\n")
    for name in ("mode", "miimon", "slaves"):
        fake_server.write(f"sys/class/net/bond0/bonding/{name}", "")
    fake_server.write("sys/class/net/bond0/carrier", "1\n")
    installer = FakeDebianInstaller(fake_server, preseed, shell)
    installer.run_step("early")
    assert (sys_net / "bonding_masters").read_text() == "+bond0\n"
    assert (sys_net / "bond0/bonding/mode").read_text() == "active-backup\n"
    assert (sys_net / "bond0/bonding/slaves").read_text() == "+eno2\n", "each card is written alone"
    assert "ip addr add 10.20.0.11/24 dev bond0" in fake_server.calls()


def test_early_step_creates_vlan_for_tagged_service_network(fake_server):
    set_up_node1(fake_server)
    fake_server.write("sys/class/net/eno1.20/carrier", "1\n")
    rendered = render_preseed(networks__service__vlan=20)
    (fake_server.root / "sys/class/net/eno1.20/carrier").unlink()
    (fake_server.root / "sys/class/net/eno1.20").rmdir()
    installer = FakeDebianInstaller(fake_server, rendered, "busybox")
    installer.run_step("early")
    assert "vconfig add eno1 20" in fake_server.calls()
    assert "ip addr add 10.20.0.21/24 dev eno1.20" in fake_server.calls()


def test_dhcp_client_does_not_inherit_installers_pipes(fake_server):
    """The fake udhcpc lists its open file descriptors in the file ``held``."""
    set_up_node1(fake_server)
    rendered = render_preseed(nodes__node1__addresses={"service": "dhcp"})
    installer = FakeDebianInstaller(fake_server, rendered, "dash")
    fake_server.program("udhcpc", f'ls /proc/self/fd >"{fake_server.root}/held"')
    installer.run_step("early")
    assert "udhcpc -i eno1" in fake_server.calls()
    # Descriptors 0 to 2, plus the one that ls opens to read the folder.
    assert len((fake_server.root / "held").read_text().split()) == 4


def test_failure_to_set_gateway_is_shown_on_console(fake_server, preseed):
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, "busybox")
    fake_server.program("ip", 'case "$*" in "route "*) exit 2 ;; esac')
    console = fake_server.console("tty1")
    fake_server.cmdline("console=tty0")
    installer.start("early")
    console.expect.expect_exact("No disk has been changed")
    console.expect.expect_exact("gateway 10.20.0.1 cannot be set on eno1")
    console.expect.send("\n")
    assert fake_server.finish() == 1


def test_disk_step_is_refused_if_early_step_has_not_run(fake_server, preseed):
    set_up_node1(fake_server)
    fake_server.disk("nvme0n1", 894)
    installer = FakeDebianInstaller(fake_server, preseed, "busybox")
    console = fake_server.console("tty1")
    fake_server.cmdline("console=tty0")
    installer.start("disk")
    console.expect.expect_exact("The first part of this script has not run")
    console.expect.send("\n")
    assert fake_server.finish() == 1
    assert installer.debconf_selections() is None


@BUSYBOX
def test_disk_with_data_is_refused_and_left_unchanged(fake_server, preseed, shell):
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, shell)
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894, content=b"precious" * 1000)
    digest_before = disk_ends_digest(fake_server.root / "dev/nvme0n1")
    console = fake_server.console("tty1")
    fake_server.cmdline("console=tty0")
    installer.start("disk")
    console.expect.expect_exact("Disk nvme0n1 of node1 is not blank")
    console.expect.send("\n")
    assert fake_server.finish() == 1
    assert installer.debconf_selections() is None
    assert disk_ends_digest(fake_server.root / "dev/nvme0n1") == digest_before


@EVERY_SHELL
def test_erase_anything_wipes_both_ends_of_disk_and_partitions(fake_server, erasing_preseed, shell):
    """The first and last 4 MiB are zeroed; the other disk, sda, must stay unchanged."""
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, erasing_preseed, shell)
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894, content=b"old partition table")
    fake_server.partition("nvme0n1", 1, 500, content=b"old file system")
    fake_server.partition("nvme0n1", 2, 6000, content=real_pv())
    fake_server.disk("sda", 447, content=real_pv().replace(b"b2ct {", b"data {"))
    first_partition = fake_server.root / "dev/nvme0n1p1"
    with first_partition.open("r+b") as partition:
        partition.seek(500 * MIB - 4096)
        partition.write(b"an old RAID superblock")
    other_disk_digest = disk_ends_digest(fake_server.root / "dev/sda")
    installer.run_step("disk")
    for name in ("nvme0n1", "nvme0n1p1", "nvme0n1p2"):
        device = fake_server.root / "dev" / name
        assert not any(read_device(device, 0, 4 * MIB)), name
        assert not any(read_device(device, -4 * MIB, 4 * MIB)), name
    assert first_partition.stat().st_size == 500 * MIB
    assert (fake_server.root / "dev/nvme0n1").stat().st_size == 894 * GIB
    assert "blockdev --rereadpt" in fake_server.calls()
    assert disk_ends_digest(fake_server.root / "dev/sda") == other_disk_digest
    assert "d-i partman-lvm/device_remove_lvm boolean false" in installer.debconf_selections()


def test_unknown_server_is_asked_for_network_early_and_disk_later(fake_server, preseed):
    """The early step asks for role, name, NIC and address; the disk step asks for the disk.

    The chosen disk has data, so "no" repeats the question, and only "yes" erases it.
    """
    fake_server.nic("ens9", "aa:bb:cc:dd:ee:ff")
    fake_server.key()
    console = fake_server.console("ttyS0")
    fake_server.cmdline("console=ttyS0")
    installer = FakeDebianInstaller(fake_server, preseed, "busybox")
    terminal = console.expect
    installer.start("early")
    terminal.expect_exact("2) hypervisor")
    terminal.expect_exact("Number [2]: ")
    terminal.send("1\n")
    terminal.expect_exact("[control-ddeeff]: ")
    terminal.send("rack7\n")
    terminal.expect_exact("Number [1]: ")
    terminal.send("\n")
    terminal.expect_exact("Number [1]: ")
    terminal.send("2\n")
    terminal.expect_exact("Address [10.20.0.")
    terminal.send("10.20.0.77\n")
    terminal.expect_exact("Gateway")
    terminal.send("\n")
    terminal.expect_exact("Name servers")
    terminal.send("\n")
    assert fake_server.finish() == 0, fake_server.log()
    assert "ip addr add 10.20.0.77/24 dev ens9" in fake_server.calls()
    assert installer.debconf_selections() is None

    fake_server.disk("sda", 447, model="FIRST", serial="S1")
    fake_server.disk("sdb", 447, model="SECOND", serial="S2", content=b"something")
    installer.start("disk")
    terminal.expect_exact("Disk to install on:")
    terminal.expect_exact("2) sdb: SECOND")
    terminal.expect_exact("]: ")
    terminal.send("2\n")
    terminal.expect_exact("AND ERASE DISK sdb")
    terminal.expect_exact("Type yes to ERASE")
    terminal.send("no\n")
    terminal.expect_exact("Disk to install on:")
    terminal.expect_exact("]: ")
    assert installer.debconf_selections() is None
    terminal.send("2\n")
    terminal.expect_exact("Type yes to ERASE")
    terminal.send("yes\n")
    assert fake_server.finish() == 0, fake_server.log()
    assert "d-i partman-auto/disk string /dev/sdb\n" in installer.debconf_selections()
    network_unit = fake_server.written("root/etc/systemd/network/30-b2ct-ens9.network")
    assert (
        "PermanentMACAddress=aa:bb:cc:dd:ee:ff" in network_unit and "10.20.0.77/24" in network_unit
    )
    assert "10.20.0.77 rack7.cloud.example.org rack7" in fake_server.written("root/etc/hosts")


@BUSYBOX
def test_late_step_installs_files_tags_and_accounts(fake_server, preseed, shell):
    """The tags are the volume group's, and ``inside`` is the script that ran in the chroot.

    The repository ``own`` stays disabled, because its signing key could not be downloaded.
    """
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, shell)
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894)
    installer.run_step("disk")
    # The disk step must add this hook: before the late commands run, the installer has already
    # listed its finish scripts.
    hook = fake_server.root / "usr/lib/finish-install.d/94zz-b2ct"
    assert hook.stat().st_mode & 0o111
    assert "script' last" in hook.read_text()
    installer.run_step("late")
    target = fake_server.root / "target"
    installed = json.loads((target / "etc/b2ct/installed.json").read_text())
    assert installed["installed_at"].endswith("Z") and installed["scrubbed"] is False
    assert (target / "etc/sudoers.d/b2ct-ada").stat().st_mode & 0o777 == 0o440
    assert (target / "etc/systemd/network").stat().st_mode & 0o777 == 0o755
    sources = (target / "etc/apt/sources.list.d/own.sources").read_text()
    assert sources.startswith("Enabled: no\n"), "its key could not be had"
    tags = f"--addtag b2ct-site-example --addtag b2ct-kickstart-{preseed.sha256[:16]} b2ct"
    assert f"vgchange {tags}" in fake_server.calls()
    chroot_script = (fake_server.root / "inside").read_text()
    assert "useradd" in chroot_script and "chpasswd --encrypted" in chroot_script


def test_early_step_adds_udev_rule_that_makes_usb_key_read_only(fake_server, preseed):
    set_up_node1(fake_server)
    FakeDebianInstaller(fake_server, preseed, "busybox").run_step("early")
    rule = (fake_server.root / "etc/udev/rules.d/99-b2ct.rules").read_text()
    assert rule == ('ENV{ID_FS_LABEL}=="B2CT-EXAMPL", RUN+="/sbin/blockdev --setro $devnode"\n')
    assert "udevadm trigger --subsystem-match=block" in fake_server.calls()
    assert "umount" not in fake_server.calls()


def test_early_step_unmounts_already_mounted_usb_key(fake_server, preseed):
    set_up_node1(fake_server)
    fake_server.write("proc/mounts", "/dev/sda1 /media vfat rw,relatime 0 0\n")
    FakeDebianInstaller(fake_server, preseed, "busybox").run_step("early")
    assert f"umount {fake_server.root}/media" in fake_server.calls()


@pytest.mark.parametrize("has_site_ca", [True, False])
def test_base_step_copies_only_site_ca_certificates_to_target(fake_server, preseed, has_site_ca):
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, "busybox")
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894)
    installer.run_step("disk")
    hook = fake_server.root / "usr/lib/post-base-installer.d/02b2ct"
    assert "script' base" in hook.read_text() and hook.stat().st_mode & 0o111
    fake_server.write("etc/ssl/certs/ca.pem", "of Debian")
    if has_site_ca:
        fake_server.write("etc/ssl/certs/site.crt", "of the site")
    installer.run_step("base")
    target_ca_dir = fake_server.root / "target/usr/local/share/ca-certificates"
    assert ([path.name for path in target_ca_dir.glob("*")] == ["site.crt"]) is has_site_ca
    assert ("chroot" in fake_server.calls()) is has_site_ca


@pytest.mark.parametrize("armoured", [True, False])
def test_repository_key_is_saved_as_asc_or_gpg_by_its_format(fake_server, preseed, armoured):
    """The fake wget writes an ASCII-armoured or a binary signing key to its ``-O`` file."""
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, "busybox")
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894)
    installer.run_step("disk")
    key = "-----BEGIN PGP PUBLIC KEY BLOCK-----" if armoured else "\\0231\\0001"
    skip_to_output = 'while [ "$1" != -O ]; do shift; done\n'
    fake_server.program("wget", f"{skip_to_output}printf '%b' '{key}' >\"$2\"")
    installer.run_step("late")
    suffix = "asc" if armoured else "gpg"
    assert (fake_server.root / f"target/etc/apt/keyrings/own.{suffix}").is_file()
    sources = (fake_server.root / "target/etc/apt/sources.list.d/own.sources").read_text()
    assert "Enabled: yes\n" in sources
    assert f"Signed-By: /etc/apt/keyrings/own.{suffix}\n" in sources


@pytest.mark.parametrize("clean", [True, False])
def test_last_step_records_whether_scrub_check_passed(fake_server, preseed, clean):
    """The fake ``chroot`` stands for check-scrub, which looks for leftover preseed copies."""
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, "busybox")
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894)
    installer.run_step("disk")
    installer.run_step("late")
    fake_server.write("target/var/log/installer/cdebconf/questions.dat", "Name: passwd/x\n")
    fake_server.program("chroot", "exit 0" if clean else "exit 1")
    installer.start("last")
    assert fake_server.finish() == (0 if clean else 1)
    assert not (fake_server.root / "target/var/log/installer/cdebconf").exists()
    installed = json.loads((fake_server.root / "target/etc/b2ct/installed.json").read_text())
    assert installed["scrubbed"] is clean


def test_no_password_hash_reaches_installer_log_or_state(fake_server, preseed):
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, "busybox")
    for step in ("early", "disk", "late"):
        if step == "disk":
            fake_server.disk("nvme0n1", 894)
        installer.run_step(step)
        assert "$6$" not in fake_server.log()
    assert "$6$" not in fake_server.written("log") and "$6$" not in fake_server.written("state")
    assert Secrets("site").hashed("root") is None
