"""Test the installation from a system image, on a fake server that consists of files."""

from __future__ import annotations

import re

import pytest

from b2ct.load.vault import Secrets
from b2ct.model import RELEASES, ReleaseId
from b2ct.render import render_site
from b2ct.render.environment import raw
from tests.support.installers.arrays import physical_volume, raid_members
from tests.support.installers.debian_installer import (
    FakeDebianInstaller,
    disk_ends_digest,
    render_preseed,
)
from tests.support.installers.image_step import installer, preseed
from tests.support.installers.preseed import debian_site

__all__ = ["installer", "preseed"]  # for pytest

pytestmark = pytest.mark.integration


def test_known_server_is_installed_offline_without_touching_other_disk(fake_server, installer):
    """The server is node1. The tag ``b2ct-unfinished`` marks its disk until the very end."""
    fake_server.disk("nvme0n1", 894, model="KIOXIA", serial="K1")
    fake_server.disk("sda", 447, content=b"data of others")
    before = disk_ends_digest(fake_server.root / "dev/sda")
    installer.run_step("image")
    calls = fake_server.calls()
    assert "type=lvm, name=b2ct-unfinished" in (fake_server.root / "table").read_text()
    assert calls.index("dmsetup remove --noudevsync b2ct-root") < calls.index("vgcreate")
    assert calls.index("vgcreate") < calls.index("lvcreate") < calls.index("umount -R")
    assert "vgcreate -q --addtag b2ct-unfinished" in calls
    assert calls.index("umount -R") < calls.index("vgchange -q --deltag b2ct-unfinished"), (
        "the mark goes last"
    )
    assert "--addtag b2ct-site-example" in calls
    assert not re.search("^(?!blkid).*sda", calls, re.MULTILINE)
    assert disk_ends_digest(fake_server.root / "dev/sda") == before
    target = fake_server.root / "target"
    assert (target / "etc/os-release").read_text() == "ID=debian\n"
    assert (target / "etc/hostname").read_text() == "node1\n"
    cached = (target / "var/cache/apt/archives").iterdir()
    assert [path.name for path in cached] == ["for-hypervisor.deb"], "node1 is a hypervisor"
    assert re.search("mount -t tmpfs .*/usr/lib/b2ct/archives", calls), "the others are not copied"
    assert (target / "etc/ssh/ssh_host_ed25519_key").exists()
    assert "Enabled: yes" in (target / "etc/apt/sources.list.d/own.sources").read_text()
    fstab = [line.split() for line in (target / "etc/fstab").read_text().splitlines()]
    assert ["UUID=1234-ABCD", "/boot", "ext4", "defaults", "0", "2"] in fstab
    assert ["/dev/mapper/b2ct-root", "/", "ext4", "errors=remount-ro", "0", "1"] in fstab
    assert len({fields[1] for fields in fstab if fields[1] != "none"}) > 2
    assert "bridge\n" in (target / "etc/modules-load.d/b2ct.conf").read_text()
    assert "ip addr" not in calls, "it needs no network"


def test_kernel_arguments_are_configured_before_update_grub_runs(fake_server, installer):
    """The fake ``chroot`` copies GRUB's settings to the file ``seen`` when update-grub runs."""
    custom_installer = FakeDebianInstaller(
        fake_server, render_preseed(hardware__hypervisor__kernel_arguments=["a=1"]), "bash"
    )
    fake_server.write("tmp/b2ct/script", custom_installer.script)
    fake_server.disk("nvme0n1", 894)
    copy_command = f'cp "$1/etc/default/grub.d/zz-b2ct.cfg" {fake_server.root}/seen'
    fake_server.program(
        "chroot", f"case $* in *update-grub*) {copy_command} ;; *) cat >/dev/null ;; esac"
    )
    custom_installer.run_step("image")
    assert '"a=1"' in (fake_server.root / "seen").read_text()


def add_marked_partition(fake_server, signature, content):
    """Add a disk with a partition named b2ct-unfinished, which has this blkid signature."""
    fake_server.program("blkid", f"case $* in *UUID*) echo 12 ;; *p1) echo ': {signature}' ;; esac")
    fake_server.disk("nvme0n1", 894, content=b"half of a system")
    fake_server.partition("nvme0n1", 1, 500, content=content)
    fake_server.write("sys/block/nvme0n1/nvme0n1p1/uevent", "PARTN=1\nPARTNAME=b2ct-unfinished\n")


