"""Keys and commands for publishing images."""

from __future__ import annotations

import subprocess
from pathlib import Path

from click.testing import CliRunner, Result

from b2ct.cli import main


def b2ct_image(*arguments: object, code: int = 0) -> Result:
    """Run ``b2ct image``, and assert that it exits with ``code``."""
    result = CliRunner().invoke(main, ["image", *map(str, arguments)])
    assert result.exit_code == code, result.output
    return result


def make_signing_key(folder: Path, name: str, password: str = "") -> Path:
    """Generate a minisign key pair, and return the path of the secret key."""
    key = folder / f"{name}.key"
    argv = ["minisign", "-G", "-f", "-s", key, "-p", key.with_suffix(".pub")]
    # Under a memory limit, minisign picks cheaper parameters, so the password is checked faster.
    argv = ["prlimit", f"--as={100 << 20}", *argv] if password else [*argv, "-W"]
    subprocess.run(argv, input=f"{password}\n".encode() * 2, check=True, capture_output=True)
    return key


def read_public_key(key: Path) -> str:
    return key.with_suffix(".pub").read_text().split()[-1]
