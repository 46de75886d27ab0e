"""Kickstarts that install a system image from the key: valid, and careful with the disk."""

from __future__ import annotations

import pytest
from pykickstart.parser import KickstartParser
from pykickstart.version import makeVersion

from b2ct.model import Kind
from b2ct.render.el import problems
from tests.support.doubles.fake_server import script
from tests.support.installers.cases import (
    IMAGE,
    IMAGE_SHA256,
    kickstart_with_image,
    rendered_kickstart,
)
from tests.support.installers.kickstart_text import abbreviate_kickstart
from tests.support.installers.known_servers import assert_script_stops, set_up_control1

PATH = "run/install/repo/b2ct/almalinux-9/system.tar.gz"


@pytest.mark.parametrize("release", ["almalinux-8", "rocky-9", "almalinux-10"])
@pytest.mark.parametrize("kind", [*Kind, None])
def test_the_linter_and_pykickstart_accept_it(release, kind):
    ks = kickstart_with_image(release, kind)
    assert problems(ks) == ()


def test_what_differs_from_an_installation_from_a_mirror(compare_golden):
    text, base = (
        abbreviate_kickstart(make("almalinux-9", Kind.CONTROL).text)
        for make in (kickstart_with_image, rendered_kickstart)
    )
    compare_golden("kickstart-image/almalinux-9-control.diff", text, base)


@pytest.fixture
def prepared(fake_server):
    """control1 with a blank disk, and an image on the key."""
    set_up_control1(fake_server)
    fake_server.disk("sda", 447)
    fake_server.cmdline("console=ttyS0,115200n8")
    (fake_server.root / PATH).parent.mkdir(parents=True, exist_ok=True)
    (fake_server.root / PATH).write_bytes(IMAGE)
    return fake_server, fake_server.console("ttyS0")


def test_anaconda_gets_the_image(prepared):
    machine, _ = prepared
    ks = kickstart_with_image("almalinux-9", Kind.CONTROL)
    machine.start(script(ks, "%pre"))
    assert machine.finish() == 0, machine.log()
    handler = makeVersion(ks.release.handler)
    text = ks.text.replace("%include /tmp/", f"%include {machine.root}/tmp/")
    KickstartParser(handler).readKickstartFromString(text)
    assert handler.liveimg.url == f"file:///{PATH}"
    assert handler.liveimg.checksum == IMAGE_SHA256
    assert (handler.url.url, handler.packages.packageList) == (None, [])
    assert handler.clearpart.drives == ["sda"]


@pytest.mark.parametrize("content", [IMAGE[:-1], None])
def test_a_damaged_or_missing_image_stops_before_a_disk_is_chosen(prepared, content):
    machine, console = prepared
    if content is None:
        (machine.root / PATH).unlink()
    else:
        (machine.root / PATH).write_bytes(content)
    machine.start(script(kickstart_with_image("almalinux-9", Kind.CONTROL), "%pre"))
    assert_script_stops(
        machine, console, "No disk has been changed.", "The system image on this USB key is damaged"
    )
