"""Read the secrets of a site from vault.yml, in memory only.

Ansible's own code (``ansible.parsing.vault``) decrypts the file, with the passwords that Ansible
itself would use: ``--vault-id``, ``--vault-password-file``, ``--ask-vault-pass``,
``ANSIBLE_VAULT_PASSWORD_FILE``, ``ANSIBLE_VAULT_IDENTITY_LIST`` and ansible.cfg, including
executable password files. ``B2CT_VAULT_PASSWORD_FILE`` works as well.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from pydantic import SecretStr

from b2ct.documents.leaves import leaves
from b2ct.errors import B2ctError, Note, Problem, ProblemsError
from b2ct.inventory import NeededSecret, needed_secrets
from b2ct.inventory.secrets import (
    ADMINS,
    BACKUP,
    BOARDS,
    BOOTLOADER,
    FENCES,
    ROOT,
    SECRET_RULES,
    VPN,
    check_needed,
    check_secret,
)
from b2ct.load.document import COMMA_IN_KEY, Document, parse
from b2ct.load.hashing import CRYPT_HASH, GRUB_HASH, LIKE_A_HASH, grub_pbkdf2, sha512_crypt
from b2ct.load.text import decode
from b2ct.load.typed import refuse_newer
from b2ct.load.vault_passwords import HOW_TO_GIVE, Vault, VaultOptions
from b2ct.load.vault_text import FORMAT_KEY, exact_text, unreadable
from b2ct.model import Site
from b2ct.model.nodes.own_steps import NO_SECRETS, read_script
from b2ct.model.nodes.releases import Family
from b2ct.text.suggest import did_you_mean, distance, nearest, quoted

VAULT_FILE: Final = "vault.yml"
#: What marks a file that is encrypted as a whole.
_HEADER: Final = b"$ANSIBLE_VAULT;"
#: How the messages of the parser begin that quote a value.
_QUOTING: Final = ("the tag ", "a space is missing", COMMA_IN_KEY)
#: A shorter value of the vault may be in a script by chance.
_TELLING: Final = 6


@dataclass(frozen=True)
class Secrets:
    """The decrypted passwords of a site's logins. Its ``repr`` shows none of them."""

    site_name: str
    root_password: SecretStr | None = None
    admin_passwords: Mapping[str, SecretStr] = field(default_factory=dict)
    bootloader_password: SecretStr | None = None
    #: Those of management boards and of fence devices, by node.
    board_passwords: Mapping[str, SecretStr] = field(default_factory=dict)
    fence_passwords: Mapping[str, SecretStr] = field(default_factory=dict)
    backup_password: SecretStr | None = None
    oneadmin_password: SecretStr | None = None
    vpn_key: SecretStr | None = None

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
    raw = _read(file)
    if raw is None:
        needed = needed_secrets(site) if site is not None else ()
        lacking = [need.name for need in needed if not may_stand_elsewhere(need, folder)]
        message = "does not exist, so root and the admins have no passwords"
        if lacking:
            message += f", and b2ct deploy will need {' and '.join(lacking)}"
        hint = "install media can be built without it; create it with: b2ct vault create"
        hint += f" {quoted(file)}"
        return (Note(str(file), 0, message, hint),)
    if not raw.lstrip().startswith(_HEADER) and b"!vault" not in raw:
        _document(raw, file, VaultOptions(), None)  # raises: it is not encrypted
        return ()
    vault = Vault(options or VaultOptions(), file)
    if vault.failures and not vault.has_passwords:
        vault.decrypt(raw)  # raises with the reason
    if not vault.has_passwords:
        return (
            Note(
                str(file),
                0,
                "its contents were not checked: no vault password is given",
                HOW_TO_GIVE,
            ),
        )
    if site is None:
        return ()
    document = _document(raw, file, options or VaultOptions(), site)
    problems = _unfit(site, document, file)
    notes: list[Note] = []
    install_keys = {FORMAT_KEY, ROOT, ADMINS, BOOTLOADER, BOARDS}
    if isinstance(document.data, dict) and document.data.keys() <= install_keys:
        # A vault for the installation only is as good as none; the precheck demands the rest.
        notes = [Note(one.file, 0, f"for b2ct deploy, {one.message}", one.hint) for one in problems]
        problems = []
    problems += _unusable_hashes(site, document)
    problems += _unusable_board_passwords(site, document)
    try:
        _secrets(document, site, notes)
    except ProblemsError as error:
        problems += error.problems
    if problems:
        raise ProblemsError(problems)
    return tuple(notes)


