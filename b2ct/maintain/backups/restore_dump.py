"""Track `b2ct database restore` in the record of unfinished operations.

Its playbook also runs without b2ct, so it leaves a note file on the control nodes that counts as
the record's entry.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator
from functools import partial
from typing import Final

from b2ct.errors import B2ctError, ProblemsError
from b2ct.maintain.services import start_opennebula, unmask_opennebula
from b2ct.maintain.site import RunningSite
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.model.paths import DUMP_NOTE
from b2ct.remote.liveness import evidence_not_off
from b2ct.remote.record import Job

JOB_NAME: Final = "database restore"


@contextlib.contextmanager
def recorded(running: RunningSite, file: str, lost: Collection[str]) -> Iterator[None]:
    """Record a dump restore as unfinished while the block runs its playbook.

    The playbook keeps a note file on the control nodes until it is done, and the job ends only once
    that file is gone. Raise if a node in ``lost`` (``--is-off``) is not really off.
    """
    if signs_of_activity := evidence_not_off(running.hosts, lost):
        raise B2ctError(
            f"--is-off is refused: {'; '.join(signs_of_activity)}", "it is for a node that is off"
        )
    # Fail early: without a control node, the job could be neither finished nor abandoned.
    _read_note(running)
    job = running.job(JOB_NAME, words=[file])
    job.at(f"Restore {file}")
    try:
        yield
    except ProblemsError:  # a changed setting was refused before the playbook began
        _end_job_if_no_note(running, job)
        raise
    _end_job_if_no_note(running, job)


def _end_job_if_no_note(running: RunningSite, job: Job) -> None:
    """End the job, unless a control node has the playbook's note file or is unreachable."""
    with contextlib.suppress(B2ctError):  # an unreachable node may have the note
        if not _read_note(running):
            job.end()


def _read_note(running: RunningSite) -> str:
    """Return the text of the playbook's note file on all control nodes, concatenated."""
    read_command = f"cat {DUMP_NOTE} 2>/dev/null; true"
    control_nodes = running.site.with_role(Role.CONTROL)
    return "".join(running.run(name, "be asked", read_command) for name in control_nodes)


def give_up(running: RunningSite, _job: Job) -> Work:
    """Plan to abandon a dump restore that has not started to load the dump.

    The playbook's note file tells how far it got. It says "has stopped" if OpenNebula ran before,
    and "may be incomplete until a restore succeeds" once the load begins.
    """
    note = _read_note(running)
    # Earlier releases wrote this word into the note from the start.
    if "succeeds" in note:
        return Work(obstacles=["the database may be incomplete"])
    resume_opennebula = start_opennebula if "has stopped" in note else unmask_opennebula
    steps = [
        Step("Let OpenNebula run as before", partial(resume_opennebula, running)),
        Step("Remove the restore's note", partial(remove_note, running)),
    ]
    return Work(steps if note else [])


def remove_note(running: RunningSite) -> None:
    """Remove the playbook's note file from the control nodes."""
    for name in running.site.with_role(Role.CONTROL):
        running.run(name, "remove the note of a restore", f"rm -f {DUMP_NOTE}")
