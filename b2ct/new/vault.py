"""Generate the initial content of a site's vault.yml, with each password that the site needs."""

from __future__ import annotations

import base64
import json
import secrets
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Final

from b2ct.errors import B2ctError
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
from b2ct.load import load_site
from b2ct.load.vault import VAULT_FILE, may_be_set_elsewhere
from b2ct.model import Site

CHAP: Final = "vault_san_chap_password"
#: 128 bits, written as 32 hex digits.
_PASSWORD_BYTES: Final = 16
#: Many arrays take CHAP secrets of 12 to 16 characters only.
_CHAP_LENGTH: Final = 16
_WIREGUARD_KEY_BYTES: Final = 32


def _random_password() -> str:
    # Start with a letter, so that no YAML parser reads the password as a number.
    return "p" + secrets.token_hex(_PASSWORD_BYTES)


def _random_wireguard_key() -> str:
    """Return a random WireGuard private key, as a quoted YAML string."""
    return f'"{base64.b64encode(secrets.token_bytes(_WIREGUARD_KEY_BYTES)).decode()}"'


#: The secrets that get a random value. The others, such as a Ceph key, are issued elsewhere.
_GENERATORS: Final[Mapping[str, Callable[[], str]]] = {
    "vault_oneadmin_password": _random_password,
    "vault_opennebula_db_password": _random_password,
    "vault_opennebula_user_passwords": _random_password,
    "vault_ec2_secrets": _random_password,
    BACKUP_PASSWORD: _random_password,
    FENCE_PASSWORDS: _random_password,
    CHAP: lambda: _random_password()[:_CHAP_LENGTH],
    VPN_KEY: _random_wireguard_key,
}
_ADVICE: Final = {
    FENCE_PASSWORDS: "Replace these with the passwords of the BMCs.",
    CHAP: "Set it on the array, or replace it with the array's.",
    BACKUP_PASSWORD: "For a repository that exists, replace it with that repository's.",
}


def initial_vault_text(site_file: Path) -> str:
    """Return the text that the editor opens with: the site's secrets, or an error comment."""
    try:
        return vault_text(load_site(site_file), site_file.parent)
    except B2ctError:
        return "# site.yml has problems, so its passwords are not listed here. Run: b2ct check\n"


def vault_text(
    site: Site, folder: Path | None = None, bmc_passwords: Mapping[str, str] | None = None
) -> str:
    """Return the plain text of a new vault, with a random password for each secret of the site.

    A secret is written commented out if it is issued elsewhere, or if group_vars or host_vars in
    the site's ``folder`` may already define it. ``bmc_passwords`` are the admin's, by node.
    """
    lines = [
        f"# Passwords of the site {site.site.name}.",
        f"# Change them with: b2ct vault edit {VAULT_FILE}",
        f"{ROOT_PASSWORD}: {_random_password()}",
        f"{ADMIN_PASSWORDS}:",
        *(f"  {admin.name}: {_random_password()}" for admin in site.site.admins),
        "# Required to edit boot entries; remove it for no boot menu password:",
        f"{BOOTLOADER_PASSWORD}: {_random_password()}",
    ]
    for secret in _vault_secrets(site):
        lines.append(f"# For {rule_for(secret.name).purpose}:")
        if bmc_passwords and secret.name in (FENCE_PASSWORDS, BMC_PASSWORDS):
            lines.append(f"{secret.name}:")
            lines += [
                f"  {json.dumps(node)}: {json.dumps(bmc_passwords[node])}" for node in secret.keys
            ]
        elif folder is not None and may_be_set_elsewhere(secret, folder):
            lines += _commented_out_lines(
                secret, "Fill it in, unless group_vars or host_vars have it."
            )
        elif secret.name in _GENERATORS:
            lines += [f"# {_ADVICE[secret.name]}"] if secret.name in _ADVICE else []
            lines += _yaml_lines(secret, _GENERATORS[secret.name])
        else:
            lines += _commented_out_lines(
                secret, "b2ct cannot choose it: fill it in, and remove the #."
            )
    return "\n".join(lines) + "\n"


def _vault_secrets(site: Site) -> Iterator[NeededSecret]:
    """Yield the secrets that the roles need, then those that only b2ct commands read.

    The latter are the backup password, and the passwords of the BMCs that are not used for fencing.
    """
    yield from needed_secrets(site)
    if site.backup is not None:
        yield NeededSecret(BACKUP_PASSWORD, (), ())
    non_fencing_bmc_nodes = [
        name for name, node in site.resolved.items() if node.board and not node.board.fences
    ]
    if non_fencing_bmc_nodes:
        yield NeededSecret(BMC_PASSWORDS, (), tuple(non_fencing_bmc_nodes))


def _yaml_lines(secret: NeededSecret, generate: Callable[[], str]) -> list[str]:
    """Return the YAML lines that set a secret, or each of its keys, to a generated value."""
    if not secret.keys:
        return [f"{secret.name}: {generate()}"]
    return [f"{secret.name}:", *(f"  {key}: {generate()}" for key in secret.keys)]


def _commented_out_lines(secret: NeededSecret, advice: str) -> list[str]:
    """Return the advice and an empty entry for the secret, both as YAML comments."""
    return [f"# {line}".rstrip() for line in (advice, *_yaml_lines(secret, str))]
