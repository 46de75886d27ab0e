"""The record of what b2ct has created in OpenNebula.

It is a document in oned's database that belongs to the user who deploys. So it follows the objects
through a failover and a restore, other users cannot write it, and no clone inherits it.

A *desired item* is something that site.yml lists: a kind, then names. A *key* is something that
oned has: a kind, then IDs. A desired item that oned lacks is recorded before it is created, and
becomes a key at the next comparison; so a run may end between any two calls.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any
from xml.etree.ElementTree import Element

from ..node.client import OneError
from ..node.user_text import number_of, text_of
from . import quotas, ranges, rules
from .engine import Step
from .pools import (
    KINDS,
    OWNED_KINDS,
    RECORD_TYPE,
    Pools,
)
from .xml import ids_of

#: The list variables of the role opennebula_objects, without their common prefix.
OBJECT_LISTS = (*(f"{kind.replace(' ', '_')}s" for kind in KINDS), "quotas", "acls")
#: Auth drivers that create their users at the first login, and set their groups.
DIRECTORY_DRIVERS = ("ldap", "saml")
#: Resources and rights of the rules that the default VDC gives each group.
_DEFAULT_VDC_RULES = ((["HOST"], ["MANAGE"]), (["NET"], ["USE"]), (["DATASTORE"], ["USE"]))


@dataclass
class DeploymentRecord:
    """b2ct's record of what it has created in OpenNebula, stored there as a document.

    ``made`` has a key for each created thing: its kind and IDs, such as ``("image", 4)``.
    ``coming`` has what b2ct is about to create, by kind and names, so that an interrupted run loses
    nothing. ``locked`` has the IDs of the users that b2ct has disabled.
    """

    made: set[tuple[Any, ...]] = field(default_factory=set)
    coming: list[list[Any]] = field(default_factory=list)
    locked: set[int] = field(default_factory=set)
    #: The ID of the document; None if there is none yet.
    number: int | None = None

    @classmethod
    def read(cls, pools: Pools) -> DeploymentRecord:
        """Return the record that is stored in oned; an empty one if there is none.

        :raises OneError: the record is damaged, or has a newer format.
        """
        documents = {
            number_of(document, "ID"): document for document in pools.root.findall("DOCUMENT")
        }
        if not documents:
            return cls()
        document_id = min(documents)
        try:
            body = json.loads(base64.b64decode(text_of(documents[document_id], "TEMPLATE/RECORD")))
            if "format" in body and body["format"] != 1:
                raise OneError(
                    f"the document {document_id}, in which b2ct records what it has made, was"
                    f" written by a newer b2ct: it has format {body['format']}",
                    "update b2ct",
                )
            return cls(
                set(map(tuple, body["made"])), body["coming"], set(body["locked"]), document_id
            )
        except (ValueError, KeyError, TypeError):
            raise OneError(
                f"the document {document_id}, in which b2ct records what it has made, is damaged",
                "delete it with the call one.document.delete; the next deployment records anew"
                " what site.yml names",
            ) from None

    def write(self) -> Step:
        """Return the single step that stores the record in its document."""
        body = {"made": sorted(self.made), "coming": self.coming, "locked": sorted(self.locked)}
        versioned = {"format": 1, **body}
        text = f'RECORD="{base64.b64encode(json.dumps(versioned).encode()).decode()}"'
        description = "record what b2ct makes"
        if self.number is None:
            return Step(description, "one.document.allocate", (f'NAME="b2ct"\n{text}', RECORD_TYPE))
        return Step(description, "one.document.update", (self.number, text, 0))

    def keys_of(self, kind: str) -> list[tuple[Any, ...]]:
        """Return the recorded keys of a kind, sorted, and without the leading kind."""
        return sorted(key[1:] for key in self.made if key[0] == kind)


class SiteComparison:
    """Compares the objects in site.yml with those in oned, and with b2ct's record.

    ``stored`` is the record as read, and ``record`` is the updated one. A key identifies a thing in
    oned by kind and IDs, such as ``("image", 4)``. ``desired_keys`` has the keys of everything that
    site.yml lists.

    :param lists: the site's objects, under the names of :data:`OBJECT_LISTS`.
    """

    def __init__(self, pools: Pools, lists: Mapping[str, Sequence[Mapping[str, Any]]]) -> None:
        """Read b2ct's record of what it has created, and bring it up to date.

        Forget what no longer exists in oned. Add what the last run announced (``coming``) and has
        created, and existing things that b2ct adopts. What site.yml lists and oned still lacks
        becomes the new ``coming``.
        """
        self.pools = pools
        self.lists = lists
        self.stored = DeploymentRecord.read(pools)
        self._memberships: set[tuple[str, int, int]] = set()
        for group_id, group in pools.all_of("group").items():
            for kind, path in (("member", "USERS/ID"), ("admin", "ADMINS/ID")):
                self._memberships |= {(kind, user_id, group_id) for user_id in ids_of(group, path)}
        desired_items = list(self._desired_items())
        self.desired_keys = {
            key for desired in desired_items for key in self.keys(desired, exact=False)
        }
        created = {key for key in self.stored.made if self._is_unreadable(key) or self._exists(key)}
        created |= {key for desired in self.stored.coming for key in self._manageable_keys(desired)}
        pending = []
        for desired in desired_items:
            if self._is_default_vdc_rule(desired) or self._is_unmanaged_image(desired):
                continue
            if not self.keys(desired):
                pending.append(desired)
            elif self._should_adopt(desired, created):
                created.update(self._manageable_keys(desired))
        disabled_users = {
            user_id
            for user_id in self.stored.locked
            if user_id in pools.all_of("user") or ("user", user_id) in pools.left_out
        }
        self.record = DeploymentRecord(created, pending, disabled_users, self.stored.number)

    def desired_objects(self, kind: str) -> Sequence[Mapping[str, Any]]:
        """Return the objects of a kind that site.yml lists."""
        return self.lists.get(f"{kind.replace(' ', '_')}s", ())

    def orphaned_keys(self, kind: str) -> list[tuple[Any, ...]]:
        """Return the ID tuples of a kind's things that b2ct created and site.yml has dropped.

        Examples are ``(4,)`` for an image, and ``(user ID, group ID)`` for a ``member``. Unreadable
        objects are left out.
        """
        keys = ((kind, *key) for key in self.record.keys_of(kind))
        return [
            key[1:] for key in keys if key not in self.desired_keys and not self._is_unreadable(key)
        ]

    def foreign_rules(self) -> Iterator[int]:
        """Yield the IDs of ACL rules not made by b2ct that a rule of the site would replace.

        Such a rule has the same scope as one in site.yml, but other rights. The rules that oned
        creates for the default VDC do not count.
        """
        if self.stored.number is None:  # earlier releases kept no record
            return
        for rule in self.desired_objects("acl"):
            vdc_variants = (
                ["rule", {**rule, "rights": rights}] for _, rights in _DEFAULT_VDC_RULES
            )
            own_rules = [["rule", rule], *filter(self._is_default_vdc_rule, vdc_variants)]
            own_keys = self.record.made.union(*map(self.keys, own_rules))
            yield from (
                key[1] for key in self.keys(own_rules[0], exact=False) if key not in own_keys
            )

    def desired_limits(self) -> Iterator[list[Any]]:
        """Yield a list for each quota limit in site.yml.

        An example is ``["limit", "user", "ann", "datastores", "default", "SIZE", "100"]``: the
        owner's kind and name, the quota option, the limited object's name, the metric and the
        value. The object's name is "" for the option ``vm``.
        """
        for quota in self.desired_objects("quota"):
            owner_kind = next((key for key in ("user", "group") if quota.get(key)), "default")
            for option, (section_name, kind) in quotas.SECTIONS.items():
                section = quota.get(option) or {}
                for name, limits in (section if kind else {"": section}).items():
                    for metric, value in limits.items():
                        limit = quotas.parse_limit(value, f"{option}: {metric}")
                        limit = (
                            quotas.unset_value(owner_kind, section_name) if limit == "-1" else limit
                        )
                        yield [
                            "limit",
                            owner_kind,
                            quota.get(owner_kind, ""),
                            option,
                            name,
                            metric.upper(),
                            limit,
                        ]

    def keys(self, desired: Sequence[Any], *, exact: bool = True) -> list[tuple[Any, ...]]:
        """Return the keys of the things in oned that match an item of site.yml.

        The item is a kind followed by names, such as ``["member", "ann", "physics"]``. A key has
        IDs instead, such as ``("member", 5, 100)``.

        :param exact: whether the rights of a rule and the value of a limit must be equal, too.
        """
        try:
            id_tuples = self._resolve_ids(desired[0], desired[1:], exact)
        except OneError:  # it refers to an object that does not exist
            return []
        keys = [(desired[0], *ids) for ids in id_tuples]
        return keys if desired[0] == "limit" else [key for key in keys if self._exists(key)]

    def current_limit(
        self, owner_kind: str, owner_id: int, option: str, object_id: str, metric: str
    ) -> str:
        """Return the value of one quota limit in oned; the unset value if there is none."""
        limits_by_id = quotas.current_limits(
            self.pools.all_of(owner_kind)[owner_id], quotas.SECTIONS[option][0]
        )
        return limits_by_id.get(object_id, {}).get(metric, _unset_value(owner_kind, option))

    def find_range(self, network_id: int, *identity: str) -> Element | None:
        """Return a network's ``AR`` element with this :func:`range_identity`, or None."""
        address_ranges = self.pools.all_of("network")[network_id].findall("AR_POOL/AR")
        return next(
            (
                address_range
                for address_range in address_ranges
                if range_identity(address_range) == identity
            ),
            None,
        )

    def _desired_items(self) -> Iterator[list[Any]]:
        """Yield everything that site.yml lists, each as a list of its kind and its names.

        These are the objects, each image's ``origin`` (its cloud image), the address ranges, group
        members and admins, ACL rules, and the quota limits that are set.
        """
        for kind in KINDS:
            for settings in self.desired_objects(kind):
                yield [kind, settings["name"], settings.get("owner") or ""]
        for settings in self.desired_objects("image"):
            yield [
                "origin",
                settings["name"],
                settings.get("owner") or "",
                settings.get("cloud_image") or "",
            ]
        for settings in self.desired_objects("network"):
            seen_identities: list[object] = []
            for address_range in requested_ranges(settings):
                identity = {
                    key: address_range[key]
                    for key in ("TYPE", "IP", "IP6", "MAC")
                    if key in address_range
                }
                # Ranges without addresses differ only in their order.
                yield [
                    "range",
                    settings["name"],
                    settings.get("owner") or "",
                    identity,
                    seen_identities.count(identity),
                ]
                seen_identities.append(identity)
        for settings in self.desired_objects("user"):
            yield from (
                ["member", settings["name"], group] for group in settings.get("groups") or ()
            )
        for settings in self.desired_objects("group"):
            yield from (["admin", user, settings["name"]] for user in settings.get("admins") or ())
        yield from (["rule", dict(settings)] for settings in self.desired_objects("acl"))
        yield from (
            desired
            for desired in self.desired_limits()
            if desired[-1] != _unset_value(desired[1], desired[3])
        )

    def _resolve_ids(self, kind: str, names: Sequence[Any], exact: bool) -> list[tuple[Any, ...]]:
        """Translate the names of an item of site.yml to the ID tuples of its matches in oned.

        ``names`` is an item of ``_desired_items`` without its kind. For a ``range`` it is the
        network, its owner, the range's addresses, and its index among ranges with the same
        addresses. The last case is a quota ``limit``.

        :param exact: whether the rights of a rule and the value of a limit must be equal, too.

        :raises OneError: a name does not exist.
        """
        id_of = self.pools.id_of
        if kind in KINDS:
            return [(id_of(kind, *names),)]
        if kind == "origin":
            return [(id_of("image", *names[:2]), names[2])]
        if kind in ("member", "admin"):
            return [(id_of("user", names[0]), id_of("group", names[1]))]
        if kind == "range":
            network_id = id_of("network", *names[:2])
            address_ranges = self.pools.all_of("network")[network_id].findall("AR_POOL/AR")
            matching = [
                address_range
                for address_range in address_ranges
                if ranges.is_same_range(names[2], ranges.settable_attributes(address_range))
            ]
            return [
                (network_id, *range_identity(address_range))
                for address_range in matching[names[3] :][:1]
            ]
        if kind == "rule":
            scope = rules.encode_scope(names[0], self._id_of)
            return [
                (rule_id,)
                for rule_id, rule in self.pools.all_of("rule").items()
                if rules.scope_of(rule) == scope
                and (not exact or rules.rights_of(rule) == rules.encode_rights(names[0]))
            ]
        owner_kind, name, option, object_name, metric, value = names
        object_kind = quotas.SECTIONS[option][1]
        key = (
            owner_kind,
            id_of(owner_kind, name),
            option,
            str(self._id_of(object_kind, object_name)) if object_kind else "",
            metric,
        )
        return [key] if not exact or quotas.limits_equal(self.current_limit(*key), value) else []

    def _id_of(self, kind: str, name: str) -> int:
        """Return the ID of an object by name, using the owner that site.yml gives it."""
        owner = next(
            (
                settings.get("owner")
                for settings in self.desired_objects(kind)
                if settings["name"] == name
            ),
            "",
        )
        return self.pools.id_of(kind, name, owner or "")

    def _is_unreadable(self, key: Sequence[Any]) -> bool:
        """Return whether the object behind a key (kind, IDs…) exists but could not be read.

        It then counts as neither gone nor orphaned. For a part of an object, such as a range or a
        quota limit, that object decides.
        """
        parent_kind = {"origin": "image", "range": "network", "member": "user", "admin": "user"}
        kind_and_id = key[1:3] if key[0] == "limit" else (parent_kind.get(key[0], key[0]), key[1])
        return tuple(kind_and_id) in self.pools.left_out

    def _exists(self, key: Sequence[Any]) -> bool:
        """Return whether the thing with a key (kind, IDs…) still exists in oned.

        A quota limit has the key ``("limit", owner kind, owner ID, option, object ID, metric)``,
        and exists as long as it is set. An ``origin`` exists as long as its image.
        """
        kind = key[0]
        all_of = self.pools.all_of
        if kind == "range":
            return key[1] in all_of("network") and self.find_range(*key[1:]) is not None
        if kind in ("member", "admin"):
            return tuple(key) in self._memberships
        if kind == "limit":
            return key[2] in all_of(key[1]) and not quotas.limits_equal(
                self.current_limit(*key[1:]), _unset_value(key[1], key[3])
            )
        return key[1] in all_of("image" if kind == "origin" else kind)

    def _manageable_keys(self, desired: Sequence[Any]) -> list[tuple[Any, ...]]:
        """Return the keys (kind, IDs…) of an item of site.yml that b2ct may record as its own.

        ``desired`` is a list such as ``[kind, name, owner]``. Excluded are other users' objects,
        the deploying user, and OpenNebula's built-in objects, whose IDs are below the limit in
        ``KINDS``.
        """
        kind = desired[0]
        keys = self.keys(desired)
        if kind in OWNED_KINDS and keys:
            owner = text_of(self.pools.all_of(kind)[keys[0][1]], "UNAME")
            keys = keys if owner in (desired[2], self.pools.login) else []
        if kind in ("user", "member") and desired[1] == self.pools.login:
            return []
        kind = "user" if kind == "member" else kind
        return [key for key in keys if kind not in KINDS or key[1] >= KINDS[kind][2]]

    def _is_default_vdc_rule(self, desired: Sequence[Any]) -> bool:
        """Return whether an item of site.yml is an ACL rule that oned creates with a group.

        The default VDC gives each new group such rules. The rule must exist already, or its group
        must still be missing, so that oned will create both.
        """
        if desired[0] != "rule":
            return False
        rule = desired[1]
        return (
            rule["users"].startswith("@")
            and rule.get("which", "*") == "*"
            and (list(rule["resources"]), list(rule["rights"])) in _DEFAULT_VDC_RULES
            and bool(self.keys(desired) or self.pools.find("group", rule["users"][1:]) is None)
        )

    def _is_unmanaged_image(self, desired: Sequence[Any]) -> bool:
        """Return whether an item of site.yml is about an image that the site only uses.

        Such an image is marked ``existing``. ``desired`` starts with the item's kind and name.
        """
        return desired[0] in ("image", "origin") and any(
            image.get("existing") and image["name"] == desired[1]
            for image in self.desired_objects("image")
        )

    def _should_adopt(self, desired: Sequence[Any], created: set[tuple[Any, ...]]) -> bool:
        """Return whether an item of site.yml that oned already has counts as created by b2ct.

        If there is no record yet, everything does. Otherwise b2ct adopts only users and their
        memberships, unless LDAP or SAML manages them, and the ``origin`` (source) of an image for
        which ``created`` has none yet.
        """
        if self.stored.number is None:  # earlier releases kept no record
            return True
        if desired[0] == "origin":
            return self.keys(desired)[0][:2] not in {key[:2] for key in created}
        if desired[0] in ("user", "member"):  # site.yml sets the password, so it grants the access
            user = next(
                settings
                for settings in self.desired_objects("user")
                if settings["name"] == desired[1]
            )
            return user.get("auth_driver") not in DIRECTORY_DRIVERS
        return False


def _unset_value(owner_kind: str, option: str) -> str:
    """Return the value that an unset limit of a quota option has for this kind of owner."""
    return quotas.unset_value(owner_kind, quotas.SECTIONS[option][0])


def requested_ranges(network: Mapping[str, Any]) -> list[dict[str, str]]:
    """Return the address ranges of a network in site.yml, with oned's attribute names."""
    params = {"address_ranges": network.get("ranges"), "purge_address_ranges": False}
    return ranges.AddressRanges(network["name"], params).requested


def range_identity(address_range: Element) -> tuple[str, ...]:
    """Return a range's ID, MAC, IP and IP6. The ID alone is not enough: oned reuses it."""
    return tuple(text_of(address_range, tag) for tag in ("AR_ID", "MAC", "IP", "IP6"))
