"""Test that %pre protects data with only the programs that each release's installer has."""

from __future__ import annotations

import pytest

from b2ct.model import RELEASES, Kind, ReleaseId
from tests.support.doubles.fake_server import real_pv, script
from tests.support.installers.cases import EL_RELEASES, rendered_kickstart
from tests.support.installers.dialog import InstallerDialog
from tests.support.installers.known_servers import assert_script_stops, set_up_control1

pytestmark = pytest.mark.integration

EVERY_RELEASE = pytest.mark.parametrize("release", EL_RELEASES)


@pytest.fixture
def console(fake_server, release):
    """Give the fake server the programs of this release's installer; return its serial console."""
    fake_server.installer = f"el{RELEASES[ReleaseId(release)].major}"
    fake_server.cmdline("console=ttyS0,115200n8")
    return fake_server.console("ttyS0")


@EVERY_RELEASE
def test_data_without_partitions_is_not_blank(fake_server, console, release):
    set_up_control1(fake_server)
    fake_server.disk("sda", 447, content=b"a database on a whole disk" * 100)
    fake_server.start(script(rendered_kickstart(release, Kind.CONTROL), "%pre"))
    assert_script_stops(
        fake_server, console, "Disk sda of control1 is not blank", "no partition, but unknown"
    )


@EVERY_RELEASE
def test_own_installation_is_recognized_by_its_lvm_tags(fake_server, console, release):
    set_up_control1(fake_server)
    fake_server.disk("sda", 447)
    fake_server.partition("sda", 1, 450000, content=real_pv())
    text = script(rendered_kickstart(release, Kind.CONTROL), "%pre")
    assert "DISK_ERASE=blank" in text
    fake_server.start(text.replace("DISK_ERASE=blank", "DISK_ERASE=b2ct"))
    assert fake_server.finish() == 0, fake_server.log()
    assert "an installation of site example" in fake_server.log()


@EVERY_RELEASE
def test_b2ct_volume_group_on_another_disk_blocks_installation(fake_server, console, release):
    set_up_control1(fake_server)
    fake_server.disk("sda", 447)
    fake_server.disk_of_other_server()
    fake_server.start(script(rendered_kickstart(release, Kind.CONTROL), "%pre"))
    assert_script_stops(fake_server, console,
                        "Another disk, sdb, holds a volume group b2ct already, on sdb2.",
                        "It is OLD, serial LASTYEAR")  # fmt: skip
    assert "installing on" not in fake_server.log(), "nothing is announced that will not happen"


@EVERY_RELEASE
def test_yes_typed_ahead_does_not_confirm_erasing(fake_server, console, release):
    fake_server.nic("eno1", "52:54:00:aa:bb:cc")
    fake_server.key()
    fake_server.disk("sda", 894)
    fake_server.partition("sda", 1, 900000)
    dialog = InstallerDialog(console)
    fake_server.start(script(rendered_kickstart(release, None), "%pre"))
    dialog.expect_output("Which role should this server have?")
    # Accept the defaults for role, name, NIC, method and disk; the next answer would confirm
    # erasing.
    dialog.console.send("\n" * 5 + "yes\n")
    dialog("Type yes to ERASE this disk, anything else to begin again: ", "no")
    dialog.expect_output("Which role should this server have?")
    assert not (fake_server.root / "tmp/b2ct/storage.ks").exists()


def test_refuses_to_erase_if_typed_ahead_input_cannot_be_flushed(fake_server, site_ks):
    """%pre discards early keystrokes with Python, which fails here."""
    fake_server.nic("eno1", "52:54:00:aa:bb:cc")
    fake_server.key()
    fake_server.disk("sda", 894, content=b"precious")
    fake_server.program("python3", "exit 1")
    fake_server.cmdline("console=ttyS0,115200n8")
    dialog = InstallerDialog(fake_server.console("ttyS0"))
    fake_server.start(script(site_ks, "%pre"))
    dialog.expect_output("Which role should this server have?")
    dialog.console.send("\n" * 5)
    dialog.expect_output(
        "Keys that were typed before the question cannot be discarded on this console."
    )
    dialog("Press Enter to leave the installer.")
    assert fake_server.finish() == 1
    assert not (fake_server.root / "tmp/b2ct/storage.ks").exists()
