"""Create a new site's vault password, and store it outside the site."""

from __future__ import annotations

import contextlib
import itertools
import os
from collections.abc import Iterator
from pathlib import Path
from secrets import token_urlsafe

from b2ct.errors import B2ctError
from b2ct.load.stored_passwords import STORE_FOLDER, find_password_file
from b2ct.load.vault_passwords import Vault, VaultOptions, is_password_given
from b2ct.system.workstation import config_folder
from iso_builder.atomic import ChangedError, write_if_unchanged
from iso_builder.errors import MediaError


@contextlib.contextmanager
def new_site_vault(options: VaultOptions, file: Path) -> Iterator[Vault]:
    """Yield the vault for a new site; if no password is given, store a random one first.

    That password is removed again if the block does not write ``file`` with it.
    """
    if is_password_given(options):
        vault = Vault(options, file, is_new=True)
        if vault.failures:
            raise B2ctError(f"cannot get the vault password: {'; '.join(vault.failures)}")
        yield vault
        return
    password_file = store_password(token_urlsafe().encode(), file.parent)
    try:
        vault = Vault(options, file, sources=[("", str(password_file))])
        vault.stored_file = password_file
        yield vault
    except BaseException:
        if find_password_file(file) != password_file:
            password_file.unlink()
        raise


def stored_password_note(password_file: Path) -> str:
    """Return what the admin must know about a password that b2ct has just stored."""
    return (
        f"The vault password is in {password_file}, where b2ct finds it.\n"
        "Keep a copy on another machine: without it, nobody can read vault.yml."
    )


def store_password(password: bytes, site_folder: Path) -> Path:
    """Write a site's password to a new private file, and return that. No file is replaced."""
    folder = config_folder() / STORE_FOLDER
    hint = "set XDG_CONFIG_HOME to another folder, or use --vault-password-file FILE"
    site_folder = site_folder.resolve()
    if folder.resolve().is_relative_to(site_folder):
        raise B2ctError(f"the vault password would be inside the site, in {folder}", hint)
    numbered_names = (f"{site_folder.name}-{number}" for number in itertools.count(2))
    files = (folder / name for name in itertools.chain([site_folder.name], numbered_names))
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        while True:
            file = next(file for file in files if not os.path.lexists(file))
            with contextlib.suppress(ChangedError):  # another run took the name
                write_if_unchanged(file, None, password + b"\n", mode=0o600)
                return file
    except (OSError, MediaError) as error:
        raise B2ctError(f"cannot store the vault password in {folder}: {error}", hint) from None
