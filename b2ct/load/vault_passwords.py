"""Find vault passwords as Ansible would: from options, the environment and ansible.cfg."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from b2ct.errors import B2ctError, Problem, ProblemsError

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


class Vault:
    """Ansible's vault with the passwords that the admin's options and settings name."""

    def __init__(self, options: VaultOptions, file: Path) -> None:
        self._file = file
        self._failures: list[str] = []
        self._secrets = self._load_passwords(options)

    @property
    def has_passwords(self) -> bool:
        """Whether any password was found."""
        return bool(self._secrets)

    @property
    def passwords(self) -> tuple[tuple[str, Any], ...]:
        """The passwords as Ansible's own pairs of identity and secret, in order."""
        return tuple(self._secrets)

    @property
    def failures(self) -> tuple[str, ...]:
        """The reasons why vault passwords could not be read."""
        return tuple(self._failures)

    def decrypt(self, ciphertext: bytes) -> bytes:
        """Decrypt vault data; on failure, raise with a hint on how to give the password."""
        from ansible.errors import AnsibleError
        from ansible.parsing.vault import AnsibleVaultFormatError

        if not self._secrets:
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
        if not self._secrets:
            raise B2ctError("no vault password is given", self._password_hint())
        vault_id, secret = self._secrets[0]
        header_id = None if vault_id == "default" else vault_id
        ciphertext: bytes = self._vault_lib().encrypt(text, secret=secret, vault_id=header_id)
        return ciphertext

    def _password_hint(self) -> str:
        """Return why the passwords could not be read, or else how to give one."""
        return "; ".join(self._failures) or PASSWORD_HINT

    def _error(self, message: str, hint: str) -> ProblemsError:
        return ProblemsError([Problem(str(self._file), 0, message, hint)])

    def _vault_lib(self) -> VaultLib:
        from ansible.parsing.vault import VaultLib

        return VaultLib(secrets=self._secrets)

    def _load_passwords(self, options: VaultOptions) -> list[tuple[str, Any]]:
        """Return (vault ID, secret) from each password source; record those that fail.

        The sources are the command line, ``B2CT_VAULT_PASSWORD_FILE``, and Ansible's settings. A
        password entered at a prompt is cached in ``options.typed``, so that a command asks for it
        only once.
        """
        from ansible import constants
        from ansible.errors import AnsibleError
        from ansible.parsing.dataloader import DataLoader

        get_setting: Callable[[str], Any] = constants.config.get_config_value
        loader = DataLoader()
        sources = [_split_vault_id(id_and_source) for id_and_source in options.ids]
        sources += [("", name) for name in options.password_files]
        if options.ask:
            sources.append(("", "prompt"))
        if not sources and get_setting("DEFAULT_ASK_VAULT_PASS"):
            sources.append(("", "prompt"))
        if os.environ.get(PASSWORD_FILE_VARIABLE):
            sources.append(("", os.environ[PASSWORD_FILE_VARIABLE]))
        sources += [
            _split_vault_id(id_and_source)
            for id_and_source in get_setting("DEFAULT_VAULT_IDENTITY_LIST") or ()
        ]
        if get_setting("DEFAULT_VAULT_PASSWORD_FILE"):
            sources.append(("", get_setting("DEFAULT_VAULT_PASSWORD_FILE")))
        default_id = str(get_setting("DEFAULT_VAULT_IDENTITY") or "default")
        secrets: list[tuple[str, Any]] = []
        for vault_id, source in dict.fromkeys(sources):
            try:
                is_prompt = source in _PROMPT_SOURCES
                if not is_prompt or (secret := options.typed.get(vault_id)) is None:
                    secret = _make_vault_secret(vault_id, source, loader)
                    secret.load()
                if is_prompt:
                    options.typed[vault_id] = secret
            except (AnsibleError, OSError, EOFError) as error:
                self._failures.append(str(error).rstrip("."))
                continue
            secrets.append((vault_id or default_id, secret))
            loader.set_vault_secrets(secrets)
        return secrets


def editor_setting() -> str:
    """Return the editor that ansible-vault would run, with its arguments."""
    from ansible import constants

    return str(constants.config.get_config_value("EDITOR"))


def _split_vault_id(id_and_source: str) -> tuple[str, str]:
    """Split Ansible's ``id@source``; without an id, all of it is the source."""
    vault_id, separator, source = id_and_source.partition("@")
    return (vault_id, source) if separator else ("", id_and_source)


def _make_vault_secret(vault_id: str, source: str, loader: Any) -> Any:  # noqa: ANN401 - Ansible is untyped
    """Return Ansible's secret object for a prompt or a password file; it is not loaded yet."""
    from ansible.parsing.vault import PromptVaultSecret, get_file_vault_secret

    if source in _PROMPT_SOURCES:
        prompt = f"Vault password ({vault_id}): " if vault_id else "Vault password: "
        return PromptVaultSecret(vault_id=vault_id or "default", prompt_formats=[prompt])
    file_name = str(Path(source).expanduser())
    return get_file_vault_secret(filename=file_name, vault_id=vault_id or None, loader=loader)


PASSWORD_HINT = (
    f"set {PASSWORD_FILE_VARIABLE} to a file with the password, or use --vault-password-file FILE"
    " or --ask-vault-pass"
)
