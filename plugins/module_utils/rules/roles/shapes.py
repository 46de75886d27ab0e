"""The forms of lists and mappings, and of the single values that only role variables have."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from typing import Any, Final, Union

from ...suggest import nearest
from ..finding import Finding, ValuePath
from ..forms import Number, Text, is_host, shown

Single = Union[Text, Number, Callable[[Any], Any]]
Form = Union["ListOf", "MapOf", "Record", Single]

NAME: Final = Text(r"^[\w.:-]+$", "a name without blanks")
PATH: Final = Text(r"^/\S+$", "an absolute path")
DELAY: Final = Number(0, 2**31 - 1)
TIMEOUT: Final = Number(1, 2**31 - 1)
BOOLEAN: Final = Text(r"(?i)^(true|false|yes|no|on|off|[ynft01])$", "true or false")


@dataclass(frozen=True)
class ListOf:
    """A list. ``required`` refuses an empty one."""

    entry: Form
    example: str
    required: bool = False


@dataclass(frozen=True)
class MapOf:
    """A mapping whose keys the admin chooses. ``required`` refuses an empty one."""

    key: Text
    entry: Form
    example: str
    required: bool = False


@dataclass(frozen=True)
class Record:
    """A mapping with known keys: those that it needs, and optional ones."""

    keys: Mapping[str, Form]
    example: str
    optional: Mapping[str, Form] = field(default_factory=dict)


def read(form: Form, value: object, path: ValuePath, findings: list[Finding]) -> Any:  # noqa: ANN401 - the form decides
    """Return what is valid in a value, and append what is not to ``findings``.

    A wrong or missing single value becomes None, and a wrong list or mapping an empty one, so that
    the rules can go on with the rest.
    """
    if not isinstance(form, (ListOf, MapOf, Record)):
        try:
            return form(value)
        except ValueError as error:
            findings.append(Finding(path, str(error), ""))
            return None
    kind, noun = (list, "list") if isinstance(form, ListOf) else (dict, "mapping")
    if not isinstance(value, kind):
        # The value is not shown, because it may hold a password.
        findings.append(Finding(path, f"is not a {noun}", f"write {form.example}"))
        return read(form, kind(), path, [])
    entries: Any = value
    if isinstance(form, Record):
        return _read_record(form, entries, path, findings)
    if form.required and not entries:
        findings.append(Finding(path, "is empty", f"write {form.example}"))
    if isinstance(form, MapOf):
        return _read_map(form, entries, path, findings)
    return [
        read(form.entry, entry, (*path, position), findings)
        for position, entry in enumerate(entries)
    ]


def _read_map(
    form: MapOf, entries: Mapping[object, object], path: ValuePath, findings: list[Finding]
) -> dict[str, Any]:
    valid = {}
    for key, entry in entries.items():
        name = _shown_key(key)
        if re.fullmatch(form.key.pattern, name):
            valid[name] = read(form.entry, entry, (*path, name), findings)
        else:
            hint = f"write {form.key.description}"
            findings.append(Finding((*path, name), "is not a valid name", hint))
    return valid


def _read_record(
    form: Record, entries: Mapping[object, object], path: ValuePath, findings: list[Finding]
) -> dict[str, Any]:
    forms = {**form.keys, **form.optional}
    for key in entries:
        if key not in forms:
            suggestion = nearest(str(key), forms, likeness=0.55)
            hint = f"did you mean {suggestion!r}?" if suggestion else f"use {', '.join(forms)}"
            findings.append(Finding((*path, _shown_key(key)), "unknown key", hint))
    if missing := [key for key in form.keys if key not in entries]:
        findings.append(Finding(path, f"lacks {', '.join(missing)}", f"write {form.example}"))
    return {
        key: read(key_form, entries.get(key), (*path, key), findings if key in entries else [])
        for key, key_form in forms.items()
    }


def _shown_key(key: object) -> str:
    """Return a key up to its first odd character: YAML reads ``{password:x}`` as one key."""
    return re.sub(r"(?s)[^\w.-].*", "…", str(key))


def one_of(*choices: str) -> Text:
    """Return the form of a text that is one of some words."""
    return Text("|".join(map(re.escape, choices)), " or ".join(map(repr, choices)))


def or_empty(form: Single) -> Single:
    """Return a form that also takes the empty text, which stands for "not set"."""
    return lambda value: "" if value == "" else form(value)


def boolean(value: object) -> str:
    """Return a value that Ansible takes as true or false."""
    return BOOLEAN(str(value) if isinstance(value, bool) else value)


def secret(value: object) -> str:
    """Return a text that may be a password, and that no message shows."""
    if not isinstance(value, (str, int, float)):
        raise ValueError("is not a text; write it in quotes")
    return str(value)


def address(value: object) -> str:
    """Return an IP address or host name."""
    if not isinstance(value, str) or not is_host(value):
        raise ValueError(f"{shown(value)} is not valid; write an address such as 192.0.2.21")
    return value


def ipv4_address(value: object) -> str:
    """Return an IPv4 address."""
    try:
        return str(IPv4Address(str(value)))
    except ValueError:
        message = f"{shown(value)} is not valid; write an IPv4 address such as 192.0.2.11"
        raise ValueError(message) from None
