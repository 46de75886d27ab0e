"""The final check of an operation that must not run twice, such as a restore.

Until the check passes, it has its own entry in the record, which blocks nothing. Rerunning the
command then only repeats the check. After some hours a rerun is refused, because it could also be
meant as a new operation.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from b2ct.maintain.site import RunningSite, wait_until_ok
from b2ct.maintain.work import Step, Work
from b2ct.remote.old_marks import HARMLESS
from b2ct.remote.record import CHECKED_NODES, RERUN_HOURS, Job

_OPERATION_NAMES: Final = {
    "rotate": "the rotation",
    "restore": "the restore",
    "node remove": "the removal",
}


def final_check(
    running: RunningSite,
    job: Job,
    title: str,
    nodes: Collection[str],
    *,
    needs: Collection[str] = (),
    check: Callable[[], list[str]] | None = None,
) -> Step:
    """Return the step that checks the site at the end of a job.

    The check gets a job of its own, which blocks no other command. While that is unfinished, a
    command with the same arguments only repeats the check.

    ``needs`` are the check areas that the operation may have broken; empty means all. ``check``
    replaces the default, a single run of the nodes' checks.
    """
    # By this value, installed.sh of the role opennebula_repository tells the entry from an upgrade.
    facts = {HARMLESS: "check", CHECKED_NODES: " ".join(nodes), "needs": " ".join(needs)}
    check_job = replace(_check_job(job), known=facts)
    run_check = check or partial(running.check, nodes, needs)
    return Step(
        title,
        partial(_run_final_check, run_check, job),
        read_only=True,
        job=check_job,
        is_final=True,
    )


def pending_final_check(running: RunningSite, job: Job, limit_s: float = 0) -> Work | None:
    """Return a plan that only repeats a job's final check, if nothing else is left of it.

    This keeps a rerun with the same arguments (``words``) from doing a completed operation twice.
    The check is retried for ``limit_s``. The plan has an obstacle if the check is overdue. Return
    None if no such check is pending.
    """
    entry = _check_job(job).entry
    if job.is_started or entry is None or entry.words != list(_job_arguments(job)):
        return None
    nodes = [name for name in entry.facts[CHECKED_NODES].split() if name in running.site.nodes]
    if not nodes:
        return None
    give_up = f"{running.command('give-up')} {entry.name}"
    completed = f"{_OPERATION_NAMES[job.command]} was completed on {entry.local_since}"
    if entry.is_expired_check:
        obstacle = f"{completed}, but its check has not passed within {RERUN_HOURS} hours"
        remedy = (
            f"run: {give_up}; then check the site with b2ct verify;"
            " after that, this command does all of its work anew"
        )
        return Work(obstacles=[obstacle], remedy=remedy)
    needs = entry.facts["needs"].split()
    check = partial(wait_until_ok, partial(running.check, nodes, needs), limit_s)
    step = final_check(running, job, entry.step, nodes, needs=needs, check=check)
    note = (
        f"{completed}, so only its check is repeated; to do it anew, run the command again once"
        f" the check has passed, or after: {give_up}"
    )
    success = "The check passes. Nothing else was done in this run."
    return Work([step], notes=[note], success=success)


def _job_arguments(job: Job) -> Sequence[str]:
    """Return the arguments that identify a job's command line.

    Without explicit arguments, these are the words of its ``subject``, such as a node's name.
    """
    return job.subject.split() if job.arguments is None else job.arguments


def _check_job(job: Job) -> Job:
    """Return the record's separate job for the final check of ``job``."""
    return Job(job.record, job.command, f"{job.subject} check".strip(), _job_arguments(job))


def _run_final_check(check: Callable[[], list[str]], job: Job) -> list[str]:
    """Run the check; if it fails, add a reminder that the operation itself is complete."""
    rerun_hint = f"for {RERUN_HOURS} hours, the same command only repeats this check"
    reminder = f"{_OPERATION_NAMES[job.command]} is complete; {rerun_hint}"
    problems = check()
    return [*problems, reminder] if problems else []
