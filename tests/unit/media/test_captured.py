"""Test ``b2ct usb image --from image`` for EL: a USB key with boot ISO and captured image."""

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
SYSTEM_ARCHIVE = b"the system as an archive"
SHA256 = hashlib.sha256(SYSTEM_ARCHIVE).hexdigest()


def store_image(*, without=(), date="2026-01-01T00:00:00Z", unpacked=2 << 30):
    """Store an image with the packages of control nodes and hypervisors, except ``without``."""
    needed_packages = {
        "kernel-core",
        *BOOT_LOADERS,
        *FACTS[9].control.packages,
        *FACTS[9].hypervisor.packages,
    }
    build_dir = images_folder() / ".making"
    build_dir.mkdir(parents=True)
    (build_dir / TARBALL_FILE).write_bytes(SYSTEM_ARCHIVE)
    packages = dict.fromkeys(sorted(needed_packages - set(without)), "1-1.el9")
    return add_to_store(
        build_dir,
        Manifest(
            "almalinux-9",
            date,
            date,
            date,
            len(SYSTEM_ARCHIVE),
            unpacked,
            {TARBALL_FILE: SHA256},
            packages,
        ),
    )


def run_usb_image(*arguments, code=0):
    return run_b2ct("usb", "image", SITE, *arguments, "--from", "image", code=code)


@pytest.mark.usefixtures("base_iso")
def test_usb_key_has_suitable_image_and_liveimg_kickstart(tmp_path):
    store_image()
    # A newer image, captured from a node without libvirt, must not be chosen.
    store_image(without=["libvirt-client"], date="2026-01-02T00:00:00Z")
    out = tmp_path / "k.img"
    run_usb_image("--all", "--release", "almalinux-9", "-o", out)
    assert fattools.read_file(out, "/b2ct/almalinux-9/system.tar.gz") == SYSTEM_ARCHIVE
    assert fattools.read_file(out, "/images/install.img"), "the installer is Anaconda"
    manifest = json.loads((tmp_path / "k.img.manifest.json").read_text())
    assert manifest["images"] == {"/b2ct/almalinux-9/system.tar.gz": SHA256}
    (path,) = manifest["kickstarts"]
    text = fattools.read_file(out, path).decode()
    url = "file:///run/install/repo/b2ct/almalinux-9/system.tar.gz"
    assert f"\nliveimg --url={url} --checksum={SHA256}\n" in text
    assert "%packages" not in text


@pytest.mark.usefixtures("base_iso")
def test_missing_incomplete_or_oversized_image_is_refused(tmp_path):
    out = tmp_path / "k.img"
    result = run_usb_image("node1", "-o", out, code=2)
    assert "there is no system image of AlmaLinux 9 yet" in result.stderr
    assert "b2ct image capture SITE NODE" in result.stderr
    store_image(without=["grub2-pc", "lvm2"])
    result = run_usb_image("node1", "-o", out, code=2)
    assert "lacks packages that these nodes need: grub2-pc, lvm2" in result.stderr
    store_image(unpacked=4 << 40, date="2026-01-02T00:00:00Z")
    result = run_usb_image("node1", "-o", out, code=2)
    assert "which is more than these nodes have: node1" in result.stderr
    assert not out.exists()


@pytest.mark.usefixtures("base_iso")
def test_image_modified_since_capture_is_refused(tmp_path):
    store_image().system.write_bytes(SYSTEM_ARCHIVE[::-1])
    result = run_usb_image("node1", "-o", tmp_path / "k.img", code=2)
    assert "has changed since it was built" in result.stderr
    assert "b2ct image capture" in result.stderr
    assert not (tmp_path / "k.img").exists()


@pytest.mark.usefixtures("base_iso")
def test_check_warns_of_an_outdated_image():
    """The stored image is dated 2026-01-01, so it lacks the updates since then."""
    store_image()
    output = " ".join(run_b2ct("check", SITE).output.split())
    assert "this system image of AlmaLinux 9 lacks" in output
    assert "rebuild it: b2ct image capture SITE NODE" in output
