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

#: Drivers of the disks and cards that OpenNebula gives a machine; others come with them.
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
_SSHD = "PermitRootLogin prohibit-password\nUsePAM no\nStrictModes no\nUseDNS no\n"
_PEOPLE = "root:x:0:0::/root:/bin/sh\nsshd:x:100:65534::/var/empty:/bin/false\n"
_GRUB = f"""\
search --no-floppy --label {LABEL} --set=root
linux /vmlinuz console=ttyS0 mitigations=off quiet
initrd /initrd.img
boot
"""


def build() -> Path:
    """Return the disk, as qcow2; make it if there is none."""
    found = re.search(r"linux-image-\d\S+", run("apt-cache", "depends", "linux-image-cloud-amd64"))
    assert found is not None, "run apt-get update"
    key = hashlib.sha256(Path(__file__).read_bytes() + found[0].encode()).hexdigest()[:16]
    disk = CACHE / f"small-worker-{key}.qcow2"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "small-worker.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not disk.exists():
            with tempfile.TemporaryDirectory(dir=CACHE) as work:
                _make(Path(work), found[0]).rename(disk)
    return disk


def _make(work: Path, kernel: str) -> Path:
    packages = work / "packages"
    tree = work / "tree"
    packages.mkdir()
    unpack(packages, kernel, "openssh-server")
    (image,) = (packages / "boot").glob("vmlinuz-*")
    version = image.name.removeprefix("vmlinuz-")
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
    (grub / "grub.cfg").write_text(_GRUB)
    shutil.copy(image, tree / "vmlinuz")
    initrd = _initrd(packages, packages / "lib/modules" / version)
    (tree / "initrd.img").write_bytes(gzip.compress(initrd, 1))
    write_disk(tree, work / "disk.raw")
    run("qemu-img", "convert", "-O", "qcow2", str(work / "disk.raw"), str(work / "disk.qcow2"))
    return work / "disk.qcow2"


def _initrd(packages: Path, modules: Path) -> bytes:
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
    files |= {"etc/ssh/sshd_config": _SSHD.encode(), "etc/passwd": _PEOPLE.encode()}
    order = _order((modules / "modules.dep").read_text())
    files |= {f"modules/{Path(path).name}": (modules / path).read_bytes() for path in order}
    files["modules/order"] = "\n".join(Path(path).name for path in order).encode()
    return newc(files, programs=executable)


def _order(dependencies: str) -> list[str]:
    """Return the paths of the drivers and of what they need, which comes first."""
    needs = {}
    for line in dependencies.splitlines():
        path, _, others = line.partition(":")
        needs[Path(path).stem.replace("-", "_")] = [*reversed(others.split()), path]
    # Some drivers are built into the kernel.
    found = [path for driver in _DRIVERS for path in needs.get(driver, ())]
    return list(dict.fromkeys(found))


def run(*argv: str) -> str:
    """Run a program that must succeed, and return its output."""
    return subprocess.run(argv, check=True, capture_output=True, text=True).stdout


if __name__ == "__main__":
    print(build())
