"""Finds the iSCSI logins that a node lacks: each target on each portal that offers it."""

from __future__ import annotations

import re
import socket
from collections.abc import Sequence
from dataclasses import dataclass

from ansible_collections.b2ct.cloud.plugins.module_utils.san import Run, SanError

_PORTAL = re.compile(r"\[?(.*?)\]?(?::(\d+))?")
#: ADDRESS:PORT,GROUP TARGET, as iscsiadm prints sessions and discovered targets.
_LISTED = re.compile(r"\[?([^\s\[\]]+)\]?:(\d+),-?\d+ (\S+)")
_DEFAULT_PORT = 3260


@dataclass(frozen=True)
class Login:
    """A target on a portal, which is spelled as in the settings."""

    portal: str
    target: str


def discovery(portal: str) -> list[str]:
    """Return the command that asks a portal for its targets."""
    return ["iscsiadm", "--mode", "discovery", "--type", "sendtargets", "--portal", portal]


def missing_logins(run: Run, portals: Sequence[str], targets: Sequence[str]) -> list[Login]:
    """Return the logins that are offered and have no session. This changes nothing.

    :raises SanError: a portal or a target would have no session at all.
    """
    # Without any session, iscsiadm fails and prints nothing.
    _, sessions, _ = run("iscsiadm", "--mode", "session")
    missing = []
    unseen = set(targets)
    for portal in portals:
        connected = _targets_at(portal, sessions)
        offered = set()
        if not connected.issuperset(targets):
            code, listing, error = run(*discovery(portal), "--op", "nonpersistent")
            if code != 0 and connected.isdisjoint(targets):
                raise SanError(f"the portal {portal} lists no targets: {error.strip()}")
            offered = _targets_at(portal, listing)
        if (connected | offered).isdisjoint(targets):
            raise SanError(
                f"the portal {portal} offers none of the targets, but"
                f" {', '.join(sorted(offered)) or 'nothing'}; correct san.iscsi, or the array's ACL"
            )
        missing += [Login(portal, target) for target in targets if target in offered - connected]
        unseen -= connected | offered
    if unseen:
        raise SanError(
            f"no portal offers {', '.join(sorted(unseen))}; correct san.iscsi, or the array's ACL"
        )
    return missing


def _targets_at(portal: str, listing: str) -> set[str]:
    parts = _PORTAL.fullmatch(portal)
    assert parts is not None, "the pattern matches any line"
    addresses = _addresses(parts[1])
    return {
        target
        for host, port, target in _LISTED.findall(listing)
        if int(port) == int(parts[2] or _DEFAULT_PORT) and addresses & _addresses(host)
    }


def _addresses(host: str) -> set[str]:
    try:
        return {str(found[4][0]) for found in socket.getaddrinfo(host, None)}
    except OSError:
        return {host}
