"""Check that a node's required systemd units run; each role's checks test how they behave."""

from __future__ import annotations

from collections.abc import Callable

from testinfra.host import Host

from b2ct.shared.node.causes import Cause
from b2ct.verify import running_units
from b2ct.verify.failure import CheckError
from b2ct.verify.job import Job

GROUPS = ("all",)
ROLES = ()
ROOT_CAUSES = ("test_needed_units_run",)


def test_needed_units_run(host: Host, job: Job, warn: Callable[[str], None]) -> None:
    """Each unit that the site needs is running"""
    result = host.run(running_units.query_command(job.site, job.target))
    stopped = running_units.stopped_units(job.site, job.target, result.stdout)
    assert stopped is not None, f"systemd does not answer: {result.stderr.strip()}"
    unaccepted = []
    for unit in stopped:
        if reason := job.site.verify.reason_to_accept(unit.check, job.target.name):
            warn(f"{unit}, but site.yml accepts it: {reason}")
        elif unit.awaits_deployment:
            warn(f"{unit}; run: b2ct deploy")
        else:
            unaccepted.append(unit)
    if unaccepted:
        first_unit = unaccepted[0].name
        message = f"{', '.join(map(str, unaccepted))}; see: systemctl status {first_unit}"
        raise CheckError(message, Cause.SITE, units=(first_unit,))
