"""Test %pre with multipath disks.

All paths count as one disk, which only ``by_id`` or ``serial`` selects, and which the kickstart
calls by Anaconda's name for it.
"""

from __future__ import annotations

import re

import pytest

from tests.support.doubles.fake_server import real_pv, script
from tests.support.installers.dialog import InstallerDialog
from tests.support.installers.known_servers import (
    assert_script_stops,
    kickstart_with_disk,
    set_up_control1,
)
from tests.support.installers.shared_disks import LUN_WWID

pytestmark = pytest.mark.integration

BY_ID = {"by_id": "wwn-0x5000c500a1b2c3d0"}
#: Matches every kickstart option that names a disk.
DISK_OPTION_RE = re.compile(r"--(?:only-use|drives|ondisk|boot-drive)=(\S+)")


@pytest.fixture
def console(fake_server):
    set_up_control1(fake_server)
    fake_server.cmdline("console=ttyS0,115200n8")
    return fake_server.console("ttyS0")


@pytest.mark.parametrize("shell", ["bash", "dash", "busybox"])
@pytest.mark.parametrize("selector", [BY_ID, {"serial": "Z1"}])
def test_kickstart_uses_multipath_device_instead_of_a_path(
    fake_server, console, site_data, selector, shell
):
    fake_server.multipath_disk("sda", "sdb", serial="Z1")
    fake_server.disk("sdc", 447)
    fake_server.start(script(kickstart_with_disk(site_data, selector), "%pre"), shell)
    assert fake_server.finish() == 0, fake_server.log()
    assert set(DISK_OPTION_RE.findall(fake_server.written("storage.ks"))) == {"mpatha"}
    assert "installing on mpatha (MODEL X, serial Z1" in fake_server.log()


@pytest.mark.parametrize("release", ["almalinux-8", "almalinux-9", "almalinux-10"])
@pytest.mark.parametrize("joined_by", ["the kernel", "multipathd"])
def test_dual_controller_nvme_uses_native_or_dm_multipath_name(
    fake_server, console, site_data, release, joined_by
):
    """EL 8 leaves NVMe to multipathd; later kernels do so only with nvme_core.multipath=N."""
    site_data["install"]["release"] = release
    fake_server.installer = f"el{release.partition('-')[2]}"
    if joined_by == "the kernel":
        fake_server.dual_controller_nvme()
    else:
        fake_server.multipath_disk("nvme0n1", "nvme1n1")
    fake_server.disk("nvme2n1", 447)
    fake_server.start(
        script(kickstart_with_disk(site_data, {"by_id": "nvme-eui.5000c500a1b2c3d0"}), "%pre")
    )
    assert fake_server.finish() == 0, fake_server.log()
    name = {"the kernel": "nvme0n1", "multipathd": "mpatha"}[joined_by]
    assert set(DISK_OPTION_RE.findall(fake_server.written("storage.ks"))) == {name}


def test_rule_selects_only_the_nvme_disk_with_one_controller(fake_server, console, site_data):
    """The other two disks are seen on several paths, so other servers may use them."""
    fake_server.dual_controller_nvme()
    fake_server.multipath_disk("nvme1n1", "nvme2n1", number=1)
    fake_server.disk("nvme3n1", 447)
    rule = {"rule": {"type": "nvme", "min_size": "400GB"}}
    fake_server.start(script(kickstart_with_disk(site_data, rule), "%pre"))
    assert fake_server.finish() == 0, fake_server.log()
    assert set(DISK_OPTION_RE.findall(fake_server.written("storage.ks"))) == {"nvme3n1"}


def test_rule_does_not_select_multipath_disk(fake_server, console, site_ks):
    fake_server.multipath_disk("sda", "sdb", serial="Z1")
    fake_server.start(script(site_ks, "%pre"))
    assert_script_stops(
        fake_server,
        console,
        "The install disk of control1 was not found: type ssd",
        "only if by_id or serial names it: it is seen on several paths, sda sdb",
    )
    assert "sdb: " not in fake_server.log(), "two paths are one disk"


def test_own_installation_is_recognized_on_multipath_disk(fake_server, console, site_data):
    fake_server.multipath_disk("sda", "sdb", volumes=[real_pv()], content=b"a partition table")
    fake_server.start(script(kickstart_with_disk(site_data, {**BY_ID, "erase": "b2ct"}), "%pre"))
    assert fake_server.finish() == 0, fake_server.log()
    assert "an installation of site example: dm-11 LVM volume group b2ct" in fake_server.log()


