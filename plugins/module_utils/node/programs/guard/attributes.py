"""Compares the attributes of a template with the allow list."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from ...user_text import printable
from . import templates
from .table import ONED, Table

#: The kind of a violation whose attribute the allow list lacks.
UNKNOWN = "unknown"
#: A volatile disk keeps these as they are sent. With them, a driver would use another disk.
_OF_IMAGES = ("DISK/IMAGE", "DISK/IMAGE_ID")
_VOLATILE_TYPES = ("FS", "SWAP")


class Violation(NamedTuple):
    """A value that a non-admin may not send.

    ``kind`` is that of its entry in the allow list. ``position`` is the index of its attribute in
    the template.
    """

    path: str
    value: str
    is_in_volatile_disk: bool
    position: int
    kind: str
    is_packaged: bool
    message: str

    @property
    def identity(self) -> "tuple[str, str, bool]":
        """What an object must already have for this value to count as unchanged."""
        return self.path, self.value.strip(), self.is_in_volatile_disk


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
    for path, value in values:
        entry = table.entry(place, path)
        if entry and entry.form and entry.form.pattern.fullmatch(value):
            if is_volatile and path in _OF_IMAGES:
                message = f"a volatile disk cannot have {path}"
                yield Violation(path, value, is_volatile, position, ONED, False, message)
            continue
        label = printable(path, 100)
        if entry is None:
            message = _unknown_message(table, place, label)
            yield Violation(path, value, is_volatile, position, UNKNOWN, False, message)
            continue
        if entry.form:
            message = f"the attribute {label} must be {entry.form.description}"
        else:
            message = f"only admins may set {label}; leave it out, or use an admin's template"
        yield Violation(path, value, is_volatile, position, entry.kind, entry.is_packaged, message)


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
