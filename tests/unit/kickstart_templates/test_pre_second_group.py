"""Last year's disk is still in the server: found before anything is erased."""

from __future__ import annotations

import os
import re
import subprocess

import pytest

from b2ct.data import data_folder
from tests.support.doubles.fake_server import real_pv, script
from tests.support.installers.arrays import physical_volume, raid_members
from tests.support.installers.dialog import InstallerDialog
from tests.support.installers.known_servers import assert_script_stops
from tests.support.installers.shared_disks import (
    DEBIAN,
    EL,
    EVERY_FAMILY,
    EVERY_SHELL,
    DiskSelection,
)

pytestmark = pytest.mark.integration

#: What reads the metadata of LVM, by the family of the installer.
READERS = {EL: "pre/anaconda.sh", DEBIAN: "debian/installer.sh"}


@pytest.fixture
def begin(fake_server, site_data):
    return DiskSelection(fake_server, site_data)


@pytest.fixture
def console(fake_server):
    fake_server.dmi("HPE", "DL380", "CZ3001AAAA")
    fake_server.nic("eno1", "52:54:00:20:00:11")
    fake_server.nic("eno2", "52:54:00:20:00:12")
    fake_server.key()
    fake_server.cmdline("console=ttyS0,115200n8")
    return fake_server.console("ttyS0")


@EVERY_FAMILY
@EVERY_SHELL
def test_another_disk_has_the_group(fake_server, console, begin, release, shell):
    fake_server.disk("sda", 447, content=b"to be erased")
    fake_server.disk_of_other_server()
    begin(release, shell=shell)
    assert_script_stops(fake_server, console,
            "Another disk, sdb, holds a volume group b2ct already, on sdb2.",
            "It is OLD, serial LASTYEAR, 365.0 GiB",
            "Take sdb out of the server.", "wipefs --all", "vgrename b2ct old")  # fmt: skip
    assert not (fake_server.root / "given").exists()
    with (fake_server.root / "dev/sda").open("rb") as device:
        assert device.read(12) == b"to be erased"


@EVERY_FAMILY
def test_other_groups_may_stay(fake_server, console, begin, release):
    fake_server.disk("sda", 447)
    fake_server.disk("sdb", 200, content=real_pv().replace(b"b2ct {", b"data {"))
    begin(release)
    assert begin.chosen_disk(release) == "sda"


RHEL = real_pv().replace(b"b2ct {", b"rhel {")


def old_system(machine, second):
    """A disk with the group rhel that site.yml allows erasing, and one that it does not name."""
    machine.disk("sda", 447, serial="DISK0001")
    machine.partition("sda", 1, 1024)
    machine.partition("sda", 2, 400000, content=RHEL)
    machine.disk("sdb", 200, serial="DISK0002")
    machine.partition("sdb", 1, 200000, content=second)


@EVERY_FAMILY
def test_a_group_that_spans_another_disk_is_not_erased(fake_server, console, begin, release):
    old_system(fake_server, RHEL)
    begin(release)
    assert_script_stops(fake_server, console, "No disk has been changed.",
            "The volume group rhel on disk sda also lies on sdb, which may not be erased.",
            "serial DISK0002", "vgremove rhel")  # fmt: skip
    assert not (fake_server.root / "given").exists()


def test_a_group_on_an_array_that_spans_another_disk(fake_server, console, begin):
    fake_server.disk("sda", 447, content=raid_members("old", 1, physical_volume("rhel"))[0])
    fake_server.disk("sdb", 200, content=RHEL)
    begin(EL)
    assert_script_stops(fake_server, console, "The volume group rhel on disk sda also lies on sdb")


def test_the_other_half_of_a_mirror_is_no_further_part_of_its_group(fake_server, console, begin):
    first, second = raid_members("old", 1, physical_volume("rhel"))
    fake_server.disk("sda", 447, content=first)
    fake_server.disk("sdb", 200, content=second)
    begin(EL)
    assert begin.chosen_disk(EL) == "sda"


def test_another_group_of_the_same_name_is_not_affected(fake_server, console, begin):
    old_system(fake_server, RHEL.replace(b"xDbebr-", b"other0-"))
    begin(EL)
    assert begin.chosen_disk(EL) == "sda"


