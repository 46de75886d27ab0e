"""The record of what b2ct has made in OpenNebula.

It is a document in oned's database that belongs to the user who deploys. So it follows the objects
through a failover and a restore, other users cannot write it, and no clone inherits it.

A *wish* is something that the site names: a kind, then names. A *key* is something that oned has: a
kind, then IDs. A wish that oned lacks is recorded before it is made, and becomes a key at the next
look; so a run may end between any two calls.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of, text_of
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import quotas, ranges, rules
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import Step
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import (
    KINDS,
    OWNED,
    RECORD_TYPE,
    Pools,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.xml import ids_of

#: The lists of the role opennebula_objects, without the beginning of their names.
LISTS = (*(f"{kind.replace(' ', '_')}s" for kind in KINDS), "quotas", "acls")
#: Drivers that create their users at the first login, and set their groups.
DIRECTORY_DRIVERS = ("ldap", "saml")
#: Resources and rights of the rules that the default VDC gives each group.
_OF_THE_VDC = ((["HOST"], ["MANAGE"]), (["NET"], ["USE"]), (["DATASTORE"], ["USE"]))


@dataclass
class Record:
    """What b2ct has made, what it is about to make, and the users that it has disabled."""

    made: set[tuple[Any, ...]] = field(default_factory=set)
    coming: list[list[Any]] = field(default_factory=list)
    locked: set[int] = field(default_factory=set)
    #: The ID of the document; None if there is none yet.
    number: int | None = None

    @classmethod
    def read(cls, pools: Pools) -> Record:
        """Return the record that oned has.

        :raises OneError: it is damaged.
        """
        documents = {number_of(one, "ID"): one for one in pools.root.findall("DOCUMENT")}
        if not documents:
            return cls()
        number = min(documents)
        try:
            body = json.loads(base64.b64decode(text_of(documents[number], "TEMPLATE/RECORD")))
            if "format" in body and body["format"] != 1:
                raise OneError(
                    f"the document {number}, in which b2ct records what it has made, was written"
                    f" by a newer b2ct: it has format {body['format']}",
                    "update b2ct",
                )
            return cls(set(map(tuple, body["made"])), body["coming"], set(body["locked"]), number)
        except (ValueError, KeyError, TypeError):
            raise OneError(
                f"the document {number}, in which b2ct records what it has made, is damaged",
                "delete it with the call one.document.delete; the next deployment records anew"
                " what site.yml names",
            ) from None

    def write(self) -> Step:
        """Return the one call that stores the record."""
        body = {"made": sorted(self.made), "coming": self.coming, "locked": sorted(self.locked)}
        marked = {"format": 1, **body}
        text = f'RECORD="{base64.b64encode(json.dumps(marked).encode()).decode()}"'
        words = "record what b2ct makes"
        if self.number is None:
            return Step(words, "one.document.allocate", (f'NAME="b2ct"\n{text}', RECORD_TYPE))
        return Step(words, "one.document.update", (self.number, text, 0))

    def of(self, kind: str) -> list[tuple[Any, ...]]:
        """Return the keys of a kind, without the kind."""
        return sorted(key[1:] for key in self.made if key[0] == kind)


class Comparison:
    """The objects of a site beside those of oned.

    ``record`` is ``stored`` brought up to date, ``named`` the keys of all that the site names.

    :param lists: the site's objects, under the names of :data:`LISTS`.
    """

    def __init__(self, pools: Pools, lists: Mapping[str, Sequence[Mapping[str, Any]]]) -> None:
        self.pools = pools
        self.lists = lists
        self.stored = Record.read(pools)
        self._memberships = {
            (kind, user, number)
            for kind, path in (("member", "USERS/ID"), ("admin", "ADMINS/ID"))
            for number, group in pools.every("group").items()
            for user in ids_of(group, path)
        }
        wishes = list(self._wishes())
        self.named = {key for wish in wishes for key in self.keys(wish, exact=False)}
        made = {key for key in self.stored.made if self._is_unknown(key) or self._exists(key)}
        made |= {key for wish in self.stored.coming for key in self._own(wish)}
        coming = []
        for wish in wishes:
            if self._is_oneds(wish) or self._is_made_by_hand(wish):
                continue
            if not self.keys(wish):
                coming.append(wish)
            elif self._takes_over(wish, made):
                made.update(self._own(wish))
        locked = {
            one
            for one in self.stored.locked
            if one in pools.every("user") or ("user", one) in pools.left_out
        }
        self.record = Record(made, coming, locked, self.stored.number)

    def objects(self, kind: str) -> Sequence[Mapping[str, Any]]:
        """Return the site's objects of a kind."""
        return self.lists.get(f"{kind.replace(' ', '_')}s", ())

    def lost(self, kind: str) -> list[tuple[Any, ...]]:
        """Return the keys of a kind that b2ct made and the site does not name, without the kind."""
        keys = ((kind, *key) for key in self.record.of(kind))
        return [key[1:] for key in keys if key not in self.named and not self._is_unknown(key)]

    def foreign_rules(self) -> Iterator[int]:
        """Yield the rules that one of the site would replace, and that somebody else has made."""
        if self.stored.number is None:  # earlier releases kept no record
            return
        for rule in self.objects("acl"):
            of_vdc = (["rule", {**rule, "rights": rights}] for _, rights in _OF_THE_VDC)
            wishes = [["rule", rule], *filter(self._is_oneds, of_vdc)]
            known = self.record.made.union(*map(self.keys, wishes))
            yield from (key[1] for key in self.keys(wishes[0], exact=False) if key not in known)

    def limits(self) -> Iterator[list[Any]]:
        """Yield a wish for each limit of the site."""
        for one in self.objects("quota"):
            whose = next((key for key in ("user", "group") if one.get(key)), "default")
            for option, (word, kind) in quotas.SECTIONS.items():
                section = one.get(option) or {}
                for name, limits in (section if kind else {"": section}).items():
                    for metric, value in limits.items():
                        limit = quotas.limit(value, f"{option}: {metric}")
                        limit = quotas.unset(whose, word) if limit == "-1" else limit
                        yield [
                            "limit",
                            whose,
                            one.get(whose, ""),
                            option,
                            name,
                            metric.upper(),
                            limit,
                        ]

    def keys(self, wish: Sequence[Any], *, exact: bool = True) -> list[tuple[Any, ...]]:
        """Return what oned has of a wish.

        :param exact: whether the rights of a rule and the value of a limit must be equal, too.
        """
        try:
            found = self._identities(wish[0], wish[1:], exact)
        except OneError:  # it needs an object that does not exist
            return []
        keys = [(wish[0], *one) for one in found]
        return keys if wish[0] == "limit" else [key for key in keys if self._exists(key)]

    def limit(self, whose: str, number: int, option: str, ident: str, metric: str) -> str:
        """Return a limit that oned has."""
        present = quotas.present(self.pools.every(whose)[number], quotas.SECTIONS[option][0])
        return present.get(ident, {}).get(metric, _unset(whose, option))

    def range(self, network: int, *identity: str) -> Element | None:
        """Return the address range of a key."""
        parts = self.pools.every("network")[network].findall("AR_POOL/AR")
        return next((part for part in parts if identity_of(part) == identity), None)

    def _wishes(self) -> Iterator[list[Any]]:
        for kind in KINDS:
            for one in self.objects(kind):
                yield [kind, one["name"], one.get("owner") or ""]
        for one in self.objects("image"):
            yield ["origin", one["name"], one.get("owner") or "", one.get("cloud_image") or ""]
        for one in self.objects("network"):
            earlier: list[object] = []
            for part in requested_ranges(one):
                known = {key: part[key] for key in ("TYPE", "IP", "IP6", "MAC") if key in part}
                # Ranges without addresses differ only in their order.
                yield ["range", one["name"], one.get("owner") or "", known, earlier.count(known)]
                earlier.append(known)
        for one in self.objects("user"):
            yield from (["member", one["name"], group] for group in one.get("groups") or ())
        for one in self.objects("group"):
            yield from (["admin", user, one["name"]] for user in one.get("admins") or ())
        yield from (["rule", dict(one)] for one in self.objects("acl"))
        yield from (wish for wish in self.limits() if wish[-1] != _unset(wish[1], wish[3]))

    def _identities(self, kind: str, wish: Sequence[Any], exact: bool) -> list[tuple[Any, ...]]:
        number = self.pools.number
        if kind in KINDS:
            return [(number(kind, *wish),)]
        if kind == "origin":
            return [(number("image", *wish[:2]), wish[2])]
        if kind in ("member", "admin"):
            return [(number("user", wish[0]), number("group", wish[1]))]
        if kind == "range":
            network = number("network", *wish[:2])
            parts = self.pools.every("network")[network].findall("AR_POOL/AR")
            same = [part for part in parts if ranges.is_same(wish[2], ranges.visible(part))]
            return [(network, *identity_of(part)) for part in same[wish[3] :][:1]]
        if kind == "rule":
            scope = rules.scope(wish[0], self._number)
            return [
                (ident,)
                for ident, rule in self.pools.every("rule").items()
                if rules.scope_of(rule) == scope
                and (not exact or rules.rights_of(rule) == rules.rights(wish[0]))
            ]
        whose, name, option, limited, metric, value = wish
        of = quotas.SECTIONS[option][1]
        key = (
            whose,
            number(whose, name),
            option,
            str(self._number(of, limited)) if of else "",
            metric,
        )
        return [key] if not exact or quotas.equal(self.limit(*key), value) else []

    def _number(self, kind: str, name: str) -> int:
        """Return the ID for a name, with the owner that the site gives this object."""
        owner = next((one.get("owner") for one in self.objects(kind) if one["name"] == name), "")
        return self.pools.number(kind, name, owner or "")

    def _is_unknown(self, key: Sequence[Any]) -> bool:
        """Whether the object of a key cannot be read, so that it is neither gone nor lost."""
        whole = {"origin": "image", "range": "network", "member": "user", "admin": "user"}
        subject = key[1:3] if key[0] == "limit" else (whole.get(key[0], key[0]), key[1])
        return tuple(subject) in self.pools.left_out

    def _exists(self, key: Sequence[Any]) -> bool:
        kind = key[0]
        every = self.pools.every
        if kind == "range":
            return key[1] in every("network") and self.range(*key[1:]) is not None
        if kind in ("member", "admin"):
            return tuple(key) in self._memberships
        if kind == "limit":
            return key[2] in every(key[1]) and not quotas.equal(
                self.limit(*key[1:]), _unset(key[1], key[3])
            )
        return key[1] in every("image" if kind == "origin" else kind)

    def _own(self, wish: Sequence[Any]) -> list[tuple[Any, ...]]:
        """Return the keys of a wish, without what is OpenNebula's own or another user's."""
        kind = wish[0]
        keys = self.keys(wish)
        if kind in OWNED and keys:
            owner = text_of(self.pools.every(kind)[keys[0][1]], "UNAME")
            keys = keys if owner in (wish[2], self.pools.login) else []
        if kind in ("user", "member") and wish[1] == self.pools.login:
            return []
        kind = "user" if kind == "member" else kind
        return [key for key in keys if kind not in KINDS or key[1] >= KINDS[kind][2]]

    def _is_oneds(self, wish: Sequence[Any]) -> bool:
        """Whether a wish is a rule that oned has made, or will make, together with a group."""
        if wish[0] != "rule":
            return False
        rule = wish[1]
        return (
            rule["users"].startswith("@")
            and rule.get("which", "*") == "*"
            and (list(rule["resources"]), list(rule["rights"])) in _OF_THE_VDC
            and bool(self.keys(wish) or self.pools.find("group", rule["users"][1:]) is None)
        )

    def _is_made_by_hand(self, wish: Sequence[Any]) -> bool:
        """Whether a wish is about an image that the site only uses."""
        return wish[0] in ("image", "origin") and any(
            one.get("existing") and one["name"] == wish[1] for one in self.objects("image")
        )

    def _takes_over(self, wish: Sequence[Any], made: set[tuple[Any, ...]]) -> bool:
        """Whether something that exists without a record counts as made by b2ct."""
        if self.stored.number is None:  # earlier releases kept no record
            return True
        if wish[0] == "origin":
            return self.keys(wish)[0][:2] not in {key[:2] for key in made}
        if wish[0] in ("user", "member"):  # the site sets the password, and so grants the access
            user = next(one for one in self.objects("user") if one["name"] == wish[1])
            return user.get("auth_driver") not in DIRECTORY_DRIVERS
        return False


def _unset(whose: str, option: str) -> str:
    return quotas.unset(whose, quotas.SECTIONS[option][0])


def requested_ranges(network: Mapping[str, Any]) -> list[dict[str, str]]:
    """Return the address ranges of one of the site's networks in oned's terms."""
    params = {"address_ranges": network.get("ranges"), "purge_address_ranges": False}
    return ranges.Ranges(network["name"], params).requested


def identity_of(part: Element) -> tuple[str, ...]:
    """Return what identifies an address range: oned gives the ID of a removed one to the next."""
    return tuple(text_of(part, tag) for tag in ("AR_ID", "MAC", "IP", "IP6"))
