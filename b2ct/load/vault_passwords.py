"""Find vault passwords as Ansible would: from options, the environment and ansible.cfg.

If none of those names a password, the one that b2ct has stored for the site is used.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.load.stored_passwords import find_password_file, stored_files, stored_passwords

if TYPE_CHECKING:
    from ansible.parsing.vault import VaultLib

PASSWORD_FILE_VARIABLE: Final = "B2CT_VAULT_PASSWORD_FILE"  # noqa: S105 - its name
_PROMPT_SOURCES: Final = ("prompt", "prompt_ask_vault_pass")


@dataclass(frozen=True)
class VaultOptions:
    """Where vault passwords come from, as given on the command line."""

    ids: tuple[str, ...] = ()
    password_files: tuple[str, ...] = ()
    ask: bool = False
    #: The passwords entered at a prompt, by vault ID, so that a command asks for each only once.
    typed: dict[str, Any] = field(default_factory=dict, init=False, compare=False, repr=False)

    @property
    def arguments(self) -> list[str]:
        """The options that give these sources to another command."""
        arguments = [word for vault_id in self.ids for word in ("--vault-id", vault_id)]
        for file in self.password_files:
            arguments += ["--vault-password-file", file]
        return [*arguments, "--ask-vault-pass"] if self.ask else arguments


@dataclass(frozen=True)
class VaultKey:
    """One vault password, as Ansible's secret object, and the vault ID for the file's header."""

    vault_id: str
    secret: Any = field(repr=False)

    def encrypt(self, plaintext: bytes) -> bytes:
        """Return the ciphertext, after proving that it decrypts to ``plaintext``."""
        from ansible.parsing.vault import VaultLib

        library = VaultLib(secrets=[(self.vault_id, self.secret)])
        header_id = None if self.vault_id == "default" else self.vault_id
        if plaintext.startswith(b"$ANSIBLE_VAULT"):
            raise B2ctError("the text is already encrypted", "give the secret itself")
        ciphertext: bytes = library.encrypt(plaintext, secret=self.secret, vault_id=header_id)
        if library.decrypt(ciphertext) != plaintext:
            raise B2ctError("the encrypted text does not decrypt, so nothing was written")
        return ciphertext


class Vault:
    """Ansible's vault with the passwords that the admin's options and settings name.

    With ``is_new``, a password that is typed at a prompt must be repeated. ``sources`` are pairs of
    vault ID and source that replace all options and settings.
    """

    def __init__(
        self,
        options: VaultOptions,
        file: Path,
        *,
        is_new: bool = False,
        sources: Sequence[tuple[str, str]] | None = None,
    ) -> None:
        self._file = file
        #: The reasons why vault passwords could not be read.
        self.failures: list[str] = []
        #: The stored password file, if the password is from there.
        self.stored_file: Path | None = None
        if sources is None:
            sources = _password_sources(options)
            self.stored_file = None if sources else find_password_file(file)
        #: Ansible's own pairs of vault ID and secret, in order.
        self.passwords = self._load_passwords(options, sources, is_new=is_new)
        if self.stored_file:
            self.passwords = _as_secrets(stored_passwords(self.stored_file, file.parent))

    @classmethod
    def of(cls, key: VaultKey, file: Path) -> Vault:
        """Return a vault that has only this password."""
        vault = cls(VaultOptions(), file, sources=())
        vault.passwords.append((key.vault_id, key.secret))
        return vault

    @property
    def has_passwords(self) -> bool:
        """Whether any password was found."""
        return bool(self.passwords)

    def decrypt(self, ciphertext: bytes) -> bytes:
        """Decrypt vault data; on failure, raise with a hint on how to give the password."""
        from ansible.errors import AnsibleError
        from ansible.parsing.vault import AnsibleVaultFormatError

        if not self.passwords:
            raise self._error("is encrypted and no vault password is given", self._password_hint())
        try:
            plaintext: bytes = self._vault_lib().decrypt(ciphertext)
        except (AnsibleVaultFormatError, ValueError, IndexError):
            raise self._error("its encrypted text is damaged", "restore it from a backup") from None
        except AnsibleError:
            raise self._error("the vault password is wrong", self._password_hint()) from None
        return plaintext

    def encrypt(self, text: str) -> bytes:
        """Encrypt a text with the first password."""
        return self.first_key().encrypt(text.encode())

    def first_key(self) -> VaultKey:
        """Return the password for a new file: the first, unless Ansible's settings name its ID."""
        if not self.passwords:
            raise B2ctError("no vault password is given", self._password_hint())
        keys = [VaultKey(vault_id, secret) for vault_id, secret in self.passwords]
        preferred_id = _setting("DEFAULT_VAULT_ENCRYPT_IDENTITY")
        return next((key for key in keys if key.vault_id == preferred_id), keys[0])

    def key_of(self, ciphertext: bytes) -> VaultKey:
        """Return the password that opens ``ciphertext``, with the vault ID of its header."""
        from ansible.parsing.vault import parse_vaulttext_envelope

        self.decrypt(ciphertext)  # raises with the reason
        *_, secret = self._vault_lib().decrypt_and_get_vault_id(ciphertext)
        *_, vault_id = parse_vaulttext_envelope(ciphertext)
        return VaultKey(str(vault_id), secret)

    def _password_hint(self) -> str:
        """Return why the passwords could not be read, or else how to give one."""
        return "; ".join(self.failures) or PASSWORD_HINT

    def _error(self, message: str, hint: str) -> ProblemsError:
        return ProblemsError([Problem(str(self._file), 0, message, hint)])

    def _vault_lib(self) -> VaultLib:
        from ansible.parsing.vault import VaultLib

        return VaultLib(secrets=self.passwords)

    def _load_passwords(
        self, options: VaultOptions, sources: Sequence[tuple[str, str]], *, is_new: bool
    ) -> list[tuple[str, Any]]:
        """Return (vault ID, secret) from each password source; record those that fail.

        A password entered at a prompt is cached in ``options.typed``, so that a command asks for it
        only once.
        """
        from ansible.errors import AnsibleError
        from ansible.parsing.dataloader import DataLoader

        loader = DataLoader()
        secrets: list[tuple[str, Any]] = []
        for vault_id, source in dict.fromkeys(sources):
            try:
                is_prompt = source in _PROMPT_SOURCES
                if not is_prompt or (secret := options.typed.get(vault_id)) is None:
                    secret = _make_vault_secret(vault_id, source, loader, is_new=is_new)
                    secret.load()
                if is_prompt:
                    options.typed[vault_id] = secret
            except (AnsibleError, OSError, EOFError) as error:
                self.failures.append(str(error).rstrip("."))
                continue
            secrets.append((vault_id or _default_vault_id(), secret))
            loader.set_vault_secrets(secrets)
        return secrets


