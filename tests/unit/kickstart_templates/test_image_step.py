"""The installation from a system image, on a machine made of files."""

from __future__ import annotations

import re

import pytest

from b2ct.model import RELEASES, ReleaseId
from b2ct.render import NoHashes, render_site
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


def test_a_known_server_is_installed(fake_server, installer):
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


def test_the_node_s_kernel_arguments_are_there_when_grub_s_menu_is_written(fake_server, installer):
    own = FakeDebianInstaller(
        fake_server, render_preseed(hardware__hypervisor__kernel_arguments=["a=1"]), "bash"
    )
    fake_server.write("tmp/b2ct/script", own.script)
    fake_server.disk("nvme0n1", 894)
    copy = f'cp "$1/etc/default/grub.d/zz-b2ct.cfg" {fake_server.root}/seen'
    fake_server.program("chroot", f"case $* in *update-grub*) {copy} ;; *) cat >/dev/null ;; esac")
    own.run_step("image")
    assert '"a=1"' in (fake_server.root / "seen").read_text()


def add_marked_partition(machine, signature, content):
    machine.program("blkid", f"case $* in *UUID*) echo 12 ;; *p1) echo ': {signature}' ;; esac")
    machine.disk("nvme0n1", 894, content=b"half of a system")
    machine.partition("nvme0n1", 1, 500, content=content)
    machine.write("sys/block/nvme0n1/nvme0n1p1/uevent", "PARTN=1\nPARTNAME=b2ct-unfinished\n")


@pytest.mark.parametrize(
    "signature", ["", 'TYPE="LVM2_member"', 'LABEL="b2ct:b2ct" TYPE="linux_raid_member"']
)
def test_an_interrupted_installation_begins_again(fake_server, installer, signature):
    """Its disk is not blank, and erase: allows nothing; but nothing of value can be on it."""
    add_marked_partition(fake_server, signature, b"old bytes")
    installer.run_step("image")
    assert "--deltag b2ct-unfinished" in fake_server.calls()


@pytest.mark.parametrize(
    ("disk_count", "number", "mib", "content", "message"),
    [
        (1, 1, 4000, physical_volume("thesis"), "is not blank"),
        (1, 1, 40000, b"added later", "is not blank"),
        (1, 3, 500, b"added later", "is not blank"),
        (2, 1, 1024, b"boot files", "lies on 2 disks"),
    ],
    ids=["another volume group", "a large partition", "a later partition", "an unseen disk"],
)
def test_a_retry_erases_nothing_that_was_added_since(
    fake_server, installer, disk_count, number, mib, content, message
):
    fake_server.program(
        "pvs",
        'case "$*" in *vg_name*p2) echo b2ct ;; *vg_name*) echo thesis ;;'
        f" *vg_tags*p2) echo b2ct-unfinished ;; *pv_count*) echo {disk_count} ;; esac",
    )
    fake_server.disk("nvme0n1", 894, content=b"half of a system")
    fake_server.partition("nvme0n1", 2, 400000, content=physical_volume("b2ct"))
    fake_server.partition("nvme0n1", number, mib, content=content)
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
    fake_server.program("pvs", 'case "$*" in *vg_name*) echo thesis ;; esac')
    add_marked_partition(fake_server, signature, content)
    assert_refused(fake_server, installer, "is not blank")


def assert_refused(machine, installer, message):
    machine.program("sfdisk", "exit 1")
    console = machine.console("tty1")
    machine.cmdline("console=tty0 b2ct.node=node1")
    installer.start("image")
    assert console.expect.expect_exact([message, "could not be partitioned"]) == 0
    assert "sfdisk" not in machine.calls()


@pytest.mark.parametrize(
    ("gib", "content", "message"),
    [(894, b"precious", "is not blank"), (20, b"", "was not found: type nvme, at least")],
)
def test_a_disk_is_refused_before_it_is_touched(fake_server, installer, gib, content, message):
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


def test_a_failure_stays_on_the_screen_and_its_log_on_the_key(fake_server, installer):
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
def mixed():
    """The preseeds of a site whose node1 has Debian 12 and whose other nodes have Debian 13."""
    site = debian_site(ReleaseId.DEBIAN_13, nodes__node1__release="debian-12")
    return [
        render_site(site, RELEASES[ident], NoHashes())
        for ident in (ReleaseId.DEBIAN_12, ReleaseId.DEBIAN_13)
    ]


