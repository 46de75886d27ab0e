"""A site with group_vars and host_vars."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from b2ct.load import VaultOptions
from b2ct.remote.fleet import fleet
from tests.support.ansible.inventory import EXAMPLE
from tests.support.sites.encrypted_vault import encrypted

PASSWORD_FILE = EXAMPLE / "vault-password.example"
PASSWORD = PASSWORD_FILE.read_text().strip()
UNLOCKED = VaultOptions(password_files=(str(PASSWORD_FILE),))


def site_with(folder: Path, files: Mapping[str, str]) -> Path:
    """Copy the example site, whose pair runs Pacemaker, and write files beside it."""
    for name in ("site.yml", "vault.yml"):
        shutil.copy(EXAMPLE / name, folder)
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder / "site.yml"


def locked(text: str) -> str:
    return encrypted(text, PASSWORD).decode()


def values(file: Path, name: str) -> dict[str, Any]:
    return {one.name: one.variables.get(name) for one in fleet(file, (), UNLOCKED).targets}
