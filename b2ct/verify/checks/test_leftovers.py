"""Check that admins, users, keys and services removed from site.yml no longer give access."""

from __future__ import annotations

from testinfra.host import Host

from b2ct.leftovers import nodes
from b2ct.leftovers.model import Unknown
from b2ct.remote.hosts import CommandResult
from b2ct.verify.job import Job

GROUPS = ("all",)
ROLES = ("base",)


def test_no_former_access(host: Host, job: Job) -> None:
    """Former admins, users, keys and services give no access"""
    result = host.run(nodes.search_command(job.target, job.fleet))
    probe_result = CommandResult(result.rc, result.stderr if result.rc else result.stdout)
    remaining_access = []
    for leftover in nodes.parse_search_result(job.target.name, probe_result):
        assert not isinstance(leftover, Unknown), leftover.reason
        if leftover.access:
            remaining_access.append(
                f"{leftover.kind} {leftover.name}: {leftover.blocked or leftover.detail}"
            )
    assert not remaining_access, "\n".join([*remaining_access, "b2ct deploy withdraws this access"])
