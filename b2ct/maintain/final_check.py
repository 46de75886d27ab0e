"""The check that ends work which must not be done twice, such as a restore.

Until it has passed, it has an entry of its own in the record, which blocks nothing. The same
command then only repeats the check. Later it is refused, because it could also ask for new work.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from b2ct.maintain.site import RunningSite, until_none
from b2ct.maintain.work import Step, Work
from b2ct.remote.old_marks import HARMLESS
from b2ct.remote.record import CHECKED_NODES, RERUN_HOURS, Job

_WORK: Final = {"rotate": "the rotation", "restore": "the restore", "node remove": "the removal"}


def final_check(
    running: RunningSite,
    job: Job,
    title: str,
    nodes: Collection[str],
    *,
    needs: Collection[str] = (),
    check: Callable[[], list[str]] | None = None,
) -> Step:
    """Return the last step of a job. Its ``words`` tell whether a later command is the same.

    :param needs: the areas of checks that the work may have broken, if not all.
    :param check: replaces a single run of the nodes' checks.
    """
    # By this value, installed.sh of the role opennebula_repository tells it from an upgrade.
    facts = {HARMLESS: "check", CHECKED_NODES: " ".join(nodes), "needs": " ".join(needs)}
    sequel = replace(_sequel(job), known=facts)
    run = check or partial(running.check, nodes, needs)
    return Step(title, partial(_conclude, run, job), looks=True, job=sequel, is_final=True)


def only_the_check(running: RunningSite, job: Job, limit_s: float = 0) -> Work | None:
    """Return the rest, or the refusal, of a job of which only the final check is left."""
    entry = _sequel(job).entry
    if job.is_begun or entry is None or entry.words != list(_words(job)):
        return None
    nodes = [name for name in entry.facts[CHECKED_NODES].split() if name in running.site.nodes]
    if not nodes:
        return None
    give_up = f"{running.command('give-up')} {entry.name}"
    completed = f"{_WORK[job.command]} was completed on {entry.local_since}"
    if entry.is_expired_check:
        why = f"{completed}, but its check has not passed within {RERUN_HOURS} hours"
        remedy = (
            f"run: {give_up}; then check the site with b2ct verify;"
            " after that, this command does all of its work anew"
        )
        return Work(obstacles=[why], remedy=remedy)
    needs = entry.facts["needs"].split()
    check = partial(until_none, partial(running.check, nodes, needs), limit_s)
    step = final_check(running, job, entry.step, nodes, needs=needs, check=check)
    note = (
        f"{completed}, so only its check is repeated; to do it anew, run the command again once"
        f" the check has passed, or after: {give_up}"
    )
    success = "The check passes. Nothing else was done in this run."
    return Work([step], notes=[note], success=success)


def _words(job: Job) -> Sequence[str]:
    return job.subject.split() if job.words is None else job.words


def _sequel(job: Job) -> Job:
    return Job(job.record, job.command, f"{job.subject} check".strip(), _words(job))


def _conclude(check: Callable[[], list[str]], job: Job) -> list[str]:
    rerun_hint = f"for {RERUN_HOURS} hours, the same command only repeats this check"
    reminder = f"{_WORK[job.command]} is complete; {rerun_hint}"
    problems = check()
    return [*problems, reminder] if problems else []
