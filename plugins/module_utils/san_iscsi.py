"""Finds the iSCSI logins that a node lacks: each target on each portal that offers it."""

from __future__ import annotations

import re
import socket
from collections.abc import Sequence
from dataclasses import dataclass

from .san import CommandRunner, SanError

_PORTAL = re.compile(r"\[?(.*?)\]?(?::(\d+))?")
#: ADDRESS:PORT,GROUP TARGET, as iscsiadm prints sessions and discovered targets.
_TARGET_LINE = re.compile(r"\[?([^\s\[\]]+)\]?:(\d+),-?\d+ (\S+)")
_DEFAULT_PORT = 3260


@dataclass(frozen=True)
class IscsiLogin:
    """An iSCSI target and its portal, with the portal spelled as in the settings."""

    portal: str
    target: str


def discovery_command(portal: str) -> list[str]:
    """Return the command that asks a portal for its targets."""
    return ["iscsiadm", "--mode", "discovery", "--type", "sendtargets", "--portal", portal]


def missing_logins(
    run: CommandRunner, portals: Sequence[str], targets: Sequence[str]
) -> list[IscsiLogin]:
    """Return the targets that a portal offers and that have no session. Change nothing.

    :raises SanError: a portal or a target would have no session at all.
    """
    # Without any session, iscsiadm fails and prints nothing.
    _, sessions, _ = run("iscsiadm", "--mode", "session")
    missing = []
    unoffered_targets = set(targets)
    for portal in portals:
        connected = _targets_at(portal, sessions)
        offered = set()
        if not connected.issuperset(targets):
            exit_code, listing, error = run(*discovery_command(portal), "--op", "nonpersistent")
            if exit_code != 0 and connected.isdisjoint(targets):
                raise SanError(f"the portal {portal} lists no targets: {error.strip()}")
            offered = _targets_at(portal, listing)
        if (connected | offered).isdisjoint(targets):
            raise SanError(
                f"the portal {portal} offers none of the targets, but"
                f" {', '.join(sorted(offered)) or 'nothing'}; correct san.iscsi, or the array's ACL"
            )
        missing += [
            IscsiLogin(portal, target) for target in targets if target in offered - connected
        ]
        unoffered_targets -= connected | offered
    if unoffered_targets:
        raise SanError(
            f"no portal offers {', '.join(sorted(unoffered_targets))}; correct san.iscsi, or the"
            " array's ACL"
        )
    return missing


def _targets_at(portal: str, listing: str) -> set[str]:
    """Return the targets at a portal in iscsiadm's list of sessions or discovered targets."""
    portal_match = _PORTAL.fullmatch(portal)
    assert portal_match is not None, "the pattern matches any line"
    portal_addresses = _resolve_addresses(portal_match[1])
    return {
        target
        for host, port, target in _TARGET_LINE.findall(listing)
        if int(port) == int(portal_match[2] or _DEFAULT_PORT)
        and portal_addresses & _resolve_addresses(host)
    }


def _resolve_addresses(host: str) -> set[str]:
    """Return a host's IP addresses, or just its name if that does not resolve."""
    try:
        return {str(address_info[4][0]) for address_info in socket.getaddrinfo(host, None)}
    except OSError:
        return {host}
