"""Split the plays of a large site into waves, to limit the memory use of Ansible's controller."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import yaml

from b2ct.declarations import stages
from b2ct.declarations.roles import role_declaration
from b2ct.model import Role
from b2ct.remote.fleet import Fleet
from b2ct.remote.hosts import MAX_CONNECTIONS

_CLOSE_CONNECTIONS_TASK: Final = {
    "name": "Close the connections",
    "ansible.builtin.meta": "reset_connection",
}


@dataclass(frozen=True)
class Waves:
    """Splits plays into waves of at most ``size`` hosts, and closes connections after each."""

    fleet: Fleet
    size: int = MAX_CONNECTIONS

    def __call__(self, plays: Path | str) -> Path | str:
        """Return an equivalent playbook with large plays split; unchanged for a small site."""
        if len(self.fleet.targets) <= self.size:
            return plays
        split_plays = [wave for play in stages.read_plays(plays) for wave in self._split_play(play)]
        return yaml.safe_dump(split_plays, sort_keys=False)

    def _split_play(self, play: dict[str, Any]) -> Iterator[dict[str, Any]]:
        """Yield one copy of a play for each wave (batch of hosts), or the play itself if small.

        A play that needs all its hosts at once is not split, but still closes its connections.
        """
        hosts = self._hosts_of_play(play["hosts"])
        wave_count = math.ceil(len(hosts) / self.size)
        if wave_count <= 1:
            yield play
            return
        play = {**play, "post_tasks": [*play.get("post_tasks", ()), _CLOSE_CONNECTIONS_TASK]}
        # The precheck sets any_errors_fatal: it compares all hosts, and reports on all of them.
        if play.get("any_errors_fatal") or _needs_all_hosts_at_once(stages.role_names(play)):
            yield play
            return
        for wave_index in range(wave_count):
            start = wave_index * len(hosts) // wave_count
            stop = (wave_index + 1) * len(hosts) // wave_count
            wave_hosts = hosts[start:stop]
            name = f"{play['name']} (wave {wave_index + 1} of {wave_count})"
            yield {**play, "name": name, "hosts": ",".join(wave_hosts)}

    def _hosts_of_play(self, pattern: str | list[str]) -> list[str]:
        """Return the hosts of a play, with the control nodes first.

        They must be in the first wave, because the other nodes get their certificates from them.
        """
        matching = {*self.fleet.matching(pattern)}
        targets = [target for target in self.fleet.targets if target.name in matching]
        return [
            target.name
            for target in sorted(targets, key=lambda target: Role.CONTROL not in target.groups)
        ]


def _needs_all_hosts_at_once(roles: Collection[str]) -> bool:
    """Return whether any of the roles must run on all its hosts together.

    A role without a meta/b2ct.yml does not say, so it is assumed to need that.
    """
    declarations = map(role_declaration, roles)
    return any(role_meta is None or role_meta.hosts == "together" for role_meta in declarations)
