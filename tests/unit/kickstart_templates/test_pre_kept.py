"""Test that an installer that erases whole disks respects the LVM tag of a kept volume."""

from __future__ import annotations

import pytest

from tests.support.doubles.fake_server import real_pv, script
from tests.support.installers.dialog import InstallerDialog
from tests.support.installers.known_servers import assert_script_stops, set_up_control1
from tests.support.installers.shared_disks import EVERY_FAMILY, DiskSelection

pytestmark = pytest.mark.integration


def add_disk_with_kept_volume(server):
    """Add sda, whose volume group is tagged as having data to keep on ``images``.

    The new tag is padded with a space, so that the LVM metadata keeps its length.
    """
    kept_pv = real_pv().replace(b'"b2ct-site-example"', b'"b2ct-keep-images" ')
    server.disk("sda", 447)
    server.partition("sda", 1, 1024)
    server.partition("sda", 2, 400000, content=kept_pv)


@EVERY_FAMILY
@pytest.mark.parametrize("erase", ["b2ct", "anything"])
def test_known_server_with_kept_volume_is_not_erased(fake_server, site_data, release, erase):
    """The LVM tag of a ``keep: true`` volume wins over every ``erase:`` setting."""
    set_up_control1(fake_server)
    fake_server.cmdline("console=ttyS0,115200n8")
    console = fake_server.console("ttyS0")
    add_disk_with_kept_volume(fake_server)
    DiskSelection(fake_server, site_data)(release, {"rule": {"min_size": "400GB"}, "erase": erase})
    assert_script_stops(fake_server, console,
                        "Disk sda has data to keep on: images. This installer would erase them.",
                        "b2ct usb image example --all --from image",
                        "vgchange --deltag b2ct-keep-VOLUME b2ct")  # fmt: skip


def test_unknown_server_with_kept_volume_is_not_erased(fake_server, site_ks):
    """Choosing the disk in the dialog does not override the tag of a ``keep: true`` volume."""
    fake_server.nic("eno1", "52:54:00:aa:bb:cc")
    fake_server.key()
    fake_server.cmdline("console=ttyS0")
    dialog = InstallerDialog(fake_server.console("ttyS0"))
    add_disk_with_kept_volume(fake_server)
    text = script(site_ks, "%pre").replace("ASK='role hostname network disk'", "ASK=disk")
    fake_server.start(text)
    dialog.disk("1")
    dialog.expect_output("Disk sda has data to keep on: images.")


@EVERY_FAMILY
def test_unfinished_tag_without_site_tag_does_not_allow_erasing(fake_server, site_data, release):
    """An interrupted installation may be erased only if its LVM tags also name this site."""
    set_up_control1(fake_server)
    fake_server.cmdline("console=ttyS0,115200n8")
    console = fake_server.console("ttyS0")
    fake_server.disk("sda", 447)
    unfinished_pv = real_pv().replace(b'"b2ct-site-example"', b'"b2ct-unfinished"  ')
    fake_server.partition("sda", 1, 400000, content=unfinished_pv)
    DiskSelection(fake_server, site_data)(
        release, {"rule": {"min_size": "400GB"}, "erase": "blank"}
    )
    assert_script_stops(
        fake_server, console, "is not blank, and site.yml does not allow erasing it"
    )
