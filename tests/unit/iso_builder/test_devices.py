"""Test reading disks from /sys, /dev and /proc, and every reason to refuse writing to one."""

from __future__ import annotations

import pytest

from iso_builder.devices import list_devices
from iso_builder.errors import MediaError
from iso_builder.writer import choose_target, describe, refusals
from tests.support.media.fakehost import FakeHost

GIB = 1 << 30


@pytest.fixture
def workstation(tmp_path):
    """Return a fake workstation whose system disk holds /boot, and / on LVM."""
    fake_host = FakeHost(tmp_path / "machine")
    fake_host.disk(
        "sda", "8:0", usb="", vendor="ATA", model="Disk", serial="S1", removable=False,
        size=500 * 10**9, partitions=3,
    )  # fmt: skip
    fake_host.mount("8:1", "/dev/sda1", "/boot")
    fake_host.mapped("dm-0", "253:0", "sda/sda2")
    fake_host.mount("253:0", "/dev/mapper/vg-root", "/")
    return fake_host


def find_sdb(workstation):
    return next(device for device in list_devices(workstation.host) if device.name == "sdb")


def test_usb_key_is_described_by_vendor_model_serial_and_size(workstation):
    link = workstation.disk("sdb", "8:16", partitions=1)
    usb_key = find_sdb(workstation)
    assert (usb_key.vendor, usb_key.model, usb_key.serial) == ("SanDisk", "Ultra Fit", "4C530001")
    assert (usb_key.bus, usb_key.removable, usb_key.size, usb_key.number) == (
        "usb", True, 16 * 10**9, (8, 16),
    )  # fmt: skip
    assert usb_key.by_id == (link,)
    assert usb_key.partitions == ("sdb1",)
    assert (usb_key.mounts, usb_key.holders, usb_key.swaps) == ((), (), ())
    assert usb_key.phrase == "Ultra Fit 4C530001"
    assert describe(usb_key).startswith("SanDisk Ultra Fit, serial 4C530001, 16.0 GB, ")
    assert refusals(usb_key) == ()


def test_system_disk_is_detected_through_partition_and_lvm(workstation):
    (disk,) = list_devices(workstation.host)
    assert disk.system_mounts == ("/", "/boot")
    assert disk.holders == ("dm-0",)
    assert any("running system (/, /boot)" in reason for reason in refusals(disk))


def test_loop_ram_and_mapped_devices_are_not_listed(workstation):
    for name, device_number in (("loop0", "7:0"), ("zram0", "252:0"), ("md0", "9:0")):
        workstation.mapped(name, device_number)
    assert [device.name for device in list_devices(workstation.host)] == ["sda"]


def test_writable_usb_key_is_chosen_by_stable_name(workstation):
    link = workstation.disk("sdb", "8:16")
    assert choose_target(link, GIB, host=workstation.host).name == "sdb"


def assert_refused(workstation, link, reason, image_size=GIB, **options):
    """Assert that ``choose_target`` refuses the disk with this reason; return the error."""
    with pytest.raises(MediaError, match=reason) as caught:
        choose_target(link, image_size, host=workstation.host, **options)
    assert caught.value.hint
    return caught.value


@pytest.mark.parametrize(
    ("properties", "reason"),
    [
        ({"usb": ""}, r"not a USB device \(bus: scsi\)"),
        ({"removable": False}, "fixed disk"),
        ({"read_only": True}, "write-protected"),
        ({"size": GIB - 512}, "has 1073741312 bytes, the image has 1073741824"),
        ({"size": 0}, "it has no medium"),
        ({"size": 300 * 10**9}, "has 300 GB, more than 256 GB"),
        ({"model": "", "serial": ""}, "neither model nor serial"),
    ],
)
def test_disk_with_unsuitable_properties_is_refused(workstation, properties, reason):
    """For the disk without a model, the vendor and the USB product name are removed too."""
    if properties.get("model") == "":
        properties = properties | {"vendor": ""}
    link = workstation.disk("sdb", "8:16", **properties)
    if properties.get("model") == "":
        (workstation.root / "sys/devices/pci0000:00/0000:00:14.0/usb1/1-2/product").unlink()
    assert_refused(workstation, link, reason)


def test_the_size_limit_can_be_raised(workstation):
    link = workstation.disk("sdb", "8:16", size=300 * 10**9)
    assert choose_target(link, GIB, size_limit=512 * 10**9, host=workstation.host).name == "sdb"


def test_disk_with_mounted_partition_is_refused(workstation):
    link = workstation.disk("sdb", "8:16", partitions=1)
    workstation.mount("8:17", "/dev/sdb1", "/media/my\\040stick")
    assert_refused(workstation, link, "mounted at /media/my stick: unmount it first")


def test_disk_mounted_as_a_whole_is_refused(workstation):
    link = workstation.disk("sdb", "8:16")
    workstation.mount("8:16", "/dev/sdb", "/mnt")
    assert_refused(workstation, link, "mounted at /mnt")


def test_btrfs_mount_is_detected_despite_anonymous_device_number(workstation):
    link = workstation.disk("sdb", "8:16", partitions=1)
    workstation.mount("0:45", "/dev/sdb1", "/data")
    assert_refused(workstation, link, "mounted at /data")


