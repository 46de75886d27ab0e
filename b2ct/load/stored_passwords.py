"""The vault passwords that b2ct keeps for its user, in ``~/.config/b2ct/vault-passwords``.

A site's password is the stored one that decrypts its vault. File names are only for people, so a
site can be moved, cloned or renamed, and two sites can have one name.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from b2ct.load.variable_paths import variable_files
from b2ct.system.workstation import config_folder

STORE_FOLDER: Final = "vault-passwords"
#: One file for all sites, which admins create by hand.
_SHARED_FILE: Final = "vault-password"
#: A whole encrypted file, or one ``!vault`` value: the header, then lines of hex digits.
_CIPHERTEXT: Final = re.compile(rb"\$ANSIBLE_VAULT;\S+(?:\s*\n[ \t]*[0-9a-f]+(?=\s|\Z))+")


def stored_files() -> Iterator[Path]:
    """Yield the stored password files; under sudo, also those of the user who called it."""
    folders = [config_folder()]
    if sudo_user := os.environ.get("SUDO_USER"):
        home = os.path.expanduser(f"~{sudo_user}")  # noqa: PTH111 - never raises
        folders.append(Path(home, ".config", "b2ct"))
    for folder in folders:
        with contextlib.suppress(OSError):
            yield from sorted((folder / STORE_FOLDER).iterdir())
        yield folder / _SHARED_FILE


def find_password_file(vault_file: Path) -> Path | None:
    """Return the stored file whose password decrypts ``vault_file``, or None.

    A file that is not encrypted yet gets the password of the site in which it lies.
    """
    site_vaults = (
        folder / "vault.yml"
        for folder in vault_file.absolute().parents
        if os.path.isfile(folder / "site.yml")  # noqa: PTH113 - Path.is_file can raise
    )
    ciphertext = _first_ciphertext(vault_file) or _first_ciphertext(next(site_vaults, vault_file))
    if not ciphertext:
        return None
    return next((file for file in stored_files() if _decrypts(file, ciphertext)), None)


def stored_passwords(password_file: Path, folder: Path) -> list[bytes]:
    """Return the password in ``password_file``, and those that a site's variables need besides.

    They differ after a rekey of one file, or an interrupted one.
    """
    files = [password_file]
    for ciphertext in filter(None, map(_first_ciphertext, variable_files(folder))):
        if not any(_decrypts(file, ciphertext) for file in files):
            files += [file for file in stored_files() if _decrypts(file, ciphertext)][:1]
    return [_read_password(file) for file in files]


def _read_password(file: Path) -> bytes:
    """Return a file's text. Ansible would run it if it is executable, as after a copy from FAT."""
    return file.read_bytes().strip()


def _first_ciphertext(file: Path) -> bytes:
    """Return the first encrypted text in a file; empty if it has none or cannot be read."""
    try:
        match = _CIPHERTEXT.search(file.read_bytes())
    except OSError:
        return b""
    return b"\n".join(match[0].split()) if match else b""


def _decrypts(password_file: Path, ciphertext: bytes) -> bool:
    """Return whether the text of ``password_file`` is the password of ``ciphertext``."""
    from ansible.errors import AnsibleError
    from ansible.parsing.vault import VaultLib, VaultSecret

    try:
        secret = VaultSecret(_read_password(password_file))
        VaultLib(secrets=[("default", secret)]).decrypt(ciphertext)
    except (AnsibleError, OSError, ValueError, IndexError):
        return False
    return True
