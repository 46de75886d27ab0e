"""A server with volumes that an installation from an image must keep."""

from __future__ import annotations

import os
import subprocess
from contextlib import ExitStack

import pytest

from b2ct.render.environment import raw
from tests.support.installers.debian_installer import (
    FakeDebianInstaller,
    render_preseed,
    set_up_node1,
)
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
#: The start of every program that changes a disk: it counts down the file `left`, and simulates a
#: power cut at 0.
POWER_CUT_SCRIPT = """\
if [ -e {root}/left ] && [ "$*" != "-q -ay b2ct" ]; then
    read -r left <{root}/left
    [ "$left" -gt 0 ] || kill -9 0
    echo $((left - 1)) >{root}/left
fi
"""
#: Runs real LVM on the loop device instead of the partition, then updates the files that stand in
#: for the logical volumes.
LVM_WRAPPER = """\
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
LVM_WRITE_COMMANDS = (
    "lvchange",
    "lvcreate",
    "lvextend",
    "lvremove",
    "pvcreate",
    "vgchange",
    "vgcreate",
)
LVM_READ_COMMANDS = ("lvs", "pvs", "vgck", "vgs")
FAKE_SFDISK = """\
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


def preseed_keeping_images(erase="b2ct", volumes=None, **changes):
    """Render the preseed of a site whose hypervisors keep their ``images`` volume.

    ``erase`` is the disk's erase policy, ``volumes`` adds or replaces volumes, and ``changes``
    override other settings, as in ``install__ask_timeout=60``.
    """
    disk = {"rule": {"type": "nvme", "min_size": "900GB"}, "erase": erase}
    return render_preseed(
        hardware__hypervisor__volumes=VOLUMES | (volumes or {}),
        hardware__hypervisor__disk=disk,
        **changes,
    )


