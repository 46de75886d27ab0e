"""The report on idle VMs, which the program of the ``idle`` role produces on the front-end."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any, Final

from b2ct.errors import B2ctError
from b2ct.remote.hosts import RemoteHosts
from b2ct.remote.liveness import run_on_reachable
from b2ct.shared.node.user_text import printable
from b2ct.text.console import human_count, table

COMMAND: Final = "runuser --user oneadmin -- /usr/local/sbin/b2ct-idle"
_COLUMNS: Final = ("id", "name", "owner", "status", "detail")


@dataclass(frozen=True)
class IdleReport:
    """The report of ``b2ct-idle`` on idle, powered-off and awake VMs. ``answer`` is its JSON."""

    answer: dict[str, Any]

    @property
    def problems(self) -> list[str]:
        """The problems that an admin must fix, both general ones and those of single VMs."""
        problem_vms = (vm for vm in self.answer["machines"] if vm["problem"])
        return [*self.answer["problems"], *(f"VM {vm['id']}: {vm['detail']}" for vm in problem_vms)]

    def as_json(self) -> dict[str, Any]:
        """Return the report unchanged, for ``--json``."""
        return self.answer

    def as_text(self) -> str:
        """Return a table of the VMs, followed by a summary and any problems.

        The idle count includes idle VMs that are exempt, and those whose owner has been notified
        (status ``told``).
        """
        vms = self.answer["machines"]
        rows = [[printable(vm[key]) for key in _COLUMNS] for vm in vms]
        idle_count = sum(vm["status"] in {"idle", "told", "exempt"} for vm in vms)
        running = human_count(self.answer["running"], "running VM")
        lines = [table(_COLUMNS, rows), ""] if rows else []
        lines.append(f"Idle: {idle_count} of {running}. Action: {self.answer['action']}.")
        if unmeasured := ", ".join(map(str, self.answer["unmeasured"])):
            lines.append(f"Not measured now, and so not idle: {unmeasured}")
        return "\n".join(
            [*lines, *(f"Problem: {printable(problem)}" for problem in self.problems), ""]
        )


def read_idle(hosts: RemoteHosts, frontend: str) -> IdleReport:
    """Run ``b2ct-idle`` on the active front-end, and return its report."""
    result = run_on_reachable(hosts, frontend, COMMAND, timeout_s=600)
    if result.code:
        raise B2ctError(
            f"{frontend}: {result.reason}",
            f"if the section idle is new, run: b2ct deploy {hosts.site.site.name}",
        )
    return IdleReport(json.loads(result.text))
