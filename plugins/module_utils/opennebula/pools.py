"""A snapshot of all objects of an oned, without their secrets."""

from __future__ import annotations

from collections.abc import Iterable
from xml.etree.ElementTree import Element

from ..node.client import OneError
from ..node.ownership import Ownership
from ..node.pools import RECORD_TYPE, read_pools
from ..node.user_text import (
    number_of,
    printable,
    text_of,
)

#: kind -> (XML tag, prefix of its XML-RPC methods, first ID that is not built into oned)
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
OWNED_KINDS = ("template", "image", "network", "security group", "backup job")
__all__ = ["KINDS", "OWNED_KINDS", "RECORD_TYPE", "Pools", "by_name", "read_pools"]


def by_name(objects: Iterable[Element]) -> dict[str, list[Element]]:
    """Group objects by their names."""
    index: dict[str, list[Element]] = {}
    for element in objects:
        index.setdefault(text_of(element, "NAME"), []).append(element)
    return index


class Pools:
    """Looks up objects in the snapshot that :func:`read_pools` returns."""

    def __init__(self, root: Element) -> None:
        self.root = root
        self.login = root.get("login", "")
        self._objects = {
            kind: {number_of(element, "ID"): element for element in root.findall(tag)}
            for kind, tag in _TAGS.items()
        }
        self._by_name = {kind: by_name(self.all_of(kind).values()) for kind in _TAGS}
        #: By (kind, ID): why each object that exists could not be read.
        self.left_out = {
            (text_of(element, "KIND"), number_of(element, "ID")): text_of(element, "WHY")
            for element in root.findall("LEFT_OUT")
        }
        self._ownership = Ownership(
            self.login, root.findall("DOCUMENT"), self.all_of("group").get(0)
        )

    def all_of(self, kind: str) -> dict[int, Element]:
        """Return the objects of a kind by ID."""
        return self._objects[kind]

    def find(self, kind: str, name: str, owner: str = "") -> Element | None:
        """Return the site's object of this name, or None.

        Where names are unique only per owner, other users' objects of that name are ignored, just
        as the Ansible modules ignore them.
        """
        same_name = self._by_name[kind].get(name, [])
        if kind in OWNED_KINDS:
            return self._ownership.find(kind, same_name, name, owner)
        return same_name[0] if same_name else None

    def namesakes(self, kind: str, name: str, owner: str = "") -> list[str]:
        """Describe other users' objects that have the same name as an object of the site."""
        site_object = self.find(kind, name, owner)
        return [
            printable(
                f"the {kind} {name!r} with ID {object_id} belongs to {text_of(element, 'UNAME')}"
            )
            for object_id, element in self.all_of(kind).items()
            if kind in OWNED_KINDS
            and element is not site_object
            and text_of(element, "NAME") == name
        ]

    def id_of(self, kind: str, name: str, owner: str = "") -> int:
        """Return the ID of an object.

        :raises OneError: it does not exist.
        """
        element = self.find(kind, name, owner)
        if element is None:
            raise OneError(f"the {kind} {name!r} does not exist")
        return number_of(element, "ID")

    def name(self, kind: str, object_id: int) -> str:
        """Return the name of an object for messages; its ID if it does not exist."""
        element = self.all_of(kind).get(object_id)
        return str(object_id) if element is None else printable(text_of(element, "NAME"))
