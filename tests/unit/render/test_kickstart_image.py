"""Tests of kickstarts that install a system image from the USB key."""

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

IMAGE_PATH = "run/install/repo/b2ct/almalinux-9/system.tar.gz"


@pytest.mark.parametrize("release", ["almalinux-8", "rocky-9", "almalinux-10"])
@pytest.mark.parametrize("kind", [*Kind, None])
def test_image_kickstart_passes_linter_and_pykickstart(release, kind):
    """``kind`` None is the kickstart for the whole site."""
    ks = kickstart_with_image(release, kind)
    assert problems(ks) == ()


def test_image_kickstart_differs_from_mirror_kickstart_by_golden_diff(compare_golden):
    image_text, mirror_text = (
        abbreviate_kickstart(render("almalinux-9", Kind.CONTROL).text)
        for render in (kickstart_with_image, rendered_kickstart)
    )
    compare_golden("kickstart-image/almalinux-9-control.diff", image_text, mirror_text)


@pytest.fixture
def server_with_image(fake_server):
    """Provide control1, with a blank disk and an image on its USB key, and its console."""
    set_up_control1(fake_server)
    fake_server.disk("sda", 447)
    fake_server.cmdline("console=ttyS0,115200n8")
    (fake_server.root / IMAGE_PATH).parent.mkdir(parents=True, exist_ok=True)
    (fake_server.root / IMAGE_PATH).write_bytes(IMAGE)
    return fake_server, fake_server.console("ttyS0")


def test_anaconda_gets_liveimg_with_checksum_instead_of_packages(server_with_image):
    server, _ = server_with_image
    ks = kickstart_with_image("almalinux-9", Kind.CONTROL)
    server.start(script(ks, "%pre"))
    assert server.finish() == 0, server.log()
    handler = makeVersion(ks.release.handler)
    text = ks.text.replace("%include /tmp/", f"%include {server.root}/tmp/")
    KickstartParser(handler).readKickstartFromString(text)
    assert handler.liveimg.url == f"file:///{IMAGE_PATH}"
    assert handler.liveimg.checksum == IMAGE_SHA256
    assert (handler.url.url, handler.packages.packageList) == (None, [])
    assert handler.clearpart.drives == ["sda"]


@pytest.mark.parametrize("content", [IMAGE[:-1], None])
def test_damaged_or_missing_image_stops_install_before_disk_selection(server_with_image, content):
    server, console = server_with_image
    if content is None:
        (server.root / IMAGE_PATH).unlink()
    else:
        (server.root / IMAGE_PATH).write_bytes(content)
    server.start(script(kickstart_with_image("almalinux-9", Kind.CONTROL), "%pre"))
    assert_script_stops(
        server, console, "No disk has been changed.", "The system image on this USB key is damaged"
    )
