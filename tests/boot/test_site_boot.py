"""End-to-end tests: build installer media with the CLI, and boot a VM from them."""

from __future__ import annotations

import hashlib
import json
import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from tests.boot.probe import LIMIT_S, ProbeReport, boot_and_probe, bootable_base, parse_probe_output
from tests.boot.qemu import Bus, Drive, Firmware, QemuVm, VmSpec
from tests.support.media.own_kickstart import OWN_KICKSTART

pytestmark = pytest.mark.boot

SITE = Path(__file__).resolve().parents[2] / "inventories/example"
#: Volume label of the example site.
LABEL = "B2CT-EXAMPL"


def _run_b2ct(*arguments: str | Path) -> None:
    environment = {"B2CT_VAULT_PASSWORD_FILE": str(SITE / "vault-password.example")}
    result = CliRunner().invoke(main, [str(a) for a in arguments], env=environment)
    assert result.exit_code == 0, result.output


@pytest.fixture
def trusted_base_iso(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a signed EL 9 base ISO, added to the store with its SHA-256 checksum."""
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    iso = bootable_base("el9", signed=True)
    _run_b2ct("base", "add", iso, "--sha256", hashlib.sha256(iso.read_bytes()).hexdigest())
    return iso


def _manifest_kickstart(media_file: Path) -> tuple[str, str]:
    """Return the path and SHA-256 of the only kickstart in the media's manifest."""
    manifest = json.loads(media_file.with_name(f"{media_file.name}.manifest.json").read_text())
    ((path, digest),) = manifest["kickstarts"].items()
    return path, digest


def _assert_kickstart_found(boot_report: ProbeReport, label: str, path: str, digest: str) -> None:
    """Assert that the VM found stage 2 and exactly this kickstart, without errors."""
    assert not boot_report.errors
    assert not boot_report.missing
    assert boot_report.stage2
    assert {(location, actual_digest) for location, _, actual_digest in boot_report.kickstarts} == {
        (f"{label}:{path}", digest)
    }


def test_example_site_iso_finds_kickstart_under_secure_boot(
    trusted_base_iso: Path, tmp_path: Path
) -> None:
    media_file = tmp_path / "site.iso"
    _run_b2ct(
        "iso",
        "build",
        SITE,
        "--all",
        "--release",
        "almalinux-9",
        "--base",
        trusted_base_iso,
        "-o",
        media_file,
    )
    boot_report = boot_and_probe(
        media_file, tmp_path, firmware="uefi-secure", bus="usb", press_enter=True
    )
    assert boot_report.secure_boot
    _assert_kickstart_found(boot_report, LABEL, *_manifest_kickstart(media_file))


def test_example_site_usb_key_finds_kickstart_under_bios(
    trusted_base_iso: Path, tmp_path: Path
) -> None:
    media_file = tmp_path / "site.img"
    _run_b2ct(
        "usb",
        "image",
        SITE,
        "--all",
        "--release",
        "almalinux-9",
        "--base",
        trusted_base_iso,
        "-o",
        media_file,
    )
    boot_report = boot_and_probe(media_file, tmp_path, firmware="bios", bus="usb")
    assert boot_report.firmware == "bios"
    _assert_kickstart_found(boot_report, LABEL, *_manifest_kickstart(media_file))


def test_example_site_oemdrv_key_gives_kickstart_to_stock_iso(tmp_path: Path) -> None:
    """The distribution's ISO is not modified, so Secure Boot keeps working."""
    stock_iso = bootable_base("el9", console="ttyS0", timeout_s=1, signed=True)
    media_file = tmp_path / "oemdrv.img"
    _run_b2ct("oemdrv", SITE, "--all", "--release", "almalinux-9", "-o", media_file)
    extra_drives = (Drive(media_file, "usb"),)
    boot_report = boot_and_probe(
        stock_iso, tmp_path, firmware="uefi-secure", bus="ahci-cd", other_drives=extra_drives
    )
    assert boot_report.secure_boot
    _assert_kickstart_found(boot_report, "OEMDRV", *_manifest_kickstart(media_file))


@pytest.mark.parametrize(
    ("command", "firmware", "bus"),
    [("iso build", "bios", "ahci-cd"), ("usb image", "bios", "usb"), ("usb image", "uefi", "usb")],
)
def test_own_kickstart_starts_only_after_enter(
    trusted_base_iso: Path, tmp_path: Path, command: str, firmware: Firmware, bus: Bus
) -> None:
    kickstart = tmp_path / "own.ks"
    kickstart.write_text(f"{OWN_KICKSTART}bootloader --append=console=ttyS0,115200n8\n")
    media_file = tmp_path / "own.medium"
    base = trusted_base_iso
    _run_b2ct(*command.split(), "--kickstart", kickstart, "--base", base, "-o", media_file)
    spec = VmSpec("own", firmware=firmware, drives=(Drive(media_file, bus, boot=True),))
    with QemuVm(spec, tmp_path) as vm:
        vm.wait_for("Install with own.ks", limit_s=LIMIT_S)
        vm.run_for(15)  # longer than the countdown of a site's medium
        assert not re.search("[Aa]utomatic|B2CT-", vm.console)
        vm.send("\r")
        vm.wait_for(r"^B2CT-END", limit_s=LIMIT_S)
        boot_report = parse_probe_output(vm.console)
    label = json.loads((tmp_path / "own.medium.manifest.json").read_text())["label"]
    digest = hashlib.sha256(kickstart.read_bytes()).hexdigest()
    _assert_kickstart_found(boot_report, label, "/b2ct/ks.cfg", digest)
