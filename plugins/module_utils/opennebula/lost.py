"""Find orphans: what b2ct created in OpenNebula and site.yml no longer lists."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from xml.etree.ElementTree import Element

from ..node.user_text import (
    number_of,
    printable,
    text_of,
)
from . import quotas, ranges
from .engine import Step
from .pools import (
    KINDS,
    OWNED_KINDS,
    Pools,
)
from .record import (
    DIRECTORY_DRIVERS,
    SiteComparison,
)
from .xml import ids_of

_ONEADMIN_GROUP_ID = 0
_USERS_GROUP_ID = 1
#: The kinds of objects that hold data, with a note on what their deletion loses.
_DATA_LOSS_NOTES = {
    "image": "with its data",
    "datastore": "OpenNebula forgets its storage",
    "user": "disabled; with its keys and settings",
}


@dataclass(frozen=True)
class Orphan:
    """An object or setting that site.yml no longer lists, and the steps that remove it.

    ``users`` names whatever still uses it and blocks its removal. ``data`` says that removing it
    loses data. ``after`` has the kind and name of other orphans that use it, and must be removed
    first.
    """

    kind: str
    name: str
    detail: str
    steps: tuple[Step, ...]
    users: tuple[str, ...] = ()
    data: bool = False
    after: tuple[tuple[str, str], ...] = ()


def orphaned_access(comparison: SiteComparison) -> Iterator[Orphan]:
    """Yield the logins, ACL rules, group admins and memberships that site.yml has dropped."""
    pools = comparison.pools
    for (user_id,) in comparison.orphaned_keys("user"):
        name = pools.name("user", user_id)
        if number_of(pools.all_of("user")[user_id], "ENABLED") == 1:
            step = Step(f"disable user {name!r}", "one.user.enable", (user_id, False))
            yield Orphan("user", name, "can still log in", (step,))
    for (rule_id,) in comparison.orphaned_keys("rule"):
        text = text_of(pools.all_of("rule")[rule_id], "STRING")
        step = Step(f"remove rule {rule_id}: {text}", "one.acl.delrule", (rule_id,))
        yield Orphan("rule", str(rule_id), text, (step,))
    for user_id, group_id in comparison.orphaned_keys("admin"):
        name = pools.name("user", user_id)
        group_name = pools.name("group", group_id)
        description = f"remove user {name!r} from the administrators of group {group_name!r}"
        step = Step(description, "one.group.deladmin", (group_id, user_id))
        yield Orphan("administrator", f"{name}/{group_name}", "still manages the group", (step,))
    for user_id, group_id in comparison.orphaned_keys("member"):
        steps = _leave_group_steps(comparison, user_id, group_id)
        if steps:
            name = f"{pools.name('user', user_id)}/{pools.name('group', group_id)}"
            yield Orphan("membership", name, "is still in the group", steps)


def _leave_group_steps(comparison: SiteComparison, user_id: int, group_id: int) -> tuple[Step, ...]:
    """Return the steps that remove a user from a group; none if the user must stay in it.

    A user stays in the primary group. The exception is an admin whom site.yml has dropped: that
    user moves from oneadmin to ``users``, and must then stay there.
    """
    user = comparison.pools.all_of("user")[user_id]
    description = (
        f"take user {text_of(user, 'NAME')!r} out of group"
        f" {comparison.pools.name('group', group_id)!r}"
    )
    leave = Step(description, "one.user.delgroup", (user_id, group_id))
    if text_of(user, "AUTH_DRIVER") in DIRECTORY_DRIVERS:
        return ()  # the auth driver (LDAP, SAML) manages the groups
    if group_id == _USERS_GROUP_ID and _is_removed_admin(comparison, user_id):
        return ()
    if group_id != number_of(user, "GID"):
        return (leave,)
    if not _is_removed_admin(comparison, user_id):
        return ()  # everybody needs a primary group
    move = Step(description, "one.user.chgrp", (user_id, _USERS_GROUP_ID))
    # oned keeps the former primary group if the user was in the new one already.
    return (move, leave) if _USERS_GROUP_ID in ids_of(user, "GROUPS/ID") else (move,)


def _is_removed_admin(comparison: SiteComparison, user_id: int) -> bool:
    """Return whether site.yml has dropped a user whose primary group b2ct set to oneadmin.

    Such a user is moved to the group ``users``.
    """
    primary_group_id = number_of(comparison.pools.all_of("user")[user_id], "GID")
    return (
        primary_group_id == _ONEADMIN_GROUP_ID
        and ("user", user_id) not in comparison.desired_keys
        and (user_id, _ONEADMIN_GROUP_ID) in comparison.orphaned_keys("member")
    )


def orphaned_ranges(comparison: SiteComparison, *, in_site: bool) -> Iterator[Orphan]:
    """Yield the address ranges that site.yml no longer lists, of networks that stay.

    :param in_site: true for the networks that site.yml lists, false for all others.
    """
    for network_id, *identity in comparison.orphaned_keys("range"):
        address_range = comparison.find_range(network_id, *identity)
        if address_range is None or (network_id,) in comparison.orphaned_keys("network"):
            continue
        if (("network", network_id) in comparison.desired_keys) == in_site:
            name = comparison.pools.name("network", network_id)
            text = ranges.describe_range(ranges.settable_attributes(address_range))
            description = f"remove address range {identity[0]} ({text}) of network {name!r}"
            step = Step(description, "one.vn.rm_ar", (network_id, int(identity[0])))
            holders = tuple(_lease_holders(comparison.pools, address_range))
            yield Orphan("range", f"{name}/{identity[0]}", text, (step,), holders)


def orphaned_objects(comparison: SiteComparison, *, at_once: bool = False) -> Iterator[Orphan]:
    """Yield the objects that b2ct created and site.yml has dropped, in order of removal.

    Each comes after the objects that use it. Use by an earlier, removable orphan does not block its
    removal, unless ``at_once`` is set.
    """
    pools = comparison.pools
    removable: dict[tuple[str, int], tuple[str, str]] = {}
    for kind, (_tag, prefix, _first_id) in KINDS.items():
        names = [pools.name(kind, object_id) for (object_id,) in comparison.orphaned_keys(kind)]
        for (object_id,), name in zip(comparison.orphaned_keys(kind), names):
            element = pools.all_of(kind)[object_id]
            # Enabled users belong to orphaned_access. LDAP or SAML would recreate a deleted user,
            # enabled.
            if (
                text_of(element, "ENABLED") == "1"
                or text_of(element, "AUTH_DRIVER") in DIRECTORY_DRIVERS
            ):
                continue
            blockers = tuple(_removal_blockers(pools, kind, element, removable))
            remove_first = tuple(
                {
                    removable[dependent]: 0
                    for dependent in _dependents(pools, kind, element)
                    if dependent in removable
                }
            )
            step = Step(f"delete {kind} {name!r}", f"{prefix}.delete", (object_id,))
            unique_name = name if names.count(name) == 1 else f"{name}/{object_id}"
            if not blockers and not at_once:
                removable[kind, object_id] = kind, unique_name
            detail = f"ID {object_id}" + (
                f", {_DATA_LOSS_NOTES[kind]}" if kind in _DATA_LOSS_NOTES else ""
            )
            yield Orphan(
                kind, unique_name, detail, (step,), blockers, kind in _DATA_LOSS_NOTES, remove_first
            )


def orphaned_quotas(comparison: SiteComparison) -> Iterator[Orphan]:
    """Yield the quota limits that site.yml has dropped, per user or group that remains.

    Each orphan has the steps that reset these limits. The owner's other limits are sent along,
    because oned resets what a call omits. The owner kind ``default`` is the default quota of all
    users.
    """
    metrics_by_owner: dict[tuple[str, int], dict[tuple[str, str], list[str]]] = {}
    for owner_kind, owner_id, option, object_id, metric in comparison.orphaned_keys("limit"):
        kind = quotas.SECTIONS[option][1]
        # A limit may be what blocks an orphaned network, so keep it as long as its object.
        if kind and (
            (int(object_id),) in comparison.orphaned_keys(kind)
            or int(object_id) not in comparison.pools.all_of(kind)
        ):
            continue
        if (owner_id,) not in comparison.orphaned_keys(owner_kind):
            metrics_by_owner.setdefault((owner_kind, owner_id), {}).setdefault(
                (option, object_id), []
            ).append(metric)
    for (owner_kind, owner_id), sections in metrics_by_owner.items():
        label = (
            "all-users"
            if owner_kind == "default"
            else f"{owner_kind}/{comparison.pools.name(owner_kind, owner_id)}"
        )
        steps = []
        summaries = []
        for (option, object_id), metrics in sections.items():
            section, kind = quotas.SECTIONS[option]
            new_limits = quotas.current_limits(
                comparison.pools.all_of(owner_kind)[owner_id], section
            )[object_id]
            new_limits.update(dict.fromkeys(metrics, quotas.unset_value(owner_kind, section)))
            location = f" in {comparison.pools.name(kind, int(object_id))}" if kind else ""
            summaries.append(", ".join(metrics) + location)
            description = f"reset {summaries[-1]} of {label}"
            template_text = quotas.quota_template(section, object_id, new_limits)
            steps.append(
                Step(description, "one.userquota.update", (template_text,))
                if owner_kind == "default"
                else Step(description, f"one.{owner_kind}.quota", (owner_id, template_text))
            )
        detail = f"back to the default: {'; '.join(summaries)}"
        yield Orphan("quota", label, detail, tuple(steps))


def _label(pools: Pools, kind: str, object_id: int) -> str:
    """Name an object for messages, such as ``VM 7 (web)`` or ``image alma9``."""
    name = pools.name(kind, object_id)
    return f"VM {object_id} ({name})" if kind == "machine" else f"{kind} {name}"


def _lease_holders(pools: Pools, network_or_range: Element) -> Iterator[str]:
    """Describe the holder of each lease in a network or an address range."""
    for lease in network_or_range.iter("LEASE"):
        address = text_of(lease, "IP") or text_of(lease, "IP6") or text_of(lease, "MAC")
        if lease.find("VNET") is not None:
            yield f"the reservation {pools.name('network', number_of(lease, 'VNET'))}"
        elif lease.find("VROUTER") is not None:
            yield f"virtual router {text_of(lease, 'VROUTER')}"
        elif number_of(lease, "VM") < 0:
            yield f"{printable(address)} on hold"
        else:
            yield _label(pools, "machine", number_of(lease, "VM"))


def _removal_blockers(
    pools: Pools, kind: str, element: Element, removable: Collection[tuple[str, int]]
) -> Collection[str]:
    """Describe everything that uses an object, except the ``removable`` orphans.

    Each unreadable object is listed too, because it may use the object.
    """
    dependents = [
        _label(pools, *dependent)
        for dependent in _dependents(pools, kind, element)
        if dependent not in removable
    ]
    unreadable = [
        f"perhaps {other_kind} {object_id} (unreadable)" for other_kind, object_id in pools.left_out
    ]
    return dict.fromkeys([*_lease_holders(pools, element), *dependents, *unreadable])


def _dependents(pools: Pools, kind: str, element: Element) -> Iterator[tuple[str, int]]:
    """Yield (kind, ID) of each object that depends on ``element``.

    oned itself refuses only some removals of objects that are in use. So look at the ID lists in
    the element's XML, at other objects that refer to it by ID, and at templates that refer to it by
    name.
    """
    element_id = text_of(element, "ID")
    for other_kind, paths in _DEPENDENT_LISTS.get(kind, {}).items():
        yield from (
            (other_kind, other_id) for path in paths for other_id in ids_of(element, f"{path}/ID")
        )
    for other_kind, path in _REFERENCE_PATHS.get(kind, ()):
        for other_id, candidate in pools.all_of(other_kind).items():
            if any(
                element_id in (reference.text or "").split(",")
                for reference in candidate.findall(path)
            ):
                yield other_kind, other_id
    if kind in ("image", "network"):
        path, key = ("DISK", "IMAGE") if kind == "image" else ("NIC", "NETWORK")
        for other_id, template in pools.all_of("template").items():
            for reference in template.findall(f"TEMPLATE/{path}"):
                owner = text_of(reference, f"{key}_UNAME") or text_of(element, "UNAME")
                if (text_of(reference, key), owner) == (
                    text_of(element, "NAME"),
                    text_of(element, "UNAME"),
                ):
                    yield "template", other_id


#: By kind: the ID lists in an object's XML that name its dependents, by their kind.
_DEPENDENT_LISTS: dict[str, dict[str, Sequence[str]]] = {
    "image": {"machine": ["VMS"], "image": ["CLONES"]},
    "security group": {"machine": ["UPDATED_VMS", "OUTDATED_VMS", "UPDATING_VMS", "ERROR_VMS"]},
    "datastore": {"image": ["IMAGES"]},
    "host": {"machine": ["VMS"]},
    "cluster": {"host": ["HOSTS"], "datastore": ["DATASTORES"], "network": ["VNETS"]},
    "group": {"user": ["USERS"]},
}
#: By kind: the other kinds that refer to such an object by ID, and the XML path of the reference.
_REFERENCE_PATHS: dict[str, Sequence[tuple[str, str]]] = {
    "image": [("template", "TEMPLATE/DISK/IMAGE_ID")],
    "network": [
        ("template", "TEMPLATE/NIC/NETWORK_ID"),
    ],
    "security group": [
        ("network", "TEMPLATE/SECURITY_GROUPS"),
        ("network", "AR_POOL/AR/SECURITY_GROUPS"),
        ("template", "TEMPLATE/NIC/SECURITY_GROUPS"),
    ],
    "datastore": [
        ("machine", "HISTORY_RECORDS/HISTORY/DS_ID"),
        ("backup job", "TEMPLATE/DATASTORE_ID"),
    ],
    "user": [(kind, "UID") for kind in ("machine", "datastore", *OWNED_KINDS)],
    "group": [(kind, "GID") for kind in ("machine", "datastore", *OWNED_KINDS)],
}