def test_member_of_multi_device_btrfs_is_refused(workstation):
    link = workstation.disk("sdb", "8:16", partitions=1)
    (workstation.root / "sys/fs/btrfs/c0ffee/devices/sdb1").mkdir(parents=True)
    assert_refused(workstation, link, "part of btrfs c0ffee")


def test_disk_mounted_only_in_namespace_of_init_is_refused(workstation):
    link = workstation.disk("sdb", "8:16", partitions=1)
    init = workstation.root / "proc/1"
    init.mkdir()
    (init / "mountinfo").write_text("30 1 8:17 / /run/media rw - vfat /dev/sdb1 rw\n")
    assert_refused(workstation, link, "mounted at /run/media")


def test_usb_key_holding_the_running_system_is_refused(workstation):
    link = workstation.disk("sdb", "8:16", partitions=2)
    workstation.mount("8:18", "/dev/sdb2", "/usr")
    error = assert_refused(workstation, link, r"holds the running system \(/usr\)")
    assert "it is mounted" not in error.message


@pytest.mark.parametrize("source", ["/dev/sdb1", "/dev/dm-7"])
def test_disk_used_as_swap_is_refused(workstation, source):
    link = workstation.disk("sdb", "8:16", partitions=1)
    workstation.mapped("dm-7", "253:7", "sdb/sdb1")
    workstation.swap(source)
    assert_refused(workstation, link, "used as swap")


@pytest.mark.parametrize(("name", "backing_device"), [("dm-3", "sdb/sdb1"), ("md127", "sdb")])
def test_disk_used_by_device_mapper_or_raid_is_refused(workstation, name, backing_device):
    link = workstation.disk("sdb", "8:16", partitions=1)
    workstation.mapped(name, "253:3", backing_device)
    assert_refused(workstation, link, f"part of {name}")


def test_disk_mounted_through_raid_and_lvm_is_refused(workstation):
    link = workstation.disk("sdb", "8:16", partitions=1)
    workstation.mapped("md0", "9:0", "sdb/sdb1")
    workstation.mapped("dm-5", "253:5", "md0")
    workstation.mount("253:5", "/dev/mapper/vg-data", "/data")
    assert_refused(workstation, link, "mounted at /data")


def test_all_reasons_for_refusal_are_reported_together(workstation):
    link = workstation.disk("sdb", "8:16", partitions=1, usb="", removable=False, read_only=True)
    workstation.mount("8:17", "/dev/sdb1", "/mnt")
    error = assert_refused(workstation, link, "will not write")
    for reason in ("mounted at /mnt", "not a USB", "fixed disk", "write-protected"):
        assert reason in error.message


def test_kernel_name_is_refused_with_hint_to_stable_name(workstation):
    link = workstation.disk("sdb", "8:16")
    error = assert_refused(workstation, workstation.root / "dev/sdb", "not a stable name")
    assert str(link) in error.hint
    assert "serial 4C530001" in error.hint


def test_partition_is_refused_with_hint_to_whole_usb_key(workstation):
    link = workstation.disk("sdb", "8:16", partitions=1)
    error = assert_refused(workstation, link.with_name(link.name + "-part1"), "is a partition")
    assert error.hint == f"use {link}"


@pytest.mark.parametrize("name", ["usb-Nothing", "usb-Dangling"])
def test_missing_or_dangling_by_id_name_is_refused(workstation, name):
    (workstation.root / "dev/disk/by-id/usb-Dangling").symlink_to("../../sdz")
    assert_refused(
        workstation, workstation.root / "dev/disk/by-id" / name, "not a disk of this workstation"
    )


def test_usb_keys_with_same_serial_must_be_chosen_by_path(workstation):
    """udev gives both keys the same by-id name, which points to the key plugged in last."""
    link = workstation.disk("sdb", "8:16", usb="1-2")
    assert workstation.disk("sdc", "8:32", usb="1-3") == link
    error = assert_refused(
        workstation, link, "may be any of 2 USB keys that have the same serial number"
    )
    by_path = workstation.root / "dev/disk/by-path"
    for name, port in (("sdb", 2), ("sdc", 3)):
        path_link = by_path / f"pci-0000:00:14.0-usb-0:{port}:1.0-scsi-0:0:0:0"
        assert f"{path_link}: SanDisk Ultra Fit, serial 4C530001, 16.0 GB" in error.message
        assert choose_target(path_link, GIB, host=workstation.host).name == name
    assert "its port" in error.hint
    assert (
        "by-path"
        in assert_refused(workstation, workstation.root / "dev/sdb", "not a stable name").hint
    )


def test_slots_of_memory_reader_are_distinguished_by_lun(workstation):
    """The slots of an SD card reader share one serial number, but have different LUNs."""
    first = workstation.disk("sdb", "8:16")
    second = workstation.disk("sdc", "8:32", lun=1)
    assert choose_target(first, GIB, host=workstation.host).name == "sdb"
    assert choose_target(second, GIB, host=workstation.host).name == "sdc"


def test_a_path_outside_dev_is_refused(workstation, tmp_path):
    workstation.disk("sdb", "8:16")
    (tmp_path / "sdb").touch()
    assert_refused(workstation, tmp_path / "sdb", "not a disk of this workstation")


def test_real_devices_of_test_host_are_listed_sorted_and_unique():
    names = [device.name for device in list_devices()]
    assert names == sorted(set(names))
