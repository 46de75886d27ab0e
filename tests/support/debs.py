"""Unpack Debian packages, so that tests can use their programs without installing them."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path


def unpack(folder: Path, *packages: str) -> Path:
    """Download packages with apt, and unpack them into a folder; return it."""
    apt = ["apt-get", "-qq", "-o", "APT::Sandbox::User=root", "download"]
    subprocess.run([*apt, *packages], cwd=folder, check=True)
    for deb in folder.glob("*.deb"):
        subprocess.run(["dpkg-deb", "-x", str(deb), str(folder)], check=True)
    return folder


def unpack_with_dependencies(folder: Path, *packages: str) -> Path:
    """Unpack packages and their dependencies that are not installed; return the folder.

    List every package whose files you read from the folder: as a mere dependency, it is skipped if
    this host has it installed.
    """
    argv = ["apt-get", "--simulate", "--no-install-recommends", "install", *packages]
    plan = subprocess.run(argv, capture_output=True, text=True, check=True).stdout
    return unpack(folder, *{*packages, *re.findall(r"^Inst (\S+) \(", plan, re.MULTILINE)})
