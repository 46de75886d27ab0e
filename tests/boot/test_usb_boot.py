"""A USB key built from each base layout boots under BIOS and UEFI, and finds its kickstart."""

from __future__ import annotations

import itertools
from dataclasses import replace
from pathlib import Path

import pytest

from iso_builder.usb import build_usb_image
from tests.boot.media import DEFAULT_KICKSTART, LABEL, check_probe_report, two_node_plan
from tests.boot.probe import boot_and_probe, bootable_base
from tests.boot.qemu import Firmware
from tests.support.media.bases import LAYOUTS, Style

pytestmark = pytest.mark.boot

#: The cases that test_iso_boot.py and test_site_boot.py omit. All others run only in the long
#: tests.
_QUICK_CASES = {("el6", "uefi"), ("el7", "bios"), ("el10", "uefi")}


@pytest.mark.parametrize(
    ("style", "firmware"),
    [
        pytest.param(*case, marks=() if case in _QUICK_CASES else pytest.mark.install)
        for case in itertools.product(LAYOUTS, ("bios", "uefi"))
    ],
)
def test_usb_key_boots_and_finds_kickstart(
    style: Style, firmware: Firmware, tmp_path: Path
) -> None:
    usb_image = tmp_path / f"key-{style}.img"
    build_usb_image(bootable_base(style), usb_image, two_node_plan())
    boot_report = boot_and_probe(usb_image, tmp_path, firmware=firmware, bus="usb")
    check_probe_report(boot_report, style=style, firmware=firmware, devices=("sda1",))


@pytest.mark.install
def test_usb_key_boots_under_secure_boot(tmp_path: Path) -> None:
    usb_image = tmp_path / "key.img"
    build_usb_image(bootable_base("el9", signed=True), usb_image, two_node_plan())
    boot_report = boot_and_probe(usb_image, tmp_path, firmware="uefi-secure", bus="usb")
    check_probe_report(boot_report, style="el9", firmware="uefi-secure", devices=("sda1",))


@pytest.mark.install
def test_kickstart_behind_a_wrong_label_is_not_found(tmp_path: Path) -> None:
    """Negative control: the assertions of the boot tests fail for a relabelled USB key."""
    usb_image = tmp_path / "key.img"
    build_usb_image(bootable_base("el9"), usb_image, two_node_plan())
    content = usb_image.read_bytes()
    # FAT pads the volume label to 11 bytes and boot menus do not, so this matches only the volume's
    # copies.
    padded_label = LABEL.encode().ljust(11)
    assert content.count(padded_label) >= 2
    usb_image.write_bytes(content.replace(padded_label, b"OTHER-LABEL"))
    boot_report = boot_and_probe(usb_image, tmp_path, firmware="bios", bus="usb")
    assert f"{LABEL}:{DEFAULT_KICKSTART}" in boot_report.cmdline
    assert ("sda1", "OTHER-LABEL") in boot_report.volumes
    assert f"KS {LABEL}:{DEFAULT_KICKSTART} MISSING" in boot_report.missing
    assert not boot_report.kickstarts


@pytest.mark.install
def test_boot_entry_of_second_node_loads_its_own_kickstart(tmp_path: Path) -> None:
    """The entries are reversed, so the second node's entry boots by default."""
    plan = two_node_plan()
    plan = replace(plan, entries=tuple(reversed(plan.entries)))
    usb_image = tmp_path / "key.img"
    build_usb_image(bootable_base("el10"), usb_image, plan)
    boot_report = boot_and_probe(usb_image, tmp_path, firmware="uefi", bus="usb")
    assert [location for location, *_ in boot_report.kickstarts] == [
        f"{LABEL}:{plan.entries[0].kickstart}"
    ]
