"""Divide the plays of a large site, so that the controller's memory does not grow with it."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import yaml

from b2ct.collection import stages
from b2ct.collection.roles import role_declaration
from b2ct.model import Role
from b2ct.remote.fleet import Fleet
from b2ct.remote.hosts import AT_ONCE

_CLOSE: Final = {"name": "Close the connections", "ansible.builtin.meta": "reset_connection"}


@dataclass(frozen=True)
class Waves:
    """Gives each play at most ``size`` hosts of a fleet, and closes their connections after it."""

    fleet: Fleet
    size: int = AT_ONCE

    def __call__(self, plays: Path | str) -> Path | str:
        """Return a playbook that does the same."""
        if len(self.fleet.targets) <= self.size:
            return plays
        divided = [part for play in stages.read_plays(plays) for part in self._parts(play)]
        return yaml.safe_dump(divided, sort_keys=False)

    def _parts(self, play: dict[str, Any]) -> Iterator[dict[str, Any]]:
        hosts = self._hosts(play["hosts"])
        count = math.ceil(len(hosts) / self.size)
        if count <= 1:
            yield play
            return
        play = {**play, "post_tasks": [*play.get("post_tasks", ()), _CLOSE]}
        # The precheck is among the first kind: it compares all hosts, and reports on all.
        if play.get("any_errors_fatal") or _together(stages.role_names(play)):
            yield play
            return
        for number in range(count):
            start = number * len(hosts) // count
            stop = (number + 1) * len(hosts) // count
            names = hosts[start:stop]
            name = f"{play['name']} (wave {number + 1} of {count})"
            yield {**play, "name": name, "hosts": ",".join(names)}

    def _hosts(self, pattern: str | list[str]) -> list[str]:
        """Return the hosts of a play. Control nodes come first: others get certificates there."""
        matching = {*self.fleet.matching(pattern)}
        chosen = [one for one in self.fleet.targets if one.name in matching]
        return [one.name for one in sorted(chosen, key=lambda one: Role.CONTROL not in one.groups)]


def _together(roles: Collection[str]) -> bool:
    declared = map(role_declaration, roles)
    return any(one is None or one.hosts == "together" for one in declared)
