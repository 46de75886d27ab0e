"""The front-end's report on idle machines. The program of the role ``idle`` makes it."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any, Final

from b2ct.errors import B2ctError
from b2ct.node.user_text import printable
from b2ct.remote.hosts import RemoteHosts
from b2ct.remote.liveness import answer_of
from b2ct.text.console import human_count, table

COMMAND: Final = "runuser --user oneadmin -- /usr/local/sbin/b2ct-idle"
_COLUMNS: Final = ("id", "name", "owner", "status", "detail")


@dataclass(frozen=True)
class IdleReport:
    """The machines that are idle, off or awake."""

    answer: dict[str, Any]

    @property
    def problems(self) -> list[str]:
        """What an admin must mend."""
        stuck = (one for one in self.answer["machines"] if one["problem"])
        return [*self.answer["problems"], *(f"VM {it['id']}: {it['detail']}" for it in stuck)]

    def as_json(self) -> dict[str, Any]:
        """Return it for programs."""
        return self.answer

    def as_text(self) -> str:
        """Return it as a table with a summary."""
        machines = self.answer["machines"]
        rows = [[printable(one[key]) for key in _COLUMNS] for one in machines]
        idle = sum(one["status"] in {"idle", "told", "exempt"} for one in machines)
        running = human_count(self.answer["running"], "running VM")
        lines = [table(_COLUMNS, rows), ""] if rows else []
        lines.append(f"Idle: {idle} of {running}. Action: {self.answer['action']}.")
        if unmeasured := ", ".join(map(str, self.answer["unmeasured"])):
            lines.append(f"Not measured now, and so not idle: {unmeasured}")
        return "\n".join([*lines, *(f"Problem: {printable(one)}" for one in self.problems), ""])


def read_idle(hosts: RemoteHosts, frontend: str) -> IdleReport:
    """Ask the active front-end."""
    done = answer_of(hosts, frontend, COMMAND, timeout_s=600)
    if done.code:
        raise B2ctError(
            f"{frontend}: {done.reason}",
            f"if the section idle is new, run: b2ct deploy {hosts.site.site.name}",
        )
    return IdleReport(json.loads(done.text))
