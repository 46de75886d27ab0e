"""Read the secrets of a site from vault.yml, in memory only.

Ansible's own code (``ansible.parsing.vault``) decrypts the file, with the passwords that Ansible
itself would use: ``--vault-id``, ``--vault-password-file``, ``--ask-vault-pass``,
``ANSIBLE_VAULT_PASSWORD_FILE``, ``ANSIBLE_VAULT_IDENTITY_LIST`` and ansible.cfg, including
executable password files. ``B2CT_VAULT_PASSWORD_FILE`` works as well.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from pydantic import SecretStr

from b2ct.documents.leaves import leaves
from b2ct.errors import B2ctError, Note, Problem, ProblemsError
from b2ct.inventory import NeededSecret, needed_secrets
from b2ct.inventory.secrets import (
    ADMIN_PASSWORDS,
    BACKUP_PASSWORD,
    BMC_PASSWORDS,
    BOOTLOADER_PASSWORD,
    FENCE_PASSWORDS,
    ROOT_PASSWORD,
    SECRET_RULES,
    VPN_KEY,
    check_required_secret,
    check_secret,
)
from b2ct.load.document import Document, parse
from b2ct.load.hashing import CRYPT_HASH, GRUB_HASH, HASH_PREFIX, grub_pbkdf2, sha512_crypt
from b2ct.load.text import decode
from b2ct.load.typed import refuse_newer_format
from b2ct.load.vault_passwords import PASSWORD_HINT, Vault, VaultOptions
from b2ct.load.vault_text import FORMAT_KEY, redacted_syntax_problem, with_quoted_secrets
from b2ct.model import Site
from b2ct.model.nodes.own_steps import NO_SECRETS_HINT, read_script
from b2ct.model.nodes.releases import Family
from b2ct.shared.suggest import did_you_mean, nearest
from b2ct.text.suggest import edit_distance, quoted

VAULT_FILE: Final = "vault.yml"
#: The header of a file that is encrypted as a whole.
VAULT_HEADER: Final = b"$ANSIBLE_VAULT;"
#: A vault value shorter than this may occur in a script by chance.
_MIN_LEAK_LENGTH: Final = 6


@dataclass(frozen=True)
class Secrets:
    """A site's decrypted passwords and keys. Its ``repr`` shows none of them."""

    site_name: str
    root_password: SecretStr | None = None
    admin_passwords: Mapping[str, SecretStr] = field(default_factory=dict)
    bootloader_password: SecretStr | None = None
    #: The passwords of the BMCs and of the fence devices, by node.
    bmc_passwords: Mapping[str, SecretStr] = field(default_factory=dict)
    fence_passwords: Mapping[str, SecretStr] = field(default_factory=dict)
    backup_password: SecretStr | None = None
    oneadmin_password: SecretStr | None = None
    vpn_key: SecretStr | None = None
    #: The weak passwords among those that an installation sets. They stop no other command.
    weak_logins: tuple[Problem, ...] = ()

    def hashed(self, account: str) -> str | None:
        """Return the sha512-crypt hash of an account's password; None if it has none.

        The salt derives from public data, the site's name and the account's, so that the
        same site renders the same text each time. It must not derive from the password:
        the salt is readable beside the hash, and if a fast function had made it from the
        password, a thief could test guesses against the salt, without the 100,000 rounds; it
        would also show which passwords are equal.
        """
        password = self.root_password if account == "root" else self.admin_passwords.get(account)
        if password is None:
            return None
        return sha512_crypt(password.get_secret_value(), self.site_name, account)

    def bootloader_hash(self) -> str | None:
        """Return the bootloader password's hash in GRUB's PBKDF2 format, or None."""
        if self.bootloader_password is None:
            return None
        return grub_pbkdf2(self.bootloader_password.get_secret_value(), self.site_name)


