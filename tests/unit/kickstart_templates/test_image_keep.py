"""Volumes that keep their data, installed again from a system image on a group of the real LVM.

A loop device holds the volume group. The kernel need not know the device mapper: a file stands for
each logical volume, as long as LVM lists it.
"""

from __future__ import annotations

import os
import signal
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from b2ct.render.environment import raw
from tests.unit.kickstart_templates.test_image_step import STUBS
from tests.unit.kickstart_templates.test_preseed_acts import Installer, made, node1

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root"),
]

MIB = 1 << 20
VOLUMES = {
    "root": {"size": "512MiB", "mount": "/"},
    "swap": {"purpose": "swap", "size": "64MiB"},
    "images": {"purpose": "datastore", "size": "256MiB", "mount": "/var/lib/one", "keep": True},
    "scratch": {"purpose": "data", "size": "rest", "mount": "/srv"},
}
#: Begins every program that changes a disk: the power fails when the file `left` has come to 0.
CUT = """\
if [ -e {root}/left ] && [ "$*" != "-q -ay b2ct" ]; then
    read -r left <{root}/left
    [ "$left" -gt 0 ] || kill -9 0
    echo $((left - 1)) >{root}/left
fi
"""
#: LVM sees the loop device in place of the partition, and the files of the volumes follow its list.
LVM = """\
export LVM_SYSTEM_DIR={root}/lvm
for word; do
    shift
    case $word in {root}/dev/*) word=$(readlink -f "$word") ;; esac
    set -- "$@" "$word"
done
{lvm} {name} {options} "$@" || exit
[ {changes} = yes ] || exit 0
{lvm} lvs --noheadings --units b --nosuffix -o lv_name,lv_size b2ct >{root}/listed || exit 0
for path in {root}/dev/b2ct/*; do
    grep -q "^ *${{path##*/}} " {root}/listed || rm -f "$path"
done
while read -r volume size; do {truncate} -s "$size" {root}/dev/b2ct/$volume; done <{root}/listed
"""
CHANGING = ("lvchange", "lvcreate", "lvextend", "lvremove", "pvcreate", "vgchange", "vgcreate")
READING = ("lvs", "pvs", "vgck", "vgs")
SFDISK = """\
block={root}/sys/block/nvme0n1
case "$*" in
*--part-type*) cat {root}/first-type && exit ;;
*--part-label*) for name; do :; done; echo "PARTNAME=$name" >$block/nvme0n1p3/uevent && exit ;;
esac
for number in 1 2 3; do
    mkdir -p $block/nvme0n1p$number
    echo $number >$block/nvme0n1p$number/partition
    echo 2097152 >$block/nvme0n1p$number/size
done
sed -n 's/.*name=/PARTNAME=/p' >$block/nvme0n1p3/uevent
{truncate} -s 1G {root}/dev/nvme0n1p1 {root}/dev/nvme0n1p2
ln -sf {device} {root}/dev/nvme0n1p3
"""


def site(erase="b2ct", volumes=None, **changes):
    """Render the key of a site whose hypervisors keep their images."""
    disk = {"rule": {"type": "nvme", "min_size": "900GB"}, "erase": erase}
    return made(
        hardware__hypervisor__volumes=VOLUMES | (volumes or {}),
        hardware__hypervisor__disk=disk,
        **changes,
    )


