"""A medium that erases the whole disk finds the mark of a volume that keeps its data."""

from __future__ import annotations

import pytest

from tests.support.doubles.fake_server import real_pv, script
from tests.support.installers.dialog import InstallerDialog
from tests.support.installers.known_servers import assert_script_stops, set_up_control1
from tests.support.installers.shared_disks import EVERY_FAMILY, DiskSelection

pytestmark = pytest.mark.integration


def disk_with_data(machine):
    kept = real_pv().replace(b'"b2ct-site-example"', b'"b2ct-keep-images" ')
    machine.disk("sda", 447)
    machine.partition("sda", 1, 1024)
    machine.partition("sda", 2, 400000, content=kept)


@EVERY_FAMILY
@pytest.mark.parametrize("erase", ["b2ct", "anything"])
def test_a_known_server(fake_server, site_data, release, erase):
    set_up_control1(fake_server)
    fake_server.cmdline("console=ttyS0,115200n8")
    console = fake_server.console("ttyS0")
    disk_with_data(fake_server)
    DiskSelection(fake_server, site_data)(release, {"rule": {"min_size": "400GB"}, "erase": erase})
    assert_script_stops(fake_server, console,
            "Disk sda has data to keep on: images. This installer would erase them.",
            "b2ct usb image example --all --from image",
            "vgchange --deltag b2ct-keep-VOLUME b2ct")  # fmt: skip


def test_an_unknown_server(fake_server, site_ks):
    fake_server.nic("eno1", "52:54:00:aa:bb:cc")
    fake_server.key()
    fake_server.cmdline("console=ttyS0")
    talk = InstallerDialog(fake_server.console("ttyS0"))
    disk_with_data(fake_server)
    text = script(site_ks, "%pre").replace("ASK='role hostname network disk'", "ASK=disk")
    fake_server.start(text)
    talk.disk("1")
    talk.expect_output("Disk sda has data to keep on: images.")


@EVERY_FAMILY
def test_the_mark_of_an_unfinished_image_is_no_consent_here(fake_server, site_data, release):
    set_up_control1(fake_server)
    fake_server.cmdline("console=ttyS0,115200n8")
    console = fake_server.console("ttyS0")
    fake_server.disk("sda", 447)
    marked = real_pv().replace(b'"b2ct-site-example"', b'"b2ct-unfinished"  ')
    fake_server.partition("sda", 1, 400000, content=marked)
    DiskSelection(fake_server, site_data)(
        release, {"rule": {"min_size": "400GB"}, "erase": "blank"}
    )
    assert_script_stops(
        fake_server, console, "is not blank, and site.yml does not allow erasing it"
    )
