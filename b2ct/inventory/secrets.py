"""The secrets of vault.yml: which of them a site needs, and the rules for each.

A role that needs a secret has a ``Secret`` among its variables. ``b2ct new``, ``b2ct check`` and
the precheck all derive the needed secrets from there.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from b2ct.documents.leaves import leaves
from b2ct.inventory.shared import SharedValue
from b2ct.model.networks.vpn import WIREGUARD_KEY_PATTERN
from b2ct.model.service import Secret
from b2ct.shared.node import passwords
from b2ct.text.suggest import quoted

ROOT_PASSWORD: Final = "vault_root_password"  # noqa: S105 - its name in the vault
ADMIN_PASSWORDS: Final = "vault_admin_passwords"
BOOTLOADER_PASSWORD: Final = "vault_bootloader_password"  # noqa: S105 - its name in the vault
BMC_PASSWORDS: Final = "vault_board_passwords"
BACKUP_PASSWORD: Final = "vault_backup_password"  # noqa: S105 - its name in the vault
FENCE_PASSWORDS: Final = "vault_fence_passwords"
VPN_KEY: Final = "vault_vpn_key"
CLOUD_PASSWORDS: Final = "vault_cloud_passwords"


@dataclass(frozen=True)
class SecretRule:
    """Rules for the text of a secret.

    ``forbidden`` is a pattern that must not match; if it does, ``message`` and ``hint`` are
    reported.
    """

    purpose: str
    min_length: int = 1
    forbidden: str = r"[\x00-\x1f]"
    message: str = "holds a control character"
    hint: str = "give a password on one line"


SECRET_RULES: Final[Mapping[str, SecretRule]] = {
    ROOT_PASSWORD: SecretRule("root, for logins on the console", passwords.MIN_LENGTH),
    ADMIN_PASSWORDS: SecretRule("the admins, for the console and sudo", passwords.MIN_LENGTH),
    BOOTLOADER_PASSWORD: SecretRule(
        "the boot menu, before an entry can be edited",
        8,
        r"[^ -~]",
        "holds letters that the boot menu's keyboard lacks",
        "use ASCII characters only",
    ),
    "vault_oneadmin_password": SecretRule(
        "oneadmin, the administrator of OpenNebula",
        passwords.MIN_SERVICE_LENGTH,
        r"\s",
        "holds a blank",
        "remove the blank",
    ),
    # Roles write it into SQL statements and into oned.conf.
    "vault_opennebula_db_password": SecretRule(
        "the database of OpenNebula",
        passwords.MIN_SERVICE_LENGTH,
        r"[^ !#-&(-\[\]-_a-~]",
        "holds a quote, a backslash or a letter beyond ASCII",
        "use letters, digits and other signs",
    ),
    "vault_opennebula_user_passwords": SecretRule(
        "users of OpenNebula",
        passwords.MIN_LENGTH,
        r"[\x00- ]",
        "holds a blank or a control character, which OpenNebula refuses",
        "give a password on one line, with dashes between its words",
    ),
    "vault_ec2_secrets": SecretRule(
        "users of the EC2 interface",
        20,
        r"[^!-~]",
        "holds a blank or a letter beyond ASCII",
        "take what this prints: openssl rand -hex 20",
    ),
    # No minimum length: the remote cloud decides.
    CLOUD_PASSWORDS: SecretRule("the site's account in another cloud"),
    VPN_KEY: SecretRule(
        "the site-to-site VPN",
        1,
        rf"\A(?!{WIREGUARD_KEY_PATTERN}\Z)",
        "is not a WireGuard private key",
        "take what this prints: openssl rand -base64 32",
    ),
    # No minimum length: BMCs and disk arrays have their own rules.
    FENCE_PASSWORDS: SecretRule("the BMCs that fence the nodes"),
    BMC_PASSWORDS: SecretRule("the BMCs that install the nodes"),
    BACKUP_PASSWORD: SecretRule(
        "the backups", 16, r"[\x00-\x1f]|\A\s|\s\Z", "begins or ends with a blank"
    ),
    "vault_mail_password": SecretRule("the mail server that gets the alerts"),
    "vault_ldap_password": SecretRule("the account that searches the directory"),
    "vault_san_chap_password": SecretRule("the portals of the SAN"),
    "vault_ceph_key": SecretRule(
        "the user of Ceph",
        1,
        r"\A(?!A[A-Za-z0-9+/]{37,}={0,2}\Z)",
        "is not a Ceph key",
        "give what 'ceph auth get-key client.USER' prints",
    ),
    **{
        variable: SecretRule(
            f"the certificate of {service}",
            1,
            r"\A(?!\s*-----BEGIN )",
            "is not a key in PEM form",
            "give it as a YAML block: |",
        )
        for variable, service in (
            ("vault_tls_key_opennebula", "the web interface"),
            ("vault_tls_key_grid", "the grid CE"),
        )
    },
}


@dataclass(frozen=True)
class SecretProblem:
    """A problem with a secret. Its texts never contain any part of the secret."""

    path: tuple[str, ...]
    message: str
    hint: str
    #: The secret works, but is easy to guess.
    weak: bool = False


@dataclass(frozen=True)
class NeededSecret:
    """A secret of the vault that roles need.

    ``variables`` are the role variables that take it; ``group_vars`` may set them instead. If the
    secret is a mapping, it must have the ``keys``. ``lines`` says whether it may span several
    lines.
    """

    name: str
    variables: tuple[str, ...]
    keys: tuple[str, ...]
    lines: bool = False


def secrets_needed_by(variable_sets: Iterable[Mapping[str, Any]]) -> tuple[NeededSecret, ...]:
    """Return the vault secrets that the given sets of role variables require, merged by name.

    A secret needs the keys of all its uses, and may span several lines only if every use allows
    that. A role variable is listed for it only if the secret is its whole value, not nested in it.
    """
    secrets_by_name: dict[str, NeededSecret] = {}
    for variable, value in (item for variables in variable_sets for item in variables.items()):
        for leaf in leaves(value, skip=SharedValue):
            if isinstance(leaf, Secret) and leaf.needed:
                previous = secrets_by_name.get(
                    leaf.name, NeededSecret(leaf.name, (), (), lines=True)
                )
                direct_variable = (variable,) if leaf is value else ()
                secrets_by_name[leaf.name] = NeededSecret(
                    leaf.name,
                    tuple(dict.fromkeys((*previous.variables, *direct_variable))),
                    tuple(dict.fromkeys((*previous.keys, *leaf.keys))),
                    previous.lines and leaf.lines,
                )
    return tuple(secrets_by_name.values())


def rule_for(name: str) -> SecretRule:
    """Return a secret's rules, or default rules with a purpose derived from its name."""
    purpose = name.removeprefix("vault_").removesuffix("_password").replace("_", " ")
    return SECRET_RULES.get(name, SecretRule(purpose))