@pytest.mark.parametrize(
    ("small_partition", "outcome"), [(1, "installing on"), (2, "is not blank")]
)
def test_small_partition_counts_as_boot_only_before_lvm(
    fake_server, console, site_data, small_partition, outcome
):
    """Before the LVM partition, a 1 MiB partition is for booting; after it, it may be data.

    dm-11 and dm-12 are partitions 1 and 2 of the multipath disk.
    """
    volumes = [b"" if partition == small_partition else real_pv() for partition in (1, 2)]
    fake_server.multipath_disk("sda", "sdb", volumes=volumes, content=b"a partition table")
    fake_server.write(f"sys/block/dm-1{small_partition}/size", "2048\n")
    fake_server.start(script(kickstart_with_disk(site_data, {**BY_ID, "erase": "b2ct"}), "%pre"))
    console.expect.expect_exact(["installing on", "is not blank"])
    assert console.expect.after == outcome


def test_erase_b2ct_refuses_multipath_disk_with_foreign_data(fake_server, console, site_data):
    fake_server.multipath_disk("sda", "sdb", volumes=[b"data"], content=b"a partition table")
    fake_server.start(script(kickstart_with_disk(site_data, {**BY_ID, "erase": "b2ct"}), "%pre"))
    assert_script_stops(
        fake_server, console, "Disk sda of control1 is not blank", "dm-11 unknown content"
    )


def test_b2ct_group_on_other_multipath_disk_blocks_installation(fake_server, console, site_ks):
    fake_server.disk("sda", 447)
    fake_server.multipath_disk("sdb", "sdc", volumes=[real_pv()], content=b"a partition table")
    fake_server.start(script(site_ks, "%pre"))
    assert_script_stops(
        fake_server, console, "Another disk, sdb, holds a volume group b2ct already, on dm-11."
    )


def test_selector_naming_a_multipath_partition_finds_no_disk(fake_server, console, site_data):
    fake_server.multipath_disk("sda", "sdb", volumes=[b""])
    fake_server.link("by-id", "wwn-part1", "dm-11")
    fake_server.start(script(kickstart_with_disk(site_data, {"by_id": "wwn-part1"}), "%pre"))
    assert_script_stops(
        fake_server,
        console,
        "The install disk of control1 was not found: /dev/disk/by-id/wwn-part1.",
    )


def test_san_lun_listed_in_site_yml_is_refused(fake_server, console, site_data):
    site_data["san"]["luns"]["disk1"]["wwid"] = "35000c500a1b2c3d0"
    fake_server.multipath_disk("sda", "sdb")
    fake_server.start(
        script(kickstart_with_disk(site_data, {**BY_ID, "erase": "anything"}), "%pre")
    )
    assert_script_stops(
        fake_server, console, "is sda: other servers use it, site.yml lists it in san.luns.disk1."
    )


@pytest.mark.parametrize("installer", ["el6", "el9"])
def test_paths_without_multipath_device_are_accepted_only_on_el6(
    fake_server, console, site_data, installer
):
    """EL 6's Anaconda sets up multipath itself after %pre; later ones expect it to be set up."""
    same_identity = {"attributes": {"device/wwid": f"naa.{LUN_WWID[:-1]}f"}, "serial": "Z1"}
    fake_server.disk("sda", 447, **same_identity)
    fake_server.disk("sdb", 447, **same_identity)
    fake_server.installer = installer
    fake_server.start(script(kickstart_with_disk(site_data, {"serial": "Z1"}), "%pre"))
    if installer == "el6":
        assert fake_server.finish() == 0, fake_server.log()
        assert set(DISK_OPTION_RE.findall(fake_server.written("storage.ks"))) == {"sda"}
    else:
        assert_script_stops(
            fake_server,
            console,
            "Disk sda is seen on several paths, sda sdb, and multipath has not",
        )


def test_dialog_lists_multipath_disk_once(fake_server, site_data, site_ks):
    """The local disk sdc is the default; choosing the multipath disk needs an explicit yes."""
    fake_server.nic("eno1", "52:54:00:aa:bb:cc")
    fake_server.key()
    fake_server.multipath_disk("sda", "sdb", serial="Z1")
    fake_server.disk("sdc", 447)
    fake_server.cmdline("console=ttyS0")
    dialog = InstallerDialog(fake_server.console("ttyS0"))
    fake_server.start(script(site_ks, "%pre"))
    dialog.role()
    dialog.name()
    dialog("Number [1]: ")
    dialog("Number [1]: ")
    dialog.expect_output(
        "1) sda: MODEL X, serial Z1", "[OTHER SERVERS MAY USE IT: it is seen on several"
    )
    dialog.expect_output("2) sdc: ")
    dialog("Number [2]: ", "1")
    dialog("anything else to begin again: ", "yes")
    assert fake_server.finish() == 0, fake_server.log()
    assert set(DISK_OPTION_RE.findall(fake_server.written("storage.ks"))) == {"mpatha"}