@pytest.mark.parametrize(
    "signature", ["", 'TYPE="LVM2_member"', 'LABEL="b2ct:b2ct" TYPE="linux_raid_member"']
)
def test_interrupted_installation_restarts_without_consent(fake_server, installer, signature):
    """The disk is not blank and ``erase`` allows nothing, but it cannot hold valuable data.

    Its partition is still named b2ct-unfinished, and has at most b2ct's own LVM or RAID signature.
    """
    add_marked_partition(fake_server, signature, b"old bytes")
    installer.run_step("image")
    assert "--deltag b2ct-unfinished" in fake_server.calls()


@pytest.mark.parametrize(
    ("disk_count", "partition_number", "mib", "content", "message"),
    [
        (1, 1, 4000, physical_volume("thesis"), "is not blank"),
        (1, 1, 40000, b"added later", "is not blank"),
        (1, 3, 500, b"added later", "is not blank"),
        (2, 1, 1024, b"boot files", "lies on 2 disks"),
    ],
    ids=["another volume group", "a large partition", "a later partition", "an unseen disk"],
)
def test_a_retry_erases_nothing_that_was_added_since(
    fake_server, installer, disk_count, partition_number, mib, content, message
):
    """Partition 2 has the volume group of an interrupted installation, which may be erased.

    But each case adds what the installer did not create: another partition, or a second disk in
    that volume group.
    """
    fake_server.program(
        "pvs",
        'case "$*" in *vg_name*p2) echo b2ct ;; *vg_name*) echo thesis ;;'
        f" *vg_tags*p2) echo b2ct-unfinished ;; *pv_count*) echo {disk_count} ;; esac",
    )
    fake_server.disk("nvme0n1", 894, content=b"half of a system")
    fake_server.partition("nvme0n1", 2, 400000, content=physical_volume("b2ct"))
    fake_server.partition("nvme0n1", partition_number, mib, content=content)
    assert_refused(fake_server, installer, message)


@pytest.mark.parametrize(
    ("signature", "content"),
    [
        ('TYPE="ext4"', b"files"),
        ('PTTYPE="gpt"', b"a VM's disk"),
        ('LABEL="node1:thesis" TYPE="linux_raid_member"', b"files"),
        ('TYPE="LVM2_member"', physical_volume("thesis")),
    ],
    ids=["a file system", "a partition table", "an array", "a volume group"],
)
def test_a_marked_partition_that_was_used_since_is_not_erased(
    fake_server, installer, signature, content
):
    """The partition is still named b2ct-unfinished, but now holds somebody's data."""
    fake_server.program("pvs", 'case "$*" in *vg_name*) echo thesis ;; esac')
    add_marked_partition(fake_server, signature, content)
    assert_refused(fake_server, installer, "is not blank")


def assert_refused(fake_server, installer, message):
    """Assert that the installer shows ``message`` and does not partition any disk."""
    fake_server.program("sfdisk", "exit 1")
    console = fake_server.console("tty1")
    fake_server.cmdline("console=tty0 b2ct.node=node1")
    installer.start("image")
    assert console.expect.expect_exact([message, "could not be partitioned"]) == 0
    assert "sfdisk" not in fake_server.calls()


@pytest.mark.parametrize(
    ("gib", "content", "message"),
    [(894, b"precious", "is not blank"), (20, b"", "was not found: type nvme, at least")],
)
def test_non_blank_or_too_small_disk_is_refused_untouched(
    fake_server, installer, gib, content, message
):
    fake_server.disk("nvme0n1", gib, content=content)
    before = disk_ends_digest(fake_server.root / "dev/nvme0n1")
    console = fake_server.console("tty1")
    fake_server.cmdline("console=tty0 b2ct.node=node1")
    installer.start("image")
    console.expect.expect_exact("No disk has been changed")
    console.expect.expect_exact(message)
    console.expect.send("\n")
    assert fake_server.finish() == 1
    assert "sfdisk" not in fake_server.calls()
    assert disk_ends_digest(fake_server.root / "dev/nvme0n1") == before


