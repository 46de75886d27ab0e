"""A small virtual worker for emulated hypervisors: it starts ten times as fast as Debian.

It has Debian's kernel, busybox and sshd. It takes its address and ssh key from OpenNebula's
context, and boots from its disk with GRUB, like the image of `b2ct image build --worker`.

Usage: python -m tests.support.media.small_worker
(it prints the path of the disk, which it builds once)
"""

from __future__ import annotations

import fcntl
import gzip
import hashlib
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from b2ct.image.workers.disk import LABEL, write_disk
from iso_builder.cpio import newc
from tests.containers.places import CACHE
from tests.support.debs import unpack

#: Kernel modules for the disks and NICs that OpenNebula gives a VM; their dependencies are added.
_DRIVERS = ("virtio_pci", "virtio_net", "virtio_blk", "virtio_scsi", "ata_piix", "ahci", "sr_mod",
            "isofs", "virtio_rng")  # fmt: skip
_INIT = """\
#!/bin/busybox sh
/bin/busybox mkdir -p /proc /sys /dev /mnt /run/sshd /root/.ssh /tmp /var/empty /sbin /usr/bin
/bin/busybox --install -s /bin
export PATH=/bin:/usr/sbin:/usr/bin
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t devtmpfs dev /dev
mkdir -p /dev/pts; mount -t devpts pts /dev/pts
for module in $(cat /modules/order); do insmod /modules/$module; done
until [ -f /mnt/context.sh ]; do
    for disk in /dev/sr*; do mount -t iso9660 -o ro $disk /mnt 2>/dev/null && break; done
    sleep 0.2
done
. /mnt/context.sh
ip link set lo up; ip link set eth0 up
ip address add "$ETH0_IP/$ETH0_MASK" dev eth0
chmod 0700 /root /root/.ssh; echo "$SSH_PUBLIC_KEY" >/root/.ssh/authorized_keys
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
/usr/sbin/sshd
echo "worker at $ETH0_IP" >/dev/console
while :; do sleep 3600; done
"""
_SSHD_CONFIG = "PermitRootLogin prohibit-password\nUsePAM no\nStrictModes no\nUseDNS no\n"
_PASSWD = "root:x:0:0::/root:/bin/sh\nsshd:x:100:65534::/var/empty:/bin/false\n"
_GRUB_CONFIG = f"""\
search --no-floppy --label {LABEL} --set=root
linux /vmlinuz console=ttyS0 mitigations=off quiet
initrd /initrd.img
boot
"""


def build() -> Path:
    """Return the path of the worker's qcow2 disk; build it unless it is cached."""
    kernel_package = re.search(
        r"linux-image-\d\S+", run("apt-cache", "depends", "linux-image-cloud-amd64")
    )
    assert kernel_package is not None, "run apt-get update"
    cache_key = hashlib.sha256(
        Path(__file__).read_bytes() + kernel_package[0].encode()
    ).hexdigest()[:16]
    disk = CACHE / f"small-worker-{cache_key}.qcow2"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "small-worker.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not disk.exists():
            with tempfile.TemporaryDirectory(dir=CACHE) as work:
                _build_disk(Path(work), kernel_package[0]).rename(disk)
    return disk


def _build_disk(work: Path, kernel_package: str) -> Path:
    """Build the qcow2 disk with GRUB, kernel and initrd in ``work``; return its path."""
    packages = work / "packages"
    tree = work / "tree"
    packages.mkdir()
    unpack(packages, kernel_package, "openssh-server")
    (kernel_image,) = (packages / "boot").glob("vmlinuz-*")
    version = kernel_image.name.removeprefix("vmlinuz-")
    run("/usr/sbin/depmod", "--basedir", str(packages), version)
    grub = tree / "boot/grub"
    efi = tree / "boot/b2ct-efi"
    grub.mkdir(parents=True)
    efi.mkdir()
    (efi / "empty").write_text("This machine starts with BIOS.\n")
    shutil.copy("/usr/lib/grub/i386-pc/boot.img", grub)
    run("grub-mkimage", "-O", "i386-pc", "-o", str(grub / "core.img"), "-p",
        "(,msdos2)/boot/grub", "biosdisk", "part_msdos", "ext2", "normal", "search",
        "search_label", "linux")  # fmt: skip
    (grub / "grub.cfg").write_text(_GRUB_CONFIG)
    shutil.copy(kernel_image, tree / "vmlinuz")
    initrd = _build_initrd(packages, packages / "lib/modules" / version)
    (tree / "initrd.img").write_bytes(gzip.compress(initrd, 1))
    write_disk(tree, work / "disk.raw")
    run("qemu-img", "convert", "-O", "qcow2", str(work / "disk.raw"), str(work / "disk.qcow2"))
    return work / "disk.qcow2"


def _build_initrd(packages: Path, modules: Path) -> bytes:
    """Return a cpio archive with busybox, sshd, their libraries and the kernel modules."""
    programs = {
        "bin/busybox": Path("/bin/busybox"),
        "usr/bin/ssh-keygen": Path("/usr/bin/ssh-keygen"),
        "usr/sbin/sshd": packages / "usr/sbin/sshd",
    }
    files = {name: path.read_bytes() for name, path in programs.items()}
    for name in ("usr/bin/ssh-keygen", "usr/sbin/sshd"):
        for library in re.findall(r"(/\S+) \(0x", run("ldd", str(programs[name]))):
            files[library[1:]] = Path(library).read_bytes()
    files["init"] = _INIT.encode()
    executable = set(files)
    files |= {"etc/ssh/sshd_config": _SSHD_CONFIG.encode(), "etc/passwd": _PASSWD.encode()}
    order = _module_load_order((modules / "modules.dep").read_text())
    files |= {f"modules/{Path(path).name}": (modules / path).read_bytes() for path in order}
    files["modules/order"] = "\n".join(Path(path).name for path in order).encode()
    return newc(files, programs=executable)


def _module_load_order(modules_dep: str) -> list[str]:
    """Return the paths of the required kernel modules, each after its dependencies."""
    paths_by_module = {}
    for line in modules_dep.splitlines():
        path, _, required = line.partition(":")
        paths_by_module[Path(path).stem.replace("-", "_")] = [*reversed(required.split()), path]
    # Some drivers are built into the kernel.
    paths = [path for driver in _DRIVERS for path in paths_by_module.get(driver, ())]
    return list(dict.fromkeys(paths))


def run(*argv: str) -> str:
    """Run a program that must succeed, and return its output."""
    return subprocess.run(argv, check=True, capture_output=True, text=True).stdout


if __name__ == "__main__":
    print(build())
