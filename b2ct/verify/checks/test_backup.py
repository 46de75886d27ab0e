"""Check that `b2ct backup` has run recently."""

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
    has_backup = host.file(BACKUP_NOTE).exists
    age_hours = age_s(host, BACKUP_NOTE, "run b2ct backup") // 3600 if has_backup else None
    note = host.file(BACKUP_NOTE).content_string if has_backup else ""
    if warning := backup_problem(job.site.backup, age_hours, note):
        warn(warning)