def test_failure_is_shown_on_console_and_logged_on_usb_key(fake_server, installer):
    fake_server.disk("nvme0n1", 894)
    fake_server.program("lvcreate", "echo 'no free extents'; exit 5")
    fake_server.write("tmp/b2ct/output", "no free extents\n")
    console = fake_server.console("tty1")
    fake_server.cmdline("console=tty0")
    installer.start("image")
    console.expect.expect_exact("The installation of node1 has failed")
    console.expect.expect_exact("no free extents")
    console.expect.expect_exact("Press Enter to restart")
    console.expect.send("\n")
    assert fake_server.finish() == 1
    log = fake_server.root / "run/b2ct/key/b2ct/logs/node1.txt"
    assert log.read_text() == "no free extents\n"
    assert "remount,ro" in fake_server.calls()


@pytest.fixture(scope="module")
def mixed_preseeds():
    """Return the preseeds of a site with Debian 12 on node1 and Debian 13 on the others."""
    site = debian_site(ReleaseId.DEBIAN_13, nodes__node1__release="debian-12")
    return [
        render_site(site, RELEASES[release_id], Secrets("site"))
        for release_id in (ReleaseId.DEBIAN_12, ReleaseId.DEBIAN_13)
    ]


@pytest.mark.parametrize(
    ("macs", "arguments", "expected"),
    [
        (["52:54:00:20:01:11"], "", "chosen debian-12"),
        (["52:54:00:20:01:31"], "", "chosen debian-13"),
        (["52:54:00:20:01:11"], "b2ct.node=node3", "chosen debian-13"),
        (["52:54:00:20:01:31"], "b2ct.node=node1", "chosen debian-12"),
        # These cases get the default release, which is meant for unknown servers.
        (["aa:00:00:00:00:01"], "", "chosen the usual"),
        (["52:54:00:20:01:11"], "b2ct.ask=1", "chosen the usual"),
        (["52:54:00:20:01:11"], "b2ct.node=stranger", "chosen the usual"),
        (
            ["52:54:00:20:01:11", "52:54:00:20:01:31"],
            "",
            "stopped: This server matches several nodes of site.yml: node1 node3.",
        ),
    ],
)
def test_the_initrd_chooses_the_release_of_the_node(
    fake_server, mixed_preseeds, macs, arguments, expected
):
    """The USB key has two releases. A MAC address or ``b2ct.node`` selects node1 or node3."""
    for rendered in mixed_preseeds:
        fake_server.write(f"b2ct/{rendered.release.id}/preseed.cfg", rendered.text)
    for index, mac in enumerate(macs):
        fake_server.nic(f"eno{index}", mac)
    fake_server.cmdline(f"boot=b2ct {arguments}")
    # Replace /tmp/b2ct with a placeholder first, so that each path is rewritten only once.
    functions = raw("partials/image/initrd.sh").replace("/tmp/b2ct", "@")
    functions = functions.replace("/b2ct", f"{fake_server.root}/b2ct")
    functions = functions.replace("@", f"{fake_server.root}/tmp/b2ct")
    fake_server.program("udevadm", "exit 0")
    fake_server.start(
        f"""{functions}
b2ct_stop() {{ echo "stopped: $1"; exit 1; }}
USUAL_RELEASE='the usual'
b2ct_choose_release
echo "chosen $release"
""",
        "busybox",
    )
    fake_server.finish()
    assert fake_server.log().strip() == expected


def test_server_is_not_reported_ready_if_final_unmount_fails(fake_server, installer):
    """If the server is booted anyway, it removes the b2ct-unfinished tag itself."""
    fake_server.disk("nvme0n1", 894)
    fake_server.program("umount", '[ "$1" != -R ]')
    console = fake_server.console("tty1")
    fake_server.cmdline("console=tty0 b2ct.node=node1")
    installer.start("image")
    console.expect.expect_exact("install again from this USB key")
    console.expect.send("\n")
    assert fake_server.finish() == 1
    assert "could not be unmounted" in fake_server.log() and "is ready" not in fake_server.log()
    unit = fake_server.root / "target/etc/systemd/system/sysinit.target.wants/b2ct-finish.service"
    assert "ExecCondition=/usr/sbin/vgchange --deltag b2ct-unfinished b2ct\n" in unit.read_text()


