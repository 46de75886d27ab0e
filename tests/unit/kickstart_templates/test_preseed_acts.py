"""The script of a preseed, act by act, on a machine made of files, under real shells."""

from __future__ import annotations

import json

import pytest

from b2ct.render import NoHashes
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

#: The installer's is busybox; the others find what only one of them forgives.
EVERY_SHELL = pytest.mark.parametrize("shell", ["busybox", "dash", "bash"])
BUSYBOX = pytest.mark.parametrize("shell", ["busybox"])


@pytest.fixture(scope="module")
def preseed():
    return render_preseed(install__repositories=REPOSITORIES)


@pytest.fixture(scope="module")
def consenting():
    """A site whose hypervisors may lose whatever is on their disk."""
    rule = {"type": "nvme", "min_size": "900GB"}
    return render_preseed(hardware__hypervisor__disk={"rule": rule, "erase": "anything"})


@pytest.mark.main_path
@EVERY_SHELL
def test_known_server_in_two_acts(fake_server, preseed, shell):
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

    # The disks come later: their drivers are fetched over that network.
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
def test_debconf_is_spoken_to_on_its_own_descriptors(fake_server, preseed, shell):
    """Ours are put aside: answers come in by 0, questions go out by 3, whatever the dialog does."""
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


def test_efi_machine_gets_an_efi_partition(fake_server, preseed):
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
def test_bond_for_the_installation(fake_server, preseed, shell):
    fake_server.dmi("HPE", "DL380", "CZ3001AAAA")
    fake_server.nic("eno1", "52:54:00:20:00:11")
    fake_server.nic("eno2", "52:54:00:20:00:12")
    fake_server.key()
    bonding = fake_server.root / "sys/class/net"
    fake_server.write("sys/class/net/bonding_masters", "\n")
    for name in ("mode", "miimon", "slaves"):
        fake_server.write(f"sys/class/net/bond0/bonding/{name}", "")
    fake_server.write("sys/class/net/bond0/carrier", "1\n")
    installer = FakeDebianInstaller(fake_server, preseed, shell)
    installer.run_step("early")
    assert (bonding / "bonding_masters").read_text() == "+bond0\n"
    assert (bonding / "bond0/bonding/mode").read_text() == "active-backup\n"
    assert (bonding / "bond0/bonding/slaves").read_text() == "+eno2\n", "each card is written alone"
    assert "ip addr add 10.20.0.11/24 dev bond0" in fake_server.calls()


def test_tagged_service_network(fake_server):
    set_up_node1(fake_server)
    fake_server.write("sys/class/net/eno1.20/carrier", "1\n")
    rendered = render_preseed(networks__service__vlan=20)
    (fake_server.root / "sys/class/net/eno1.20/carrier").unlink()
    (fake_server.root / "sys/class/net/eno1.20").rmdir()
    installer = FakeDebianInstaller(fake_server, rendered, "busybox")
    installer.run_step("early")
    assert "vconfig add eno1 20" in fake_server.calls()
    assert "ip addr add 10.20.0.21/24 dev eno1.20" in fake_server.calls()


def test_dhcp_runs_on_without_the_installer_s_pipes(fake_server):
    set_up_node1(fake_server)
    rendered = render_preseed(nodes__node1__addresses={"service": "dhcp"})
    installer = FakeDebianInstaller(fake_server, rendered, "dash")
    fake_server.program("udhcpc", f'ls /proc/self/fd >"{fake_server.root}/held"')
    installer.run_step("early")
    assert "udhcpc -i eno1" in fake_server.calls()
    # 0 to 2, and the one by which ls reads the folder.
    assert len((fake_server.root / "held").read_text().split()) == 4


def test_network_that_does_not_come_up_is_told(fake_server, preseed):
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


