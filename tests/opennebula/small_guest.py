"""Build a guest that boots in seconds: the host's kernel, BusyBox, Dropbear and QEMU's agent.

    python -m tests.opennebula.small_guest FILE.qcow2

It takes address, ssh key and user data from OpenNebula's context, and keeps nothing on its disk.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.support.debs import unpack

_PACKAGES = ("qemu-guest-agent", "dropbear-bin", "liburing2", "libtomcrypt1", "libtommath1")
_MODULES = "virtio_pci virtio_blk virtio_net virtio_console virtio_scsi ahci ata_piix sr_mod isofs"
_INIT_SCRIPT = f"""#!/bin/busybox sh
/bin/busybox --install -s /bin
for kind in proc:proc sysfs:sys devtmpfs:dev tmpfs:run devpts:dev/pts; do
    mkdir -p /${{kind#*:}}; mount -t ${{kind%:*}} none /${{kind#*:}}
done
mkdir -p /context /root/.ssh /etc/dropbear /var/run
depmod; modprobe -a {_MODULES}
until mount -o ro -t iso9660 /dev/sr0 /context; do sleep 1; done
. /context/context.sh
ifconfig lo up; ifconfig eth0 "$ETH0_IP" netmask "$ETH0_MASK" up
route add default gw "$ETH0_GATEWAY"
echo root:x:0:0::/root:/bin/sh >/etc/passwd
echo "$SSH_PUBLIC_KEY" >/root/.ssh/authorized_keys
echo "$USERDATA" | base64 -d | sh
/usr/sbin/dropbear -R
while :; do /usr/sbin/qemu-ga -p /dev/vport*p1 -t /run; sleep 1; done
"""


def _run(*argv: str | Path, cwd: Path | None = None, **extra_env: str) -> str:
    return subprocess.check_output(argv, cwd=cwd, env=os.environ | extra_env, text=True)


def _populate_initrd(root: Path, packages: Path, kernel_release: str) -> None:
    """Copy the guest's programs, libraries, kernel modules and init script into ``root``."""
    unpack(packages, *_PACKAGES)
    programs = [packages / "usr/sbin" / program for program in ("qemu-ga", "dropbear")]
    libraries = _run("ldd", *programs, LD_LIBRARY_PATH=f"{packages}/usr/lib/x86_64-linux-gnu")
    modules = _run(
        "modprobe", "--set-version", kernel_release, "--show-depends", "-a", *_MODULES.split()
    )
    for name in {
        "/bin/busybox",
        *map(str, programs),
        *re.findall(r"\s(/\S+) ", libraries + modules),
    }:
        target = root / name.removeprefix(str(packages)).lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(name, target)
    (root / "init").write_text(_INIT_SCRIPT)
    (root / "init").chmod(0o755)


def build(image: Path) -> None:
    """Write the bootable guest to the qcow2 file ``image``."""
    kernel = max(Path("/boot").glob("vmlinuz-*"))
    with tempfile.TemporaryDirectory() as work_dir:
        root, packages, boot = (Path(work_dir, name) for name in ("root", "packages", "disk/boot"))
        for folder in (root, packages, boot / "grub"):
            folder.mkdir(parents=True)
        _populate_initrd(root, packages, kernel.name.removeprefix("vmlinuz-"))
        _run("sh", "-c", f"find . | cpio --quiet -o -H newc >{boot}/initrd", cwd=root)
        shutil.copy(kernel, boot / "linux")
        (boot / "grub/grub.cfg").write_text("linux /boot/linux quiet\ninitrd /boot/initrd\nboot\n")
        _run("grub-mkrescue", "-d", "/usr/lib/grub/i386-pc", "-o", f"{work_dir}/raw", boot.parent)
        _run("qemu-img", "convert", "-O", "qcow2", f"{work_dir}/raw", image)


if __name__ == "__main__":
    build(Path(sys.argv[1]))
