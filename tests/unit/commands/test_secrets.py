"""No vault plaintext appears on install media, in any output, or in any process's arguments."""

from __future__ import annotations

import gzip
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from tests.support.media.bases import make_base
from tests.support.sites.vaults import vault_texts

EXAMPLE = Path(__file__).resolve().parents[3] / "inventories/example"
SHA512_CRYPT_HASH = rb"\$6\$[./0-9A-Za-z$=]+"


@pytest.fixture(scope="module")
def plaintexts() -> list[bytes]:
    """Return the secrets in the example's vault, and the vault password."""
    vault_secrets = [
        text.encode() for text in vault_texts(EXAMPLE, EXAMPLE / "vault-password.example")
    ]
    assert len(vault_secrets) >= 2, (
        "the example's vault holds the passwords of root and of an admin"
    )
    assert all(len(text) >= 8 for text in vault_secrets), "a short one would be found by chance"
    # The vault password itself is just as secret.
    return [*vault_secrets, (EXAMPLE / "vault-password.example").read_bytes().strip()]


@pytest.fixture(autouse=True)
def isolated_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", str(EXAMPLE / "vault-password.example"))


@pytest.fixture
def process_calls(monkeypatch: pytest.MonkeyPatch) -> list[bytes]:
    """Return a list that records the arguments and environment of every started process."""
    calls: list[bytes] = []
    real_init = subprocess.Popen.__init__

    def record(self, args, *other_args, **options):  # type: ignore[no-untyped-def]
        calls.append(repr((args, options.get("env"))).encode())
        real_init(self, args, *other_args, **options)

    monkeypatch.setattr(subprocess.Popen, "__init__", record)
    return calls


def run_b2ct(*arguments: object) -> bytes:
    """Run a b2ct command that must succeed, and return its output."""
    result = CliRunner().invoke(main, [str(argument) for argument in arguments])
    assert result.exit_code == 0, result.output
    return result.output.encode()


def file_contents(folder: Path) -> Iterator[tuple[str, bytes]]:
    """Yield the name and content of every file, and the unpacked content of gzip files."""
    for path in sorted(folder.rglob("*")):
        if path.is_file():
            data = path.read_bytes()
            yield str(path), data
            if data.startswith(b"\x1f\x8b"):
                yield f"{path} unpacked", gzip.decompress(data)


def assert_no_plaintext(
    plaintexts: list[bytes], folder: Path, output: bytes, process_calls: list[bytes]
) -> None:
    """Assert that no secret is in the folder's files, the output, or any process call."""
    files = dict(file_contents(folder))
    assert files
    for secret in plaintexts:
        assert [name for name, data in files.items() if secret in data] == []
        assert secret not in output
        assert [call for call in process_calls if secret in call] == []
    # Guard against a vacuous search: the hashes of the same passwords must be found.
    assert [name for name, data in files.items() if re.search(SHA512_CRYPT_HASH, data)]


def test_kickstart_leaks_no_vault_plaintext(
    plaintexts: list[bytes], tmp_path: Path, process_calls: list[bytes]
) -> None:
    out = tmp_path / "out"
    output = run_b2ct("kickstart", EXAMPLE, "-o", out)
    assert len(list(out.iterdir())) >= 6
    assert_no_plaintext(plaintexts, out, output, process_calls)


@pytest.mark.parametrize(
    ("node_selection", "file_name"),
    [("--all", "stick.img"), ("control1", "stick.img"), ("--all", "cd.iso")],
)
def test_oemdrv_medium_leaks_no_vault_plaintext(
    node_selection: str,
    file_name: str,
    plaintexts: list[bytes],
    tmp_path: Path,
    process_calls: list[bytes],
) -> None:
    (tmp_path / "out").mkdir()
    output = run_b2ct("oemdrv", EXAMPLE, node_selection, "-o", tmp_path / "out" / file_name)
    assert_no_plaintext(plaintexts, tmp_path / "out", output, process_calls)


@pytest.mark.parametrize("command", [("usb", "image"), ("iso", "build")])
def test_usb_image_and_iso_leak_no_vault_plaintext(
    command: tuple[str, str], plaintexts: list[bytes], tmp_path: Path, process_calls: list[bytes]
) -> None:
    base = make_base("el9", tmp_path / "base.iso")
    digest = subprocess.run(["sha256sum", base], check=True, capture_output=True, text=True)
    run_b2ct("base", "add", base, "--sha256", digest.stdout.split()[0])
    (tmp_path / "out").mkdir()
    output = run_b2ct(
        *command, EXAMPLE, "--all", "--release", "almalinux-9", "--base", base, "-o",
        tmp_path / "out/medium",
    )  # fmt: skip
    assert_no_plaintext(plaintexts, tmp_path / "out", output, process_calls)


@pytest.mark.slow
def test_debian_netboot_usb_image_leaks_no_vault_plaintext(
    plaintexts: list[bytes], tmp_path: Path, process_calls: list[bytes]
) -> None:
    run_b2ct("base", "fetch", "debian-13-netboot")
    (tmp_path / "out").mkdir()
    output = run_b2ct(
        *("usb", "image", EXAMPLE, "--all", "--base", "debian-13-netboot"),
        *("-o", tmp_path / "out/key.img"),
    )
    assert_no_plaintext(plaintexts, tmp_path / "out", output, process_calls)


def test_outputs_with_password_hashes_are_readable_only_by_owner(tmp_path: Path) -> None:
    run_b2ct("kickstart", EXAMPLE, "control1", "-o", tmp_path / "out")
    run_b2ct("oemdrv", EXAMPLE, "control1", "-o", tmp_path / "out/stick.img")
    modes = {
        path.name: path.stat().st_mode & 0o077
        for path in (tmp_path / "out").iterdir()
        if not path.name.endswith(".json")
    }
    assert modes == {"control1.ks": 0, "stick.img": 0}
