"""Looks up the names and IDs of oned's objects in its pools."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cached_property
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.bans import Bans
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import Client, OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.ownership import Ownership
from ansible_collections.b2ct.cloud.plugins.module_utils.node.pools import read_pool
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import (
    number_of,
    printable,
    text_of,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import (
    KINDS,
    OWNED,
    by_name,
)

#: An error lists at most so many existing names.
_MOST_NAMES = 20


class Directory:
    """Looks up names and IDs of oned's objects.

    :param owners: by kind and name, the owners of the site's objects that have one.
    """

    def __init__(
        self,
        client: Client,
        warn: Callable[[str], None],
        checking: bool,
        owners: Mapping[str, Mapping[str, str]] | None = None,
    ) -> None:
        self.client = client
        self.warn = warn
        self.checking = checking
        self._owners = owners or {}
        self._pools: dict[str, list[Element]] = {}
        self._by_name: dict[str, dict[str, list[Element]]] = {}
        self._quotas: dict[str, dict[int, Element]] = {}
        self._rules: Element | None = None
        #: Label and rights of the ACL rules that this module call has asked for, by scope.
        self.requested_rules: dict[tuple[int, ...], tuple[str, int]] = {}

    def forget(self) -> None:
        """Clear the cache after a change."""
        self._pools.clear()
        self._by_name.clear()

    def rules(self) -> Element:
        """Return the ACL rules."""
        if self._rules is None:
            self._rules = self.client.info("one.acl.info")
        return self._rules

    def forget_rules(self) -> None:
        """Clear the cache of the ACL rules."""
        self._rules = None

    @cached_property
    def banned(self) -> set[str]:
        """The names of the banned users, with or without an account."""
        return Bans.read(self.client.info).names()

    def every(self, kind: str) -> list[Element]:
        """Return all objects of a kind, as their pool lists them."""
        if kind not in self._pools:
            tag, prefix, _ = KINDS[kind]
            pool = read_pool(self.client.info, f"{prefix}pool.info", lambda _, why: self.warn(why))
            listed = list(pool)
            self._pools[kind] = [entry for entry in listed if entry.tag == tag]
            quotas = (entry for entry in listed if entry.tag == "QUOTAS")
            self._quotas[kind] = {number_of(limits, "ID"): limits for limits in quotas}
        return self._pools[kind]

    def quotas(self, kind: str, number: int) -> Element | None:
        """Return the limits of a user or a group, if their pool lists them."""
        self.every(kind)
        return self._quotas[kind].get(number)

    def find(self, kind: str, name: str, owner: str = "") -> Element | None:
        """Return the site's object of a name, as its pool lists it."""
        if kind not in self._by_name:
            self._by_name[kind] = by_name(self.every(kind))
        named = self._by_name[kind].get(name, [])
        if kind not in OWNED or not named:
            return named[0] if named else None
        if len(named) == 1 and text_of(named[0], "UNAME") in (owner, self.client.user):
            return named[0]
        return Ownership.read(self.client.info, self.client.user).find(kind, named, name, owner)

    def number(self, kind: str, name: str) -> int:
        """Return the ID of an object.

        In check mode a missing object causes a warning, and its ID is -1: an earlier task of the
        same play may create it.
        """
        owner = self._owners.get(kind.replace(" ", "_") + "s", {}).get(name, "")
        found = self.find(kind, name, owner)
        if found is not None:
            return number_of(found, "ID")
        if self.checking:
            self.warn(f"the {kind} {name!r} does not exist yet; it must exist before the real run")
            return -1
        others = [text_of(it, "UNAME") for it in self.every(kind) if text_of(it, "NAME") == name]
        if others:
            raise OneError(
                f"the {kind} {name!r} is not the site's: it belongs to"
                f" {printable(', '.join(sorted(others)))}",
                "to use it, list it in site.yml with its owner, or name that in the option owners",
            )
        names = sorted(self._by_name[kind])
        known = ", ".join(names[:_MOST_NAMES]) or "none"
        if len(names) > _MOST_NAMES:
            known += f" and {len(names) - _MOST_NAMES} more"
        raise OneError(f"the {kind} {name!r} does not exist", f"existing ones: {printable(known)}")

    def name(self, kind: str, number: int) -> str:
        """Return the name of an object; its ID when the object does not exist."""
        for one in self.every(kind):
            if number_of(one, "ID") == number:
                return text_of(one, "NAME")
        return str(number)