def test_disk_act_without_the_first_is_refused(fake_server, preseed):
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
def test_a_used_disk_is_refused_without_consent(fake_server, preseed, shell):
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, shell)
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894, content=b"precious" * 1000)
    before = disk_ends_digest(fake_server.root / "dev/nvme0n1")
    console = fake_server.console("tty1")
    fake_server.cmdline("console=tty0")
    installer.start("disk")
    console.expect.expect_exact("Disk nvme0n1 of node1 is not blank")
    console.expect.send("\n")
    assert fake_server.finish() == 1
    assert installer.debconf_selections() is None
    assert disk_ends_digest(fake_server.root / "dev/nvme0n1") == before


@EVERY_SHELL
def test_a_used_disk_is_cleared_with_consent(fake_server, consenting, shell):
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, consenting, shell)
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894, content=b"old partition table")
    fake_server.partition("nvme0n1", 1, 500, content=b"old file system")
    fake_server.partition("nvme0n1", 2, 6000, content=real_pv())
    fake_server.disk("sda", 447, content=real_pv().replace(b"b2ct {", b"data {"))
    tail = fake_server.root / "dev/nvme0n1p1"
    with tail.open("r+b") as partition:
        partition.seek(500 * MIB - 4096)
        partition.write(b"an old RAID superblock")
    other = disk_ends_digest(fake_server.root / "dev/sda")
    installer.run_step("disk")
    for name in ("nvme0n1", "nvme0n1p1", "nvme0n1p2"):
        device = fake_server.root / "dev" / name
        assert not any(read_device(device, 0, 4 * MIB)), name
        assert not any(read_device(device, -4 * MIB, 4 * MIB)), name
    assert tail.stat().st_size == 500 * MIB
    assert (fake_server.root / "dev/nvme0n1").stat().st_size == 894 * GIB
    assert "blockdev --rereadpt" in fake_server.calls()
    assert disk_ends_digest(fake_server.root / "dev/sda") == other
    assert "d-i partman-lvm/device_remove_lvm boolean false" in installer.debconf_selections()


def test_unknown_server_answers_in_two_acts(fake_server, preseed):
    fake_server.nic("ens9", "aa:bb:cc:dd:ee:ff")
    fake_server.key()
    console = fake_server.console("ttyS0")
    fake_server.cmdline("console=ttyS0")
    installer = FakeDebianInstaller(fake_server, preseed, "busybox")
    say = console.expect
    installer.start("early")
    say.expect_exact("2) hypervisor")
    say.expect_exact("Number [2]: ")
    say.send("1\n")
    say.expect_exact("[control-ddeeff]: ")
    say.send("rack7\n")
    say.expect_exact("Number [1]: ")
    say.send("\n")
    say.expect_exact("Number [1]: ")
    say.send("2\n")
    say.expect_exact("Address [10.20.0.")
    say.send("10.20.0.77\n")
    say.expect_exact("Gateway")
    say.send("\n")
    say.expect_exact("Name servers")
    say.send("\n")
    assert fake_server.finish() == 0, fake_server.log()
    assert "ip addr add 10.20.0.77/24 dev ens9" in fake_server.calls()
    assert installer.debconf_selections() is None

    fake_server.disk("sda", 447, model="FIRST", serial="S1")
    fake_server.disk("sdb", 447, model="SECOND", serial="S2", content=b"something")
    installer.start("disk")
    say.expect_exact("Disk to install on:")
    say.expect_exact("2) sdb: SECOND")
    say.expect_exact("]: ")
    say.send("2\n")
    say.expect_exact("AND ERASE DISK sdb")
    say.expect_exact("Type yes to ERASE")
    say.send("no\n")
    say.expect_exact("Disk to install on:")
    say.expect_exact("]: ")
    assert installer.debconf_selections() is None
    say.send("2\n")
    say.expect_exact("Type yes to ERASE")
    say.send("yes\n")
    assert fake_server.finish() == 0, fake_server.log()
    assert "d-i partman-auto/disk string /dev/sdb\n" in installer.debconf_selections()
    written = fake_server.written("root/etc/systemd/network/30-b2ct-ens9.network")
    assert "PermanentMACAddress=aa:bb:cc:dd:ee:ff" in written and "10.20.0.77/24" in written
    assert "10.20.0.77 rack7.cloud.example.org rack7" in fake_server.written("root/etc/hosts")