@pytest.mark.parametrize(
    ("cards", "arguments", "expected"),
    [
        (["52:54:00:20:01:11"], "", "chosen debian-12"),
        (["52:54:00:20:01:31"], "", "chosen debian-13"),
        (["52:54:00:20:01:11"], "b2ct.node=node3", "chosen debian-13"),
        (["52:54:00:20:01:31"], "b2ct.node=node1", "chosen debian-12"),
        # These get the release for unknown servers.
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
def test_the_initrd_chooses_the_release_of_the_node(fake_server, mixed, cards, arguments, expected):
    for rendered in mixed:
        fake_server.write(f"b2ct/{rendered.release.id}/preseed.cfg", rendered.text)
    for number, mac in enumerate(cards):
        fake_server.nic(f"eno{number}", mac)
    fake_server.cmdline(f"boot=b2ct {arguments}")
    # The folder tmp/b2ct has a name of its own for a moment, so that each path is replaced once.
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


def test_a_server_is_not_called_ready_while_it_counts_as_unfinished(fake_server, installer):
    """If it is started all the same, it removes the mark itself."""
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


#: A mirror, a RAID 5, and a single disk.
SEVERAL = {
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
def several(fake_server, installer):
    """The installer of a node with several disks, and one that site.yml does not choose."""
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
    several = FakeDebianInstaller(fake_server, render_preseed(**SEVERAL), "bash")
    fake_server.write("tmp/b2ct/script", several.script)
    return several


@pytest.mark.slow
@pytest.mark.parametrize("firmware", ["bios", "uefi"])
def test_a_mirror_and_further_disks(fake_server, several, firmware):
    if firmware == "uefi":
        (fake_server.root / "sys/firmware/efi").mkdir(parents=True)
    several.run_step("image")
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
    arrays = (fake_server.root / "target/etc/mdadm/mdadm.conf").read_text()
    assert "ARRAY /dev/md/b2ct_data UUID=of-md1\n" in arrays and "b2ct_work" not in arrays
    if firmware == "uefi":
        assert re.search("--name=efi .*--metadata=1.0 .* /dev/nvme0n1-2 /dev/nvme1n1-2", calls)
        assert re.findall(r"--bootnum (\w+)", calls) == ["000A"]
        assert calls.count("--part 2 --label debian") == 2 and "--no-nvram" in calls
    else:
        assert "grub-install /dev/nvme0n1; grub-install /dev/nvme1n1" in calls


@pytest.mark.slow
def test_data_on_the_last_disk_stop_all_before_the_first_is_changed(fake_server, several):
    fake_server.partition("sdd", 1, 300000, content=b"precious")
    console = fake_server.console("tty1")
    fake_server.cmdline("console=tty0")
    several.start("image")
    console.expect.expect_exact("Disk sdd of node1 is not blank")
    console.expect.send("\n")
    assert fake_server.finish() == 1
    assert "sfdisk" not in fake_server.calls() and "mdadm" not in fake_server.calls()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("level", "last", "refusal"),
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
def test_a_raid_with_a_kept_volume_is_not_made_again(fake_server, several, level, last, refusal):
    """Whatever erase: says. LVM and mdadm only answer here; they are real in tests/boot."""
    fake_server.disk("sdf", 2000, rotational=True)
    old = raid_members("b2ct_data", 5, physical_volume("b2ct_data", "b2ct-keep-images"))
    for name, content in zip(("sda", "sdb", "sdc", "sdf"), old, strict=True):
        if (name, last) != ("sdf", "blank"):
            fake_server.partition(name, 1, 300000, content=content)
    md = f"{fake_server.root}/sys/block/${{4##*/}}/md"
    fake_server.program(
        "mdadm",
        f"""case $1 in
--assemble) mkdir -p {md}/dev-sda1 {md}/dev-sdb1 {md}/dev-sdc1
    [ {last} != member ] || mkdir {md}/dev-sdf1 ;;
--create) mkdir -p {fake_server.root}/sys/block/${{2##*/}}/md ;;
*) echo MD_UUID=1 ;;
esac""",
    )
    for name, answer in (("lvs", "images 900.00"), ("vgs", "9000.00")):
        fake_server.program(name, f"echo {answer}")
    for name in ("vgck", "lvextend", "resize2fs"):
        fake_server.program(name, "exit 0")
    fake_server.program("blkid", 'case "$*" in *TYPE*) echo ext4 ;; esac')
    data = {"raid": level, "rule": {"type": "hdd"}, "count": 4, "erase": "anything"}
    disks = {"hardware__hypervisor__disks": {"data": data, "work": {"serial": "W"}}}
    key = FakeDebianInstaller(fake_server, render_preseed(**SEVERAL | disks), "bash")
    fake_server.write("tmp/b2ct/script", key.script)
    console = fake_server.console("tty1")
    fake_server.cmdline("console=tty0")
    key.start("image")
    if refusal:
        console.expect.expect_exact(refusal)
        console.expect.send("\n")
    assert fake_server.finish() == bool(refusal), fake_server.log()
    assert ("the data stay on: images" in fake_server.log()) != bool(refusal)
    calls = fake_server.calls()
    assert not re.search("sfdisk.*/sd[abcf]|--name=b2ct_data|lvcreate.* images", calls)
    assert ("sfdisk" in calls) != bool(refusal)
    assert ("stays degraded" in fake_server.log()) == (last == "blank")
