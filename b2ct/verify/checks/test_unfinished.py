"""Whether a command has left work unfinished."""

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
    control = job.site.with_role(Role.CONTROL)
    if name not in control and not record.has_unfinished_entry(
        job.site, name, host.check_output(record.READ_RECORD_COMMAND)
    ):
        return
    # This node's copy may be old. Control nodes speak for the site, and others for themselves.
    with job.open(RemoteHosts, {name, *control}) as hosts:
        entries = list(record.Record(hosts).read().entries.values())
    own = [one for one in entries if name in (*control, *one.words) or not control]
    assert not own, "\n".join(f"{one}\n  run: {one.finishing_command('SITE')}" for one in own)
