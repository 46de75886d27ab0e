"""Keys and commands for publishing images."""

from __future__ import annotations

import subprocess
from pathlib import Path

from click.testing import CliRunner, Result

from b2ct.cli import main


def b2ct(*arguments: object, code: int = 0) -> Result:
    done = CliRunner().invoke(main, ["image", *map(str, arguments)])
    assert done.exit_code == code, done.output
    return done


def make_key(folder: Path, name: str, password: str = "") -> Path:
    key = folder / f"{name}.key"
    argv = ["minisign", "-G", "-f", "-s", key, "-p", key.with_suffix(".pub")]
    # With little memory, minisign makes a key whose password takes less time to check.
    argv = ["prlimit", f"--as={100 << 20}", *argv] if password else [*argv, "-W"]
    subprocess.run(argv, input=f"{password}\n".encode() * 2, check=True, capture_output=True)
    return key


def public(key: Path) -> str:
    return key.with_suffix(".pub").read_text().split()[-1]