class Server:
    """node1 with an NVMe disk, whose third partition is a loop device."""

    def __init__(self, machine, device, other):
        self.machine = machine
        self.root = machine.root
        self.device = device
        self.other = other
        machine.disk("nvme0n1", 894, model="KIOXIA", serial="K1")
        for folder in ("dev/b2ct", "dev/mapper", "lvm"):
            (self.root / folder).mkdir(parents=True)
        machine.write(
            "lvm/lvm.conf",
            f'devices {{ global_filter = [ "a|^{device}$|", "a|^{other}$|", "r|.*|" ]'
            " use_devicesfile = 0 }\nbackup { backup = 0 archive = 0 }\n"
            f'global {{ activation = 0 locking_dir = "{self.root}/lvm" }}\n',
        )
        machine.write("first-type", "21686148-6449-6E6F-744E-656564454649\n")

    def insert(self, rendered):
        """Put in the key with this preseed."""
        machine = self.machine
        root = self.root
        installer = Installer(machine, rendered, "bash")
        machine.write("b2ct/image", "IMAGE_SHA256=a IMAGE_BYTES=1000 EFI_MIB=512 BOOT_MIB=1024\n")
        for name in ("install.sh", "keep.sh", "raid.sh"):
            machine.write(f"b2ct/{name}", raw(f"partials/image/{name}"))
        machine.write("proc/uptime", "100.50 90.00\n")
        for folder in ("etc/ssh", "etc/network", "etc/modules-load.d", "usr/lib/b2ct", "var/log"):
            (root / "run/b2ct/system" / folder).mkdir(parents=True, exist_ok=True)
        machine.write("run/b2ct/system/var/lib/one/precious", "the image must not replace it")
        for name in STUBS:
            machine.program(name, "exit 0")
        machine.program("sh", 'exec /bin/dash "$@"')
        machine.write("tmp/b2ct/script", installer.script)
        keys = f"{root}/tmp/b2ct/own/etc/ssh/ssh_host_ed25519_key"
        machine.program("ssh-keygen", f"echo key >{keys}")
        machine.program("lsblk", "exit 0")
        machine.program("dmsetup", "exit 0")
        cut = CUT.format(root=root)
        for name in (*CHANGING, *READING, "vgextend"):
            options = "-an -Zn -Wn" if name == "lvcreate" else ""
            changes = "yes" if name in CHANGING else "no"
            text = LVM.format(
                root=root, name=name, options=options, changes=changes,
                lvm="/usr/sbin/lvm", truncate="/usr/bin/truncate",
            )  # fmt: skip
            machine.program(name, (cut if name in CHANGING else "") + text)
        for name in ("mkfs.ext4", "mkswap", "resize2fs"):
            machine.program(name, f'{cut}exec /usr/sbin/{name} "$@"')
        machine.program("blkid", 'BLKID_FILE=/dev/null exec /usr/sbin/blkid "$@"')
        machine.program(
            "sfdisk", SFDISK.format(root=root, device=self.device, truncate="/usr/bin/truncate")
        )
        # A file system that cannot be read cannot be mounted.
        machine.program(
            "mount", 'case "$*" in *norecovery*) exec /usr/sbin/dumpe2fs -h "$5" >/dev/null ;; esac'
        )
        return installer

    def lvm(self, *words):
        """Run a program of LVM as an admin would."""
        subprocess.run([self.root / "bin" / words[0], *words[1:]], check=True)

    def group(self, *tags, **volumes):
        """Make the group of an earlier installation; ``volumes`` are sizes in MiB."""
        subprocess.run([self.root / "bin/sfdisk"], input="name=b2ct\n", text=True, check=True)
        options = [word for tag in ("b2ct-site-example", *tags) for word in ("--addtag", tag)]
        self.lvm("vgcreate", *options, "b2ct", self.device)
        for name, mib in volumes.items():
            self.lvm("lvcreate", "-y", f"-L{mib}m", "-n", name, "b2ct")
        if "images" in volumes:
            subprocess.run(["mkfs.ext4", "-q", "-F", self.volume("images")], check=True)
            self.store()

    def volume(self, name):
        return self.root / "dev/b2ct" / name

    def store(self):
        """Write a file to the volume with the images."""
        self.machine.write("a-file", "the data of a year")
        command = f"write {self.root}/a-file precious"
        subprocess.run(["debugfs", "-w", "-R", command, self.volume("images")], check=True)

    def stored(self):
        shown = ["debugfs", "-R", "cat precious", self.volume("images")]
        return subprocess.run(shown, capture_output=True, text=True, check=True).stdout

    def listed(self):
        """Return LVM's own view: the tags of the group, and size and tags of each volume."""
        (self.root / "calls").unlink(missing_ok=True)
        plain = ["--noheadings", "--separator=;", "--units=m", "--nosuffix"]
        command = [self.root / "bin/lvs", *plain, "-o", "vg_tags,lv_name,lv_size,lv_tags"]
        rows = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
        split = [row.split(";") for row in rows]
        return set(split[0][0].split(",")), {row[1]: (float(row[2]), row[3]) for row in split}


