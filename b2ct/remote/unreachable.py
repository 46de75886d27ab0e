"""Detect that all nodes of a site are unreachable."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from b2ct.remote.hosts import RemoteHosts
from b2ct.remote.liveness import unreachable_error
from b2ct.shared.node.user_text import printable

#: Matches ssh's errors from before the login stage.
_NO_CONNECTION: Final = re.compile(r"connect to host|Could not resolve|open failed: ")


@dataclass(frozen=True)
class SiteUnreachable:
    """No node answers. ``errors`` has ssh's error for each node.

    ``first`` and ``hint`` are the message and the hint for the first node.
    """

    errors: Mapping[str, str]
    first: str
    hint: str
    #: Whether Ansible certainly cannot reach a node either. It may manage a login that b2ct cannot.
    also_for_ansible: bool

    @property
    def message(self) -> str:
        """A one-line summary, with the first node's error."""
        return f"no node answers ({self.first})"

    def as_json(self) -> dict[str, Any]:
        """Return the failure for ``--json``."""
        return {"good": False, "problems": [self.message], "silent": dict(self.errors)}

    def __str__(self) -> str:
        return f"error: no node answers\n  {printable(self.first)}\n  hint: {self.hint}"


def detect_unreachable_site(
    hosts: RemoteHosts, known_errors: Mapping[str, str]
) -> SiteUnreachable | None:
    """Return a SiteUnreachable if none of the site's nodes answers, otherwise None.

    The result is also None if ``hosts`` lacks a connection to some node, which might answer. The
    nodes in ``known_errors`` have failed already, and are not tried again.
    """
    names = list(hosts.site.nodes)
    if not names or not hosts.connections.keys() >= set(names):
        return None
    results = hosts.run_each({name: "true" for name in names if name not in known_errors})
    errors = {
        name: results[name].error if name in results else known_errors[name] for name in names
    }
    if not all(errors.values()):
        return None
    first_error = unreachable_error(hosts, names[0], errors[names[0]])
    also_for_ansible = all(
        _NO_CONNECTION.search(error) and not hosts.connections[name].other_ssh
        for name, error in errors.items()
    )
    return SiteUnreachable(errors, first_error.message, first_error.hint, also_for_ansible)
