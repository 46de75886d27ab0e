"""Test that conflicting volume groups on other disks are found before anything is erased."""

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

#: The script that defines ``read_lvm``, by installer family.
LVM_READERS = {EL: "pre/anaconda.sh", DEBIAN: "debian/installer.sh"}


@pytest.fixture
def start_install(fake_server, site_data):
    """Return a callable that starts control1's disk selection in a release's installer."""
    return DiskSelection(fake_server, site_data)


@pytest.fixture
def console(fake_server):
    """Give the fake server control1's hardware, and return its serial console."""
    fake_server.dmi("HPE", "DL380", "CZ3001AAAA")
    fake_server.nic("eno1", "52:54:00:20:00:11")
    fake_server.nic("eno2", "52:54:00:20:00:12")
    fake_server.key()
    fake_server.cmdline("console=ttyS0,115200n8")
    return fake_server.console("ttyS0")


@EVERY_FAMILY
@EVERY_SHELL
def test_b2ct_volume_group_on_another_disk_blocks_installation(
    fake_server, console, start_install, release, shell
):
    """The file ``given`` would hold the partitioning answers for Debian's installer."""
    fake_server.disk("sda", 447, content=b"to be erased")
    fake_server.disk_of_other_server()
    start_install(release, shell=shell)
    assert_script_stops(
        fake_server,
        console,
        "Another disk, sdb, holds a volume group b2ct already, on sdb2.",
        "It is OLD, serial LASTYEAR, 365.0 GiB",
        "Take sdb out of the server.",
        "wipefs --all",
        "vgrename b2ct old",
    )
    assert not (fake_server.root / "given").exists()
    with (fake_server.root / "dev/sda").open("rb") as device:
        assert device.read(12) == b"to be erased"


@EVERY_FAMILY
def test_unrelated_volume_group_on_another_disk_is_ignored(
    fake_server, console, start_install, release
):
    fake_server.disk("sda", 447)
    fake_server.disk("sdb", 200, content=real_pv().replace(b"b2ct {", b"data {"))
    start_install(release)
    assert start_install.chosen_disk(release) == "sda"


RHEL_PV = real_pv().replace(b"b2ct {", b"rhel {")


def add_old_system(server, sdb_content):
    """Add sda, which has the volume group rhel and may be erased, and sdb, which may not.

    ``sdb_content`` is the content of sdb's partition.
    """
    server.disk("sda", 447, serial="DISK0001")
    server.partition("sda", 1, 1024)
    server.partition("sda", 2, 400000, content=RHEL_PV)
    server.disk("sdb", 200, serial="DISK0002")
    server.partition("sdb", 1, 200000, content=sdb_content)


@EVERY_FAMILY
def test_volume_group_spanning_another_disk_is_not_erased(
    fake_server, console, start_install, release
):
    """Erasing sda would destroy a volume group that also has data on sdb.

    The file ``given`` would hold the partitioning answers for Debian's installer.
    """
    add_old_system(fake_server, RHEL_PV)
    start_install(release)
    assert_script_stops(
        fake_server,
        console,
        "No disk has been changed.",
        "The volume group rhel on disk sda also lies on sdb, which may not be erased.",
        "serial DISK0002",
        "vgremove rhel",
    )
    assert not (fake_server.root / "given").exists()


def test_volume_group_on_raid_spanning_another_disk_is_refused(fake_server, console, start_install):
    fake_server.disk("sda", 447, content=raid_members("old", 1, physical_volume("rhel"))[0])
    fake_server.disk("sdb", 200, content=RHEL_PV)
    start_install(EL)
    assert_script_stops(fake_server, console, "The volume group rhel on disk sda also lies on sdb")


def test_other_half_of_mirror_does_not_count_as_spanning(fake_server, console, start_install):
    """sdb has a full copy of the old volume group, so erasing sda does not destroy it."""
    first, second = raid_members("old", 1, physical_volume("rhel"))
    fake_server.disk("sda", 447, content=first)
    fake_server.disk("sdb", 200, content=second)
    start_install(EL)
    assert start_install.chosen_disk(EL) == "sda"


def test_group_with_same_name_but_other_uuid_is_not_spanning(fake_server, console, start_install):
    """``xDbebr-`` starts the UUID of the sample volume group; sdb's group gets another."""
    add_old_system(fake_server, RHEL_PV.replace(b"xDbebr-", b"other0-"))
    start_install(EL)
    assert start_install.chosen_disk(EL) == "sda"


