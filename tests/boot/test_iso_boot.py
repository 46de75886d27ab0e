"""Built ISOs of each layout boot in BIOS and UEFI, as a CD and as a USB disk."""

from __future__ import annotations

import itertools
from pathlib import Path

import pytest

from iso_builder.build import build_iso
from tests.boot.media import DEFAULT_KICKSTART, LABEL, check_probe_report, two_node_plan
from tests.boot.probe import boot_and_probe, bootable_base
from tests.boot.qemu import Bus, Firmware
from tests.support.media.bases import LAYOUTS, Style

pytestmark = pytest.mark.boot

#: On a USB disk, the ISO's label appears on both the disk and its first partition.
_LABELLED_DEVICES = {"ahci-cd": ("sr0",), "scsi-cd": ("sr0",), "usb": ("sda", "sda1")}


#: Together with test_usb_boot.py and test_site_boot.py, these boot each layout once with each
#: firmware. The other combinations run only in the long tests.
_QUICK_CASES = {("el6", "bios", "ahci-cd"), ("el7", "uefi", "ahci-cd"), ("el10", "bios", "usb")}


@pytest.mark.parametrize(
    ("style", "firmware", "bus"),
    [
        pytest.param(*case, marks=() if case in _QUICK_CASES else pytest.mark.install)
        for case in itertools.product(LAYOUTS, ("bios", "uefi"), ("ahci-cd", "usb"))
    ],
)
def test_built_iso_boots_and_guest_finds_kickstart(
    style: Style, firmware: Firmware, bus: Bus, tmp_path: Path
) -> None:
    """The ISO boots a probe in place of Anaconda, which reports the files that it finds."""
    iso = tmp_path / f"iso-{style}.iso"
    build_iso(bootable_base(style), iso, two_node_plan())
    report = boot_and_probe(iso, tmp_path, firmware=firmware, bus=bus)
    check_probe_report(report, style=style, firmware=firmware, devices=_LABELLED_DEVICES[bus])


@pytest.mark.install
@pytest.mark.parametrize(("style", "bus"), [("el9", "scsi-cd"), ("el10", "usb")])
def test_iso_boots_under_secure_boot(style: Style, bus: Bus, tmp_path: Path) -> None:
    iso = tmp_path / "secure.iso"
    build_iso(bootable_base(style, signed=True), iso, two_node_plan())
    report = boot_and_probe(iso, tmp_path, firmware="uefi-secure", bus=bus)
    check_probe_report(report, style=style, firmware="uefi-secure", devices=_LABELLED_DEVICES[bus])


def test_kickstart_behind_a_wrong_label_is_not_found(tmp_path: Path) -> None:
    """Negative control: on a relabelled ISO, the probe reports the kickstart as missing."""
    iso = tmp_path / "relabelled.iso"
    build_iso(bootable_base("el9"), iso, two_node_plan(), media_check=False)
    with iso.open("r+b") as handle:
        # Overwrite the volume ID of ISO 9660 in block 16, and that of Joliet in block 18.
        for block, old_label, new_label in (
            (16, LABEL.encode().ljust(32), b"OTHER".ljust(32)),
            (18, LABEL.ljust(16).encode("utf-16-be"), "OTHER".ljust(16).encode("utf-16-be")),
        ):
            handle.seek(block * 2048 + 40)
            assert (
                handle.read(32).replace(b"\0", b" ").strip()
                == old_label.replace(b"\0", b" ").strip()
            )
            handle.seek(block * 2048 + 40)
            handle.write(new_label)
    report = boot_and_probe(iso, tmp_path, firmware="bios", bus="ahci-cd")
    assert f"{LABEL}:{DEFAULT_KICKSTART}" in report.cmdline
    assert report.volumes == (("sr0", "OTHER"),)
    assert f"KS {LABEL}:{DEFAULT_KICKSTART} MISSING" in report.missing
    assert not report.kickstarts
