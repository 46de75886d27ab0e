"""Test `b2ct usb list` and `b2ct usb write` through the command line."""

from __future__ import annotations

import hashlib
import json
import os
import sys
from pathlib import Path

import pexpect
import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.media.manifest import Manifest, manifest_path, write_manifest
from iso_builder.oemdrv import build_oemdrv
from tests.support.media.fake_usb_key import USB_KEY_BYTES, plugged_in_usb_key
from tests.support.media.fakehost import FakeHost
from tests.support.waiting import LONG_TIMEOUT_S

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root")


def run_usb(host, *arguments):
    """Run ``b2ct usb`` with these arguments, on the devices of the fake ``host``."""
    return CliRunner().invoke(main, ["usb", *map(str, arguments)], obj=host)


@pytest.fixture
def workstation(tmp_path):
    """Return a fake workstation with a mounted system disk and no USB key."""
    fake_host = FakeHost(tmp_path / "machine")
    fake_host.disk("sda", "8:0", usb="", vendor="ATA", model="Disk", serial="S1", removable=False)
    fake_host.mount("8:0", "/dev/sda", "/")
    return fake_host


def test_list_reports_that_no_usb_key_is_plugged_in(workstation):
    result = run_usb(workstation.host, "list")
    assert (result.exit_code, result.output) == (0, "no USB key is plugged in\n")


def test_list_shows_model_serial_and_reason_for_refusal(workstation):
    writable_key = workstation.disk("sdb", "8:16")
    mounted_key = workstation.disk("sdc", "8:32", usb="1-3", serial="4C530002", partitions=1)
    workstation.mount("8:33", "/dev/sdc1", "/media/photos")
    result = run_usb(workstation.host, "list")
    assert result.exit_code == 0
    blocks = result.output.split(str(mounted_key))
    assert str(writable_key) in blocks[0]
    assert "SanDisk Ultra Fit, serial 4C530001, 16.0 GB" in blocks[0]
    assert "can be written to" in blocks[0]
    assert "refused: it is mounted at /media/photos: unmount it first" in blocks[1]
    assert "Disk" not in result.output.replace("SanDisk", "")


def test_usb_keys_with_same_serial_are_listed_by_port(workstation):
    workstation.disk("sdb", "8:16", usb="1-2")
    workstation.disk("sdc", "8:32", usb="1-3")
    lines = run_usb(workstation.host, "list").output.splitlines()
    assert [line.partition("/disk/")[2] for line in lines if "/disk/" in line] == [
        f"by-path/pci-0000:00:14.0-usb-0:{port}:1.0-scsi-0:0:0:0" for port in (2, 3)
    ]
    assert "  named by its USB port: sdc has the same serial number" in lines


def test_list_all_includes_system_disk(workstation):
    result = run_usb(workstation.host, "list", "--all")
    assert "refused: it holds the running system (/); it is not a USB device" in result.output


def test_list_json_has_model_serial_and_refusals(workstation):
    workstation.disk("sdb", "8:16")
    (entry,) = json.loads(run_usb(workstation.host, "list", "--json").output)
    assert (entry["model"], entry["serial"], entry["refused"]) == ("Ultra Fit", "4C530001", [])


@pytest.fixture
def usb_key(tmp_path):
    """Yield a fake USB key that is backed by a loop device."""
    with plugged_in_usb_key(tmp_path) as plugged_key:
        yield plugged_key


@pytest.fixture
def image(tmp_path):
    """Return a 5 MiB image file of random bytes."""
    path = tmp_path / "key.img"
    path.write_bytes(os.urandom(5 << 20))
    return path


@needs_root
def test_confirmed_write_copies_image_and_reports_verification(usb_key, image):
    """Extra spaces in the consent are ignored. Beyond the image, the old ``#`` bytes stay."""
    result = run_usb(
        usb_key.host, "write", image, usb_key.link, "--consent", " Ultra Fit  4C530001 "
    )
    assert result.exit_code == 0, result.output
    assert f"{image} is on SanDisk Ultra Fit, serial 4C530001" in result.output
    assert "5.2 MB written in" in result.output
    assert "read back and verified" in result.output
    assert usb_key.content() == image.read_bytes() + b"#" * (USB_KEY_BYTES - (5 << 20))


@needs_root
def test_write_json_prints_result_and_progress_events(usb_key, image):
    result = run_usb(
        usb_key.host, "write", image, usb_key.link, "--consent", "Ultra Fit 4C530001", "--json"
    )
    data = json.loads(result.stdout)
    assert (data["verified"], data["written"]) == (True, 5 << 20)
    events = [json.loads(line) for line in result.stderr.splitlines()]
    assert {event["what"] for event in events} == {"writing", "verifying"}


@needs_root
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((), "must be confirmed, but b2ct does not run in a terminal"),
        (("--consent", "Ultra Fit 4C539999"), "but the USB key is 'Ultra Fit 4C530001'"),
    ],
)
def test_missing_or_wrong_consent_writes_nothing(usb_key, image, arguments, message):
    result = run_usb(usb_key.host, "write", image, usb_key.link, *arguments)
    assert result.exit_code == 2
    assert message in result.stderr
    assert "hint:" in result.stderr
    assert usb_key.content()[:20] == b"old bootable content"


@needs_root
def test_dry_run_names_target_and_writes_nothing(usb_key, image):
    result = run_usb(
        usb_key.host, "write", image, usb_key.link, "--dry-run", "--consent", "Ultra Fit 4C530001"
    )
    assert result.exit_code == 0
    assert result.output.startswith(f"dry run: {image} would be written to SanDisk Ultra Fit")
    assert usb_key.content()[:20] == b"old bootable content"


