"""Test writing to a real block device: a loop device that a fake /sys presents as a USB key."""

from __future__ import annotations

import os
import random
import subprocess
import sys

import pytest

from iso_builder import writer
from iso_builder.errors import MediaError
from iso_builder.writer import write_image
from tests.support.media.fake_usb_key import USB_KEY_BYTES, attach_usb_key, plugged_in_usb_key
from tests.support.media.fakehost import FakeHost

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root"),
]

MIB = 1 << 20


@pytest.fixture
def usb_key(tmp_path):
    with plugged_in_usb_key(tmp_path) as plugged_key:
        yield plugged_key


@pytest.fixture
def image(tmp_path):
    path = tmp_path / "key.img"
    path.write_bytes(random.Random(1).randbytes(10 * MIB + 3 * 512))
    return path


def always_confirm(device):
    return True


def test_image_is_written_and_rest_of_usb_key_is_untouched(usb_key, image):
    """The USB key is prefilled with ``#``. Progress omits the first MiB, which is written last."""
    confirmations = []
    reports = []

    def confirm(device):
        confirmations.append(device.phrase)
        assert usb_key.content()[:20] == b"old bootable content"
        return True

    result = write_image(
        image, usb_key.link, confirm=confirm, progress=lambda *report: reports.append(report),
        host=usb_key.host,
    )  # fmt: skip
    content = image.read_bytes()
    assert usb_key.content() == content + b"#" * (USB_KEY_BYTES - len(content))
    assert confirmations == ["Ultra Fit 4C530001"]
    assert (result.written, result.device.serial) == (len(content), "4C530001")
    assert {step for step, _, _ in reports} == {"writing", "verifying"}
    for phase in ("writing", "verifying"):
        counts = [(bytes_done, total) for step, bytes_done, total in reports if step == phase]
        assert counts == sorted(counts)
        assert counts[-1] == (len(content) - MIB, len(content) - MIB)


def corrupting_progress(usb_key, sectors, trigger):
    """Return a progress callback that corrupts these sectors when called with ``trigger``."""

    def corrupt(*report):
        if report == trigger:
            with usb_key.backing.open("r+b") as handle:
                for sector in sectors:
                    handle.seek(sector * 512 + 7)
                    handle.write(b"\0\1\2")

    return corrupt


@pytest.mark.parametrize("is_intact", [True, False])
def test_device_without_o_direct_is_still_written_and_verified(
    usb_key, image, monkeypatch, is_intact
):
    """Opening with O_DIRECT fails. Unless ``is_intact``, a sector is corrupted after the write.

    The read-back must still find that, and leave the first MiB zeroed, so that the USB key does not
    boot.
    """
    real_open = os.open
    direct_opens = []
    total = image.stat().st_size - MIB
    corrupt = corrupting_progress(usb_key, [] if is_intact else [4000], ("writing", total, total))

    def open_without_direct(path, flags, *args):
        if flags & os.O_DIRECT:
            direct_opens.append(path)
            raise OSError(22, "Invalid argument")
        return real_open(path, flags, *args)

    monkeypatch.setattr("iso_builder.writer.os.open", open_without_direct)
    if is_intact:
        write_image(
            image, usb_key.link, confirm=always_confirm, progress=corrupt, host=usb_key.host
        )
        assert usb_key.content()[: 10 * MIB] == image.read_bytes()[: 10 * MIB]
    else:
        with pytest.raises(MediaError, match="1 sectors"):
            write_image(
                image, usb_key.link, confirm=always_confirm, progress=corrupt, host=usb_key.host
            )
        assert usb_key.content()[:MIB] == bytes(MIB)
    assert direct_opens == [usb_key.link]


def test_image_smaller_than_first_mib_is_written(usb_key, tmp_path):
    image = tmp_path / "small.iso"
    image.write_bytes(b"i" * 5 * 2048)
    write_image(image, usb_key.link, confirm=always_confirm, host=usb_key.host)
    assert usb_key.content() == b"i" * 5 * 2048 + b"#" * (USB_KEY_BYTES - 5 * 2048)