def _unfit(site: Site, document: Document, file: Path) -> list[Problem]:
    """Return problems of the secrets that the roles of this site take from the vault."""
    data = document.data if isinstance(document.data, dict) else {}
    problems = []
    for secret in needed_secrets(site):
        if secret.name not in data and may_stand_elsewhere(secret, file.parent):
            continue
        value = data.get(secret.name)
        for fault in check_needed(secret.name, value, str(file), secret.keys, lines=secret.lines):
            line = document.line(fault.path) if fault.path[0] in data else 0
            problems.append(Problem(document.file, line, fault.message, fault.hint))
    return problems


def _unusable_board_passwords(site: Site, document: Document) -> Iterator[Problem]:
    """Iterate over the problems of the boards' passwords; only `b2ct install` demands one."""
    given = document.data.get(BOARDS, {}) if isinstance(document.data, dict) else {}
    if not isinstance(given, dict):
        message = f"{BOARDS} must map nodes to passwords"
        yield Problem(document.file, document.line((BOARDS,)), message, "write 'node: password'")
        return
    for node in given.keys() & site.nodes.keys():
        for fault in check_secret((BOARDS, node), given[node], document.file):
            yield Problem(document.file, document.line(fault.path), fault.message, fault.hint)


def _unusable_hashes(site: Site, document: Document) -> Iterator[Problem]:
    """Iterate over hashes that a service would take for the password, or a release cannot read."""
    data = document.data if isinstance(document.data, dict) else {}
    # libxcrypt has yescrypt since 4.3; EL 8 has 4.1.
    old = [one.title for one in site.releases if one.family is Family.EL and one.major < 9]
    for name in SECRET_RULES.keys() & data.keys():
        for text in filter(CRYPT_HASH.fullmatch, _texts(data[name])):
            where = document.file, document.line((name,))
            if name not in (ROOT, ADMINS, BOOTLOADER):
                message = f"{name} holds a hash, which would become the password"
                yield Problem(*where, message, "give the password itself")
            elif old and text.startswith("$y$"):
                message = f"{name} holds a hash of yescrypt, which {old[0]} cannot read"
                yield Problem(*where, message, "create one with: openssl passwd -6")


def may_stand_elsewhere(need: NeededSecret, folder: Path) -> bool:
    """Whether a file of group_vars or host_vars names the secret, or is encrypted."""
    files = [
        file
        for place in ("group_vars", "host_vars")
        for file in (folder / place).rglob("*")
        if file.is_file()
    ]
    names = [name.encode() for name in (need.name, *need.variables)]
    for file in files:
        raw = file.read_bytes()
        if raw.startswith(_HEADER) or any(name in raw for name in names):
            return True
    return False


class _Decrypted(str):
    """A text that was encrypted in the file."""

    __slots__ = ()


def load_secrets(folder: Path, site: Site, options: VaultOptions | None = None) -> Secrets:
    """Decrypt a site's vault.yml; a site without one has no passwords at all.

    :param folder: the site's folder, or a file in it.
    :raises ProblemsError: with every problem of the file.
    :raises B2ctError: no vault password is given, or none fits.
    """
    if not folder.is_dir():
        folder = folder.parent
    file = folder / VAULT_FILE
    raw = _read(file)
    if raw is None:
        return Secrets(site.site.name)
    return _secrets(_document(raw, file, options or VaultOptions(), site), site)


