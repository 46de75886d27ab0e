"""Whether `b2ct backup` has run."""

from __future__ import annotations

from collections.abc import Callable

from testinfra.host import Host

from b2ct.model.services.backup import BACKUP_NOTE, backup_problem
from b2ct.verify.files import age_s
from b2ct.verify.job import Job

GROUPS = ("control",)
ROLES = ()


def test_the_backup_is_recent(host: Host, job: Job, warn: Callable[[str], None]) -> None:
    """The site has a recent backup"""
    made = host.file(BACKUP_NOTE).exists
    hours = age_s(host, BACKUP_NOTE, "run b2ct backup") // 3600 if made else None
    note = host.file(BACKUP_NOTE).content_string if made else ""
    if why := backup_problem(job.site.backup, hours, note):
        warn(why)
