"""A server with volumes that an installation from an image must keep."""

from __future__ import annotations

import os
import subprocess
from contextlib import ExitStack

import pytest

from b2ct.render.environment import raw
from tests.support.installers.debian_installer import Installer, made, node1
from tests.support.installers.image_step import STUBS

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root"),
]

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