def vault_texts(folder: Path, options: VaultOptions) -> list[str] | None:
    """Return the vault's passwords and all values of vault.yml; None if it is locked.

    :raises ProblemsError: the password is wrong, or the file is damaged.
    """
    file = folder / VAULT_FILE
    raw = _read(file)
    vault = Vault(options, file)
    if raw is not None and not vault.has_passwords:
        return None
    data = None if raw is None else _document(raw, file, options, None).data
    passwords = [secret.bytes.decode(errors="replace") for _, secret in vault.passwords]
    return [*passwords, *(str(leaf) for leaf in leaves(data) if isinstance(leaf, str))]


def _read(file: Path) -> bytes | None:
    try:
        return file.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise B2ctError(f"cannot read {file}: {error.strerror}", "check its permissions") from None


def _document(raw: bytes, file: Path, options: VaultOptions, site: Site | None) -> Document:
    name = str(file)
    if raw.lstrip().startswith(_HEADER):
        clear = Vault(options, file).decrypt(raw.strip())
        needed = [need.name for need in needed_secrets(site)] if site else []
        return _without_pieces(parse(exact_text(clear, name, needed), name))
    vault: Vault | None = None

    def decrypt(text: str) -> str:
        nonlocal vault
        vault = vault or Vault(options, file)
        clear = vault.decrypt(text.strip().encode())
        try:
            return _Decrypted(clear.decode("utf-8"))
        except UnicodeDecodeError:
            raise B2ctError(f"{file}: a decrypted value is not UTF-8 text") from None

    text = decode(raw, name)
    refuse_newer(text, name, FORMAT_KEY)
    document = parse(text, name, {"!vault": decrypt})
    if vault is None and document.data is not None:
        raise ProblemsError(
            [
                Problem(
                    name,
                    0,
                    "is not encrypted",
                    f"encrypt it with: b2ct vault encrypt {quoted(file)}",
                )
            ]
        )
    _refuse_clear_values(document, file)
    return document


def _without_pieces(document: Document) -> Document:
    """Report passwords that YAML has taken apart, by their line only."""
    data = document.data if isinstance(document.data, dict) else {}
    lines = [one.line for one in document.problems if one.message.startswith(_QUOTING)]
    problems = [one for one in document.problems if one.line not in lines]
    lines += [
        document.line((name,)) for name in SECRET_RULES if document.after_commas(data.get(name))
    ]
    problems += [unreadable(document.file, line) for line in lines]
    return replace(document, problems=tuple(problems))


def _refuse_clear_values(document: Document, file: Path) -> None:
    """Refuse a file in which only some values are encrypted."""
    if not isinstance(document.data, dict):
        return
    problems: list[Problem] = []

    def walk(value: Any, path: tuple[str | int, ...]) -> None:  # noqa: ANN401 - raw YAML
        if isinstance(value, dict | list):
            items = value.items() if isinstance(value, dict) else enumerate(value)
            for key, part in items:
                walk(part, (*path, key))
        elif value is not None and not isinstance(value, _Decrypted):
            problems.append(
                Problem(
                    document.file,
                    document.line(path),
                    f"the value of {'.'.join(str(step) for step in path)} is not encrypted",
                    f"encrypt the file with: b2ct vault encrypt {quoted(file)}",
                )
            )

    for key, value in document.data.items():
        if key.startswith("vault_"):
            walk(value, (key,))
    if problems:
        raise ProblemsError(problems)


class _Reader:
    """Reads secrets out of a document; messages name the variable, never its value."""

    def __init__(self, document: Document) -> None:
        self.document = document
        self.problems: list[Problem] = []
        self.notes: list[Note] = []

    def report(self, path: tuple[str | int, ...], message: str, hint: str) -> None:
        self.problems.append(Problem(self.document.file, self.document.line(path), message, hint))

    def password(self, value: Any, *path: str) -> SecretStr | None:  # noqa: ANN401 - raw YAML
        for fault in check_secret(path, value, self.document.file):
            if not fault.weak:
                self.report(path, fault.message, fault.hint)
                return None
            line = self.document.line(path)
            self.notes.append(Note(self.document.file, line, fault.message, fault.hint))
        if path[0] == BOOTLOADER:
            whole, maker = GRUB_HASH, "grub-mkpasswd-pbkdf2"
        else:
            whole, maker = CRYPT_HASH, "openssl passwd -6"
        if LIKE_A_HASH.match(value) and not whole.fullmatch(value):
            message = f"{'.'.join(path)} is a hash that is cut, weak or of another kind"
            self.report(path, message, f"give the password, or all that {maker} prints")
            return None
        return SecretStr(str(value))


