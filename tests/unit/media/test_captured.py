"""`b2ct usb image --from image` for Enterprise Linux: boot ISO and captured image on a key."""

from __future__ import annotations

import hashlib
import json

import pytest

from b2ct.image.capture import BOOT_LOADERS
from b2ct.image.store import TARBALL_FILE, Manifest, add_to_store, images_folder
from b2ct.render.el.facts import FACTS
from tests.support.media import fattools
from tests.support.media.make_media import SITE, base_iso, run_b2ct

__all__ = ["base_iso"]
SYSTEM = b"the system as an archive"
SHA256 = hashlib.sha256(SYSTEM).hexdigest()


def put(*, without=(), date="2026-01-01T00:00:00Z", unpacked=2 << 30):
    """Store an image with the packages that both kinds of nodes need."""
    needed = {
        "kernel-core",
        *BOOT_LOADERS,
        *FACTS[9].control.packages,
        *FACTS[9].hypervisor.packages,
    }
    made = images_folder() / ".making"
    made.mkdir(parents=True)
    (made / TARBALL_FILE).write_bytes(SYSTEM)
    packages = dict.fromkeys(sorted(needed - set(without)), "1-1.el9")
    return add_to_store(
        made,
        Manifest(
            "almalinux-9", date, date, date, len(SYSTEM), unpacked, {TARBALL_FILE: SHA256}, packages
        ),
    )


def image(*arguments, code=0):
    return run_b2ct("usb", "image", SITE, *arguments, "--from", "image", code=code)


@pytest.mark.usefixtures("base_iso")
def test_the_key_carries_the_image_and_a_kickstart_that_installs_it(tmp_path):
    put()
    # A newer one of another node, which had no libvirt.
    put(without=["libvirt-client"], date="2026-01-02T00:00:00Z")
    out = tmp_path / "k.img"
    image("--all", "--release", "almalinux-9", "-o", out)
    assert fattools.read_file(out, "/b2ct/almalinux-9/system.tar.gz") == SYSTEM
    assert fattools.read_file(out, "/images/install.img"), "the installer is Anaconda"
    beside = json.loads((tmp_path / "k.img.manifest.json").read_text())
    assert beside["images"] == {"/b2ct/almalinux-9/system.tar.gz": SHA256}
    (path,) = beside["kickstarts"]
    text = fattools.read_file(out, path).decode()
    url = "file:///run/install/repo/b2ct/almalinux-9/system.tar.gz"
    assert f"\nliveimg --url={url} --checksum={SHA256}\n" in text
    assert "%packages" not in text


@pytest.mark.usefixtures("base_iso")
def test_an_image_that_does_not_suit_the_nodes(tmp_path):
    out = tmp_path / "k.img"
    result = image("node1", "-o", out, code=2)
    assert "there is no system image of AlmaLinux 9 yet" in result.stderr
    assert "b2ct image capture SITE NODE" in result.stderr
    put(without=["grub2-pc", "lvm2"])
    result = image("node1", "-o", out, code=2)
    assert "lacks packages that these nodes need: grub2-pc, lvm2" in result.stderr
    put(unpacked=4 << 40, date="2026-01-02T00:00:00Z")
    result = image("node1", "-o", out, code=2)
    assert "which is more than these nodes have: node1" in result.stderr
    assert not out.exists()


@pytest.mark.usefixtures("base_iso")
def test_an_image_that_has_changed(tmp_path):
    put().system.write_bytes(SYSTEM[::-1])
    result = image("node1", "-o", tmp_path / "k.img", code=2)
    assert "has changed since it was built" in result.stderr
    assert "b2ct image capture" in result.stderr
    assert not (tmp_path / "k.img").exists()


@pytest.mark.usefixtures("base_iso")
def test_check_warns_of_an_old_one():
    put()
    told = " ".join(run_b2ct("check", SITE).output.split())
    assert "this system image of AlmaLinux 9 lacks" in told
    assert "rebuild it: b2ct image capture SITE NODE" in told
