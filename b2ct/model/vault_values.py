"""Attributes whose values are in the vault; site.yml has ``"{{ vault_name }}"`` for them."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from b2ct.model.service import Secret

_REFERENCE: Final = re.compile(r"\s*\{\{\s*(vault_\w+)\s*\}\}\s*", re.ASCII)


def vault_variable(value: object) -> str | None:
    """Return the vault variable if a value is exactly ``{{ vault_name }}``, or else None."""
    match = _REFERENCE.fullmatch(value) if isinstance(value, str) else None
    return match[1] if match else None


def with_secrets(value: Any) -> Any:  # noqa: ANN401 - attributes and their parts
    """Return attributes with each vault reference replaced by a ``Secret``, recursively."""
    if isinstance(value, Mapping):
        return {key: with_secrets(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [with_secrets(item) for item in value]
    name = vault_variable(value)
    return value if name is None else Secret(name, lines=True)


def secret_keys(value: Any, key: str = "") -> list[str]:  # noqa: ANN401 - as above
    """Return the keys, at any depth, whose values refer to the vault.

    ``key`` is for the recursion: the key that ``value`` belongs to. A list's items count under the
    list's key.
    """
    names: list[str] = []
    if isinstance(value, Mapping):
        for inner_key, item in value.items():
            names += secret_keys(item, inner_key)
    elif isinstance(value, list | tuple):
        for item in value:
            names += secret_keys(item, key)
    elif vault_variable(value):
        names.append(key)
    return list(dict.fromkeys(names))
