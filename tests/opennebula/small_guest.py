"""A guest that boots in seconds: this machine's kernel, BusyBox, Dropbear and QEMU's real agent.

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
_INIT = f"""#!/bin/busybox sh
/bin/busybox --install -s /bin
for kind in proc:proc sysfs:sys devtmpfs:dev tmpfs:run devpts:dev/pts; do
    mkdir -p /${{kind#*:}}; mount -t ${{kind%:*}} none /${{kind#*:}}
done
mkdir -p /context /root/.ssh /etc/dropbear /var/run
depmod; modprobe -a {_MODULES}
until mount -o ro -t iso9660 /dev/sr0 /context; do sleep 1; done
. /context/context.sh
ifconfig lo up; ifconfig eth0 "$ETH0_IP" netmask "$ETH0_MASK" up
echo root:x:0:0::/root:/bin/sh >/etc/passwd
echo "$SSH_PUBLIC_KEY" >/root/.ssh/authorized_keys
echo "$USERDATA" | base64 -d | sh
/usr/sbin/dropbear -R
while :; do /usr/sbin/qemu-ga -p /dev/vport*p1 -t /run; sleep 1; done
"""


def _out(*argv: str | Path, cwd: Path | None = None, **variables: str) -> str:
    return subprocess.check_output(argv, cwd=cwd, env=os.environ | variables, text=True)


def _fill(root: Path, packages: Path, release: str) -> None:
    unpack(packages, *_PACKAGES)
    programs = [packages / "usr/sbin" / name for name in ("qemu-ga", "dropbear")]
    libraries = _out("ldd", *programs, LD_LIBRARY_PATH=f"{packages}/usr/lib/x86_64-linux-gnu")
    modules = _out("modprobe", "--set-version", release, "--show-depends", "-a", *_MODULES.split())
    for name in {
        "/bin/busybox",
        *map(str, programs),
        *re.findall(r"\s(/\S+) ", libraries + modules),
    }:
        target = root / name.removeprefix(str(packages)).lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(name, target)
    (root / "init").write_text(_INIT)
    (root / "init").chmod(0o755)


def build(image: Path) -> None:
    kernel = max(Path("/boot").glob("vmlinuz-*"))
    with tempfile.TemporaryDirectory() as made:
        root, packages, boot = (Path(made, name) for name in ("root", "packages", "disk/boot"))
        for folder in (root, packages, boot / "grub"):
            folder.mkdir(parents=True)
        _fill(root, packages, kernel.name.removeprefix("vmlinuz-"))
        _out("sh", "-c", f"find . | cpio --quiet -o -H newc >{boot}/initrd", cwd=root)
        shutil.copy(kernel, boot / "linux")
        (boot / "grub/grub.cfg").write_text("linux /boot/linux quiet\ninitrd /boot/initrd\nboot\n")
        _out("grub-mkrescue", "-d", "/usr/lib/grub/i386-pc", "-o", f"{made}/raw", boot.parent)
        _out("qemu-img", "convert", "-O", "qcow2", f"{made}/raw", image)


if __name__ == "__main__":
    build(Path(sys.argv[1]))