class LvmServer:
    """A fake node1 on which real LVM runs: its NVMe disk's third partition is a loop device.

    ``other`` is a second loop device. LVM is configured to see only these two, and to activate
    nothing; plain files stand in for the logical volumes.
    """

    def __init__(self, fake_server, device, other_device):
        self.fake_server = fake_server
        self.root = fake_server.root
        self.device = device
        self.other = other_device
        fake_server.disk("nvme0n1", 894, model="KIOXIA", serial="K1")
        for folder in ("dev/b2ct", "dev/mapper", "lvm"):
            (self.root / folder).mkdir(parents=True)
        fake_server.write(
            "lvm/lvm.conf",
            f'devices {{ global_filter = [ "a|^{device}$|", "a|^{other_device}$|", "r|.*|" ]'
            " use_devicesfile = 0 }\nbackup { backup = 0 archive = 0 }\n"
            f'global {{ activation = 0 locking_dir = "{self.root}/lvm" }}\n',
        )
        fake_server.write("first-type", "21686148-6449-6E6F-744E-656564454649\n")

    def insert(self, rendered):
        """Prepare an installation from a USB key with this preseed; return the fake installer.

        LVM and the file system tools are real, and most other programs are stubs. Each real tool
        that writes to a disk first counts down the file ``left``, if a test created it, and
        simulates a power cut at 0.
        """
        fake_server = self.fake_server
        root = self.root
        installer = FakeDebianInstaller(fake_server, rendered, "bash")
        fake_server.write(
            "b2ct/image", "IMAGE_SHA256=a IMAGE_BYTES=1000 EFI_MIB=512 BOOT_MIB=1024\n"
        )
        for name in ("install.sh", "keep.sh", "raid.sh"):
            fake_server.write(f"b2ct/{name}", raw(f"partials/image/{name}"))
        fake_server.write("proc/uptime", "100.50 90.00\n")
        for folder in ("etc/ssh", "etc/network", "etc/modules-load.d", "usr/lib/b2ct", "var/log"):
            (root / "run/b2ct/system" / folder).mkdir(parents=True, exist_ok=True)
        fake_server.write("run/b2ct/system/var/lib/one/precious", "the image must not replace it")
        for name in STUBS:
            fake_server.program(name, "exit 0")
        fake_server.program("sh", 'exec /bin/dash "$@"')
        fake_server.write("tmp/b2ct/script", installer.script)
        host_key = f"{root}/tmp/b2ct/own/etc/ssh/ssh_host_ed25519_key"
        fake_server.program("ssh-keygen", f"echo key >{host_key}")
        fake_server.program("lsblk", "exit 0")
        fake_server.program("dmsetup", "exit 0")
        power_cut = POWER_CUT_SCRIPT.format(root=root)
        for name in (*LVM_WRITE_COMMANDS, *LVM_READ_COMMANDS, "vgextend"):
            options = "-an -Zn -Wn" if name == "lvcreate" else ""
            changes = "yes" if name in LVM_WRITE_COMMANDS else "no"
            wrapper = LVM_WRAPPER.format(
                root=root, name=name, options=options, changes=changes,
                lvm="/usr/sbin/lvm", truncate="/usr/bin/truncate",
            )  # fmt: skip
            fake_server.program(name, (power_cut if name in LVM_WRITE_COMMANDS else "") + wrapper)
        for name in ("mkfs.ext4", "mkswap", "resize2fs"):
            fake_server.program(name, f'{power_cut}exec /usr/sbin/{name} "$@"')
        fake_server.program("blkid", 'BLKID_FILE=/dev/null exec /usr/sbin/blkid "$@"')
        fake_server.program(
            "sfdisk",
            FAKE_SFDISK.format(root=root, device=self.device, truncate="/usr/bin/truncate"),
        )
        # The fake mount fails if the file system is unreadable.
        fake_server.program(
            "mount", 'case "$*" in *norecovery*) exec /usr/sbin/dumpe2fs -h "$5" >/dev/null ;; esac'
        )
        return installer

    def lvm(self, *argv):
        """Run an LVM command on the server, as an admin would."""
        subprocess.run([self.root / "bin" / argv[0], *argv[1:]], check=True)

    def create_volume_group(self, *tags, **volumes):
        """Create the volume group of an earlier installation; ``volumes`` are sizes in MiB.

        The group has the example site's tag plus ``tags``. A volume named ``images`` gets a file
        system with a marker file, which shows later whether its data was kept.
        """
        subprocess.run([self.root / "bin/sfdisk"], input="name=b2ct\n", text=True, check=True)
        options = [
            argument for tag in ("b2ct-site-example", *tags) for argument in ("--addtag", tag)
        ]
        self.lvm("vgcreate", *options, "b2ct", self.device)
        for name, mib in volumes.items():
            self.lvm("lvcreate", "-y", f"-L{mib}m", "-n", name, "b2ct")
        if "images" in volumes:
            subprocess.run(["mkfs.ext4", "-q", "-F", self.volume("images")], check=True)
            self.write_marker_file()

    def volume(self, name):
        return self.root / "dev/b2ct" / name

    def write_marker_file(self):
        """Write a marker file into the file system of the ``images`` volume."""
        self.fake_server.write("a-file", "the data of a year")
        command = f"write {self.root}/a-file precious"
        subprocess.run(["debugfs", "-w", "-R", command, self.volume("images")], check=True)

    def read_marker_file(self):
        """Return the content of the marker file in the ``images`` volume."""
        command = ["debugfs", "-R", "cat precious", self.volume("images")]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout

    def lvm_state(self):
        """Return the volume group's tags, and ``(size in MiB, tags)`` by logical volume."""
        (self.root / "calls").unlink(missing_ok=True)
        format_options = ["--noheadings", "--separator=;", "--units=m", "--nosuffix"]
        command = [self.root / "bin/lvs", *format_options, "-o", "vg_tags,lv_name,lv_size,lv_tags"]
        rows = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
        table = [row.split(";") for row in rows]
        return set(table[0][0].split(",")), {row[1]: (float(row[2]), row[3]) for row in table}


@pytest.fixture
def server(fake_server, tmp_path):
    """node1 with two 3 GiB loop devices for LVM."""
    set_up_node1(fake_server)
    with ExitStack() as cleanup:
        devices = []
        for name in ("pv", "other"):
            image = tmp_path / name
            with image.open("wb") as file:
                file.truncate(3 << 30)
            losetup = ["losetup", "--find", "--show", image]
            devices.append(subprocess.check_output(losetup, text=True).strip())
            cleanup.callback(subprocess.run, ["losetup", "--detach", devices[-1]], check=True)
        yield LvmServer(fake_server, *devices)


def assert_install_refused(server, rendered, *messages):
    """Assert that the installation stops with these messages and leaves the disk unchanged.

    Writing 0 to the file ``left`` makes any disk-changing tool kill the installer, so an attempt to
    write fails the test.
    """
    installer = server.insert(rendered)
    before = server.lvm_state()
    server.fake_server.write("left", "0\n")
    console = server.fake_server.console("tty1")
    server.fake_server.cmdline("console=tty0 b2ct.node=node1")
    installer.start("image")
    console.expect.expect_exact("No disk has been changed")
    for text in messages:
        console.expect.expect_exact(text)
    console.expect.send("\n")
    assert server.fake_server.finish() == 1
    (server.root / "left").unlink()
    assert server.lvm_state() == before