def test_a_dry_run_checks_and_asks_but_writes_nothing(usb_key, image):
    before = usb_key.content()
    confirmations = []
    result = write_image(
        image,
        usb_key.link,
        confirm=lambda device: confirmations.append(device) or True,
        dry_run=True,
        host=usb_key.host,
    )
    assert (result.written, len(confirmations)) == (0, 1)
    assert usb_key.content() == before


def test_without_confirmation_nothing_is_written(usb_key, image):
    before = usb_key.content()
    with pytest.raises(MediaError, match="not confirmed: nothing was written"):
        write_image(image, usb_key.link, confirm=lambda device: False, host=usb_key.host)
    assert usb_key.content() == before


def test_exclusively_opened_device_is_refused(usb_key, image):
    holder = os.open(usb_key.node, os.O_RDONLY | os.O_EXCL)
    try:
        with pytest.raises(MediaError, match=r"cannot open .*: Device or resource busy") as caught:
            write_image(image, usb_key.link, confirm=always_confirm, host=usb_key.host)
    finally:
        os.close(holder)
    assert "unmount" in caught.value.hint
    assert usb_key.content()[:20] == b"old bootable content"


def test_usb_key_swapped_during_confirmation_is_refused(usb_key, image):
    serial = next((usb_key.fake_host.root / "sys/devices").rglob("1-2/serial"))

    def confirm(device):
        serial.write_text("ANOTHER\n")
        return True

    with pytest.raises(MediaError, match="no longer the device that was confirmed"):
        write_image(image, usb_key.link, confirm=confirm, host=usb_key.host)
    assert usb_key.content()[:20] == b"old bootable content"


def test_usb_key_mounted_during_confirmation_is_refused(usb_key, image):
    def confirm(device):
        usb_key.fake_host.mount(":".join(map(str, device.number)), str(device.path), "/media/x")
        assert usb_key.fake_host.host  # reading `host` rewrites the fake mount list
        return True

    with pytest.raises(MediaError, match="mounted at /media/x"):
        write_image(image, usb_key.link, confirm=confirm, host=usb_key.host)
    assert usb_key.content()[:20] == b"old bootable content"


def test_device_whose_size_differs_from_sysfs_is_refused(usb_key, image):
    size = next((usb_key.fake_host.root / "sys/devices").rglob("block/*/size"))
    size.write_text(f"{USB_KEY_BYTES // 512 + 8}\n")
    with pytest.raises(MediaError, match="no longer the device"):
        write_image(image, usb_key.link, confirm=always_confirm, host=usb_key.host)
    assert usb_key.content()[:20] == b"old bootable content"


def test_read_back_mismatch_fails_and_leaves_usb_key_unbootable(usb_key, image):
    """Three sectors are corrupted once the write is done. The first MiB then stays zeroed."""
    total = image.stat().st_size - MIB
    corrupt = corrupting_progress(usb_key, [3000, 3001, 20_000], ("writing", total, total))
    with pytest.raises(
        MediaError, match=r"3 sectors of 512 bytes differ \(the first: 3,000"
    ) as caught:
        write_image(
            image, usb_key.link, confirm=always_confirm, progress=corrupt, host=usb_key.host
        )
    assert "use another one" in caught.value.hint
    assert usb_key.content()[:MIB] == bytes(MIB)


def test_first_mib_is_zeroed_again_if_it_fails_verification(usb_key, image, monkeypatch):
    """The first MiB makes the USB key bootable, so it is written last; here it gets corrupted."""
    real_copy = writer._UsbKeyWriter.copy

    def copy_and_corrupt(self, start, end, progress=None):
        real_copy(self, start, end, progress)
        if start == 0:
            corrupting_progress(usb_key, [100], ())()

    monkeypatch.setattr(writer._UsbKeyWriter, "copy", copy_and_corrupt)
    with pytest.raises(MediaError, match=r"1 sectors .* \(the first: 100\)"):
        write_image(image, usb_key.link, confirm=always_confirm, host=usb_key.host)
    assert usb_key.content()[:MIB] == bytes(MIB)


