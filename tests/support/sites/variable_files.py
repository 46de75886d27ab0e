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
WITH_VAULT_PASSWORD = VaultOptions(password_files=(str(PASSWORD_FILE),))


def example_site_with(folder: Path, files: Mapping[str, str]) -> Path:
    """Copy the example site, whose HA pair runs Pacemaker, and add files; return site.yml."""
    for name in ("site.yml", "vault.yml"):
        shutil.copy(EXAMPLE / name, folder)
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder / "site.yml"


def vault_encrypted(text: str) -> str:
    """Return a text encrypted with the example site's vault password."""
    return encrypted(text, PASSWORD).decode()


def variable_by_node(site_file: Path, name: str) -> dict[str, Any]:
    """Return the value of an Ansible variable on each node of a site."""
    return {
        target.name: target.variables.get(name)
        for target in fleet(site_file, (), WITH_VAULT_PASSWORD).targets
    }