def check_vault(
    folder: Path, site: Site | None, options: VaultOptions | None = None
) -> tuple[Note, ...]:
    """Check a site's vault.yml as far as the given passwords allow; return notes about it.

    :param site: None where site.yml has problems of its own; then the only check is that
        the vault is encrypted.
    :raises ProblemsError: with every problem of the file.
    :raises B2ctError: it cannot be read.
    """
    file = folder / VAULT_FILE
    raw = _read_if_exists(file)
    if raw is None:
        needed = needed_secrets(site) if site is not None else ()
        missing = [secret.name for secret in needed if not may_be_set_elsewhere(secret, folder)]
        message = "does not exist, so root and the admins have no passwords"
        if missing:
            message += f", and b2ct deploy will need {' and '.join(missing)}"
        hint = "install media can be built without it; create it with: b2ct vault create"
        hint += f" {quoted(file)}"
        return (Note(str(file), 0, message, hint),)
    if not raw.lstrip().startswith(VAULT_HEADER) and b"!vault" not in raw:
        _decrypt_document(raw, file, VaultOptions(), None)  # raises: it is not encrypted
        return ()
    vault = Vault(options or VaultOptions(), file)
    if vault.failures and not vault.has_passwords:
        vault.decrypt(raw)  # raises with the reason
    if not vault.has_passwords:
        message = "its contents were not checked: no vault password is given"
        return (Note(str(file), 0, message, PASSWORD_HINT),)
    if site is None:
        return ()
    document = _decrypt_document(raw, file, options or VaultOptions(), site)
    problems = _role_secret_problems(site, document, file)
    notes: list[Note] = []
    install_keys = {FORMAT_KEY, ROOT_PASSWORD, ADMIN_PASSWORDS, BOOTLOADER_PASSWORD, BMC_PASSWORDS}
    if isinstance(document.data, dict) and document.data.keys() <= install_keys:
        # Treat a vault for the installation only like a missing one; the precheck requires the
        # rest.
        notes = [
            Note(problem.file, 0, f"for b2ct deploy, {problem.message}", problem.hint)
            for problem in problems
        ]
        problems = []
    problems += _hash_problems(site, document)
    problems += _bmc_password_problems(site, document)
    problems += _weak_backup_password(document)
    try:
        problems += _parse_secrets(document, site).weak_logins
    except ProblemsError as error:
        problems += error.problems
    if problems:
        raise ProblemsError(problems)
    return tuple(notes)


def _role_secret_problems(site: Site, document: Document, file: Path) -> list[Problem]:
    """Return the problems of the secrets that this site's roles take from the vault."""
    data = document.data if isinstance(document.data, dict) else {}
    problems = []
    for secret in needed_secrets(site):
        if secret.name not in data and may_be_set_elsewhere(secret, file.parent):
            continue
        value = data.get(secret.name)
        for fault in check_required_secret(
            secret.name, value, str(file), secret.keys, lines=secret.lines
        ):
            line = document.line(fault.path) if fault.path[0] in data else 0
            problems.append(Problem(document.file, line, fault.message, fault.hint))
    return problems


def _bmc_password_problems(site: Site, document: Document) -> Iterator[Problem]:
    """Yield the problems of the BMC passwords; only `b2ct install` requires them to exist."""
    passwords = document.data.get(BMC_PASSWORDS, {}) if isinstance(document.data, dict) else {}
    if not isinstance(passwords, dict):
        message = f"{BMC_PASSWORDS} must map nodes to passwords"
        yield Problem(
            document.file, document.line((BMC_PASSWORDS,)), message, "write 'node: password'"
        )
        return
    for node in passwords.keys() & site.nodes.keys():
        for fault in check_secret((BMC_PASSWORDS, node), passwords[node], document.file):
            yield Problem(document.file, document.line(fault.path), fault.message, fault.hint)


def _weak_backup_password(document: Document) -> Iterator[Problem]:
    """Yield a problem if the backups' password is weak; backups are still made with it."""
    path = (BACKUP_PASSWORD,)
    password = document.data.get(BACKUP_PASSWORD) if isinstance(document.data, dict) else None
    for fault in check_secret(path, password, document.file):
        if fault.weak:
            hint = f"{fault.hint}, after 'restic key passwd' if the repository exists"
            yield Problem(document.file, document.line(path), fault.message, hint)


