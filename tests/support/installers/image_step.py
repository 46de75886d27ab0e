"""The image step of Debian's installer, with stubs for its programs."""

from __future__ import annotations

import pytest

from b2ct.render.environment import raw
from tests.support.installers.debian_installer import (
    REPOSITORIES,
    FakeDebianInstaller,
    render_preseed,
    set_up_node1,
)

#: Programs that would change the host that runs the tests, or that need real devices.
STUBS = (
    *("dpkg", "lvcreate", "mkfs.ext4", "mkfs.vfat", "mkfs.xfs", "mkswap", "mount", "mountpoint"),
    *("flock", "lvchange", "pvcreate", "setfont", "sfdisk", "ssh-keygen", "umount", "vgcreate"),
)


@pytest.fixture(scope="module")
def preseed():
    return render_preseed(install__repositories=REPOSITORIES)


@pytest.fixture
def installer(fake_server, preseed):
    """The fake Debian installer on the example site's node1, with the system image mounted."""
    set_up_node1(fake_server)
    installer = FakeDebianInstaller(fake_server, preseed, "bash")
    fake_server.write(
        "b2ct/image", "IMAGE_SHA256=abc\nIMAGE_BYTES=1000000\nEFI_MIB=512\nBOOT_MIB=1024\n"
    )
    for name in ("install.sh", "keep.sh", "raid.sh"):
        fake_server.write(f"b2ct/{name}", raw(f"partials/image/{name}"))
    fake_server.write("b2ct/keys/own", "-----BEGIN PGP PUBLIC KEY BLOCK-----")
    fake_server.write("proc/uptime", "100.50 90.00\n")
    for folder in ("etc/ssh", "etc/network", "etc/modules-load.d", "usr/lib/b2ct/grub", "var/log"):
        (fake_server.root / "run/b2ct/system" / folder).mkdir(parents=True)
    fake_server.write("run/b2ct/system/etc/os-release", "ID=debian\n")
    (fake_server.root / "run/b2ct/system/var/cache/apt/archives").mkdir(parents=True)
    (fake_server.root / "run/b2ct/system/usr/lib/b2ct/archives").mkdir()
    for role in ("cache", "hypervisor"):
        fake_server.write(f"usr/lib/b2ct/archives/{role}/for-{role}.deb", "")
    for name in STUBS:
        fake_server.program(name, "exit 0")
    fake_server.program("sh", 'exec /bin/dash "$@"')
    fake_server.write("tmp/b2ct/script", installer.script)
    # A logical volume of an earlier installation is still active.
    (fake_server.root / "dev/mapper").mkdir(parents=True, exist_ok=True)
    fake_server.write("dev/mapper/b2ct-root", "")
    fake_server.program("lsblk", "printf 'nvme0n1\\nnvme0n1p3\\nb2ct-root\\n'")
    fake_server.program("dmsetup", "exit 0")
    host_key = f"{fake_server.root}/tmp/b2ct/own/etc/ssh/ssh_host_ed25519_key"
    fake_server.program("ssh-keygen", f"echo key >{host_key}")
    fake_server.program("blkid", "case $* in *UUID*) echo 1234-ABCD ;; esac")
    # The fake sfdisk creates the partitions in /sys and /dev, as the kernel would.
    sysfs_disk = f"{fake_server.root}/sys/block/nvme0n1"
    fake_server.program(
        "sfdisk",
        f"""for number in 1 2 3; do
    mkdir -p {sysfs_disk}/nvme0n1p$number
    echo $number >{sysfs_disk}/nvme0n1p$number/partition
    : >{fake_server.root}/dev/nvme0n1p$number
done
cat >>{fake_server.root}/table""",
    )
    return installer
