"""Reads the allow list: the methods and attributes that a non-admin may send.

The list is ``roles/opennebula_frontend/files/allow-list.txt``, which also describes its syntax.
"""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Dict, NamedTuple, Optional

from .forms import FORMS, Form, form_of

#: The list for this site's release line, with its own entries.
INSTALLED_FILE = "/etc/b2ct/allow-list.txt"
USER = "user"
ADMIN = "admin"
INHERITED = "inherited"
ONED = "oned"
#: The form of a parameter that may have any character if oned stores only its hash.
PASSWORD = "password"  # noqa: S105 - the name of a form
_ANY = "*"
_METHODS = "methods"
_LINE_HEADER = "[line] "
_PACKAGED = " packaged"
_NAME = re.compile(r"(?P<name>[^@]+)(?:@(?P<since>[\d.]*)-(?P<until>[\d.]*))?")
_OWN_METHOD = re.compile(r"one\.([a-z]+\.[a-z_]+)")
_OWN_ATTRIBUTE = re.compile(r"(([a-z]+)(?:/[A-Z0-9_]+)?)/([A-Z0-9_]+)")
_OWN_FORM = re.compile(r"[\w./|=+ -]+", re.ASCII)
#: The setting of oned.conf for each place that has one.
_RESTRICTED_SETTINGS = {
    "vm": "VM_RESTRICTED_ATTR",
    "image": "IMAGE_RESTRICTED_ATTR",
    "network": "VNET_RESTRICTED_ATTR",
    "user": "USER_RESTRICTED_ATTR",
    "group": "GROUP_RESTRICTED_ATTR",
}


class TableError(ValueError):
    """An entry of the allow list is malformed."""


class Entry(NamedTuple):
    """The rule for one attribute.

    ``kind`` is ``USER``, or says why users may not set it. Only ``USER`` has a ``form``.
    ``is_packaged`` is whether OpenNebula's own oned.conf restricts it.
    """

    kind: str
    form: Optional[Form] = None
    is_packaged: bool = False


class Method(NamedTuple):
    """The rule for one method: who may call it, and the form or place of each string parameter."""

    kind: str
    parameters: Dict[int, str]


class Table:
    """The allow list of one release line."""

    def __init__(self, text: str) -> None:
        """Parse the text that :func:`for_site` returns; a later entry replaces an earlier one."""
        header, _, body = text.partition("\n")
        line = _version(header[len(_LINE_HEADER) :])
        self.methods: dict[str, Method] = {}  # novermin
        #: The entries of each place, such as ``vm`` or ``vm/DISK``, by name.
        self.places: dict[str, dict[str, Entry]] = {}  # novermin
        for place, names, rule in _entries(body):
            self.places.setdefault(place.partition("/")[0], {})
            entries = self.places.setdefault(place, {})
            for name in _names_in_line(names, line):
                if place == _METHODS:
                    self._add_method(f"one.{name}", rule)
                else:
                    entries[name] = _parse_entry(rule)
        del self.places[_METHODS]

    def _add_method(self, name: str, rule: str) -> None:
        """Add a method. If the rule has no parameters, those of an earlier entry stay."""
        kind, *words = rule.split()
        if kind not in (USER, ADMIN) or not all(re.match("[1-9]=.", word) for word in words):
            raise TableError(f"{name} must be user or admin, and then parameters such as 2=name")
        earlier = self.methods.get(name)
        parameters = {int(word[0]): word[2:] for word in words}
        self.methods[name] = Method(kind, parameters or (earlier.parameters if earlier else {}))

    def is_section(self, place: str, name: str) -> bool:
        """Return whether OpenNebula reads an attribute of this name as a section."""
        return f"{place}/{name}" in self.places

    def entry(self, place: str, path: str) -> "Entry | None":
        """Return the rule for an attribute such as ``CPU`` or ``DISK/SIZE``, if there is one.

        A name that OpenNebula reads has none in the wrong shape, such as a single value ``DISK``.
        """
        name, _, key = path.partition("/")
        names = self.places[place]
        if not key:
            return None if self.is_section(place, name) else names.get(name, names.get(_ANY))
        if name in names:
            return None
        keys = self.places.get(f"{place}/{name}", self.places.get(f"{place}/{_ANY}", {}))
        return keys.get(key, keys.get(_ANY))

    def restricted_attributes(self) -> "dict[str, list[str]]":
        """Return the values that b2ct adds to each ``*_RESTRICTED_ATTR`` of oned.conf."""
        settings: dict[str, list[str]] = {}  # novermin
        for place, entries in self.places.items():
            kind_of_object, _, section = place.partition("/")
            setting = _RESTRICTED_SETTINGS.get(kind_of_object)
            for name, entry in entries.items():
                is_restricted = entry.kind in (ADMIN, INHERITED) and not entry.is_packaged
                if setting and is_restricted and name != _ANY:
                    path = f"{section}/{name}" if section else name
                    settings.setdefault(setting, []).append(path)
        return settings