def _hash_problems(site: Site, document: Document) -> Iterator[Problem]:
    """Yield a problem for each password hash in the vault that would not work.

    Only the root, admin and bootloader passwords may be hashes: any other service would take the
    hash for the password itself. A yescrypt hash cannot be read by EL before 9.
    """
    data = document.data if isinstance(document.data, dict) else {}
    # libxcrypt has yescrypt since 4.3; EL 8 has 4.1.
    without_yescrypt = [
        release.title
        for release in site.releases
        if release.family is Family.EL and release.major < 9
    ]
    for name in SECRET_RULES.keys() & data.keys():
        for text in filter(CRYPT_HASH.fullmatch, _string_leaves(data[name])):
            location = document.file, document.line((name,))
            if name not in (ROOT_PASSWORD, ADMIN_PASSWORDS, BOOTLOADER_PASSWORD):
                message = f"{name} holds a hash, which would become the password"
                yield Problem(*location, message, "give the password itself")
            elif without_yescrypt and text.startswith("$y$"):
                message = (
                    f"{name} holds a hash of yescrypt, which {without_yescrypt[0]} cannot read"
                )
                yield Problem(*location, message, "create one with: openssl passwd -6")


def may_be_set_elsewhere(needed_secret: NeededSecret, folder: Path) -> bool:
    """Return whether a secret that vault.yml lacks may come from group_vars or host_vars.

    That is the case if a file there mentions the secret or a role variable that takes it, or is
    encrypted and cannot be searched.
    """
    names = [name.encode() for name in (needed_secret.name, *needed_secret.variables)]
    for subfolder in ("group_vars", "host_vars"):
        for file in filter(Path.is_file, (folder / subfolder).rglob("*")):
            raw = file.read_bytes()
            if raw.startswith(VAULT_HEADER) or any(name in raw for name in names):
                return True
    return False


class _Decrypted(str):
    """A text that was encrypted in the file."""

    __slots__ = ()


def load_install_secrets(folder: Path, site: Site, options: VaultOptions | None = None) -> Secrets:
    """Return :func:`load_secrets` for an installation, which must not set a weak password."""
    secrets = load_secrets(folder, site, options)
    if secrets.weak_logins:
        raise ProblemsError(secrets.weak_logins)
    return secrets


def load_secrets(folder: Path, site: Site, options: VaultOptions | None = None) -> Secrets:
    """Decrypt a site's vault.yml; a site without one has no passwords at all.

    :param folder: the site's folder, or a file in it.
    :raises ProblemsError: with every problem of the file.
    :raises B2ctError: no vault password is given, or none fits.
    """
    if not folder.is_dir():
        folder = folder.parent
    file = folder / VAULT_FILE
    raw = _read_if_exists(file)
    if raw is None:
        return Secrets(site.site.name)
    return _parse_secrets(_decrypt_document(raw, file, options or VaultOptions(), site), site)


def _read_if_exists(file: Path) -> bytes | None:
    try:
        return file.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise B2ctError(f"cannot read {file}: {error.strerror}", "check its permissions") from None


def _decrypt_document(raw: bytes, file: Path, options: VaultOptions, site: Site | None) -> Document:
    """Decrypt and parse vault.yml, which is encrypted as a whole or per value (``!vault``).

    Unencrypted secrets raise :class:`ProblemsError`. ``site``, if given, supplies the names of
    further secrets, whose values are quoted before parsing so that YAML does not misread them.
    """
    file_name = str(file)
    if raw.lstrip().startswith(VAULT_HEADER):
        plaintext = Vault(options, file).decrypt(raw.strip())
        needed_names = [secret.name for secret in needed_secrets(site)] if site else []
        return parse_plaintext(plaintext, file, needed_names)
    vault: Vault | None = None

    def decrypt(text: str) -> str:
        """Decrypt one ``!vault`` value, opening the vault on first use."""
        nonlocal vault
        vault = vault or Vault(options, file)
        plaintext = vault.decrypt(text.strip().encode())
        try:
            return _Decrypted(plaintext.decode("utf-8"))
        except UnicodeDecodeError:
            raise B2ctError(f"{file}: a decrypted value is not UTF-8 text") from None

    text = decode(raw, file_name)
    refuse_newer_format(text, file_name, FORMAT_KEY)
    document = parse(text, file_name, {"!vault": decrypt})
    if vault is None and document.data is not None:
        raise ProblemsError([Problem(file_name, 0, "is not encrypted", _encrypt_hint(file))])
    _refuse_plaintext_values(document, file)
    return document