@needs_root
def test_write_to_fixed_disk_exits_2_with_error_and_hint(workstation, image):
    link = workstation.disk("sdb", "8:16", removable=False)
    result = run_usb(workstation.host, "write", image, link, "--consent", "Ultra Fit 4C530001")
    assert result.exit_code == 2
    assert "error: will not write to" in result.stderr
    assert "it is a fixed disk" in result.stderr
    assert "hint: b2ct usb list" in result.stderr


def test_device_over_256_gb_needs_max_size_option(workstation, image):
    """With ``--max-size``, the write passes the size check and stops at the confirmation."""
    link = workstation.disk("sdb", "8:16", size=500 * 10**9)
    result = run_usb(workstation.host, "write", image, link)
    assert "more than 256 GB" in result.stderr
    result = run_usb(workstation.host, "write", image, link, "--max-size", "600")
    assert "must be confirmed, but b2ct does not run in a terminal" in result.stderr


_USB_WRITE_SCRIPT = """
import sys
from pathlib import Path
from b2ct.cli import main
from b2ct.media.manifest import Manifest, manifest_path, write_manifest
from iso_builder.devices import Host
root = Path(sys.argv[1])
main(["usb", "write", *sys.argv[2:]], obj=Host(root / "sys", root / "dev", root / "proc"))
"""


@needs_root
@pytest.mark.parametrize(
    ("answer", "exit_code"), [("Ultra Fit 4C530001", 0), ("yes", 2), ("Ultra Fit", 2)]
)
def test_terminal_prompt_accepts_only_model_and_serial(usb_key, image, answer, exit_code):
    argv = ["-c", _USB_WRITE_SCRIPT, str(usb_key.fake_host.root), str(image), str(usb_key.link)]
    child = pexpect.spawn(sys.executable, argv, encoding="utf-8", timeout=LONG_TIMEOUT_S)
    child.expect("All data on this USB key will be lost")
    child.expect("SanDisk Ultra Fit, serial 4C530001")
    child.expect("Type its model and serial number")
    child.sendline(answer)
    child.expect(pexpect.EOF)
    child.close()
    assert child.exitstatus == exit_code, child.before
    if exit_code:
        assert "not confirmed: nothing was written" in child.before
        assert usb_key.content()[:20] == b"old bootable content"
    else:
        assert usb_key.content()[: 5 << 20] == image.read_bytes()


@needs_root
def test_prompt_warns_about_servers_recorded_on_usb_key(usb_key, image, tmp_path):
    """Installers record servers on the USB key for `b2ct discover`; a write would erase them."""
    files = {"/ks.cfg": b"#", "/b2ct/servers/1.json": b"{}", "/b2ct/servers/2.json": b"{}"}
    build_oemdrv(tmp_path / "key.img", files, kind="stick")
    with Path(usb_key.node).open("r+b") as device:
        device.write((tmp_path / "key.img").read_bytes())
    argv = ["-c", _USB_WRITE_SCRIPT, str(usb_key.fake_host.root), str(image), str(usb_key.link)]
    child = pexpect.spawn(sys.executable, argv, encoding="utf-8", timeout=LONG_TIMEOUT_S)
    child.expect_exact("servers recorded on it: 2 (b2ct discover adds them to site.yml)")
    child.sendline("no")
    child.expect(pexpect.EOF)
    child.close()
    assert child.exitstatus == 2


@pytest.fixture
def built_image(image):
    """Return the image, with the manifest that a build writes beside it."""
    manifest = Manifest("usb", "torino", "debian-13", "TORINO", (), {})
    sha256 = hashlib.sha256(image.read_bytes()).hexdigest()
    write_manifest(manifest.finished(image, sha256=sha256), image)
    return image


@needs_root
@pytest.mark.parametrize(
    ("name", "damage", "reason"),
    [
        ("key.img", lambda old: old[:-1] + bytes([old[-1] ^ 1]), "its SHA256 is not"),
        ("key.img", lambda old: old[: len(old) // 2], "it has 2621440 bytes"),
        ("key.img.manifest.json", lambda old: old[:50], "cannot be checked"),
        ("key.img.manifest.json", lambda old: b"[]", "cannot be checked"),
    ],
)
def test_damaged_image_is_refused_before_the_key_is_erased(
    usb_key, built_image, name, damage, reason
):
    file = built_image.with_name(name)
    file.write_bytes(damage(file.read_bytes()))
    before = usb_key.content()
    link = built_image.with_name("newest.img")
    link.symlink_to(built_image)
    for path in (built_image, link):
        result = run_usb(usb_key.host, "write", path, usb_key.link, "--consent=Ultra Fit 4C530001")
        assert (result.exit_code, reason in result.stderr) == (2, True), result.output
    assert usb_key.content() == before


@needs_root
def test_write_says_whether_the_image_was_checked(usb_key, built_image):
    arguments = ("write", built_image, usb_key.link, "--consent=Ultra Fit 4C530001", "--json")
    checked = run_usb(usb_key.host, *arguments)
    assert json.loads(checked.stdout)["image_checked"]
    assert "not checked" not in run_usb(usb_key.host, *arguments[:-1]).output
    manifest_path(built_image).unlink()
    unchecked = run_usb(usb_key.host, *arguments)
    assert not json.loads(unchecked.stdout)["image_checked"]
    assert "size and SHA256 were not checked" in run_usb(usb_key.host, *arguments[:-1]).stderr
