"""Test reinstalling from a system image while volumes keep their data, with the real LVM.

A loop device holds the volume group. The kernel does not need the device mapper: a file stands in
for each logical volume for as long as LVM lists it.
"""

from __future__ import annotations

import signal
import subprocess
from pathlib import Path

import pytest

from tests.support.installers.kept_volumes import (
    VOLUMES,
    assert_install_refused,
    preseed_keeping_images,
    pytestmark,
    server,
)

__all__ = ["pytestmark", "server"]  # for pytest


MIB = 1 << 20


def test_kept_volume_survives_power_cut_before_each_disk_change(server):
    """Each restart continues without asking, and the marker file on the kept volume stays.

    The file ``left`` counts the disk changes until the next power cut; each round allows one more.
    ``lvm_state`` returns the volume group's tags, and each volume's size in MiB first.
    """
    server.insert(preseed_keeping_images())
    server.create_volume_group("b2ct-kickstart-old", root=600, swap=64, images=128)
    installer = server.insert(preseed_keeping_images())
    cuts = 0
    while True:
        server.fake_server.write("left", f"{cuts}\n")
        installer.start("image")
        status = server.fake_server.finish()
        assert server.read_marker_file() == "the data of a year", f"lost after {cuts} changes"
        if status == 0:
            break
        assert status == -signal.SIGKILL, server.fake_server.log()
        cuts += 1
    assert cuts > 12
    calls = server.fake_server.calls()
    assert "sfdisk --quiet" not in calls, "the partition table was written"
    tags, volumes = server.lvm_state()
    kickstart_tag = f"b2ct-kickstart-{installer.rendered.sha256[:16]}"
    assert tags == {"b2ct-site-example", "b2ct-keep-images", kickstart_tag}
    assert volumes["images"] == (256, ""), "it has the size of site.yml"
    assert volumes["root"] == (512, "") and volumes["scratch"][0] > 2000
    fstab = (server.root / "target/etc/fstab").read_text()
    assert "/dev/mapper/b2ct-images /var/lib/one ext4 defaults 0 2\n" in fstab
    assert "target/var/lib/one" not in calls, "the image was copied over the kept volume"


def test_volume_created_on_blank_disk_is_kept_on_reinstall(server):
    """On a blank disk, the volume to keep is created like any other; from then on it stays.

    The first installation loses power after 12 disk changes (the file ``left``), and is repeated.
    Later the same USB key reinstalls the node.
    """
    installer = server.insert(preseed_keeping_images())
    server.fake_server.write("left", "12\n")
    installer.start("image")
    assert server.fake_server.finish() == -signal.SIGKILL
    (server.root / "left").unlink()
    installer.run_step("image")
    assert "target/var/lib/one" in server.fake_server.calls(), (
        "it has no data: the image's are copied"
    )
    tags, _ = server.lvm_state()
    assert "b2ct-keep-images" in tags and "b2ct-unfinished" not in tags
    server.write_marker_file()
    server.fake_server.cmdline("b2ct.reinstall=1")
    installer.run_step("image")
    assert server.read_marker_file() == "the data of a year"


OLD_VOLUMES_MIB = {"root": 512, "swap": 64, "images": 256}


@pytest.mark.parametrize(
    ("old_volumes", "tags", "site_changes", "expected"),
    [
        (
            OLD_VOLUMES_MIB,
            (),
            {"erase": "blank"},
            ("does not allow erasing it", "No value erases volumes with keep: true: images"),
        ),
        (
            OLD_VOLUMES_MIB | {"images": 300},
            (),
            {},
            ("has 300 MiB, but site.yml says 256", "size: 300MiB"),
        ),
        (
            OLD_VOLUMES_MIB | {"archive": 64},
            (),
            {},
            ("Volume archive may have data", "lvremove b2ct/archive"),
        ),
        (
            OLD_VOLUMES_MIB | {"scratch": 64},
            ("b2ct-keep-scratch",),
            {"erase": "anything"},
            ("Volume scratch has data to keep", "--deltag b2ct-keep-scratch"),
        ),
        (
            OLD_VOLUMES_MIB,
            (),
            {"volumes": {"root": {"size": "5GiB", "mount": "/"}}},
            ("The volumes need 6464 MiB", "images keep their size"),
        ),
        (
            OLD_VOLUMES_MIB,
            (),
            {"volumes": {"images": VOLUMES["images"] | {"filesystem": "xfs"}}},
            ("Volume images has ext4, but site.yml says xfs",),
        ),
    ],
)
def test_layout_that_endangers_kept_data_is_refused_before_any_change(
    server, old_volumes, tags, site_changes, expected
):
    """``old_volumes`` (sizes in MiB) and ``tags`` describe the volume group on the disk.

    The installer for the site with ``site_changes`` must show the ``expected`` messages. The marker
    file is on the kept volume.
    """
    server.insert(preseed_keeping_images())
    server.create_volume_group(*tags, **old_volumes)
    assert_install_refused(server, preseed_keeping_images(**site_changes), *expected)
    assert server.read_marker_file() == "the data of a year"


