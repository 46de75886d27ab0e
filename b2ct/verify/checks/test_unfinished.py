"""Check that no b2ct command has left an operation unfinished."""

from __future__ import annotations

from testinfra.host import Host

from b2ct.model import Role
from b2ct.remote import record
from b2ct.remote.hosts import RemoteHosts
from b2ct.verify.job import Job

GROUPS = ("all",)
ROLES = ()


def test_no_work_is_unfinished(host: Host, job: Job) -> None:
    """No operation is unfinished"""
    name = job.target.name
    control_nodes = job.site.with_role(Role.CONTROL)
    if name not in control_nodes and not record.has_unfinished_entry(
        job.site, name, host.check_output(record.READ_RECORD_COMMAND)
    ):
        return
    # This node's copy of the record may be stale. A control node reports the whole site's
    # operations; any other node reports only those that name it.
    with job.open(RemoteHosts, {name, *control_nodes}) as hosts:
        entries = list(record.Record(hosts).read().entries.values())
    unfinished = [
        entry for entry in entries if name in (*control_nodes, *entry.words) or not control_nodes
    ]
    assert not unfinished, "\n".join(
        f"{entry}\n  run: {entry.finishing_command('SITE')}" for entry in unfinished
    )
