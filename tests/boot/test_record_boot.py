"""The kickstart's pre script records a server on a real USB key, under a real kernel.

The script runs twice: first with the USB key mounted, as when Anaconda runs from it, and then
unmounted, as in the Debian installer or next to a distribution's ISO.
"""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from b2ct.discover import read_records
from iso_builder.oemdrv import build_oemdrv
from tests.boot.qemu import Drive, Network, QemuVm, VmSpec
from tests.support.doubles.fake_server import script
from tests.support.installers.cases import rendered_kickstart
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


def test_pre_script_records_server_on_mounted_and_unmounted_usb_key(tmp_path: Path) -> None:
    """The kickstart's %pre saves the server's MACs and disks on the USB key it booted with.

    The VM's init runs it twice: with the USB key mounted, as under Anaconda, and unmounted, as in
    the Debian installer. Both runs write the same record. The mount ends up read-only again, and
    the FAT is clean.
    """
    usb_key = tmp_path / "key.img"
    build_oemdrv(usb_key, {"/ks.cfg": b"#"}, kind="stick")
    pre_script = script(rendered_kickstart("almalinux-9", None), "%pre")
    assert pre_script.endswith("\nmain\n")
    pre_script = (
        pre_script.removesuffix("main\n") + "python=false\nread_server_identity\nrecord_server\n"
    )
    initrd = tmp_path / "initrd"
    files = {"record-init": _INIT.encode(), "pre": pre_script.encode()}
    base_initrd = probe_initrd().read_bytes()
    initrd.write_bytes(base_initrd + bytes(-len(base_initrd) % 4) + cpio_newc(files))
    spec = VmSpec(
        "record",
        drives=(
            Drive(usb_key, "usb", keep_writes=True),
            Drive(tmp_path / "disk", "virtio", serial="D1"),
        ),
        networks=(Network(mac=MAC),),
        kernel=kernel_image(),
        initrd=initrd,
        # Without no_timer_check, the kernel can take the emulated timer on a busy host for broken,
        # and give up.
        append="rdinit=/record-init console=ttyS0 panic=-1 no_timer_check",
    )
    (tmp_path / "disk").write_bytes(bytes(1 << 20))
    with QemuVm(spec, tmp_path) as vm:
        vm.wait_for(r"^B2CT-END 0", limit_s=300)
        vm.wait_exit(limit_s=300)
        console = vm.console
    assert console.count("b2ct: recorded as 1 on the USB key") == 2, console
    assert " /run/install/repo vfat ro," in console, "it can be pulled"
    (record,) = read_records(usb_key)
    assert list(record.macs.values()) == [MAC]
    assert [(disk.name, disk.serial) for disk in record.disks] == [("vda", "D1")]
    fsck_result = subprocess.run(
        ["fsck.vfat", "-n", "-v", _extract_partition(usb_key)],
        check=False,
        capture_output=True,
        text=True,
    )
    assert fsck_result.returncode == 0, fsck_result.stdout


def _extract_partition(usb_key: Path) -> Path:
    """Copy the file system, which starts after the first MiB, out of a USB key image."""
    volume = usb_key.with_name("volume")
    volume.write_bytes(usb_key.read_bytes()[1 << 20 :])
    return volume