def _encrypt_hint(file: Path) -> str:
    return f"encrypt it with: b2ct vault encrypt {quoted(file)}"


def parse_plaintext(plaintext: bytes, file: Path, needed_names: Collection[str]) -> Document:
    """Parse the decrypted text of vault.yml; no message about it quotes a secret."""
    text = with_quoted_secrets(plaintext, str(file), needed_names)
    return _redact_problems(parse(text, str(file)))


def _redact_problems(document: Document) -> Document:
    """Return the vault's document without parser messages that would reveal a password.

    Such a message is replaced by one that gives only the line. A password that a comma has split
    inside braces is reported in the same way.
    """
    data = document.data if isinstance(document.data, dict) else {}
    redacted_lines = [problem.line for problem in document.problems if problem.quotes_values]
    problems = [problem for problem in document.problems if problem.line not in redacted_lines]
    redacted_lines += [
        document.line((name,)) for name in SECRET_RULES if document.after_commas(data.get(name))
    ]
    problems += [redacted_syntax_problem(document.file, line) for line in redacted_lines]
    return replace(document, problems=tuple(problems))


def _refuse_plaintext_values(document: Document, file: Path) -> None:
    """Refuse a file in which only some values are encrypted."""
    if not isinstance(document.data, dict):
        return
    problems: list[Problem] = []

    def walk(value: Any, path: tuple[str | int, ...]) -> None:  # noqa: ANN401 - raw YAML
        """Record a problem for each unencrypted value at or below a path."""
        if isinstance(value, dict | list):
            items = value.items() if isinstance(value, dict) else enumerate(value)
            for key, child in items:
                walk(child, (*path, key))
        elif value is not None and not isinstance(value, _Decrypted):
            message = f"the value of {'.'.join(map(str, path))} is not encrypted"
            problems.append(
                Problem(document.file, document.line(path), message, _encrypt_hint(file))
            )

    for key, value in document.data.items():
        if key.startswith("vault_"):
            walk(value, (key,))
    if problems:
        raise ProblemsError(problems)


class _PasswordReader:
    """Reads secrets out of a document; messages name the variable, never its value."""

    def __init__(self, document: Document) -> None:
        self.document = document
        self.problems: list[Problem] = []
        self.weak_logins: list[Problem] = []

    def report(self, path: tuple[str | int, ...], message: str, hint: str) -> None:
        self.problems.append(Problem(self.document.file, self.document.line(path), message, hint))

    def password(self, value: Any, *path: str) -> SecretStr | None:  # noqa: ANN401 - raw YAML
        """Validate a password or hash and return it; None after reporting a problem.

        A weak password is returned, too.
        """
        for fault in check_secret(path, value, self.document.file):
            if not fault.weak:
                self.report(path, fault.message, fault.hint)
                return None
            if path[0] != BACKUP_PASSWORD:
                location = self.document.file, self.document.line(path)
                self.weak_logins.append(Problem(*location, fault.message, fault.hint))
        if path[0] == BOOTLOADER_PASSWORD:
            hash_pattern, hash_command = GRUB_HASH, "grub-mkpasswd-pbkdf2"
        else:
            hash_pattern, hash_command = CRYPT_HASH, "openssl passwd -6"
        if HASH_PREFIX.match(value) and not hash_pattern.fullmatch(value):
            message = f"{'.'.join(path)} is a hash that is cut, weak or of another kind"
            self.report(path, message, f"give the password, or all that {hash_command} prints")
            return None
        return SecretStr(str(value))


