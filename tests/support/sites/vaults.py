"""The secret strings of a vault, for tests that search for leaks."""

from __future__ import annotations

from pathlib import Path

import yaml

from b2ct.documents.leaves import leaves
from b2ct.load import VAULT_FILE, Vault, VaultOptions


def vault_texts(folder: Path, password_file: Path) -> set[str]:
    """Return every string in a site's vault.yml, which is encrypted as a whole file."""
    file = folder / VAULT_FILE
    vault = Vault(VaultOptions(password_files=(str(password_file),)), file)
    values = leaves(yaml.safe_load(vault.decrypt(file.read_bytes())))
    return {value for value in values if isinstance(value, str)}