def check_required_secret(
    name: str,
    value: Any,  # noqa: ANN401 - raw YAML
    file: str,
    keys: tuple[str, ...] = (),
    *,
    lines: bool = False,
) -> Iterator[SecretProblem]:
    """Yield the problems of a required secret, including its absence.

    ``file`` is the vault's path, for the hint. If ``keys`` are given, the secret is a mapping, and
    each of those entries is checked. With ``lines``, line breaks and tabs are allowed.
    """
    if lines and isinstance(value, str) and value.strip():
        value = re.sub(r"[\t\n]", " ", value)
    if not keys:
        yield from _check_required_value((name,), value, file, is_password=not lines)
        return
    mapping = value if isinstance(value, Mapping) else {}
    for key in keys:
        yield from _check_required_value((name, key), mapping.get(key), file)


def _check_required_value(
    path: tuple[str, ...],
    value: Any,  # noqa: ANN401 - whatever the vault has
    file: str,
    *,
    is_password: bool = True,
) -> Iterator[SecretProblem]:
    """Yield a problem if a required vault value is missing or invalid.

    ``path`` is the vault variable, followed by the key if it is a mapping. ``is_password`` only
    chooses the wording of the message.
    """
    why_needed = (
        f"the password of {rule_for(path[0]).purpose}" if is_password else "site.yml names it"
    )
    if value is None or value in ("", {}):
        yield SecretProblem(
            path,
            f"{'.'.join(path)} is missing: {why_needed}",
            f"add it with: b2ct vault edit {quoted(file)}",
        )
    else:
        yield from check_secret(path, value, file)


def check_secret(path: tuple[str, ...], value: Any, file: str) -> Iterator[SecretProblem]:  # noqa: ANN401
    """Yield the first problem of a secret's value, if it has one.

    ``path`` is the vault variable, followed by the key if it is a mapping, and ``file`` is the
    vault's path. A ``weak`` secret works, but is easy to guess. Placeholders and patterns are
    looked for only in secrets that have a minimum length.
    """
    rule = rule_for(path[0])
    name = ".".join(path)
    edit_hint = f"with: b2ct vault edit {quoted(file)}"
    if isinstance(value, Mapping | list | tuple):
        yield SecretProblem(path, f"{name} must be one text", "give one password")
    elif value is None or value == "":
        yield SecretProblem(path, f"{name} is empty", "give a password or remove the line")
    elif not isinstance(value, str):
        yield SecretProblem(
            path, f"{name}: YAML reads it as a number", "put the password in quotes"
        )
    elif re.search(rule.forbidden, value):
        yield SecretProblem(path, f"{name} {rule.message}", rule.hint)
    elif rule.min_length > 1 and (weakness := passwords.weakness(value, rule.min_length)):
        reason, remedy = weakness
        yield SecretProblem(path, f"{name} {reason}", f"{remedy} {edit_hint}", weak=True)
