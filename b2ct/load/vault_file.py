"""Decrypt and encrypt a vault file in memory, as a whole or value by value (``!vault``)."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import yaml

from b2ct.errors import B2ctError, ProblemsError
from b2ct.load.variable_paths import VARIABLE_FOLDERS, variable_files
from b2ct.load.vault import VAULT_FILE, VAULT_HEADER, parse_plaintext
from b2ct.load.vault_passwords import Vault, VaultKey, VaultOptions
from b2ct.load.vault_text import redacted_syntax_problem

_TAG: Final = "!vault"
_NULL_TAG: Final = "tag:yaml.org,2002:null"
_BOOL_TAG: Final = "tag:yaml.org,2002:bool"
_NUMBER_TAGS: Final = ("tag:yaml.org,2002:int", "tag:yaml.org,2002:float")
_TAGGED_CIPHERTEXT: Final = re.compile(
    rb"^[^#\n]*!vault\s[^$]{0,200}\$ANSIBLE_VAULT;", re.MULTILINE
)
_ANCHOR: Final = re.compile(r"(?:!\S*\s+)?(&\S+\s)")


@dataclass(frozen=True)
class _Value:
    """A scalar of a YAML file. ``path`` has the keys and indexes that lead to it."""

    path: tuple[str, ...]
    node: yaml.ScalarNode
    in_flow: bool

    @property
    def is_tagged(self) -> bool:
        return self.node.tag == _TAG

    def is_secret(self, file: Path) -> bool:
        """Return whether the value has the tag, or belongs to a secret variable of vault.yml."""
        if self.is_tagged:
            return True
        has_secret_name = "".join(self.path).startswith("vault_")
        return file.name == VAULT_FILE and has_secret_name and self.node.tag != _NULL_TAG


def is_encrypted(raw: bytes) -> bool:
    """Return whether a file is encrypted as a whole, or has an encrypted value."""
    return raw.lstrip().startswith(VAULT_HEADER) or bool(_TAGGED_CIPHERTEXT.search(raw))


class VaultFile:
    """An encrypted file, opened with the passwords in ``vault``."""

    def __init__(self, file: Path, raw: bytes, vault: Vault) -> None:
        self._file = file
        self._raw = raw
        self._vault = vault
        self.is_whole = raw.lstrip().startswith(VAULT_HEADER)

    def key(self) -> VaultKey:
        """Return the password that opens the file, or its first encrypted value."""
        if self.is_whole:
            return self._vault.key_of(self._raw.strip())
        for value in _values(self._raw, self._file):
            if value.is_tagged:
                return self._vault.key_of(value.node.value.strip().encode())
        raise B2ctError(f"{self._file} has no encrypted value")

    def plaintext(self, *, tags: bool = False) -> bytes:
        """Return the decrypted file. With ``tags``, each decrypted value keeps its ``!vault``."""
        if self.is_whole:
            return self._vault.decrypt(self._raw.strip())

        def decrypted(value: _Value) -> str | None:
            if not value.is_tagged:
                return None
            quoted_text = _quoted(self._decrypt_value(value))
            return f"{_TAG} {quoted_text}" if tags else quoted_text

        return _replace_values(self._raw, self._file, decrypted)

    def encrypted(self, plaintext: bytes, new_key: VaultKey | None = None) -> bytes:
        """Encrypt a new text in this file's form, with its present password or with ``new_key``.

        A value that has not changed keeps its ciphertext, so that a diff shows the changed ones.
        """
        if self.is_whole:
            return (new_key or self.key()).encrypt(plaintext)
        old_values = {v.path: v for v in _values(self._raw, self._file) if v.is_tagged}
        if not old_values:
            raise B2ctError(f"{self._file} has no encrypted value")
        first_value = next(iter(old_values.values()))

        def encrypted(value: _Value) -> str | None:
            if not value.is_secret(self._file):
                return None
            old_value = old_values.get(value.path, first_value)
            ciphertext = old_value.node.value.strip().encode()
            has_changed = (
                value.path != old_value.path or self._decrypt_value(old_value) != value.node.value
            )
            if new_key or has_changed:
                key = new_key or self._vault.key_of(ciphertext)
                ciphertext = key.encrypt(value.node.value.encode())
            return _tagged_ciphertext(ciphertext.decode(), value)

        result = _replace_values(plaintext, self._file, encrypted)
        if not is_encrypted(result):
            raise B2ctError("the new text has no secret left", f"mark each secret with {_TAG}")
        self._prove(result, plaintext, Vault.of(new_key, self._file) if new_key else self._vault)
        return result

    def secrets(self) -> list[str]:
        """Return every value that the file has encrypted, a number also as Ansible prints it."""
        if not self.is_whole:
            values = _values(self._raw, self._file)
            return [
                self._decrypt_value(value) if value.is_tagged else value.node.value
                for value in values
                if value.is_secret(self._file)
            ]
        plaintext = self.plaintext()
        try:
            values = _values(plaintext, self._file)
        except ProblemsError:  # not YAML, so any word of it may be the secret
            return plaintext.decode(errors="replace").split()
        secrets = []
        for value in values:
            if value.is_tagged:
                secrets.append(self._decrypt_value(value))
            elif value.node.tag not in (_NULL_TAG, _BOOL_TAG):
                secrets.append(value.node.value)
            if value.node.tag in _NUMBER_TAGS:
                secrets.append(str(yaml.safe_load(value.node.value)))
        return secrets

    def _decrypt_value(self, value: _Value) -> str:
        try:
            return self._vault.decrypt(value.node.value.strip().encode()).decode()
        except UnicodeDecodeError:
            raise B2ctError(f"{self._file}: a decrypted value is not UTF-8 text") from None

    def _prove(self, result: bytes, plaintext: bytes, vault: Vault) -> None:
        """Raise an error unless ``result`` decrypts to the values of ``plaintext``."""
        decrypted = VaultFile(self._file, result, vault).plaintext()
        found = [(value.path, value.node.value) for value in _values(decrypted, self._file)]
        expected = [(value.path, value.node.value) for value in _values(plaintext, self._file)]
        if found != expected:
            raise B2ctError(
                f"cannot encrypt the values of {self._file} in this layout",
                "write each value on a line of its own",
            )


def site_secrets(folder: Path, options: VaultOptions) -> list[str] | None:
    """Return the vault passwords, and all encrypted values of vault.yml, group_vars and host_vars.

    Return None if one of those files cannot be read or decrypted.

    :raises ProblemsError: the password of vault.yml is wrong, or that file is damaged.
    """
    vault_file = folder / VAULT_FILE
    vault = Vault(options, vault_file)
    secrets = [secret.bytes.decode(errors="replace") for _, secret in vault.passwords]
    for file in filter(Path.is_file, [vault_file, *variable_files(folder)]):
        try:
            raw = file.read_bytes()
            if is_encrypted(raw) or file == vault_file:
                secrets += VaultFile(file, raw, vault).secrets()
        except OSError:
            return None
        except B2ctError:
            if file == vault_file and vault.has_passwords:
                raise
            return None
    return secrets


def check_plaintext(plaintext: bytes, file: Path) -> None:
    """Raise an error if an edited text cannot be meant as the content of ``file``.

    Only files of variables must be YAML: a vault may also hold a key or a certificate.
    """
    if not plaintext.strip():
        raise B2ctError("the text is empty", "to do without the file, remove it")
    if file.name == VAULT_FILE:
        document = parse_plaintext(_replace_values(plaintext, file, _untagged), file, ())
        if document.problems:
            raise ProblemsError(document.problems)
        if not isinstance(document.data, dict | None):
            raise B2ctError("the text is not a mapping of variables", "write 'name: value' lines")
    elif file.suffix in {".yml", ".yaml", ".json"} or VARIABLE_FOLDERS & {*file.parts}:
        _values(plaintext, file)


def _untagged(value: _Value) -> str | None:
    return _quoted(value.node.value) if value.is_tagged else None


def _quoted(text: str) -> str:
    """Return a text as a double-quoted YAML scalar on one line."""
    return yaml.safe_dump(text, default_style='"', allow_unicode=True, width=sys.maxsize).strip()


def _values(raw: bytes, file: Path) -> list[_Value]:
    """Return the scalar values of a YAML text in their order, without those of aliases."""
    seen: set[int] = set()

    def walk(node: yaml.Node, path: tuple[str, ...], *, in_flow: bool) -> Iterator[_Value]:
        if id(node) in seen:
            return
        seen.add(id(node))
        if isinstance(node, yaml.ScalarNode):
            yield _Value(path, node, in_flow)
        elif isinstance(node, yaml.MappingNode):
            for key, child in node.value:
                yield from walk(child, (*path, str(key.value)), in_flow=bool(node.flow_style))
        elif isinstance(node, yaml.SequenceNode):
            for index, child in enumerate(node.value):
                yield from walk(child, (*path, str(index)), in_flow=bool(node.flow_style))

    try:
        root = yaml.compose(raw.decode(), yaml.SafeLoader)
        return list(walk(root, (), in_flow=False)) if root else []
    except (yaml.YAMLError, UnicodeDecodeError, RecursionError) as error:
        mark = getattr(error, "problem_mark", None)
        problem = redacted_syntax_problem(str(file), mark.line + 1 if mark else 1)
        raise ProblemsError([problem]) from None


def _replace_values(raw: bytes, file: Path, replacement: Callable[[_Value], str | None]) -> bytes:
    """Replace each value for which ``replacement`` returns a text; keep comments and anchors."""
    values = _values(raw, file)
    text = raw.decode()
    for value in reversed(values):
        new_text = replacement(value)
        if new_text is None:
            continue
        start = value.node.start_mark.index
        old_text = text[start : value.node.end_mark.index].rstrip()
        anchor = _ANCHOR.match(old_text)
        rest_of_line, newline, rest = text[start + len(old_text) :].partition("\n")
        # A comment that followed the value must stand in the header of a block.
        header, block_start, block = new_text.partition("\n")
        line = f"{anchor[1] if anchor else ''}{header}{rest_of_line}"
        text = f"{text[:start]}{line}{block_start}{block}{newline}{rest}"
    return text.encode()


def _tagged_ciphertext(ciphertext: str, value: _Value) -> str:
    """Return a ciphertext as YAML: a block as ansible-vault writes it, or quoted within braces."""
    if value.in_flow:
        return f"{_TAG} {_quoted(ciphertext)}"
    indent = " " * (value.node.start_mark.column + 2)
    return "\n".join([f"{_TAG} |", *(indent + line for line in ciphertext.split())])
