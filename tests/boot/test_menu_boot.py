"""The boot menu on a serial console can select another node, or the server's local disk."""

from __future__ import annotations

import hashlib
from dataclasses import replace
from pathlib import Path
from typing import Literal

import pytest

from iso_builder.build import build_iso
from iso_builder.usb import build_usb_image
from tests.boot.media import KICKSTARTS, LABEL, two_node_plan
from tests.boot.probe import bootable_base, parse_probe_output
from tests.boot.qemu import Bus, Drive, Firmware, QemuVm, VmSpec
from tests.support.media.bases import Style
from tests.support.media.localdisk import MESSAGE, write_local_disk

pytestmark = [pytest.mark.boot, pytest.mark.install]

#: Seconds allowed for the firmware and menu, and again for the selected entry.
_LIMIT_S = 120
#: Control-N is a single byte; a busy host can split the three bytes of a cursor key.
_KEY_DOWN = "\x0e"
#: The last text that the isolinux and grub menus print; after it, they accept keys.
_COUNTDOWN = "Automatic boot in|executed automatically in"
Menu = tuple[Literal["key", "iso"], Style, Firmware, Bus]
#: These cover syslinux, grub 2, the grub legacy syntax, isolinux, and grub 2 on BIOS.
MENUS: list[Menu] = [
    ("key", "el9", "bios", "usb"),
    ("key", "el9", "uefi", "usb"),
    ("key", "el6", "uefi", "usb"),
    ("iso", "el9", "bios", "ahci-cd"),
    ("iso", "el10", "bios", "usb"),
    ("iso", "el10", "uefi", "usb"),
]
#: grub legacy cannot chain-load another disk: its entry reboots the server.
_LOCAL_MENUS = [menu for menu in MENUS if menu[1:3] != ("el6", "uefi")]


def _build_medium(menu: Menu, folder: Path) -> Drive:
    """Build the two-node USB key or ISO for a menu case, and return it as the boot drive."""
    kind, style, _, bus = menu
    plan = replace(two_node_plan(), timeout_s=120)
    path = folder / f"{kind}-{style}.img"
    build = {"key": build_usb_image, "iso": build_iso}[kind]
    build(bootable_base(style), path, plan)
    return Drive(path, bus, boot=True)


def _select_menu_entry(vm: QemuVm, steps_down: int) -> None:
    """Wait for the boot menu, and boot the entry ``steps_down`` lines below the first."""
    vm.wait_for(_COUNTDOWN, limit_s=_LIMIT_S)
    vm.run_for(1)
    vm.send(_KEY_DOWN * steps_down)
    # Let the menu redraw the selected line before it reads the next key.
    vm.run_for(1)
    vm.send("\r")


@pytest.mark.parametrize("menu", MENUS, ids="-".join)
def test_second_menu_entry_boots_with_second_nodes_kickstart(menu: Menu, tmp_path: Path) -> None:
    """``menu`` is (medium, ISO style, firmware, bus); the probe reports the kickstart."""
    spec = VmSpec("node-2", firmware=menu[2], drives=(_build_medium(menu, tmp_path),))
    with QemuVm(spec, tmp_path) as vm:
        _select_menu_entry(vm, 1)
        vm.wait_for("^B2CT-END", limit_s=_LIMIT_S)
        report = parse_probe_output(vm.console)
    path, content = list(KICKSTARTS.items())[1]
    digest = hashlib.sha256(content).hexdigest()
    assert {(location, found_sha256) for location, _, found_sha256 in report.kickstarts} == {
        (f"{LABEL}:{path}", digest)
    }


@pytest.mark.parametrize("menu", _LOCAL_MENUS, ids="-".join)
def test_local_disk_menu_entry_boots_installed_system(menu: Menu, tmp_path: Path) -> None:
    """The local disk is the third menu entry; its system prints a message when it boots.

    ``menu`` is (medium, ISO style, firmware, bus).
    """
    disk = Drive(write_local_disk(tmp_path / "local.img"), "ahci")
    drives = (_build_medium(menu, tmp_path), disk)
    with QemuVm(VmSpec("local", firmware=menu[2], drives=drives), tmp_path) as vm:
        _select_menu_entry(vm, 2)
        vm.wait_for(f"{MESSAGE} {menu[2]}", limit_s=_LIMIT_S)
