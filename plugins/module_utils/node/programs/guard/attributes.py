"""Compares the attributes of a template with the allow list."""

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple, Tuple

from ...user_text import printable
from . import templates
from .table import ONED, Table

#: The kind of a violation whose attribute the allow list lacks.
UNKNOWN = "unknown"
#: A volatile disk keeps these as they are sent. With them, a driver would use another disk.
_OF_IMAGES = ("DISK/IMAGE", "DISK/IMAGE_ID")
_ADMINS_ONLY = "only admins may set {}; leave it out, or use an admin's template"
_VOLATILE_TYPES = ("FS", "SWAP")
_SKIPPED_IN_TEXT = re.compile(r"[^\w/]", re.ASCII)


class Violation(NamedTuple):
    """A value that a non-admin may not send.

    ``kind`` is that of its entry in the allow list. ``position`` is the index of its attribute in
    the template. ``networks`` are the ways in which its NIC names a network; oned uses the first.
    """

    path: str
    value: str
    is_in_volatile_disk: bool
    position: int
    kind: str
    is_packaged: bool
    message: str
    networks: Tuple[str, ...]

    @property
    def identity(self) -> "tuple[str, str, bool]":
        """What an object must already have for this value to count as unchanged."""
        return self.path, self.value.strip(), self.is_in_volatile_disk

    def repeats(self, stored: "Violation") -> bool:
        """Return whether this is a stored value again. One for a network does not fit another."""
        return self.identity == stored.identity and self.networks[0] in stored.networks


def violations(table: Table, place: str, template: templates.Template) -> "list[Violation]":
    """Return the values of a template that the allow list refuses in a place, such as ``vm``."""
    return [
        violation
        for position, attribute in enumerate(template)
        for violation in _violations_of(table, place, attribute, position)
    ]


def _violations_of(
    table: Table, place: str, attribute: templates.Attribute, position: int
) -> "Iterator[Violation]":
    """Yield the violations of one attribute. An empty value is none, because forms send them."""
    values = [(path, value) for path, value in templates.values([attribute]) if value]
    is_volatile = any(
        path == "DISK/TYPE" and value.strip().upper() in _VOLATILE_TYPES for path, value in values
    )
    networks = _networks_of(dict(values), attribute[0].upper())
    disguised_paths = _disguised_paths(table, place, attribute)
    for path, value in values:
        entry = None if path in disguised_paths else table.entry(place, path)
        is_valid = entry and entry.form and entry.form.pattern.fullmatch(value)
        if is_valid and not (is_volatile and path in _OF_IMAGES):
            continue
        label = printable(path, 100)
        if entry is None:
            kind, message = UNKNOWN, _unknown_message(table, place, label)
        elif is_valid:
            kind, message = ONED, f"a volatile disk cannot have {label}"
        elif entry.form:
            kind, message = entry.kind, f"the attribute {label} must be {entry.form.description}"
        else:
            kind, message = entry.kind, _ADMINS_ONLY.format(label)
        is_packaged = bool(entry and entry.is_packaged)
        yield Violation(path, value, is_volatile, position, kind, is_packaged, message, networks)


def _disguised_paths(table: Table, place: str, attribute: templates.Attribute) -> "set[str]":
    """Return the paths that are labels in XML, but known names in oned's text syntax.

    That skips some characters, and an admin's ``onetemplate update`` sends all attributes as text.
    """
    name, content = attribute
    paths = [name] if isinstance(content, str) else [f"{name}/{key}" for key in content]
    disguised = set()
    for path in filter(_SKIPPED_IN_TEXT.search, paths):
        as_text = _SKIPPED_IN_TEXT.sub("", path)
        if table.entry(place, as_text.upper()) != table.entry(place, path.upper()):
            disguised.add(path.upper())
    return disguised


def _networks_of(values: "Mapping[str, str]", name: str) -> "tuple[str, ...]":
    """Return a NIC's network by ID, if it has one, and by name and owner.

    If the scheduler chooses the network, only its requirements count.
    """
    if values.get(f"{name}/NETWORK_MODE", "").lower() == "auto":
        return (f"auto {values.get(f'{name}/SCHED_REQUIREMENTS')}",)
    by_name = repr([values.get(f"{name}/NETWORK{key}") for key in ("", "_UNAME", "_UID")])
    network_id = values.get(f"{name}/NETWORK_ID")
    if not network_id:
        return (by_name,)
    return (network_id, by_name) if f"{name}/NETWORK" in values else (network_id,)


def _unknown_message(table: Table, place: str, path: str) -> str:
    """Say why an attribute has no entry: it has the wrong shape, or the list lacks it."""
    name, _, key = path.partition("/")
    if not key and table.is_section(place, name):
        return f"the attribute {name} must be a section, such as {name}=[KEY=value]"
    if key and not table.is_section(place, name):
        return f"the attribute {name} must be a single value"
    return f"the attribute {path} is not on this site's allow list; leave it out, or ask an admin"


def without(template: templates.Template, unwanted: "list[Violation]") -> templates.Template:
    """Return a template without some of its values, and without the sections that this empties."""
    dropped = {(violation.position, violation.path) for violation in unwanted}
    kept: templates.Template = []
    for position, (name, content) in enumerate(template):
        if isinstance(content, str):
            if (position, name.upper()) not in dropped:
                kept.append((name, content))
            continue
        section = {
            key: value
            for key, value in content.items()
            if (position, f"{name}/{key}".upper()) not in dropped
        }
        if section or not content:
            kept.append((name, section))
    return kept


def sections(template: templates.Template, *names: str) -> "Iterator[Mapping[str, str]]":
    """Yield the sections that have one of these names."""
    for name, content in template:
        if name.upper() in names and not isinstance(content, str):
            yield content


def single_values(template: templates.Template, name: str) -> "list[str]":
    """Return the values of a top-level attribute that are not empty."""
    return [value for path, value in templates.values(template) if path == name and value]
