"""Leftovers in OpenNebula: objects that b2ct recorded there and site.yml no longer lists."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from b2ct.derived.pair import vip_query_command
from b2ct.errors import B2ctError
from b2ct.leftovers.model import Leftover, Unknown
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.objects import compare, parse_pools, pools_script
from b2ct.remote.fleet import Fleet, Target
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node import packing
from b2ct.shared.node.programs.oned_remove import DELETION_TIMEOUT_S
from b2ct.shared.node.user_text import printable

if TYPE_CHECKING:
    from b2ct.shared.opennebula.lost import Orphan

_STANDBY: Final = "standby"
_REMOVE_SCRIPT: Final = packing.script("oned_remove")


def find(hosts: RemoteHosts, fleet: Fleet) -> Iterator[Leftover | Unknown]:
    """Yield the OpenNebula objects that b2ct created and site.yml no longer lists.

    Only the active front-end can answer, so it must be among the fleet's targets. If no candidate
    answers, ``Unknown`` entries say why.
    """
    frontends = [candidate for candidate in fleet.targets if _may_be_active_frontend(candidate)]
    failures = []
    for target in frontends:
        try:
            leftovers = _query_frontend(hosts, target, at_once=False)
        except B2ctError as error:
            failures.append(Unknown(target.name, f"OpenNebula's objects: {error}"))
            continue
        if leftovers is not None:
            yield from (leftover for leftover, _orphan in leftovers)
            return
    if len(frontends) > 1 and not failures:
        failures.append(
            Unknown(frontends[0].name, "OpenNebula is active on no node of the HA pair")
        )
    yield from failures


def remove(hosts: RemoteHosts, fleet: Fleet, leftover: Leftover) -> None:
    """Remove an OpenNebula object that site.yml no longer lists, unless it is in use.

    The front-end is queried again first, because the object may have changed since the user saw it.
    ``orphan.steps`` are the API calls that remove it.

    :raises B2ctError: it could not be removed.
    """
    target = next(candidate for candidate in fleet.targets if candidate.name == leftover.node)
    leftovers = _query_frontend(hosts, target, at_once=True)
    if leftovers is None:
        raise B2ctError(f"OpenNebula is no longer active on {target.name}", "run this again")
    for current, orphan in leftovers:
        if current.ident != leftover.ident:
            continue
        label = f"the {current.kind} {current.name}"
        if current.blocked:
            raise B2ctError(f"{label} cannot be removed: {current.blocked}")
        if current.detail != leftover.detail:
            raise B2ctError(f"{label} has changed since it was shown", "run this again")
        calls = json.dumps([(step.method, step.arguments) for step in orphan.steps])
        command = Frontend.of(target.name, target.variables).command(_REMOVE_SCRIPT, calls)
        result = hosts.run(target.name, command, timeout_s=DELETION_TIMEOUT_S + 60)
        if result.code != 0:
            raise B2ctError(f"{label} was not removed: {_last_line(result.reason)}")


def _may_be_active_frontend(target: Target) -> bool:
    """Return whether a node manages all of the site's OpenNebula objects when it is active.

    That is the first control node, or either node of an HA pair.
    """
    keys = ("opennebula_objects_whole_site", "opennebula_objects_here")
    return all(target.variables.get(key) for key in keys)


def _last_line(text: str) -> str:
    return printable(text.rpartition("\n")[2])


def _query_frontend(
    hosts: RemoteHosts, target: Target, *, at_once: bool
) -> list[tuple[Leftover, Orphan]] | None:
    """Return the OpenNebula objects on a front-end that site.yml no longer lists.

    Each is a (leftover, orphan) pair: the first is shown to the user, the second has the API calls
    that remove it. An HA pair's standby returns None, and a node without OpenNebula an empty list.
    With ``at_once``, for an immediate removal, an object counts as in use even if only other
    leftovers use it.
    """
    from b2ct.shared.opennebula import lost

    frontend = Frontend.of(target.name, target.variables)
    script = [f"test -e {shlex.quote(frontend.auth_file)} || exit 0"]  # no OpenNebula yet
    if address := target.variables["opennebula_objects_failover_address"]:
        script.append(f"{vip_query_command(address)} | grep -q . || {{ echo {_STANDBY}; exit; }}")
    result = hosts.run(target.name, "\n".join([*script, frontend.command(pools_script())]))
    if result.code != 0:
        raise B2ctError(_last_line(result.reason))
    if result.text in ("", _STANDBY):
        return None if result.text else []
    comparison = compare(parse_pools(result.text), target.variables)
    other_orphans = (
        *lost.orphaned_ranges(comparison, in_site=True),
        *lost.orphaned_ranges(comparison, in_site=False),
        *lost.orphaned_quotas(comparison),
        *lost.orphaned_objects(comparison, at_once=at_once),
    )
    return [
        *(
            (_to_leftover(target, orphan, access=True), orphan)
            for orphan in lost.orphaned_access(comparison)
        ),
        *((_to_leftover(target, orphan, access=False), orphan) for orphan in other_orphans),
    ]


def _to_leftover(target: Target, orphan: Orphan, *, access: bool) -> Leftover:
    """Convert an OpenNebula object that site.yml no longer lists into a ``Leftover``.

    ``access`` says that it still lets somebody in. ``orphan.users`` are the objects whose use of it
    blocks its removal, and ``orphan.after`` the other leftovers that must be removed first.
    """
    blocked = f"it is used by {', '.join(orphan.users)}" if orphan.users else ""
    if access and orphan.kind == "user":  # a deployment also records whom to re-enable
        blocked = "b2ct deploy must disable the user first"
    kind = orphan.kind.replace(" ", "-")
    dependents = (
        Leftover(target.name, dependent_kind.replace(" ", "-"), name)
        for dependent_kind, name in orphan.after
    )
    after = tuple(dependent.ident for dependent in dependents)
    return Leftover(
        target.name, kind, orphan.name, orphan.detail, orphan.data, access, blocked, after
    )
