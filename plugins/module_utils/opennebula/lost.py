"""What b2ct has made in OpenNebula and the site no longer has, and the calls that remove it."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import (
    number_of,
    printable,
    text_of,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import quotas, ranges
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import Step
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import KINDS, OWNED, Pools
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.record import (
    DIRECTORY_DRIVERS,
    Comparison,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.xml import ids_of

_ADMINS = 0
_USERS = 1
#: Objects that hold data, and what goes with them.
_DATA = {
    "image": "with its data",
    "datastore": "OpenNebula forgets its storage",
    "user": "disabled; with its keys and settings",
}


@dataclass(frozen=True)
class Lost:
    """One thing that the site no longer has. ``users`` names what keeps it from being removed.

    ``after`` are kind and name of the lost objects that use it, and must be removed first.
    """

    kind: str
    name: str
    detail: str
    steps: tuple[Step, ...]
    users: tuple[str, ...] = ()
    data: bool = False
    after: tuple[tuple[str, str], ...] = ()


def access(compared: Comparison) -> Iterator[Lost]:
    """Yield the access that the site no longer grants."""
    pools = compared.pools
    for (user,) in compared.lost("user"):
        name = pools.name("user", user)
        if number_of(pools.every("user")[user], "ENABLED") == 1:
            step = Step(f"disable user {name!r}", "one.user.enable", (user, False))
            yield Lost("user", name, "can still log in", (step,))
    for (rule,) in compared.lost("rule"):
        text = text_of(pools.every("rule")[rule], "STRING")
        step = Step(f"remove rule {rule}: {text}", "one.acl.delrule", (rule,))
        yield Lost("rule", str(rule), text, (step,))
    for user, group in compared.lost("admin"):
        name = pools.name("user", user)
        of = pools.name("group", group)
        words = f"remove user {name!r} from the administrators of group {of!r}"
        step = Step(words, "one.group.deladmin", (group, user))
        yield Lost("administrator", f"{name}/{of}", "still manages the group", (step,))
    for user, group in compared.lost("member"):
        steps = _leaving(compared, user, group)
        if steps:
            name = f"{pools.name('user', user)}/{pools.name('group', group)}"
            yield Lost("membership", name, "is still in the group", steps)


def _leaving(compared: Comparison, user: int, group: int) -> tuple[Step, ...]:
    one = compared.pools.every("user")[user]
    words = (
        f"take user {text_of(one, 'NAME')!r} out of group {compared.pools.name('group', group)!r}"
    )
    leave = Step(words, "one.user.delgroup", (user, group))
    if text_of(one, "AUTH_DRIVER") in DIRECTORY_DRIVERS:
        return ()  # oned leaves the groups to the driver
    if group == _USERS and _is_moved(compared, user):
        return ()
    if group != number_of(one, "GID"):
        return (leave,)
    if not _is_moved(compared, user):
        return ()  # everybody needs a primary group
    move = Step(words, "one.user.chgrp", (user, _USERS))
    # oned keeps the former primary group if the user was in the new one already.
    return (move, leave) if _USERS in ids_of(one, "GROUPS/ID") else (move,)


def _is_moved(compared: Comparison, user: int) -> bool:
    """Whether a user has left the site with oneadmin as the primary group."""
    primary = number_of(compared.pools.every("user")[user], "GID")
    return (
        primary == _ADMINS
        and ("user", user) not in compared.named
        and (user, _ADMINS) in compared.lost("member")
    )


def address_ranges(compared: Comparison, *, named: bool) -> Iterator[Lost]:
    """Yield the lost ranges of the networks that the site names, or else of foreign networks."""
    for network, *identity in compared.lost("range"):
        part = compared.range(network, *identity)
        if part is None or (network,) in compared.lost("network"):
            continue
        if (("network", network) in compared.named) == named:
            name = compared.pools.name("network", network)
            text = ranges.shown(ranges.visible(part))
            words = f"remove address range {identity[0]} ({text}) of network {name!r}"
            step = Step(words, "one.vn.rm_ar", (network, int(identity[0])))
            users = tuple(_leases(compared.pools, part))
            yield Lost("range", f"{name}/{identity[0]}", text, (step,), users)


def objects(compared: Comparison, *, at_once: bool = False) -> Iterator[Lost]:
    """Yield the lost objects, each after those that use it.

    :param at_once: whether those that are removed before it count among the users of an object.
    """
    pools = compared.pools
    gone: dict[tuple[str, int], tuple[str, str]] = {}
    for kind, (_tag, prefix, _first) in KINDS.items():
        names = [pools.name(kind, number) for (number,) in compared.lost(kind)]
        for (number,), name in zip(compared.lost(kind), names):
            one = pools.every(kind)[number]
            # An enabled user is access. A directory would create a deleted one anew, enabled.
            if text_of(one, "ENABLED") == "1" or text_of(one, "AUTH_DRIVER") in DIRECTORY_DRIVERS:
                continue
            users = tuple(_users(pools, kind, one, gone))
            after = tuple({gone[it]: 0 for it in _references(pools, kind, one) if it in gone})
            step = Step(f"delete {kind} {name!r}", f"{prefix}.delete", (number,))
            unique = name if names.count(name) == 1 else f"{name}/{number}"
            if not users and not at_once:
                gone[kind, number] = kind, unique
            detail = f"ID {number}" + (f", {_DATA[kind]}" if kind in _DATA else "")
            yield Lost(kind, unique, detail, (step,), users, kind in _DATA, after)


def limits(compared: Comparison) -> Iterator[Lost]:
    """Yield the lost limits of each user and group that stays."""
    lost: dict[tuple[str, int], dict[tuple[str, str], list[str]]] = {}
    for whose, number, option, ident, metric in compared.lost("limit"):
        kind = quotas.SECTIONS[option][1]
        # A limit may be what closes a leftover network, so it stays with its object.
        if kind and (
            (int(ident),) in compared.lost(kind) or int(ident) not in compared.pools.every(kind)
        ):
            continue
        if (number,) not in compared.lost(whose):
            lost.setdefault((whose, number), {}).setdefault((option, ident), []).append(metric)
    for (whose, number), sections in lost.items():
        label = (
            "all-users" if whose == "default" else f"{whose}/{compared.pools.name(whose, number)}"
        )
        steps = []
        shown = []
        for (option, ident), metrics in sections.items():
            word, kind = quotas.SECTIONS[option]
            sent = quotas.present(compared.pools.every(whose)[number], word)[ident]
            sent.update(dict.fromkeys(metrics, quotas.unset(whose, word)))
            where = f" in {compared.pools.name(kind, int(ident))}" if kind else ""
            shown.append(", ".join(metrics) + where)
            words = f"reset {shown[-1]} of {label}"
            text = quotas.entry(word, ident, sent)
            steps.append(
                Step(words, "one.userquota.update", (text,))
                if whose == "default"
                else Step(words, f"one.{whose}.quota", (number, text))
            )
        detail = f"back to the default: {'; '.join(shown)}"
        yield Lost("quota", label, detail, tuple(steps))


def _label(pools: Pools, kind: str, number: int) -> str:
    name = pools.name(kind, number)
    return f"VM {number} ({name})" if kind == "machine" else f"{kind} {name}"


def _leases(pools: Pools, holder: Element) -> Iterator[str]:
    """Name who has the addresses of a network or a range."""
    for lease in holder.iter("LEASE"):
        address = text_of(lease, "IP") or text_of(lease, "IP6") or text_of(lease, "MAC")
        if lease.find("VNET") is not None:
            yield f"the reservation {pools.name('network', number_of(lease, 'VNET'))}"
        elif lease.find("VROUTER") is not None:
            yield f"virtual router {text_of(lease, 'VROUTER')}"
        elif number_of(lease, "VM") < 0:
            yield f"{printable(address)} on hold"
        else:
            yield _label(pools, "machine", number_of(lease, "VM"))


def _users(
    pools: Pools, kind: str, one: Element, gone: Collection[tuple[str, int]]
) -> Collection[str]:
    found = [_label(pools, *user) for user in _references(pools, kind, one) if user not in gone]
    unknown = [f"perhaps {other} {number} (unreadable)" for other, number in pools.left_out]
    return dict.fromkeys([*_leases(pools, one), *found, *unknown])


def _references(pools: Pools, kind: str, one: Element) -> Iterator[tuple[str, int]]:
    """Yield the objects that need another one. oned itself refuses only some of these removals."""
    number = text_of(one, "ID")
    for other, paths in _LISTED.get(kind, {}).items():
        yield from ((other, ident) for path in paths for ident in ids_of(one, f"{path}/ID"))
    for other, path in _NAMING.get(kind, ()):
        for ident, candidate in pools.every(other).items():
            if any(number in (part.text or "").split(",") for part in candidate.findall(path)):
                yield other, ident
    if kind in ("image", "network"):
        path, key = ("DISK", "IMAGE") if kind == "image" else ("NIC", "NETWORK")
        for ident, template in pools.every("template").items():
            for part in template.findall(f"TEMPLATE/{path}"):
                owner = text_of(part, f"{key}_UNAME") or text_of(one, "UNAME")
                if (text_of(part, key), owner) == (text_of(one, "NAME"), text_of(one, "UNAME")):
                    yield "template", ident


#: For each kind: the lists in which an object has those of another kind that need it.
_LISTED: dict[str, dict[str, Sequence[str]]] = {
    "image": {"machine": ["VMS"], "image": ["CLONES"]},
    "security group": {"machine": ["UPDATED_VMS", "OUTDATED_VMS", "UPDATING_VMS", "ERROR_VMS"]},
    "datastore": {"image": ["IMAGES"]},
    "host": {"machine": ["VMS"]},
    "cluster": {"host": ["HOSTS"], "datastore": ["DATASTORES"], "network": ["VNETS"]},
    "group": {"user": ["USERS"]},
}
#: For each kind: where an object of another kind has its ID.
_NAMING: dict[str, Sequence[tuple[str, str]]] = {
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
    "user": [(kind, "UID") for kind in ("machine", "datastore", *OWNED)],
    "group": [(kind, "GID") for kind in ("machine", "datastore", *OWNED)],
}
