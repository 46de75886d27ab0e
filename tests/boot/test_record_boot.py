"""The script of a kickstart records a server on a real key, in a real kernel.

The key is mounted when it begins, as Anaconda mounts it to run from it, and not mounted when a
second one begins, as in Debian's installer or beside a vendor's ISO.
"""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from b2ct.discover import read_records
from iso_builder.oemdrv import build_oemdrv
from tests.boot.qemu import Drive, Machine, MachineSpec, Network
from tests.support.doubles.fake_server import script
from tests.support.installers.cases import rendered
from tests.support.media.initrd import cpio_newc, kernel_image, probe_initrd

pytestmark = pytest.mark.boot

MAC = "52:54:00:b2:c7:55"
_INIT = """\
#!/bin/sh
PATH=/bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
exec </dev/console >/dev/console 2>&1
dmesg -n 1
while read -r module; do insmod "/modules/$module"; done </modules/order
until key=$(blkid -t LABEL=OEMDRV -o device); do sleep 1; done
mkdir -p /dev/disk/by-label /run/install/repo /tmp
ln -s "$key" /dev/disk/by-label/OEMDRV
mount -r "$key" /run/install/repo
exec 8</run/install/repo/ks.cfg
sh /pre
grep repo /proc/mounts
exec 8<&-
umount /run/install/repo
sh /pre
echo "B2CT-END $(grep -c vfat /proc/mounts)"
poweroff -f
"""


def test_a_server_is_recorded_on_a_real_key(tmp_path: Path) -> None:
    key = tmp_path / "key.img"
    build_oemdrv(key, {"/ks.cfg": b"#"}, kind="stick")
    pre = script(rendered("almalinux-9", None), "%pre")
    assert pre.endswith("\nmain\n")
    pre = pre.removesuffix("main\n") + "python=false\nread_server_identity\nrecord_server\n"
    initrd = tmp_path / "initrd"
    files = {"record-init": _INIT.encode(), "pre": pre.encode()}
    begin = probe_initrd().read_bytes()
    initrd.write_bytes(begin + bytes(-len(begin) % 4) + cpio_newc(files))
    spec = MachineSpec(
        "record",
        drives=(
            Drive(key, "usb", keep_writes=True),
            Drive(tmp_path / "disk", "virtio", serial="D1"),
        ),
        networks=(Network(mac=MAC),),
        kernel=kernel_image(),
        initrd=initrd,
        # On a busy host the emulated timer can look broken to the kernel, which then gives up.
        append="rdinit=/record-init console=ttyS0 panic=-1 no_timer_check",
    )
    (tmp_path / "disk").write_bytes(bytes(1 << 20))
    with Machine(spec, tmp_path) as machine:
        machine.wait_for(r"^B2CT-END 0", limit_s=300)
        machine.wait_exit(limit_s=300)
        console = machine.console
    assert console.count("b2ct: recorded as 1 on the USB key") == 2, console
    assert " /run/install/repo vfat ro," in console, "it can be pulled"
    (record,) = read_records(key)
    assert list(record.macs.values()) == [MAC]
    assert [(disk.name, disk.serial) for disk in record.disks] == [("vda", "D1")]
    checked = subprocess.run(
        ["fsck.vfat", "-n", "-v", _partition(key)], check=False, capture_output=True, text=True
    )
    assert checked.returncode == 0, checked.stdout


def _partition(key: Path) -> Path:
    """Copy the file system out of a key, behind its first MiB."""
    volume = key.with_name("volume")
    volume.write_bytes(key.read_bytes()[1 << 20 :])
    return volume