def test_an_unknown_machine_with_a_spanning_group(fake_server, site_ks):
    fake_server.nic("eno1", "52:54:00:aa:bb:cc")
    fake_server.key()
    fake_server.cmdline("console=ttyS0")
    talk = InstallerDialog(fake_server.console("ttyS0"))
    old_system(fake_server, RHEL)
    fake_server.start(
        script(site_ks, "%pre").replace("ASK='role hostname network disk'", "ASK=disk")
    )
    talk.disk("1")
    talk.expect_output("The volume group rhel on disk sda also lies on sdb")


def test_a_second_path_is_no_second_disk(fake_server, console, begin):
    same = {"attributes": {"device/wwid": "naa.5000c500a1b2c3d4"}}
    fake_server.disk_of_other_server("sda", by_id="wwn-0x5000c500a1b2c3d4", **same)
    fake_server.disk_of_other_server("sdb", **same)
    begin(DEBIAN, {"by_id": "wwn-0x5000c500a1b2c3d4", "erase": "anything"})
    assert begin.chosen_disk(DEBIAN) == "sda"


def test_an_unknown_machine(fake_server, site_data, site_ks):
    fake_server.nic("eno1", "52:54:00:aa:bb:cc")
    fake_server.key()
    fake_server.cmdline("console=ttyS0")
    talk = InstallerDialog(fake_server.console("ttyS0"))
    fake_server.disk("sda", 447)
    fake_server.disk_of_other_server()
    text = script(site_ks, "%pre")
    text = text.replace("ASK='role hostname network disk'", "ASK=disk")
    assert "ASK=disk" in text
    fake_server.start(text)
    talk.disk("1")
    talk.expect_output("Another disk, sdb, holds a volume group b2ct already, on sdb2.")


@pytest.fixture
def two_groups(tmp_path, monkeypatch):
    """Two disks, each with a group b2ct that the real LVM made, as two servers would."""
    if os.geteuid() != 0:
        pytest.skip("loop devices need root")
    settings = tmp_path / "settings"
    settings.mkdir()
    monkeypatch.setenv("LVM_SYSTEM_DIR", str(settings))
    monkeypatch.setenv("LVM_SUPPRESS_FD_WARNINGS", "1")
    devices = []

    def look_at(*seen):
        accepted = "".join(f'"a|^{device}$|", ' for device in seen)
        (settings / "lvm.conf").write_text(
            f'devices {{ global_filter = [ {accepted}"r|.*|" ] use_devicesfile = 0 }}\n'
            f'global {{ locking_dir = "{settings}" }}\nbackup {{ backup = 0 archive = 0 }}\n'
        )

    try:
        for site in ("one", "two"):
            image = tmp_path / site
            with image.open("wb") as file:
                file.truncate(64 << 20)
            attached = subprocess.run(
                ["losetup", "--find", "--show", str(image)],
                check=True, capture_output=True, text=True,
            )  # fmt: skip
            devices.append(attached.stdout.strip())
            look_at(devices[-1])
            tag = ["--addtag", f"b2ct-site-{site}"]
            subprocess.run(["vgcreate", "--quiet", *tag, "b2ct", devices[-1]], check=True)
        look_at(*devices)
        yield devices
    finally:
        for device in devices:
            subprocess.run(["losetup", "--detach", device], check=True)


@EVERY_FAMILY
def test_groups_of_one_name_are_told_apart(two_groups, tmp_path, release):
    """Each disk's own tags decide whether it may be erased."""
    partials = data_folder("kickstart_templates") / "partials"
    text = f"W={tmp_path}; python=python3; . {partials / READERS[release]}\n" + (
        f". {partials}/pre/arrays.sh\n"
        'for device; do read_lvm "$device"; echo "$lvm_group $lvm_tags"; echo $lvm_id >&2; done\n'
    )
    done = subprocess.run(
        ["dash", "-c", text, "sh", *two_groups], check=True, capture_output=True, text=True
    )
    assert done.stdout.splitlines() == ["b2ct b2ct-site-one", "b2ct b2ct-site-two"]
    assert len(set(re.findall(r"(?m)^[\w-]{38}$", done.stderr))) == 2, "each has its own UUID"