#: Hardware settings for a RAID 1, a RAID 5 and a single disk.
MULTI_DISK_SETTINGS = {
    "hardware__hypervisor__disk": {"raid": 1, "rule": {"type": "nvme"}, "count": 2},
    "hardware__hypervisor__disks": {
        "data": {"raid": 5, "rule": {"type": "hdd"}, "count": 3},
        "work": {"serial": "W"},
    },
    "hardware__hypervisor__volumes": {
        "root": {"size": "20GiB", "mount": "/"},
        "images": {"disk": "data", "size": "rest", "mount": "/srv/a/b", "keep": True},
        "work": {"disk": "work", "size": "rest", "mount": "/srv/a", "options": ["noexec"]},
    },
}


@pytest.fixture
def multi_disk_installer(fake_server, installer):
    """Return the installer of a node with several disks, one of which site.yml does not use."""
    for name in ("nvme0n1", "nvme1n1"):
        fake_server.disk(name, 894, by_id=f"id-{name}")
    for name in ("sda", "sdb", "sdc"):
        fake_server.disk(name, 2000, rotational=True)
    fake_server.disk("sdd", 400, serial="W")
    fake_server.disk("sde", 400, content=b"data of others")
    fake_server.program("lsblk", "exit 0")
    fake_server.program(
        "efibootmgr", "echo 'Boot000A* debian\tHD(2,GPT)'; echo 'Boot000B* debian2'"
    )
    fake_server.program(
        "sfdisk",
        f"""case "$*" in *--part-label*) exit 0 ;; esac
for disk; do :; done; disk=${{disk##*/}}; number=0
while read -r line; do
    echo "$line" >>{fake_server.root}/table.$disk
    case $line in label*) continue ;; esac
    number=$((number + 1))
    mkdir -p {fake_server.root}/sys/block/$disk/$disk-$number
    echo $number >{fake_server.root}/sys/block/$disk/$disk-$number/partition
    : >{fake_server.root}/dev/$disk-$number
done""",
    )
    fake_server.program(
        "mdadm",
        f"case $1 in --create) mkdir -p {fake_server.root}/sys/block/${{2##*/}}/md ;;"
        ' *) echo "MD_UUID=of-${3##*/}" ;; esac',
    )
    fake_server.write("proc/sys/dev/raid/speed_limit_max", "")
    fake_server.write("run/b2ct/system/etc/mdadm/mdadm.conf", "HOMEHOST b2ct\nARRAY <ignore>\n")
    new_installer = FakeDebianInstaller(fake_server, render_preseed(**MULTI_DISK_SETTINGS), "bash")
    fake_server.write("tmp/b2ct/script", new_installer.script)
    return new_installer


@pytest.mark.slow
@pytest.mark.parametrize("firmware", ["bios", "uefi"])
def test_node_is_installed_on_raid1_with_raid5_and_single_data_disk(
    fake_server, multi_disk_installer, firmware
):
    if firmware == "uefi":
        (fake_server.root / "sys/firmware/efi").mkdir(parents=True)
    multi_disk_installer.run_step("image")
    calls = fake_server.calls().replace(str(fake_server.root), "")
    assert not re.search("(sfdisk|mdadm|pvcreate).*sde", calls)
    assert calls.rindex("sfdisk --quiet --wipe") < calls.index("mdadm --create")
    assert re.search("--name=b2ct .*--assume-clean .* /dev/nvme0n1-4 /dev/nvme1n1-4\n", calls)
    assert re.search("--name=b2ct_data --level=5 --raid-devices=3 --force --meta", calls)
    assert "vgcreate -q --addtag b2ct-unfinished b2ct_work /dev/sdd-1" in calls
    assert "--addtag b2ct-keep-images b2ct_data" in calls
    assert re.search("--addtag b2ct-site-example .* b2ct b2ct_data b2ct_work", calls)
    assert "--deltag b2ct-unfinished b2ct b2ct_data b2ct_work" in calls
    unit = (fake_server.root / "target/etc/systemd/system/b2ct-finish.service").read_text()
    assert re.search("ExecCondition=.* b2ct-unfinished b2ct b2ct_data b2ct_work\n", unit)
    fstab = (fake_server.root / "target/etc/fstab").read_text()
    assert fstab.index("work /srv/a ext4 defaults,noexec 0 2") < fstab.index("images /srv/a/b")
    mdadm_conf = (fake_server.root / "target/etc/mdadm/mdadm.conf").read_text()
    assert "ARRAY /dev/md/b2ct_data UUID=of-md1\n" in mdadm_conf and "b2ct_work" not in mdadm_conf
    if firmware == "uefi":
        assert re.search("--name=efi .*--metadata=1.0 .* /dev/nvme0n1-2 /dev/nvme1n1-2", calls)
        assert re.findall(r"--bootnum (\w+)", calls) == ["000A"]
        assert calls.count("--part 2 --label debian") == 2 and "--no-nvram" in calls
    else:
        assert "grub-install /dev/nvme0n1; grub-install /dev/nvme1n1" in calls