def _parse_secrets(document: Document, site: Site) -> Secrets:
    """Validate a decrypted vault and return its passwords, or raise all its problems.

    An unknown variable within two edits of a known name is reported as a typo.
    """
    data = document.data if document.data is not None else {}
    if not isinstance(data, dict):
        message = "this is not a mapping of variables"
        hint = f"begin with '{ROOT_PASSWORD}: …'"
        raise ProblemsError([Problem(document.file, 1, message, hint)])
    reader = _PasswordReader(document)
    reader.problems += [*document.problems, *_secrets_in_script(data, site)]
    single_names = (ROOT_PASSWORD, BOOTLOADER_PASSWORD, BACKUP_PASSWORD)
    passwords = {name: reader.password(data[name], name) for name in single_names if name in data}
    admins = _admin_passwords(data.get(ADMIN_PASSWORDS, {}), site, reader)
    for name in data:
        closest = None if name in SECRET_RULES else nearest(name, SECRET_RULES)
        if (
            closest is not None
            and edit_distance(name.lower(), closest) <= 2
            and all(needed_secret.name != name for needed_secret in needed_secrets(site))
        ):
            reader.report((name,), f"unknown variable {name!r}", f"did you mean {closest!r}?")
    if reader.problems:
        raise ProblemsError(reader.problems)
    return Secrets(
        site.site.name,
        root_password=passwords.get(ROOT_PASSWORD),
        admin_passwords=admins,
        bootloader_password=passwords.get(BOOTLOADER_PASSWORD),
        bmc_passwords=_passwords_by_node(data, BMC_PASSWORDS),
        fence_passwords=_passwords_by_node(data, FENCE_PASSWORDS),
        backup_password=passwords.get(BACKUP_PASSWORD),
        oneadmin_password=_as_secret(data.get("vault_oneadmin_password")),
        vpn_key=_as_secret(data.get(VPN_KEY)),
        weak_logins=tuple(reader.weak_logins),
    )


def _as_secret(value: object) -> SecretStr | None:
    return SecretStr(str(value)) if isinstance(value, str) else None


def _passwords_by_node(data: Mapping[str, Any], name: str) -> dict[str, SecretStr]:
    """Return the non-empty passwords in a vault variable that maps nodes to passwords."""
    passwords = data.get(name)
    if not isinstance(passwords, dict):
        return {}
    return {
        str(node): SecretStr(str(value))
        for node, value in passwords.items()
        if isinstance(value, str) and value
    }


def _secrets_in_script(data: dict[str, Any], site: Site) -> Iterator[Problem]:
    """Yield a problem for each vault value that appears in the site's install script.

    The script is copied onto the install media, which would expose the secret. Very short values
    are ignored, because they may occur by chance.
    """
    try:
        script = read_script(Path(site.install.script)) if site.install.script else b""
    except B2ctError:
        return  # the command that needs the script reports it
    for name, value in data.items():
        candidates: set[str] = set()
        for vault_string in _string_leaves(value):
            # In "user:password" credentials, the password alone is a leak too.
            candidates.update((vault_string, vault_string.partition(":")[2]))
        for text in candidates:
            secret = text.strip().encode()
            if len(secret) >= _MIN_LEAK_LENGTH and (offset := script.find(secret)) >= 0:
                line = script.count(b"\n", 0, offset) + 1
                message = f"this line has a value of {name}"
                yield Problem(str(site.install.script), line, message, NO_SECRETS_HINT)


def _admin_passwords(section: Any, site: Site, reader: _PasswordReader) -> dict[str, SecretStr]:  # noqa: ANN401
    """Return the valid passwords by admin, and report names that are not the site's admins."""
    if not isinstance(section, dict):
        reader.report(
            (ADMIN_PASSWORDS,),
            f"{ADMIN_PASSWORDS} must map names to passwords",
            "write 'name: password'",
        )
        return {}
    admin_names = [admin.name for admin in site.site.admins]
    passwords = {}
    for name, value in section.items():
        if name not in admin_names:
            hint = did_you_mean(name, admin_names)
            reader.report(
                (ADMIN_PASSWORDS, name),
                f"{ADMIN_PASSWORDS}: {name!r} is not an admin of the site",
                hint,
            )
            continue
        password = reader.password(value, ADMIN_PASSWORDS, name)
        if password is not None:
            passwords[name] = password
    return passwords


def _string_leaves(value: Any) -> list[str]:  # noqa: ANN401 - raw YAML
    return [str(leaf) for leaf in leaves(value) if isinstance(leaf, str) and leaf]