def test_kept_volume_with_damaged_file_system_is_refused(server):
    server.insert(preseed_keeping_images())
    server.create_volume_group(**OLD_VOLUMES_MIB)
    with server.volume("images").open("r+b") as volume:
        volume.seek(1024 + 24)
        volume.write(b"\xff" * 4)  # the block size field of the ext4 superblock
    assert_install_refused(server, preseed_keeping_images(), "images")


def test_volume_group_spanning_two_disks_is_refused(server):
    server.insert(preseed_keeping_images())
    server.create_volume_group(**OLD_VOLUMES_MIB)
    server.lvm("vgextend", "b2ct", server.other)
    assert_install_refused(server, preseed_keeping_images("anything"), "lies on 2 disks")


def test_bios_partitioned_disk_is_refused_when_booted_with_uefi(server):
    server.insert(preseed_keeping_images())
    server.create_volume_group(**OLD_VOLUMES_MIB)
    (server.root / "sys/firmware/efi").mkdir(parents=True)
    assert_install_refused(
        server,
        preseed_keeping_images(),
        "The partitions of the disk do not fit",
        "starts with UEFI",
    )


@pytest.mark.parametrize(
    ("offset", "content", "expected"),
    [(4096, bytes(MIB - 4096), "damaged"), (0, b"LUKS\xba\xbe\0\1".ljust(MIB, b"\0"), "encrypted")],
)
def test_damaged_or_encrypted_physical_volume_is_not_erased(server, offset, content, expected):
    """This holds even with ``erase: anything`` in site.yml."""
    server.insert(preseed_keeping_images())
    server.create_volume_group(**OLD_VOLUMES_MIB)
    with Path(server.device).open("r+b") as device:
        device.seek(offset)
        device.write(content)
    installer = server.insert(preseed_keeping_images("anything"))
    server.fake_server.write("left", "0\n")
    console = server.fake_server.console("tty1")
    server.fake_server.cmdline("console=tty0")
    installer.start("image")
    console.expect.expect_exact("No disk has been changed")
    console.expect.expect_exact(f"is {expected}")
    console.expect.send("\n")
    assert server.fake_server.finish() == 1
    assert server.read_marker_file() == "the data of a year"


def test_confirmed_erase_on_unknown_server_still_keeps_volume(server):
    """The mainboard was replaced, so the server is unknown and the admin confirms the erase."""
    server.insert(preseed_keeping_images())
    server.create_volume_group(**OLD_VOLUMES_MIB)
    installer = server.insert(preseed_keeping_images("blank", install__ask=["disk"]))
    server.fake_server.write("sys/class/net/eno1/address", "52:54:00:00:00:99\n")
    console = server.fake_server.console("tty1")
    server.fake_server.cmdline("console=tty0")
    installer.start("image")
    console.expect.expect(r"Number \[\d\]: ")
    console.expect.send("\n")
    console.expect.expect_exact("Type yes to ERASE")
    console.expect.send("yes\n")
    assert server.fake_server.finish() == 0, server.fake_server.log()
    assert server.read_marker_file() == "the data of a year"


@pytest.mark.parametrize("erase", ["blank", "anything"])
@pytest.mark.parametrize("content", ["another group", "a file system"])
def test_install_stops_if_kept_data_could_be_outside_b2ct_volume_group(server, content, erase):
    """site.yml keeps a volume, but the disk has other content, which might be that data.

    With 0 in the file ``left``, any change to a disk would kill the installer.
    """
    installer = server.insert(preseed_keeping_images(erase))
    subprocess.run([server.root / "bin/sfdisk"], input="name=linux\n", text=True, check=True)
    if content == "another group":
        server.lvm("vgcreate", "vg0", server.device)
    else:
        subprocess.run(["mkfs.ext4", "-q", server.device], check=True)
    server.fake_server.write("left", "0\n")
    (server.root / "calls").unlink(missing_ok=True)
    console = server.fake_server.console("tty1")
    server.fake_server.cmdline("console=tty0 b2ct.node=node1")
    installer.start("image")
    console.expect.expect_exact("b2ct can keep volumes only in its volume group b2ct")
    console.expect.send("\n")
    assert server.fake_server.finish() == 1
    assert "sfdisk --quiet" not in server.fake_server.calls()
    assert "No value erases" not in server.fake_server.log()
