"""Write the vault of a site."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from ansible.parsing.vault import VaultLib, VaultSecret

from tests.support.opennebula.objects_role import EXAMPLE

PASSWORD_FILE = EXAMPLE / "vault-password.example"


def write_vault(folder: Path, **variables: Any) -> None:
    """Write an encrypted vault.yml with the two required passwords and these variables."""
    secrets = {
        "vault_oneadmin_password": "oneadmins-own-word",
        "vault_opennebula_db_password": "the-databases-word",
        **variables,
    }
    vault = VaultLib([("default", VaultSecret(PASSWORD_FILE.read_bytes().strip()))])
    (folder / "vault.yml").write_bytes(vault.encrypt(json.dumps(secrets)))
