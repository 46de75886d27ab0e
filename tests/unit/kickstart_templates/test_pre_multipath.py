"""A disk on several paths: one disk, taken only by its own name, and named as Anaconda does."""

from __future__ import annotations

import re

import pytest

from tests.support.doubles.fake_server import real_pv, script
from tests.support.installers.dialog import Talk
from tests.support.installers.known_servers import control1, stopped, with_disk
from tests.support.installers.shared_disks import LUN

pytestmark = pytest.mark.integration

BY_ID = {"by_id": "wwn-0x5000c500a1b2c3d0"}
#: Everything by which a kickstart names a disk.
NAMED = re.compile(r"--(?:only-use|drives|ondisk|boot-drive)=(\S+)")


@pytest.fixture
def console(machine):
    control1(machine)
    machine.cmdline("console=ttyS0,115200n8")
    return machine.console("ttyS0")


@pytest.mark.parametrize("shell", ["bash", "dash", "busybox"])
@pytest.mark.parametrize("selector", [BY_ID, {"serial": "Z1"}])
def test_anaconda_plans_on_the_joined_device(machine, console, raw, selector, shell):
    machine.multipath_disk("sda", "sdb", serial="Z1")
    machine.disk("sdc", 447)
    machine.start(script(with_disk(raw, selector), "%pre"), shell)
    assert machine.finish() == 0, machine.log()
    assert set(NAMED.findall(machine.written("storage.ks"))) == {"mpatha"}
    assert "installing on mpatha (MODEL X, serial Z1" in machine.log()


@pytest.mark.parametrize("release", ["almalinux-8", "almalinux-9", "almalinux-10"])
@pytest.mark.parametrize("joined_by", ["the kernel", "multipathd"])
def test_an_nvme_disk_on_two_controllers(machine, console, raw, release, joined_by):
    """The kernel of EL 8 leaves it to multipathd, later ones only with nvme_core.multipath=N."""
    raw["install"]["release"] = release
    machine.installer = f"el{release.partition('-')[2]}"
    if joined_by == "the kernel":
        machine.dual_controller_nvme()
    else:
        machine.multipath_disk("nvme0n1", "nvme1n1")
    machine.disk("nvme2n1", 447)
    machine.start(script(with_disk(raw, {"by_id": "nvme-eui.5000c500a1b2c3d0"}), "%pre"))
    assert machine.finish() == 0, machine.log()
    name = {"the kernel": "nvme0n1", "multipathd": "mpatha"}[joined_by]
    assert set(NAMED.findall(machine.written("storage.ks"))) == {name}


def test_a_rule_takes_the_nvme_disk_with_one_controller(machine, console, raw):
    machine.dual_controller_nvme()
    machine.multipath_disk("nvme1n1", "nvme2n1", number=1)
    machine.disk("nvme3n1", 447)
    rule = {"rule": {"type": "nvme", "min_size": "400GB"}}
    machine.start(script(with_disk(raw, rule), "%pre"))
    assert machine.finish() == 0, machine.log()
    assert set(NAMED.findall(machine.written("storage.ks"))) == {"nvme3n1"}


def test_a_rule_does_not_mean_it(machine, console, site_ks):
    machine.multipath_disk("sda", "sdb", serial="Z1")
    machine.start(script(site_ks, "%pre"))
    stopped(machine, console, "The install disk of control1 was not found: type ssd",
            "only if by_id or serial names it: it is seen on several paths, sda sdb")  # fmt: skip
    assert "sdb: " not in machine.log(), "two paths are one disk"


def test_what_is_on_it_is_found(machine, console, raw):
    machine.multipath_disk("sda", "sdb", volumes=[real_pv()], content=b"a partition table")
    machine.start(script(with_disk(raw, {**BY_ID, "erase": "b2ct"}), "%pre"))
    assert machine.finish() == 0, machine.log()
    assert "an installation of site example: dm-11 LVM volume group b2ct" in machine.log()


