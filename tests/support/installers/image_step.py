"""The image step of Debian's installer, with stubs for its programs."""

from __future__ import annotations

import pytest

from b2ct.render.environment import raw
from tests.support.installers.debian_installer import REPOSITORIES, Installer, made, node1

#: Programs that would change the machine on which the tests run, or that need real devices.
STUBS = (
    *("dpkg", "lvcreate", "mkfs.ext4", "mkfs.vfat", "mkfs.xfs", "mkswap", "mount", "mountpoint"),
    *("flock", "lvchange", "pvcreate", "setfont", "sfdisk", "ssh-keygen", "umount", "vgcreate"),
)


@pytest.fixture(scope="module")
def preseed():
    return made(install__repositories=REPOSITORIES)


@pytest.fixture
def installer(machine, preseed):
    """node1 of the example site, with the system image mounted."""
    node1(machine)
    installer = Installer(machine, preseed, "bash")
    machine.write(
        "b2ct/image", "IMAGE_SHA256=abc\nIMAGE_BYTES=1000000\nEFI_MIB=512\nBOOT_MIB=1024\n"
    )
    for name in ("install.sh", "keep.sh", "raid.sh"):
        machine.write(f"b2ct/{name}", raw(f"partials/image/{name}"))
    machine.write("b2ct/keys/own", "-----BEGIN PGP PUBLIC KEY BLOCK-----")
    machine.write("proc/uptime", "100.50 90.00\n")
    for folder in ("etc/ssh", "etc/network", "etc/modules-load.d", "usr/lib/b2ct/grub", "var/log"):
        (machine.root / "run/b2ct/system" / folder).mkdir(parents=True)
    machine.write("run/b2ct/system/etc/os-release", "ID=debian\n")
    (machine.root / "run/b2ct/system/var/cache/apt/archives").mkdir(parents=True)
    (machine.root / "run/b2ct/system/usr/lib/b2ct/archives").mkdir()
    for role in ("cache", "hypervisor"):
        machine.write(f"usr/lib/b2ct/archives/{role}/for-{role}.deb", "")
    for name in STUBS:
        machine.program(name, "exit 0")
    machine.program("sh", 'exec /bin/dash "$@"')
    machine.write("tmp/b2ct/script", installer.script)
    # The volume of an older installation is active.
    (machine.root / "dev/mapper").mkdir(parents=True, exist_ok=True)
    machine.write("dev/mapper/b2ct-root", "")
    machine.program("lsblk", "printf 'nvme0n1\\nnvme0n1p3\\nb2ct-root\\n'")
    machine.program("dmsetup", "exit 0")
    keys = f"{machine.root}/tmp/b2ct/own/etc/ssh/ssh_host_ed25519_key"
    machine.program("ssh-keygen", f"echo key >{keys}")
    machine.program("blkid", "case $* in *UUID*) echo 1234-ABCD ;; esac")
    # The kernel shows the partitions that sfdisk has written.
    block = f"{machine.root}/sys/block/nvme0n1"
    machine.program(
        "sfdisk",
        f"""for number in 1 2 3; do
    mkdir -p {block}/nvme0n1p$number
    echo $number >{block}/nvme0n1p$number/partition
    : >{machine.root}/dev/nvme0n1p$number
done
cat >>{machine.root}/table""",
    )
    return installer