@BUSYBOX
def test_late_puts_everything_in_its_place(fake_server, preseed, shell):
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, shell)
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894)
    installer.run_step("disk")
    # Late commands come too late for this: the installer has listed its last scripts by then.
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
    inside = (fake_server.root / "inside").read_text()
    assert "useradd" in inside and "chpasswd --encrypted" in inside


def test_the_key_is_made_read_only_whenever_it_appears(fake_server, preseed):
    set_up_node1(fake_server)
    FakeDebianInstaller(fake_server, preseed, "busybox").run_step("early")
    rule = (fake_server.root / "etc/udev/rules.d/99-b2ct.rules").read_text()
    assert rule == ('ENV{ID_FS_LABEL}=="B2CT-EXAMPL", RUN+="/sbin/blockdev --setro $devnode"\n')
    assert "udevadm trigger --subsystem-match=block" in fake_server.calls()
    assert "umount" not in fake_server.calls()


def test_a_key_that_is_mounted_already_is_unmounted(fake_server, preseed):
    set_up_node1(fake_server)
    fake_server.write("proc/mounts", "/dev/sda1 /media vfat rw,relatime 0 0\n")
    FakeDebianInstaller(fake_server, preseed, "busybox").run_step("early")
    assert f"umount {fake_server.root}/media" in fake_server.calls()


@pytest.mark.parametrize("own", [True, False])
def test_base_hands_over_the_authorities_of_the_initrd(fake_server, preseed, own):
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, "busybox")
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894)
    installer.run_step("disk")
    hook = fake_server.root / "usr/lib/post-base-installer.d/02b2ct"
    assert "script' base" in hook.read_text() and hook.stat().st_mode & 0o111
    fake_server.write("etc/ssl/certs/ca.pem", "of Debian")
    if own:
        fake_server.write("etc/ssl/certs/site.crt", "of the site")
    installer.run_step("base")
    copied = fake_server.root / "target/usr/local/share/ca-certificates"
    assert ([path.name for path in copied.glob("*")] == ["site.crt"]) is own
    assert ("chroot" in fake_server.calls()) is own


@pytest.mark.parametrize("armoured", [True, False])
def test_key_of_a_repository_is_kept_as_apt_reads_it(fake_server, preseed, armoured):
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, "busybox")
    installer.run_step("early")
    fake_server.disk("nvme0n1", 894)
    installer.run_step("disk")
    key = "-----BEGIN PGP PUBLIC KEY BLOCK-----" if armoured else "\\0231\\0001"
    body = 'while [ "$1" != -O ]; do shift; done\n'
    fake_server.program("wget", f"{body}printf '%b' '{key}' >\"$2\"")
    installer.run_step("late")
    ending = "asc" if armoured else "gpg"
    assert (fake_server.root / f"target/etc/apt/keyrings/own.{ending}").is_file()
    sources = (fake_server.root / "target/etc/apt/sources.list.d/own.sources").read_text()
    assert "Enabled: yes\n" in sources
    assert f"Signed-By: /etc/apt/keyrings/own.{ending}\n" in sources


@pytest.mark.parametrize("clean", [True, False])
def test_last_says_whether_a_copy_is_left(fake_server, preseed, clean):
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


def test_no_hash_reaches_the_installer_s_log(fake_server, preseed):
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, "busybox")
    for act in ("early", "disk", "late"):
        if act == "disk":
            fake_server.disk("nvme0n1", 894)
        installer.run_step(act)
        assert "$6$" not in fake_server.log()
    assert "$6$" not in fake_server.written("log") and "$6$" not in fake_server.written("state")
    assert NoHashes().hashed("root") is None