@pytest.mark.parametrize(("small", "outcome"), [(1, "installing on"), (2, "is not blank")])
def test_only_a_partition_before_the_group_is_for_booting(machine, console, raw, small, outcome):
    volumes = [b"" if number == small else real_pv() for number in (1, 2)]
    machine.multipath_disk("sda", "sdb", volumes=volumes, content=b"a partition table")
    machine.write(f"sys/block/dm-1{small}/size", "2048\n")
    machine.start(script(with_disk(raw, {**BY_ID, "erase": "b2ct"}), "%pre"))
    console.expect.expect_exact(["installing on", "is not blank"])
    assert console.expect.after == outcome


def test_it_is_not_erased_without_consent(machine, console, raw):
    machine.multipath_disk("sda", "sdb", volumes=[b"data"], content=b"a partition table")
    machine.start(script(with_disk(raw, {**BY_ID, "erase": "b2ct"}), "%pre"))
    stopped(machine, console, "Disk sda of control1 is not blank", "dm-11 unknown content")


def test_another_disk_on_two_paths_has_the_group(machine, console, site_ks):
    machine.disk("sda", 447)
    machine.multipath_disk("sdb", "sdc", volumes=[real_pv()], content=b"a partition table")
    machine.start(script(site_ks, "%pre"))
    stopped(machine, console, "Another disk, sdb, holds a volume group b2ct already, on dm-11.")


def test_a_partition_is_no_disk(machine, console, raw):
    machine.multipath_disk("sda", "sdb", volumes=[b""])
    machine.link("by-id", "wwn-part1", "dm-11")
    machine.start(script(with_disk(raw, {"by_id": "wwn-part1"}), "%pre"))
    stopped(
        machine, console, "The install disk of control1 was not found: /dev/disk/by-id/wwn-part1."
    )


def test_a_lun_of_the_site_is_refused(machine, console, raw):
    raw["san"]["luns"]["disk1"]["wwid"] = "35000c500a1b2c3d0"
    machine.multipath_disk("sda", "sdb")
    machine.start(script(with_disk(raw, {**BY_ID, "erase": "anything"}), "%pre"))
    stopped(machine, console, "is sda: other servers use it, site.yml lists it in san.luns.disk1.")


@pytest.mark.parametrize("installer", ["el6", "el9"])
def test_paths_that_nobody_has_joined(machine, console, raw, installer):
    """The Anaconda of EL 6 joins them itself, after %pre; later ones expect it to be done."""
    same = {"attributes": {"device/wwid": f"naa.{LUN[:-1]}f"}, "serial": "Z1"}
    machine.disk("sda", 447, **same)
    machine.disk("sdb", 447, **same)
    machine.installer = installer
    machine.start(script(with_disk(raw, {"serial": "Z1"}), "%pre"))
    if installer == "el6":
        assert machine.finish() == 0, machine.log()
        assert set(NAMED.findall(machine.written("storage.ks"))) == {"sda"}
    else:
        stopped(
            machine, console, "Disk sda is seen on several paths, sda sdb, and multipath has not"
        )


def test_the_dialog_offers_it_once(machine, raw, site_ks):
    machine.nic("eno1", "52:54:00:aa:bb:cc")
    machine.key()
    machine.multipath_disk("sda", "sdb", serial="Z1")
    machine.disk("sdc", 447)
    machine.cmdline("console=ttyS0")
    talk = Talk(machine.console("ttyS0"))
    machine.start(script(site_ks, "%pre"))
    talk.role()
    talk.name()
    talk("Number [1]: ")
    talk("Number [1]: ")
    talk.hears("1) sda: MODEL X, serial Z1", "[OTHER SERVERS MAY USE IT: it is seen on several")
    talk.hears("2) sdc: ")
    talk("Number [2]: ", "1")
    talk("anything else to begin again: ", "yes")
    assert machine.finish() == 0, machine.log()
    assert set(NAMED.findall(machine.written("storage.ks"))) == {"mpatha"}