@pytest.fixture
def server(machine, tmp_path):
    node1(machine)
    with ExitStack() as end:
        devices = []
        for name in ("pv", "other"):
            image = tmp_path / name
            with image.open("wb") as file:
                file.truncate(3 << 30)
            attach = ["losetup", "--find", "--show", image]
            devices.append(subprocess.check_output(attach, text=True).strip())
            end.callback(subprocess.run, ["losetup", "--detach", devices[-1]], check=True)
        yield Server(machine, *devices)


def test_the_power_fails_before_every_change(server):
    """Each next start goes on without a question, and the file on the kept volume stays."""
    server.insert(site())
    server.group("b2ct-kickstart-old", root=600, swap=64, images=128)
    again = server.insert(site())
    cuts = 0
    while True:
        server.machine.write("left", f"{cuts}\n")
        again.start("image")
        status = server.machine.finish()
        assert server.stored() == "the data of a year", f"lost after {cuts} changes"
        if status == 0:
            break
        assert status == -signal.SIGKILL, server.machine.log()
        cuts += 1
    assert cuts > 12
    calls = server.machine.calls()
    assert "sfdisk --quiet" not in calls, "the partition table was written"
    tags, volumes = server.listed()
    key = f"b2ct-kickstart-{again.rendered.sha256[:16]}"
    assert tags == {"b2ct-site-example", "b2ct-keep-images", key}
    assert volumes["images"] == (256, ""), "it has the size of site.yml"
    assert volumes["root"] == (512, "") and volumes["scratch"][0] > 2000
    fstab = (server.root / "target/etc/fstab").read_text()
    assert "/dev/mapper/b2ct-images /var/lib/one ext4 defaults 0 2\n" in fstab
    assert "target/var/lib/one" not in calls, "the image was copied over the kept volume"


def test_a_new_disk_and_then_the_same_key(server):
    """On a blank disk the volume is created as any other; from then on it stays."""
    key = server.insert(site())
    server.machine.write("left", "12\n")
    key.start("image")
    assert server.machine.finish() == -signal.SIGKILL
    (server.root / "left").unlink()
    key.act("image")
    assert "target/var/lib/one" in server.machine.calls(), "it has no data: the image's are copied"
    tags, _ = server.listed()
    assert "b2ct-keep-images" in tags and "b2ct-unfinished" not in tags
    server.store()
    server.machine.cmdline("b2ct.reinstall=1")
    key.act("image")
    assert server.stored() == "the data of a year"


def refused(server, rendered, *expected):
    """The installation stops with these words, and no program has changed the disk."""
    key = server.insert(rendered)
    before = server.listed()
    server.machine.write("left", "0\n")
    console = server.machine.console("tty1")
    server.machine.cmdline("console=tty0 b2ct.node=node1")
    key.start("image")
    console.expect.expect_exact("No disk has been changed")
    for text in expected:
        console.expect.expect_exact(text)
    console.expect.send("\n")
    assert server.machine.finish() == 1
    (server.root / "left").unlink()
    assert server.listed() == before


OLD = {"root": 512, "swap": 64, "images": 256}


