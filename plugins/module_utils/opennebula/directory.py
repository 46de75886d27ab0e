"""Looks up the names and IDs of oned's objects in its pools."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cached_property
from xml.etree.ElementTree import Element

from ..node.bans import Bans
from ..node.client import Client, OneError
from ..node.ownership import Ownership
from ..node.pools import read_pool
from ..node.user_text import (
    number_of,
    printable,
    text_of,
)
from .pools import (
    KINDS,
    OWNED_KINDS,
    by_name,
)

#: An error message lists at most this many existing names.
_MAX_LISTED_NAMES = 20


class NameLookup:
    """Looks up names and IDs of oned's objects, and caches the pools.

    :param owners: by kind and name, the owners of the site's objects that have one.
    """

    def __init__(
        self,
        client: Client,
        warn: Callable[[str], None],
        check_mode: bool,
        owners: Mapping[str, Mapping[str, str]] | None = None,
    ) -> None:
        self.client = client
        self.warn = warn
        self.check_mode = check_mode
        self._owners = owners or {}
        self._pools: dict[str, list[Element]] = {}
        self._by_name: dict[str, dict[str, list[Element]]] = {}
        self._quotas: dict[str, dict[int, Element]] = {}
        self._rules: Element | None = None
        #: The label and rights of each ACL rule that this module call has requested, by scope.
        self.requested_rules: dict[tuple[int, ...], tuple[str, int]] = {}

    def clear_cache(self) -> None:
        """Clear the cache after a change."""
        self._pools.clear()
        self._by_name.clear()

    def rules(self) -> Element:
        """Return the ACL rules."""
        if self._rules is None:
            self._rules = self.client.info("one.acl.info")
        return self._rules

    def clear_rule_cache(self) -> None:
        """Clear the cache of the ACL rules."""
        self._rules = None

    @cached_property
    def banned(self) -> set[str]:
        """The names of the banned users, with or without an account."""
        return Bans.read(self.client.info).names()

    def all_of(self, kind: str) -> list[Element]:
        """Return all objects of a kind, as their pool lists them."""
        if kind not in self._pools:
            tag, prefix, _ = KINDS[kind]
            pool = read_pool(
                self.client.info, f"{prefix}pool.info", lambda _, reason: self.warn(reason)
            )
            entries = list(pool)
            self._pools[kind] = [entry for entry in entries if entry.tag == tag]
            quotas = (entry for entry in entries if entry.tag == "QUOTAS")
            self._quotas[kind] = {number_of(quota, "ID"): quota for quota in quotas}
        return self._pools[kind]

    def quotas(self, kind: str, object_id: int) -> Element | None:
        """Return the quotas of a user or a group, if their pool lists them."""
        self.all_of(kind)
        return self._quotas[kind].get(object_id)

    def find(self, kind: str, name: str, owner: str = "") -> Element | None:
        """Return the pool entry of the site's object with this name, or None.

        Objects of other users that have the same name are ignored.
        """
        if kind not in self._by_name:
            self._by_name[kind] = by_name(self.all_of(kind))
        same_name = self._by_name[kind].get(name, [])
        if kind not in OWNED_KINDS or not same_name:
            return same_name[0] if same_name else None
        if len(same_name) == 1 and text_of(same_name[0], "UNAME") in (owner, self.client.user):
            return same_name[0]
        return Ownership.read(self.client.info, self.client.user).find(kind, same_name, name, owner)

    def id_of(self, kind: str, name: str) -> int:
        """Return the ID of an object.

        In check mode a missing object causes a warning, and its ID is -1: an earlier task of the
        same play may create it.
        """
        owner = self._owners.get(kind.replace(" ", "_") + "s", {}).get(name, "")
        element = self.find(kind, name, owner)
        if element is not None:
            return number_of(element, "ID")
        if self.check_mode:
            self.warn(f"the {kind} {name!r} does not exist yet; it must exist before the real run")
            return -1
        other_owners = [
            text_of(candidate, "UNAME")
            for candidate in self.all_of(kind)
            if text_of(candidate, "NAME") == name
        ]
        if other_owners:
            raise OneError(
                f"the {kind} {name!r} is not the site's: it belongs to"
                f" {printable(', '.join(sorted(other_owners)))}",
                "to use it, list it in site.yml with its owner, or name that in the option owners",
            )
        names = sorted(self._by_name[kind])
        existing_names = ", ".join(names[:_MAX_LISTED_NAMES]) or "none"
        if len(names) > _MAX_LISTED_NAMES:
            existing_names += f" and {len(names) - _MAX_LISTED_NAMES} more"
        raise OneError(
            f"the {kind} {name!r} does not exist", f"existing ones: {printable(existing_names)}"
        )

    def name(self, kind: str, object_id: int) -> str:
        """Return the name of an object, or its ID as text if the object does not exist."""
        for element in self.all_of(kind):
            if number_of(element, "ID") == object_id:
                return text_of(element, "NAME")
        return str(object_id)