def test_dialog_refuses_disk_whose_group_spans_another_disk(fake_server, site_ks):
    fake_server.nic("eno1", "52:54:00:aa:bb:cc")
    fake_server.key()
    fake_server.cmdline("console=ttyS0")
    dialog = InstallerDialog(fake_server.console("ttyS0"))
    add_old_system(fake_server, RHEL_PV)
    fake_server.start(
        script(site_ks, "%pre").replace("ASK='role hostname network disk'", "ASK=disk")
    )
    dialog.disk("1")
    dialog.expect_output("The volume group rhel on disk sda also lies on sdb")


def test_second_path_to_install_disk_is_not_a_conflict(fake_server, console, start_install):
    """sdb has the same WWID as sda, so its volume group b2ct is not a second one."""
    same_wwid = {"attributes": {"device/wwid": "naa.5000c500a1b2c3d4"}}
    fake_server.disk_of_other_server("sda", by_id="wwn-0x5000c500a1b2c3d4", **same_wwid)
    fake_server.disk_of_other_server("sdb", **same_wwid)
    start_install(DEBIAN, {"by_id": "wwn-0x5000c500a1b2c3d4", "erase": "anything"})
    assert start_install.chosen_disk(DEBIAN) == "sda"


def test_dialog_refuses_if_another_disk_has_b2ct_volume_group(fake_server, site_data, site_ks):
    fake_server.nic("eno1", "52:54:00:aa:bb:cc")
    fake_server.key()
    fake_server.cmdline("console=ttyS0")
    dialog = InstallerDialog(fake_server.console("ttyS0"))
    fake_server.disk("sda", 447)
    fake_server.disk_of_other_server()
    text = script(site_ks, "%pre")
    text = text.replace("ASK='role hostname network disk'", "ASK=disk")
    assert "ASK=disk" in text
    fake_server.start(text)
    dialog.disk("1")
    dialog.expect_output("Another disk, sdb, holds a volume group b2ct already, on sdb2.")


@pytest.fixture
def two_b2ct_disks(tmp_path, monkeypatch):
    """Yield two loop devices, each with its own real volume group b2ct, as from two servers."""
    if os.geteuid() != 0:
        pytest.skip("loop devices need root")
    lvm_dir = tmp_path / "settings"
    lvm_dir.mkdir()
    monkeypatch.setenv("LVM_SYSTEM_DIR", str(lvm_dir))
    monkeypatch.setenv("LVM_SUPPRESS_FD_WARNINGS", "1")
    devices = []

    def restrict_lvm_to(*visible_devices):
        """Write an lvm.conf that hides all other devices, including this host's own disks."""
        accepted = "".join(f'"a|^{device}$|", ' for device in visible_devices)
        (lvm_dir / "lvm.conf").write_text(
            f'devices {{ global_filter = [ {accepted}"r|.*|" ] use_devicesfile = 0 }}\n'
            f'global {{ locking_dir = "{lvm_dir}" }}\nbackup {{ backup = 0 archive = 0 }}\n'
        )

    try:
        for site in ("one", "two"):
            image = tmp_path / site
            with image.open("wb") as file:
                file.truncate(64 << 20)
            losetup_result = subprocess.run(
                ["losetup", "--find", "--show", str(image)],
                check=True, capture_output=True, text=True,
            )  # fmt: skip
            devices.append(losetup_result.stdout.strip())
            restrict_lvm_to(devices[-1])
            tag = ["--addtag", f"b2ct-site-{site}"]
            subprocess.run(["vgcreate", "--quiet", *tag, "b2ct", devices[-1]], check=True)
        restrict_lvm_to(*devices)
        yield devices
    finally:
        for device in devices:
            subprocess.run(["losetup", "--detach", device], check=True)


@EVERY_FAMILY
def test_read_lvm_distinguishes_groups_with_the_same_name(two_b2ct_disks, tmp_path, release):
    """Each disk's own tags decide whether it may be erased."""
    partials = data_folder("kickstart_templates") / "partials"
    shell_code = f"W={tmp_path}; python=python3; . {partials / LVM_READERS[release]}\n" + (
        f". {partials}/pre/arrays.sh\n"
        'for device; do read_lvm "$device"; echo "$lvm_group $lvm_tags"; echo $lvm_id >&2; done\n'
    )
    result = subprocess.run(
        ["dash", "-c", shell_code, "sh", *two_b2ct_disks],
        check=True,
        capture_output=True,
        text=True,
    )
    assert result.stdout.splitlines() == ["b2ct b2ct-site-one", "b2ct b2ct-site-two"]
    assert len(set(re.findall(r"(?m)^[\w-]{38}$", result.stderr))) == 2, "each has its own UUID"
