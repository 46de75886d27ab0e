"""Checks that what has left site.yml gives no more access."""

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
    done = host.run(nodes.search_command(job.target, job.fleet))
    answer = CommandResult(done.rc, done.stderr if done.rc else done.stdout)
    standing = []
    for one in nodes.parse_search_result(job.target.name, answer):
        assert not isinstance(one, Unknown), one.reason
        if one.access:
            standing.append(f"{one.kind} {one.name}: {one.blocked or one.detail}")
    assert not standing, "\n".join([*standing, "b2ct deploy withdraws this access"])
