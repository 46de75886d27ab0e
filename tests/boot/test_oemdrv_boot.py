"""A guest that boots an unmodified distribution ISO finds the kickstart on an OEMDRV medium."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest

from iso_builder.oemdrv import build_oemdrv
from tests.boot.probe import boot_and_probe, bootable_base
from tests.boot.qemu import Bus, Drive, Firmware
from tests.support.media.bases import Style

pytestmark = [pytest.mark.boot, pytest.mark.install]

KICKSTART = b"# kickstart of the OEMDRV test\ntext\n"


@pytest.mark.parametrize(
    ("style", "firmware", "bus", "kind"),
    [
        ("el7", "bios", "ahci-cd", "stick"),
        ("el9", "uefi", "scsi-cd", "iso"),
        ("el9", "bios", "usb", "stick"),
        ("el10", "uefi", "usb", "stick"),
    ],
)
def test_guest_finds_kickstart_on_oemdrv_medium(
    style: Style, firmware: Firmware, bus: Bus, kind: str, tmp_path: Path
) -> None:
    """An unmodified ISO boots without ``ks=``, and finds ks.cfg by the volume label OEMDRV.

    ``bus`` attaches that ISO. ``kind`` makes the OEMDRV medium a USB key or a second ISO.
    """
    base = bootable_base(style, console="ttyS0", timeout_s=1)
    oemdrv_image = tmp_path / "oemdrv"
    build_oemdrv(oemdrv_image, {"/ks.cfg": KICKSTART}, kind=kind)
    oemdrv_drive = Drive(oemdrv_image, "usb" if kind == "stick" else "scsi-cd")
    report = boot_and_probe(
        base, tmp_path, firmware=firmware, bus=bus, other_drives=(oemdrv_drive,)
    )
    assert report.firmware == firmware
    assert "ks=" not in report.cmdline
    assert {(location, digest) for location, _, digest in report.kickstarts} == {
        ("OEMDRV:/ks.cfg", hashlib.sha256(KICKSTART).hexdigest())
    }
    assert report.stage2
    assert not report.missing
    assert not report.errors


def test_guest_finds_no_kickstart_without_oemdrv_medium(tmp_path: Path) -> None:
    """Negative control: the unmodified ISO alone has an installer (stage 2), but no kickstart."""
    base = bootable_base("el9", console="ttyS0", timeout_s=1)
    report = boot_and_probe(base, tmp_path, firmware="bios", bus="ahci-cd")
    assert not report.kickstarts
    assert report.stage2
