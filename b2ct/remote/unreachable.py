"""Find out that no node of a site answers."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from b2ct.node.user_text import printable
from b2ct.remote.hosts import RemoteHosts
from b2ct.remote.liveness import no_answer

#: What ssh says if it does not get as far as the login.
_NO_CONNECTION: Final = re.compile(r"connect to host|Could not resolve|open failed: ")


@dataclass(frozen=True)
class Silence:
    """No node answers. ``errors`` are ssh's reasons for each; the rest is about the first one."""

    errors: Mapping[str, str]
    first: str
    hint: str
    #: Ansible cannot reach a node either. It may manage a login that b2ct does not.
    also_for_ansible: bool

    @property
    def message(self) -> str:
        """What has happened, in one line."""
        return f"no node answers ({self.first})"

    def as_json(self) -> dict[str, Any]:
        """Return it for programs."""
        return {"good": False, "problems": [self.message], "silent": dict(self.errors)}

    def __str__(self) -> str:
        return f"error: no node answers\n  {printable(self.first)}\n  hint: {self.hint}"


def silence_of(hosts: RemoteHosts, known: Mapping[str, str]) -> Silence | None:
    """Ask the nodes but those whose errors are ``known``; None if one answers, or may."""
    names = list(hosts.site.nodes)
    if not names or not hosts.connections.keys() >= set(names):
        return None
    answers = hosts.run_each({name: "true" for name in names if name not in known})
    errors = {name: answers[name].error if name in answers else known[name] for name in names}
    if not all(errors.values()):
        return None
    first = no_answer(hosts, names[0], errors[names[0]])
    is_certain = all(
        _NO_CONNECTION.search(why) and not hosts.connections[name].other_ssh
        for name, why in errors.items()
    )
    return Silence(errors, first.message, first.hint, is_certain)
