"""Leftovers inside OpenNebula: what its record has, and site.yml no longer."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from b2ct.derived.pair import vip_query_command
from b2ct.errors import B2ctError
from b2ct.leftovers.model import Leftover, Unknown
from b2ct.node import packing
from b2ct.node.programs.oned_remove import DELETION_S
from b2ct.node.user_text import printable
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.objects import compare, probe, read_answer
from b2ct.remote.fleet import Fleet, Target
from b2ct.remote.hosts import RemoteHosts

if TYPE_CHECKING:
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.lost import Lost

_STANDBY: Final = "standby"
_CALL: Final = packing.script("oned_remove")


def find(hosts: RemoteHosts, fleet: Fleet) -> Iterator[Leftover | Unknown]:
    """Return the leftovers that the active front-end has, if it is among the nodes."""
    asked = [one for one in fleet.targets if _may_be_active(one)]
    unknown = []
    for target in asked:
        try:
            found = _look(hosts, target, at_once=False)
        except B2ctError as error:
            unknown.append(Unknown(target.name, f"OpenNebula's objects: {error}"))
            continue
        if found is not None:
            yield from (leftover for leftover, _lost in found)
            return
    if len(asked) > 1 and not unknown:
        unknown.append(Unknown(asked[0].name, "OpenNebula is active on no node of the HA pair"))
    yield from unknown


def remove(hosts: RemoteHosts, fleet: Fleet, leftover: Leftover) -> None:
    """Remove a leftover, if it still is one and nothing uses it.

    :raises B2ctError: it could not be removed.
    """
    target = next(one for one in fleet.targets if one.name == leftover.node)
    found = _look(hosts, target, at_once=True)
    if found is None:
        raise B2ctError(f"OpenNebula is no longer active on {target.name}", "run this again")
    for present, lost in found:
        if present.ident != leftover.ident:
            continue
        label = f"the {present.kind} {present.name}"
        if present.blocked:
            raise B2ctError(f"{label} cannot be removed: {present.blocked}")
        if present.detail != leftover.detail:
            raise B2ctError(f"{label} has changed since it was shown", "run this again")
        calls = json.dumps([(step.method, step.arguments) for step in lost.steps])
        done = hosts.run(target.name, _python(target, _CALL, calls), timeout_s=DELETION_S + 60)
        if done.code != 0:
            raise B2ctError(f"{label} was not removed: {_last_line(done.reason)}")


def _may_be_active(target: Target) -> bool:
    keys = ("opennebula_objects_whole_site", "opennebula_objects_here")
    return all(target.variables.get(key) for key in keys)


def _python(target: Target, program: str, *words: str) -> str:
    front = Frontend.of(target.name, target.variables)
    arguments = (front.endpoint, front.auth_file, front.ca_file, *words)
    return shlex.join(("python3", "-c", program, *arguments))


def _last_line(text: str) -> str:
    return printable(text.rpartition("\n")[2])


def _look(
    hosts: RemoteHosts, target: Target, *, at_once: bool
) -> list[tuple[Leftover, Lost]] | None:
    """Return the leftovers of a front-end; None if it is the standby of a pair.

    :param at_once: whether a leftover is in use also if only other leftovers use it.
    """
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import lost

    auth_file = Frontend.of(target.name, target.variables).auth_file
    script = [f"test -e {shlex.quote(auth_file)} || exit 0"]  # it is not installed yet
    if address := target.variables["opennebula_objects_failover_address"]:
        script.append(f"{vip_query_command(address)} | grep -q . || {{ echo {_STANDBY}; exit; }}")
    done = hosts.run(target.name, "\n".join([*script, _python(target, probe())]))
    if done.code != 0:
        raise B2ctError(_last_line(done.reason))
    if done.text in ("", _STANDBY):
        return None if done.text else []
    compared = compare(read_answer(done.text), target.variables)
    rest = (
        *lost.address_ranges(compared, named=True),
        *lost.address_ranges(compared, named=False),
        *lost.limits(compared),
        *lost.objects(compared, at_once=at_once),
    )
    return [
        *((_leftover(target, one, access=True), one) for one in lost.access(compared)),
        *((_leftover(target, one, access=False), one) for one in rest),
    ]


def _leftover(target: Target, lost: Lost, *, access: bool) -> Leftover:
    blocked = f"it is used by {', '.join(lost.users)}" if lost.users else ""
    if access and lost.kind == "user":  # a deployment also notes whom to enable again
        blocked = "b2ct deploy must disable the user first"
    kind = lost.kind.replace(" ", "-")
    users = (Leftover(target.name, its.replace(" ", "-"), name) for its, name in lost.after)
    after = tuple(user.ident for user in users)
    return Leftover(target.name, kind, lost.name, lost.detail, lost.data, access, blocked, after)