def test_too_small_usb_key_is_refused_before_confirmation(usb_key, tmp_path):
    image = tmp_path / "large.img"
    with image.open("wb") as handle:
        handle.truncate(USB_KEY_BYTES + 512)
    with pytest.raises(MediaError, match="has 25165824 bytes, the image has 25166336"):
        write_image(
            image, usb_key.link, confirm=lambda device: pytest.fail("asked"), host=usb_key.host
        )


def test_write_error_midway_reports_incomplete_usb_key(tmp_path, image):
    tmpfs = tmp_path / "tmpfs"
    tmpfs.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=6m", "none", tmpfs], check=True)
    try:
        backing = tmpfs / "backing"
        with backing.open("wb") as handle:
            handle.truncate(
                USB_KEY_BYTES
            )  # more than the file system holds: writing fails at 6 MiB
        failing_key = attach_usb_key(FakeHost(tmp_path / "machine"), backing, USB_KEY_BYTES)
        try:
            with pytest.raises(MediaError, match=r"failed: No space left on device.*incomplete"):
                write_image(image, failing_key.link, confirm=always_confirm, host=failing_key.host)
            assert backing.read_bytes()[:MIB] == bytes(MIB)
        finally:
            subprocess.run(["losetup", "-d", failing_key.node], check=True)
    finally:
        subprocess.run(["umount", tmpfs], check=True)


_SELF_KILLING_WRITER = """
import os, signal, sys
from pathlib import Path
from iso_builder.devices import Host
from iso_builder.writer import write_image
image, link, root, phase, at = sys.argv[1:]
def progress(what, done, total):
    if what == phase and done >= int(at):
        os.kill(os.getpid(), signal.SIGKILL)
root = Path(root)
write_image(Path(image), Path(link), confirm=lambda d: True, progress=progress,
            host=Host(root / "sys", root / "dev", root / "proc"))
"""


@pytest.mark.parametrize(
    ("phase", "kill_at_bytes"),
    [("writing", 1), ("writing", 6 * MIB), ("verifying", 1), ("verifying", 9 * MIB)],
)
def test_killed_write_leaves_usb_key_unbootable_but_rewritable(
    usb_key, image, phase, kill_at_bytes
):
    argv = [
        sys.executable,
        "-c",
        _SELF_KILLING_WRITER,
        image,
        usb_key.link,
        usb_key.fake_host.root,
        phase,
        str(kill_at_bytes),
    ]
    result = subprocess.run(argv, check=False, capture_output=True, text=True)
    assert result.returncode == -9, result.stderr
    assert usb_key.content()[:MIB] == bytes(MIB)
    write_image(image, usb_key.link, confirm=always_confirm, host=usb_key.host)
    assert usb_key.content()[: 10 * MIB] == image.read_bytes()[: 10 * MIB]


def test_ctrl_c_reports_that_usb_key_is_incomplete(usb_key, image):
    def interrupt(phase, bytes_done, total):
        raise KeyboardInterrupt

    with pytest.raises(MediaError, match=r"interrupted: .* is incomplete and will not boot"):
        write_image(
            image, usb_key.link, confirm=always_confirm, progress=interrupt, host=usb_key.host
        )
    assert usb_key.content()[:MIB] == bytes(MIB)


@pytest.mark.parametrize("kind", ["folder", "empty", "odd", "missing"])
def test_folder_empty_odd_sized_or_missing_image_is_refused(usb_key, tmp_path, kind):
    path = tmp_path / kind
    if kind == "folder":
        path.mkdir()
    elif kind != "missing":
        path.write_bytes(b"x" * {"empty": 0, "odd": 1000}[kind])
    with pytest.raises(MediaError, match=r"is not a disk image|cannot read") as caught:
        write_image(
            path, usb_key.link, confirm=lambda device: pytest.fail("asked"), host=usb_key.host
        )
    assert caught.value.hint