def installed_table() -> Table:
    """Read the allow list that the role has written on this front-end."""
    return Table(Path(INSTALLED_FILE).read_text(encoding="utf-8"))


def for_site(text: str, line: str, own_entries: "Mapping[str, object]") -> str:
    """Return the allow list for a release line, with a site's own entries at its end.

    :param own_entries: rules by name, such as ``vm/NIC/MTU`` or ``one.host.update``.
    :raises TableError: one of them is malformed.
    """
    site_text = f"{_LINE_HEADER}{line}\n{text.rstrip()}\n"
    shipped = Table(site_text)
    for name, rule in own_entries.items():
        site_text += _own_entry(shipped, name, str(rule))
    return site_text


def _own_entry(shipped: Table, name: str, rule: str) -> str:
    """Validate one of a site's entries, and return its lines. Choices extend the shipped ones."""
    method = _OWN_METHOD.fullmatch(name)
    attribute = _OWN_ATTRIBUTE.fullmatch(name)
    if not _OWN_FORM.fullmatch(rule.strip()):
        raise TableError(f"the rule of {name} must be a form, such as int or raw|qcow2")
    if method:
        lines = f"\n[{_METHODS}] site.yml\n{method.group(1)} : {rule}\n"
        parsed = Table(f"{_LINE_HEADER}0\n{lines}")
        for form in parsed.methods[name].parameters.values():
            if form not in shipped.places:
                _parse_entry(form)
        return lines
    if not attribute or attribute.group(2) not in shipped.places:
        raise TableError(
            f"{name} is neither an attribute such as vm/NIC/MTU, nor a method such as"
            " one.host.update"
        )
    _parse_entry(rule)
    earlier = shipped.places.get(attribute.group(1), {}).get(attribute.group(3))
    if earlier and earlier.form and earlier.form.choices and _parse_entry(rule).form:
        own_choices = form_of(rule).choices
        rule = "|".join((*earlier.form.choices, *own_choices)) if own_choices else rule
    return f"\n[{attribute.group(1)}] site.yml\n{attribute.group(3)} : {rule}\n"


def _version(line: str) -> "list[int]":
    return [int(number) for number in line.split(".")]


def _entries(text: str) -> "Iterator[tuple[str, list[str], str]]":
    """Yield the place, the names and the rule of each line of the list."""
    places: list[str] = []  # novermin
    joined = re.sub(r"\n +", " ", re.sub(r"\|\n +", "|", text))
    for line in joined.splitlines():
        if line.startswith("["):
            places = line[1 : line.index("]")].split(",")
        elif line and not line.startswith("#"):
            names, _, rule = line.partition(" : ")
            for place in places:
                yield place, names.split(), rule


def _names_in_line(names: "list[str]", line: "list[int]") -> "Iterator[str]":
    """Yield those of the names, such as ``GIC@7.2-``, that a release line has."""
    for match in filter(None, map(_NAME.fullmatch, names)):
        since, until = match.group("since", "until")
        if (not since or _version(since) <= line) and (not until or line <= _version(until)):
            yield match.group("name")


def _parse_entry(rule: str) -> Entry:
    kind = rule.replace(_PACKAGED, "")
    if kind in (ADMIN, INHERITED, ONED):
        return Entry(kind, is_packaged=kind != rule)
    try:
        return Entry(USER, form_of(rule))
    except KeyError:
        raise TableError(
            f"{rule} is not a form; write a choice such as raw|qcow2, or one of"
            f" {', '.join((*FORMS, ADMIN))}"
        ) from None