@pytest.mark.parametrize(
    ("old", "tags", "changes", "expected"),
    [
        (
            OLD,
            (),
            {"erase": "blank"},
            ("does not allow erasing it", "No value erases volumes with keep: true: images"),
        ),
        (OLD | {"images": 300}, (), {}, ("has 300 MiB, but site.yml says 256", "size: 300MiB")),
        (OLD | {"archive": 64}, (), {}, ("Volume archive may have data", "lvremove b2ct/archive")),
        (
            OLD | {"scratch": 64},
            ("b2ct-keep-scratch",),
            {"erase": "anything"},
            ("Volume scratch has data to keep", "--deltag b2ct-keep-scratch"),
        ),
        (
            OLD,
            (),
            {"volumes": {"root": {"size": "5GiB", "mount": "/"}}},
            ("The volumes need 6464 MiB", "images keep their size"),
        ),
        (
            OLD,
            (),
            {"volumes": {"images": VOLUMES["images"] | {"filesystem": "xfs"}}},
            ("Volume images has ext4, but site.yml says xfs",),
        ),
    ],
)
def test_it_is_refused_before_the_first_change(server, old, tags, changes, expected):
    server.insert(site())
    server.group(*tags, **old)
    refused(server, site(**changes), *expected)
    assert server.stored() == "the data of a year"


def test_a_damaged_file_system(server):
    server.insert(site())
    server.group(**OLD)
    with server.volume("images").open("r+b") as volume:
        volume.seek(1024 + 24)
        volume.write(b"\xff" * 4)  # its size of a block
    refused(server, site(), "images")


def test_a_group_on_two_disks(server):
    server.insert(site())
    server.group(**OLD)
    server.lvm("vgextend", "b2ct", server.other)
    refused(server, site("anything"), "lies on 2 disks")


def test_the_other_firmware(server):
    server.insert(site())
    server.group(**OLD)
    (server.root / "sys/firmware/efi").mkdir(parents=True)
    refused(server, site(), "The partitions of the disk do not fit", "starts with UEFI")


@pytest.mark.parametrize(
    ("place", "content", "expected"),
    [(4096, bytes(MIB - 4096), "damaged"), (0, b"LUKS\xba\xbe\0\1".ljust(MIB, b"\0"), "encrypted")],
)
def test_what_cannot_be_read_is_not_erased(server, place, content, expected):
    """Not even if site.yml allows to erase anything."""
    server.insert(site())
    server.group(**OLD)
    with Path(server.device).open("r+b") as device:
        device.seek(place)
        device.write(content)
    key = server.insert(site("anything"))
    server.machine.write("left", "0\n")
    console = server.machine.console("tty1")
    server.machine.cmdline("console=tty0")
    key.start("image")
    console.expect.expect_exact("No disk has been changed")
    console.expect.expect_exact(f"is {expected}")
    console.expect.send("\n")
    assert server.machine.finish() == 1
    assert server.stored() == "the data of a year"


def test_an_unknown_server_keeps_the_volume_too(server):
    """Somebody types yes to erase the disk of a server whose mainboard was replaced."""
    server.insert(site())
    server.group(**OLD)
    key = server.insert(site("blank", install__ask=["disk"]))
    server.machine.write("sys/class/net/eno1/address", "52:54:00:00:00:99\n")
    console = server.machine.console("tty1")
    server.machine.cmdline("console=tty0")
    key.start("image")
    console.expect.expect(r"Number \[\d\]: ")
    console.expect.send("\n")
    console.expect.expect_exact("Type yes to ERASE")
    console.expect.send("yes\n")
    assert server.machine.finish() == 0, server.machine.log()
    assert server.stored() == "the data of a year"


@pytest.mark.parametrize("erase", ["blank", "anything"])
@pytest.mark.parametrize("content", ["another group", "a file system"])
def test_a_kept_volume_that_could_be_elsewhere_stops_the_installation(server, content, erase):
    key = server.insert(site(erase))
    subprocess.run([server.root / "bin/sfdisk"], input="name=linux\n", text=True, check=True)
    if content == "another group":
        server.lvm("vgcreate", "vg0", server.device)
    else:
        subprocess.run(["mkfs.ext4", "-q", server.device], check=True)
    server.machine.write("left", "0\n")
    (server.root / "calls").unlink(missing_ok=True)
    console = server.machine.console("tty1")
    server.machine.cmdline("console=tty0 b2ct.node=node1")
    key.start("image")
    console.expect.expect_exact("b2ct can keep volumes only in its volume group b2ct")
    console.expect.send("\n")
    assert server.machine.finish() == 1
    assert "sfdisk --quiet" not in server.machine.calls()
    assert "No value erases" not in server.machine.log()
