"""A medium that erases the whole disk finds the mark of a volume that keeps its data."""

from __future__ import annotations

import pytest

from tests.support.doubles.fake_server import real_pv, script
from tests.support.installers.dialog import Talk
from tests.support.installers.known_servers import control1, stopped
from tests.support.installers.shared_disks import EVERY_FAMILY, Begin

pytestmark = pytest.mark.integration


def disk_with_data(machine):
    kept = real_pv().replace(b'"b2ct-site-example"', b'"b2ct-keep-images" ')
    machine.disk("sda", 447)
    machine.partition("sda", 1, 1024)
    machine.partition("sda", 2, 400000, content=kept)


@EVERY_FAMILY
@pytest.mark.parametrize("erase", ["b2ct", "anything"])
def test_a_known_server(machine, raw, release, erase):
    control1(machine)
    machine.cmdline("console=ttyS0,115200n8")
    console = machine.console("ttyS0")
    disk_with_data(machine)
    Begin(machine, raw)(release, {"rule": {"min_size": "400GB"}, "erase": erase})
    stopped(machine, console,
            "Disk sda has data to keep on: images. This installer would erase them.",
            "b2ct usb image example --all --from image",
            "vgchange --deltag b2ct-keep-VOLUME b2ct")  # fmt: skip


def test_an_unknown_server(machine, site_ks):
    machine.nic("eno1", "52:54:00:aa:bb:cc")
    machine.key()
    machine.cmdline("console=ttyS0")
    talk = Talk(machine.console("ttyS0"))
    disk_with_data(machine)
    text = script(site_ks, "%pre").replace("ASK='role hostname network disk'", "ASK=disk")
    machine.start(text)
    talk.disk("1")
    talk.hears("Disk sda has data to keep on: images.")


@EVERY_FAMILY
def test_the_mark_of_an_unfinished_image_is_no_consent_here(machine, raw, release):
    control1(machine)
    machine.cmdline("console=ttyS0,115200n8")
    console = machine.console("ttyS0")
    machine.disk("sda", 447)
    marked = real_pv().replace(b'"b2ct-site-example"', b'"b2ct-unfinished"  ')
    machine.partition("sda", 1, 400000, content=marked)
    Begin(machine, raw)(release, {"rule": {"min_size": "400GB"}, "erase": "blank"})
    stopped(machine, console, "is not blank, and site.yml does not allow erasing it")
