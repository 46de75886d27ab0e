"""The QEMU harness stops every VM, and explains why a wait failed."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.boot.probe import parse_probe_output
from tests.boot.qemu import QemuVm, VmError, VmSpec, _collapse_repeats

_CONSOLE = """\r
SeaBIOS\r
B2CT-FIRMWARE uefi\r
B2CT-CMDLINE BOOT_IMAGE=vmlinuz inst.ks=hd:LABEL=B2CT:/ks.cfg quiet\r
B2CT-VOLUME sr0 B2CT\r
B2CT-STAGE2 - sr0 images/install.img 2097152\r
B2CT-KS B2CT:/ks.cfg sr0 abc\r
B2CT-KS B2CT:/other.cfg MISSING\r
B2CT-END\r
"""


def test_probe_output_is_parsed_into_report() -> None:
    report = parse_probe_output(_CONSOLE)
    assert report.firmware == "uefi"
    assert report.cmdline == "BOOT_IMAGE=vmlinuz inst.ks=hd:LABEL=B2CT:/ks.cfg quiet"
    assert report.volumes == (("sr0", "B2CT"),)
    assert report.stage2 == (("-", "sr0", "images/install.img", 2097152),)
    assert report.kickstarts == (("B2CT:/ks.cfg", "sr0", "abc"),)
    assert report.missing == ("KS B2CT:/other.cfg MISSING",)


def test_probe_output_without_end_marker_is_rejected() -> None:
    with pytest.raises(ValueError, match="did not come to its end"):
        parse_probe_output(_CONSOLE.replace("B2CT-END", ""))


def test_probe_line_garbled_by_kernel_message_is_rejected() -> None:
    garbled = _CONSOLE.replace("sr0 abc", "sr0 a[   5.1] random: crng init done")
    with pytest.raises(ValueError, match=r"not whole: KS 'B2CT:/ks\.cfg sr0 a"):
        parse_probe_output(garbled)


def _alive(pid: int) -> bool:
    return Path(f"/proc/{pid}").exists()


@pytest.mark.boot
def test_wait_timeout_saves_screenshot_and_kills_vm(tmp_path: Path) -> None:
    vm = QemuVm(VmSpec("idle"), tmp_path)
    with pytest.raises(VmError, match="did not print 'never'"), vm:
        pid = int((tmp_path / "idle/qemu.pid").read_text())
        assert _alive(pid)
        vm.wait_for("never", limit_s=1)
    assert not _alive(pid)
    assert (tmp_path / "idle/screen.png").stat().st_size > 1000
    assert vm.cpu_s > 0


@pytest.mark.boot
def test_wait_for_output_fails_when_vm_has_ended(tmp_path: Path) -> None:
    with QemuVm(VmSpec("quit"), tmp_path) as vm:
        vm.qmp("quit")
        with pytest.raises(VmError, match="ended without printing"):
            vm.wait_for("never", limit_s=30)


@pytest.mark.boot
def test_invalid_qemu_option_is_reported_at_start(tmp_path: Path) -> None:
    spec = VmSpec("wrong", extra=("-device", "no-such-device"))
    with pytest.raises(VmError, match="no-such-device"), QemuVm(spec, tmp_path):
        pass


@pytest.mark.parametrize(
    ("text", "collapsed"),
    [
        ("hypervisor: vvirtual", "hypervisor: virtual"),
        (r"\s+Number \[2\]:\s*$", r"\s+Number \[2\]:\s*$"),
        ("rack77", "rack7"),
        ("hypervisor:  virtual", "hypervisor: virtual"),
    ],
)
def test_repeated_console_characters_are_collapsed(text: str, collapsed: str) -> None:
    """A serial console can double characters, so ``wait_for`` compares collapsed texts.

    It collapses the search pattern too, which must remain a valid regular expression.
    """
    assert _collapse_repeats(text) == collapsed
