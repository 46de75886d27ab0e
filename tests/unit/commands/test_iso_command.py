"""`b2ct iso`, tested through the command line."""

from __future__ import annotations

import hashlib
import json
import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from tests.support.media.bases import cached_base
from tests.support.sites.vaults import vault_texts

ROOT = Path(__file__).resolve().parents[3]
SITE = ROOT / "inventories/example"


def run_b2ct(*arguments, code=0):
    """Run b2ct with the example's vault password, and assert the exit code."""
    environment = {"B2CT_VAULT_PASSWORD_FILE": str(SITE / "vault-password.example")}
    result = CliRunner().invoke(main, [str(argument) for argument in arguments], env=environment)
    assert result.exit_code == code, result.output
    return result


@pytest.fixture
def base_iso(tmp_path, monkeypatch):
    """Return an EL 9 ISO that has been added to the base store with its checksum."""
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    iso = cached_base("el9")
    run_b2ct("base", "add", iso, "--sha256", hashlib.sha256(iso.read_bytes()).hexdigest())
    return iso


@pytest.fixture
def site_iso(base_iso, tmp_path):
    """Build the ISO for all AlmaLinux 9 nodes of the example site, and return its path."""
    out = tmp_path / "site.iso"
    result = run_b2ct(
        "iso", "build", SITE, "--all", "--release", "almalinux-9", "--base", base_iso, "-o", out
    )
    assert "site.iso: " in result.stdout
    assert f"then: b2ct up {SITE}" in result.stdout
    assert "node3 (Debian 13)" in result.stderr
    return out


def test_built_iso_matches_its_manifest_and_passes_inspect_and_verify(site_iso, base_iso):
    check = subprocess.run(["checkisomd5", site_iso], capture_output=True, check=False)
    assert check.returncode == 0
    manifest = json.loads(site_iso.with_name("site.iso.manifest.json").read_text())
    assert manifest["kind"] == "iso"
    assert manifest["sha256"] == hashlib.sha256(site_iso.read_bytes()).hexdigest()
    assert manifest["base"]["sha256"] == hashlib.sha256(base_iso.read_bytes()).hexdigest()
    assert {"xorriso", "mtools"} <= set(manifest["tools"])
    ((path, digest),) = manifest["kickstarts"].items()
    for lines in manifest["command_lines"].values():
        assert any(f"inst.ks=hd:LABEL=B2CT-EXAMPL:{path}" in line for line in lines)
    assert len(manifest["command_lines"]) == 5

    inspect_output = run_b2ct("iso", "inspect", site_iso, "--full").stdout
    assert "EL 9 layout, release 9.6, label 'B2CT-EXAMPL'" in inspect_output
    for boot_mode in ("BIOS, as CD", "UEFI, as CD", "BIOS, as USB stick", "UEFI, as USB stick"):
        assert f"{boot_mode}: boots\n" in inspect_output
    assert f"kickstart {path}: SHA256 {digest}" in inspect_output
    assert f"media check: valid (MD5 {manifest['media_check']})" in inspect_output
    assert "menu EFI boot image:/EFI/BOOT/grub.cfg:" in inspect_output
    assert "EFI boot image:/EFI/BOOT/BOOTX64.EFI: signed by Microsoft" in inspect_output
    assert "GPT: checksums and backup are correct" in inspect_output
    assert "problem" not in inspect_output

    verify_output = run_b2ct("iso", "verify", site_iso, "--base", base_iso).stdout
    assert "nothing else changed" in verify_output
    assert f"{path}: added" in verify_output
    assert "/isolinux/isolinux.cfg: menu changed" in verify_output


def test_boot_menu_names_the_nodes_and_defaults_to_serial_console(site_iso):
    """The ISO has five boot menus, each with one default entry."""
    report = json.loads(run_b2ct("iso", "inspect", site_iso, "--json").stdout)
    titles = [line["title"] for line in report["command_lines"]]
    assert any("control1" in title for title in titles)
    defaults = [line for line in report["command_lines"] if line["is_default"]]
    assert len(defaults) == 5
    assert all(line["text"].endswith("console=ttyS0,115200n8") for line in defaults)
    assert report["media_check"] == "implanted, not checked"
    assert report["problems"] == []


def test_no_media_check_option_omits_checksum_and_boot_argument(base_iso, tmp_path):
    out = tmp_path / "node1.iso"
    run_b2ct("iso", "build", SITE, "node1", "--base", base_iso, "-o", out, "--no-media-check")
    inspect_output = run_b2ct("iso", "inspect", out, "--full").stdout
    assert "media check: not implanted" in inspect_output
    assert "rd.live.check" not in inspect_output
    manifest = json.loads(out.with_name("node1.iso.manifest.json").read_text())
    assert manifest["nodes"] == ["node1"]
    assert "media_check" not in manifest


def test_corrupt_gpt_header_makes_inspect_and_verify_exit_with_2(site_iso, base_iso):
    """Flip a bit of the GPT header's checksum, which is at byte 16 of the second sector."""
    raw = bytearray(site_iso.read_bytes())
    raw[512 + 16] ^= 1
    site_iso.write_bytes(raw)
    result = run_b2ct("iso", "inspect", site_iso, code=2)
    assert "problem: the checksum of the GPT header is wrong" in result.stdout
    assert "UEFI, as USB stick: does not boot" in result.stdout
    assert "has 1 problem" in result.stderr
    assert "hint:" in result.stderr
    result = run_b2ct("iso", "verify", site_iso, "--base", base_iso, code=2)
    assert "problem: the checksum of the GPT header is wrong" in result.stdout
    data = json.loads(
        run_b2ct("iso", "verify", site_iso, "--base", base_iso, "--json", code=2).stdout
    )
    assert data["problems"] == ["the checksum of the GPT header is wrong"]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("build", SITE, "--base", "nothing.iso", "-o", "x.iso", "node1"), "no base medium"),
        (("inspect", "nothing.iso"), "cannot read nothing.iso"),
        (("inspect", SITE / "site.yml"), "is not an ISO image"),
    ],
)
def test_bad_input_exits_with_message_and_no_traceback(tmp_path, monkeypatch, arguments, message):
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    monkeypatch.chdir(tmp_path)
    result = run_b2ct("iso", *arguments, code=2)
    assert message in result.stderr
    assert "Traceback" not in result.output
    assert not list(tmp_path.glob("*.iso"))


def test_a_base_of_another_release_is_refused(base_iso, tmp_path):
    """node3 runs Debian 13, but the base ISO is EL 9."""
    out = tmp_path / "x.iso"
    result = run_b2ct("iso", "build", SITE, "node3", "--base", base_iso, "-o", out, code=2)
    assert "error:" in result.stderr
    assert not out.exists()


def test_no_plaintext_of_the_vault_is_on_the_iso(site_iso):
    plaintexts = vault_texts(SITE, SITE / "vault-password.example")
    raw = site_iso.read_bytes()
    assert plaintexts
    for text in plaintexts:
        assert text.encode() not in raw
