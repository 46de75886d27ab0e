"""The first text of a site's vault.yml, with each password that the site needs."""

from __future__ import annotations

import base64
import secrets
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Final

from b2ct.inventory import NeededSecret, needed_secrets
from b2ct.inventory.secrets import (
    ADMIN_PASSWORDS,
    BACKUP_PASSWORD,
    BMC_PASSWORDS,
    BOOTLOADER_PASSWORD,
    FENCE_PASSWORDS,
    ROOT_PASSWORD,
    VPN_KEY,
    rule_for,
)
from b2ct.load.vault import VAULT_FILE, may_be_set_elsewhere
from b2ct.model import Site

CHAP: Final = "vault_san_chap_password"
#: 128 bits, as 32 digits of base 16.
_PASSWORD_BYTES: Final = 16
#: Many arrays take CHAP secrets of 12 to 16 characters only.
_CHAP_LENGTH: Final = 16
_WIREGUARD_KEY_BYTES: Final = 32


def _password() -> str:
    # A letter first: other programs that read YAML must not take it for a number.
    return "p" + secrets.token_hex(_PASSWORD_BYTES)


def _wireguard_key() -> str:
    return f'"{base64.b64encode(secrets.token_bytes(_WIREGUARD_KEY_BYTES)).decode()}"'


#: The secrets that get a random value. The others are issued elsewhere, such as a key of Ceph.
_GENERATORS: Final[Mapping[str, Callable[[], str]]] = {
    "vault_oneadmin_password": _password,
    "vault_opennebula_db_password": _password,
    "vault_opennebula_user_passwords": _password,
    "vault_ec2_secrets": _password,
    BACKUP_PASSWORD: _password,
    FENCE_PASSWORDS: _password,
    CHAP: lambda: _password()[:_CHAP_LENGTH],
    VPN_KEY: _wireguard_key,
}
_ADVICE: Final = {
    FENCE_PASSWORDS: "Replace these with the passwords of the BMCs.",
    CHAP: "Set it on the array, or replace it with the array's.",
    BACKUP_PASSWORD: "For a repository that exists, replace it with that repository's.",
}


def vault_text(site: Site, folder: Path | None = None) -> str:
    """Return the plain text of a new vault, with a random password for each secret of the site.

    A secret that is issued elsewhere is a comment, as is one that the site's ``folder`` may have
    in group_vars or host_vars.
    """
    lines = [
        f"# Passwords of the site {site.site.name}.",
        f"# Change them with: b2ct vault edit {VAULT_FILE}",
        f"{ROOT_PASSWORD}: {_password()}",
        f"{ADMIN_PASSWORDS}:",
        *(f"  {admin.name}: {_password()}" for admin in site.site.admins),
        "# Required to edit boot entries; remove it for no boot menu password:",
        f"{BOOTLOADER_PASSWORD}: {_password()}",
    ]
    for need in _needs(site):
        lines.append(f"# For {rule_for(need.name).purpose}:")
        if folder is not None and may_be_set_elsewhere(need, folder):
            lines += _left_open(need, "Fill it in, unless group_vars or host_vars have it.")
        elif need.name in _GENERATORS:
            lines += [f"# {_ADVICE[need.name]}"] if need.name in _ADVICE else []
            lines += _entry(need, _GENERATORS[need.name])
        else:
            lines += _left_open(need, "b2ct cannot choose it: fill it in, and remove the #.")
    return "\n".join(lines) + "\n"


def _needs(site: Site) -> Iterator[NeededSecret]:
    """Iterate over the secrets of the roles, then over those that only commands read."""
    yield from needed_secrets(site)
    if site.backup is not None:
        yield NeededSecret(BACKUP_PASSWORD, (), ())
    boards = [name for name, node in site.resolved.items() if node.board and not node.board.fences]
    if boards:
        yield NeededSecret(BMC_PASSWORDS, (), tuple(boards))


def _entry(need: NeededSecret, value: Callable[[], str]) -> list[str]:
    if not need.keys:
        return [f"{need.name}: {value()}"]
    return [f"{need.name}:", *(f"  {key}: {value()}" for key in need.keys)]


def _left_open(need: NeededSecret, advice: str) -> list[str]:
    return [f"# {line}".rstrip() for line in (advice, *_entry(need, str))]