@pytest.mark.slow
def test_data_on_last_disk_stops_install_before_any_disk_changes(fake_server, multi_disk_installer):
    fake_server.partition("sdd", 1, 300000, content=b"precious")
    console = fake_server.console("tty1")
    fake_server.cmdline("console=tty0")
    multi_disk_installer.start("image")
    console.expect.expect_exact("Disk sdd of node1 is not blank")
    console.expect.send("\n")
    assert fake_server.finish() == 1
    assert "sfdisk" not in fake_server.calls() and "mdadm" not in fake_server.calls()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("level", "last_disk_state", "refusal"),
    [
        (5, "member", ""),
        (5, "blank", ""),
        (5, "stale", "runs without sdf, but that disk is not blank"),
        (
            6,
            "member",
            "lie on RAID 5 of 4 disks, but this installer would install RAID 6 of 4 disks",
        ),
    ],
)
def test_raid_with_kept_volume_is_never_recreated(
    fake_server, multi_disk_installer, level, last_disk_state, refusal
):
    """The kept volume is on a RAID 5 of four disks, which no ``erase`` value may recreate.

    ``level`` is the RAID level in site.yml. The last disk is a member, blank, or stale (it has old
    RAID data, but is not in the running array). LVM and mdadm are faked; tests/boot uses real ones.
    """
    fake_server.disk("sdf", 2000, rotational=True)
    old_members = raid_members("b2ct_data", 5, physical_volume("b2ct_data", "b2ct-keep-images"))
    for name, content in zip(("sda", "sdb", "sdc", "sdf"), old_members, strict=True):
        if (name, last_disk_state) != ("sdf", "blank"):
            fake_server.partition(name, 1, 300000, content=content)
    md = f"{fake_server.root}/sys/block/${{4##*/}}/md"
    fake_server.program(
        "mdadm",
        f"""case $1 in
--assemble) mkdir -p {md}/dev-sda1 {md}/dev-sdb1 {md}/dev-sdc1
    [ {last_disk_state} != member ] || mkdir {md}/dev-sdf1 ;;
--create) mkdir -p {fake_server.root}/sys/block/${{2##*/}}/md ;;
*) echo MD_UUID=1 ;;
esac""",
    )
    for name, output in (("lvs", "images 900.00"), ("vgs", "9000.00")):
        fake_server.program(name, f"echo {output}")
    for name in ("vgck", "lvextend", "resize2fs"):
        fake_server.program(name, "exit 0")
    fake_server.program("blkid", 'case "$*" in *TYPE*) echo ext4 ;; esac')
    data = {"raid": level, "rule": {"type": "hdd"}, "count": 4, "erase": "anything"}
    disks = {"hardware__hypervisor__disks": {"data": data, "work": {"serial": "W"}}}
    raid_installer = FakeDebianInstaller(
        fake_server, render_preseed(**MULTI_DISK_SETTINGS | disks), "bash"
    )
    fake_server.write("tmp/b2ct/script", raid_installer.script)
    console = fake_server.console("tty1")
    fake_server.cmdline("console=tty0")
    raid_installer.start("image")
    if refusal:
        console.expect.expect_exact(refusal)
        console.expect.send("\n")
    assert fake_server.finish() == bool(refusal), fake_server.log()
    assert ("the data stay on: images" in fake_server.log()) != bool(refusal)
    calls = fake_server.calls()
    assert not re.search("sfdisk.*/sd[abcf]|--name=b2ct_data|lvcreate.* images", calls)
    assert ("sfdisk" in calls) != bool(refusal)
    assert ("stays degraded" in fake_server.log()) == (last_disk_state == "blank")
