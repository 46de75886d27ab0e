"""Encrypt the text of a vault."""

from __future__ import annotations

from ansible.parsing.vault import VaultLib, VaultSecret

PASSWORD = "correct horse"


def encrypted(text: str, password: str = PASSWORD, vault_id: str | None = None) -> bytes:
    """Return a text encrypted in the Ansible Vault format."""
    secret = VaultSecret(password.encode())
    return VaultLib([("default", secret)]).encrypt(text, secret, vault_id)