def editor_setting() -> str:
    """Return the editor that ansible-vault would run, with its arguments."""
    return str(_setting("EDITOR"))


def is_password_given(options: VaultOptions) -> bool:
    """Return whether an option, a variable or ansible.cfg names a vault password."""
    return bool(_password_sources(options))


def password_files(options: VaultOptions) -> set[Path]:
    """Return the real paths of the files and programs from which vault passwords can come."""
    names = {source for _, source in _password_sources(options) if source not in _PROMPT_SOURCES}
    files = [*(Path(name).expanduser() for name in names), *stored_files()]
    return {Path(os.path.realpath(file)) for file in files}


def _password_sources(options: VaultOptions) -> list[tuple[str, str]]:
    """Return (vault ID, source) from the options, b2ct's variable and Ansible's settings."""
    sources = [_split_vault_id(id_and_source) for id_and_source in options.ids]
    sources += [("", name) for name in options.password_files]
    if options.ask or (not sources and _setting("DEFAULT_ASK_VAULT_PASS")):
        sources.append(("", "prompt"))
    if os.environ.get(PASSWORD_FILE_VARIABLE):
        sources.append(("", os.environ[PASSWORD_FILE_VARIABLE]))
    sources += map(_split_vault_id, _setting("DEFAULT_VAULT_IDENTITY_LIST") or ())
    if _setting("DEFAULT_VAULT_PASSWORD_FILE"):
        sources.append(("", _setting("DEFAULT_VAULT_PASSWORD_FILE")))
    return sources


def _as_secrets(passwords: Sequence[bytes]) -> list[tuple[str, Any]]:
    from ansible.parsing.vault import VaultSecret

    return [(_default_vault_id(), VaultSecret(password)) for password in passwords]


def _default_vault_id() -> str:
    return str(_setting("DEFAULT_VAULT_IDENTITY") or "default")


def _setting(name: str) -> Any:  # noqa: ANN401 - Ansible is untyped
    from ansible import constants

    return constants.config.get_config_value(name)


def _split_vault_id(id_and_source: str) -> tuple[str, str]:
    """Split Ansible's ``id@source``; without an id, all of it is the source."""
    vault_id, separator, source = id_and_source.partition("@")
    return (vault_id, source) if separator else ("", id_and_source)


def _make_vault_secret(vault_id: str, source: str, loader: Any, *, is_new: bool) -> Any:  # noqa: ANN401 - Ansible is untyped
    """Return Ansible's secret object for a prompt or a password file; it is not loaded yet."""
    from ansible.parsing.vault import PromptVaultSecret, get_file_vault_secret

    if source in _PROMPT_SOURCES:
        names = (
            ("New vault password", "Confirm new vault password") if is_new else ("Vault password",)
        )
        prompts = [f"{name} ({vault_id}): " if vault_id else f"{name}: " for name in names]
        return PromptVaultSecret(vault_id=vault_id or "default", prompt_formats=prompts)
    file_name = str(Path(source).expanduser())
    return get_file_vault_secret(filename=file_name, vault_id=vault_id or None, loader=loader)


PASSWORD_HINT = (
    f"set {PASSWORD_FILE_VARIABLE} to a file with the password, or use --vault-password-file FILE"
    " or --ask-vault-pass"
)