def _secrets(document: Document, site: Site, notes: list[Note] | None = None) -> Secrets:
    """Return the secrets of the logins; add advice about weak ones to ``notes``."""
    data = document.data if document.data is not None else {}
    if not isinstance(data, dict):
        raise ProblemsError(
            [
                Problem(
                    document.file,
                    1,
                    "this is not a mapping of variables",
                    f"begin with '{ROOT}: …'",
                )
            ]
        )
    reader = _Reader(document)
    reader.problems += [*document.problems, *_in_script(data, site)]
    root = reader.password(data[ROOT], ROOT) if ROOT in data else None
    bootloader = reader.password(data[BOOTLOADER], BOOTLOADER) if BOOTLOADER in data else None
    backup = reader.password(data[BACKUP], BACKUP) if BACKUP in data else None
    admins = _admin_passwords(data.get(ADMINS, {}), site, reader)
    for name in data:
        near = None if name in SECRET_RULES else nearest(name, SECRET_RULES)
        if (
            near is not None
            and distance(name.lower(), near) <= 2
            and all(need.name != name for need in needed_secrets(site))
        ):
            reader.report((name,), f"unknown variable {name!r}", f"did you mean {near!r}?")
    if reader.problems:
        raise ProblemsError(reader.problems)
    if notes is not None:
        notes += reader.notes
    boards = _by_node(data, BOARDS)
    fences = _by_node(data, FENCES)
    oneadmin = data.get("vault_oneadmin_password")
    oneadmin = SecretStr(str(oneadmin)) if isinstance(oneadmin, str) else None
    vpn = data.get(VPN)
    return Secrets(
        site.site.name, root, admins, bootloader, boards, fences, backup, oneadmin,
        SecretStr(vpn) if isinstance(vpn, str) else None,
    )  # fmt: skip


def _by_node(data: Mapping[str, Any], name: str) -> dict[str, SecretStr]:
    """Return the usable passwords of a variable with one for each node."""
    given = data.get(name)
    if not isinstance(given, dict):
        return {}
    return {
        str(node): SecretStr(str(value))
        for node, value in given.items()
        if isinstance(value, str) and value
    }


def _in_script(data: dict[str, Any], site: Site) -> Iterator[Problem]:
    """Yield the secrets that the site's script would bring onto a medium."""
    try:
        script = read_script(Path(site.install.script)) if site.install.script else b""
    except B2ctError:
        return  # the command that needs the script reports it
    for name, value in data.items():
        candidates: set[str] = set()
        for vault_string in _texts(value):
            # In "user:password" credentials, the password alone is a leak too.
            candidates.update((vault_string, vault_string.partition(":")[2]))
        for text in candidates:
            secret = text.strip().encode()
            if len(secret) >= _TELLING and (place := script.find(secret)) >= 0:
                line = script.count(b"\n", 0, place) + 1
                message = f"this line has a value of {name}"
                yield Problem(str(site.install.script), line, message, NO_SECRETS)


def _admin_passwords(section: Any, site: Site, reader: _Reader) -> dict[str, SecretStr]:  # noqa: ANN401
    if not isinstance(section, dict):
        reader.report((ADMINS,), f"{ADMINS} must map names to passwords", "write 'name: password'")
        return {}
    known = [admin.name for admin in site.site.admins]
    passwords = {}
    for name, value in section.items():
        if name not in known:
            hint = did_you_mean(name, known)
            reader.report((ADMINS, name), f"{ADMINS}: {name!r} is not an admin of the site", hint)
            continue
        password = reader.password(value, ADMINS, name)
        if password is not None:
            passwords[name] = password
    return passwords


def _texts(value: Any) -> list[str]:  # noqa: ANN401 - raw YAML
    return [str(leaf) for leaf in leaves(value) if isinstance(leaf, str) and leaf]
