"""Tests of the ``b2ct base`` commands: messages, exit codes and JSON output."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main
from tests.support.doubles.vendor import ISO, ISO_NAME, VendorSite, sha256_hex


def run_base(*argv: str) -> Result:
    """Run a ``b2ct base`` subcommand, and assert that it prints no traceback."""
    result = CliRunner().invoke(main, ["base", *argv])
    assert "Traceback" not in result.output
    return result


def test_medium_can_be_fetched_listed_verified_and_removed(
    vendor_site: VendorSite, tmp_path: Path
) -> None:
    path = tmp_path / "store/vendor-9" / ISO_NAME
    result = run_base("fetch", "vendor-9")
    assert result.exit_code == 0, result.output
    assert f"vendor-9: verified, {path}\n" in result.stdout
    assert f"  307.2 KB, SHA256 and signature of {vendor_site.key.fingerprint}\n" in result.stdout
    assert "vendor-9: already verified" in run_base("fetch", "vendor-9").stdout
    lines = [line for line in run_base("list").stdout.splitlines() if line.startswith("vendor-9 ")]
    assert len(lines) == 1
    assert lines[0].split()[1:3] == ["ready", ISO_NAME]
    assert "vendor-9: verified" in run_base("verify").stdout
    assert run_base("remove", "vendor-9").stdout == f"removed {path}\n"
    hint = "download one with: b2ct base fetch ID"
    assert run_base("verify").stdout == f"no base medium is downloaded yet; {hint}\n"


def test_fetch_list_and_verify_print_json_with_progress_on_stderr(vendor_site: VendorSite) -> None:
    result = run_base("fetch", "vendor-9", "--json")
    (medium,) = json.loads(result.stdout)
    assert (medium["id"], medium["sha256"], medium["size"]) == (
        "vendor-9",
        sha256_hex(ISO),
        len(ISO),
    )
    assert (medium["kind"], medium["method"]) == ("iso", "signature")
    events = [json.loads(line) for line in result.stderr.splitlines()]
    assert events[-1] == {
        "event": "progress",
        "what": f"downloading {ISO_NAME}",
        "done": len(ISO),
        "total": len(ISO),
    }
    entries_by_id = {line["id"]: line for line in json.loads(run_base("list", "--json").stdout)}
    assert entries_by_id["vendor-9"]["state"] == "ready"
    assert entries_by_id["vendor-9"]["medium"]["path"] == medium["path"]
    assert entries_by_id["rocky-9"]["medium"] is None
    assert [record["id"] for record in json.loads(run_base("verify", "--json").stdout)] == [
        "vendor-9"
    ]


def test_fetch_continues_with_other_media_after_one_fails(vendor_site: VendorSite) -> None:
    result = run_base("fetch", "centos-stream-9", "vendor-9")
    assert result.exit_code == 2
    assert (
        "error: centos-stream-9: centos-stream-9: the distribution signs no list" in result.stderr
    )
    assert "vendor-9: verified" in result.stdout
    assert result.stderr.splitlines()[-1] == "error: 1 of 2 base media failed"


def test_verify_reports_modified_medium_with_fetch_hint(
    vendor_site: VendorSite, tmp_path: Path
) -> None:
    run_base("fetch", "vendor-9")
    (tmp_path / "store/vendor-9" / ISO_NAME).write_bytes(b"other")
    result = run_base("verify", "vendor-9")
    assert result.exit_code == 2
    assert "has changed since it was verified" in result.stderr
    assert "  hint: do not use it; get the file again: b2ct base fetch vendor-9" in result.stderr


def test_add_verifies_local_iso_by_catalogue_id_or_sha256(
    vendor_site: VendorSite, tmp_path: Path
) -> None:
    iso = tmp_path / "mine.iso"
    iso.write_bytes(ISO)
    result = run_base("add", str(iso), "--id", "vendor-9")
    assert result.exit_code == 0, result.output
    assert f"vendor-9: verified, {iso}" in result.stdout
    result = run_base("add", str(iso), "--sha256", sha256_hex(ISO).upper(), "--json")
    assert json.loads(result.stdout)["verified_by"] == "SHA256 given by the admin"


def test_add_does_not_present_local_file_name_as_distributions_name(
    vendor_site: VendorSite, tmp_path: Path
) -> None:
    """The output says what the distribution "calls it" only if that name is known."""
    iso = tmp_path / "mine.iso"
    iso.write_bytes(ISO)
    result = run_base("add", str(iso), "--id", "debian-13-cloud", "--sha256", sha256_hex(ISO))
    assert result.exit_code == 0, result.output
    assert "calls it" not in result.stdout


BAD_INPUTS = [
    (["fetch", "vendor-8"], "no base medium 'vendor-8'"),
    (["fetch", "vendor-9", "rocky-9", "--sha256", "a" * 64], "apply to one ID only"),
    (["fetch", "vendor-9", "--sha256", "12"], "a SHA256 is 64 hex digits"),
    (["fetch", "vendor-9", "--fingerprint", "B86B3716"], "a fingerprint is 40 hex digits"),
    (["fetch", "debian-13-netboot", "--sha256", "a" * 64], "is verified by apt"),
    (["fetch", "vendor-9", "--mirror", "mirror.example.org"], "an address begins with https://"),
    (["fetch", "vendor-9", "--mirror", "https://me:pw@x/"], "no user and password"),
    (["fetch"], "Missing argument"),
    (["add", "none.iso", "--id", "vendor-9"], "none.iso is not a file"),
    (["add", "none.iso", "--id", "debian-13-netboot"], "is not a single file"),
    (["add", "x", "--sha256", "a" * 64, "--checksums", "c"], "you vouch for the file"),
    (["add", "x", "--id", "vendor-9", "--signature", "c"], "add the list with --checksums"),
    (["verify", "rocky-9"], "rocky-9 is not a verified base medium"),
    (["remove", "rocky-9"], "rocky-9 is not a verified base medium"),
]


@pytest.mark.parametrize(
    ("argv", "message"), BAD_INPUTS, ids=[" ".join(argv)[:40] for argv, _ in BAD_INPUTS]
)
def test_bad_input_exits_2(vendor_site: VendorSite, argv: list[str], message: str) -> None:
    result = run_base(*argv)
    assert result.exit_code == 2
    assert message in result.stderr
    assert result.stdout == ""


def test_invalid_catalogue_is_reported_with_file_and_line(vendor_site: VendorSite) -> None:
    vendor_site.catalogue_file.write_text("- id: X\n  title: X\n")
    result = run_base("list")
    assert result.exit_code == 2
    assert f"{vendor_site.catalogue_file}:1: id: 'X' has a character" in result.stderr
    assert f"{vendor_site.catalogue_file}:1: addresses: is missing" in result.stderr


def test_corrupt_download_exits_2_without_traceback_in_real_process(
    vendor_site: VendorSite, tmp_path: Path
) -> None:
    vendor_site.web.files["/9/" + ISO_NAME].body = b"wrong"
    argv = [sys.executable, "-c", "from b2ct.cli import main; main()", "base", "fetch", "vendor-9"]
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert result.returncode == 2
    assert "is not the expected file" in result.stderr
    assert "Traceback" not in result.stderr
    assert list((tmp_path / "store/vendor-9").iterdir()) == []


@pytest.mark.parametrize("name", ["list", "fetch", "add", "verify", "remove"])
def test_every_help_has_an_example(name: str) -> None:
    assert f"Example:\n    b2ct base {name}" in run_base(name, "--help").stdout
