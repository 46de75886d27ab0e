"""All objects of one oned at one moment, without their secrets."""

from __future__ import annotations

from collections.abc import Iterable
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.ownership import Ownership
from ansible_collections.b2ct.cloud.plugins.module_utils.node.pools import RECORD_TYPE, read_pools
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import (
    number_of,
    printable,
    text_of,
)

#: kind -> (tag, beginning of its methods' names, first ID of those that oned does not make itself)
KINDS = {
    "backup job": ("BACKUPJOB", "one.backupjob", 0),
    "hook": ("HOOK", "one.hook", 0),
    "template": ("VMTEMPLATE", "one.template", 0),
    "image": ("IMAGE", "one.image", 0),
    "network": ("VNET", "one.vn", 0),
    "security group": ("SECURITY_GROUP", "one.secgroup", 100),
    "datastore": ("DATASTORE", "one.datastore", 100),
    "host": ("HOST", "one.host", 0),
    "cluster": ("CLUSTER", "one.cluster", 100),
    "user": ("USER", "one.user", 2),
    "group": ("GROUP", "one.group", 100),
}
#: The default quota of all users has neither ID nor name.
_TAGS = {
    "rule": "ACL",
    "machine": "VM",
    "default": "DEFAULT_USER_QUOTAS",
    **{kind: row[0] for kind, row in KINDS.items()},
}
#: Kinds whose names are unique only for each owner.
OWNED = ("template", "image", "network", "security group", "backup job")
__all__ = ["KINDS", "OWNED", "RECORD_TYPE", "Pools", "by_name", "read_pools"]


def by_name(objects: Iterable[Element]) -> dict[str, list[Element]]:
    """Group objects by their names."""
    index: dict[str, list[Element]] = {}
    for element in objects:
        index.setdefault(text_of(element, "NAME"), []).append(element)
    return index


class Pools:
    """Looks up objects in the answer of :func:`read_pools`."""

    def __init__(self, root: Element) -> None:
        self.root = root
        self.login = root.get("login", "")
        self._objects = {
            kind: {number_of(one, "ID"): one for one in root.findall(tag)}
            for kind, tag in _TAGS.items()
        }
        self._by_name = {kind: by_name(self.every(kind).values()) for kind in _TAGS}
        #: By kind and ID, a sentence about each object that exists, but cannot be read.
        self.left_out = {
            (text_of(one, "KIND"), number_of(one, "ID")): text_of(one, "WHY")
            for one in root.findall("LEFT_OUT")
        }
        self._ours = Ownership(self.login, root.findall("DOCUMENT"), self.every("group").get(0))

    def every(self, kind: str) -> dict[int, Element]:
        """Return the objects of a kind by ID."""
        return self._objects[kind]

    def find(self, kind: str, name: str, owner: str = "") -> Element | None:
        """Return the object that the modules would take for a name."""
        named = self._by_name[kind].get(name, [])
        if kind in OWNED:
            return self._ours.find(kind, named, name, owner)
        return named[0] if named else None

    def namesakes(self, kind: str, name: str, owner: str = "") -> list[str]:
        """Describe the objects that have the name of one of the site's, and are not the site's."""
        own = self.find(kind, name, owner)
        return [
            printable(f"the {kind} {name!r} with ID {number} belongs to {text_of(one, 'UNAME')}")
            for number, one in self.every(kind).items()
            if kind in OWNED and one is not own and text_of(one, "NAME") == name
        ]

    def number(self, kind: str, name: str, owner: str = "") -> int:
        """Return the ID of an object.

        :raises OneError: it does not exist.
        """
        found = self.find(kind, name, owner)
        if found is None:
            raise OneError(f"the {kind} {name!r} does not exist")
        return number_of(found, "ID")

    def name(self, kind: str, number: int) -> str:
        """Return the name of an object for messages; its ID if it does not exist."""
        found = self.every(kind).get(number)
        return str(number) if found is None else printable(text_of(found, "NAME"))
