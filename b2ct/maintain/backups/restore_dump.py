"""`b2ct database restore` in the record of unfinished work.

Its playbook also runs without b2ct, so it has a note on the control nodes that counts as the entry.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator
from functools import partial
from typing import Final

from b2ct.errors import B2ctError, ProblemsError
from b2ct.maintain.services import release_opennebula, start_opennebula
from b2ct.maintain.site import RunningSite
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.model.paths import DUMP_NOTE
from b2ct.remote.liveness import against_off
from b2ct.remote.record import Job

NAME: Final = "database restore"


@contextlib.contextmanager
def recorded(running: RunningSite, file: str, lost: Collection[str]) -> Iterator[None]:
    """Have the entry while the playbook runs in the block, and for as long as its note stays."""
    if alive := against_off(running.hosts, lost):
        raise B2ctError(f"--is-off is refused: {'; '.join(alive)}", "it is for a node that is off")
    _note(running)  # without a control node it could be neither finished nor given up
    job = running.job(NAME, words=[file])
    job.at(f"Restore {file}")
    try:
        yield
    except ProblemsError:  # a changed setting was refused before the playbook began
        _end_unless_noted(running, job)
        raise
    _end_unless_noted(running, job)


def _end_unless_noted(running: RunningSite, job: Job) -> None:
    with contextlib.suppress(B2ctError):  # a silent node may have the note
        if not _note(running):
            job.end()


def _note(running: RunningSite) -> str:
    read = f"cat {DUMP_NOTE} 2>/dev/null; true"
    control = running.site.with_role(Role.CONTROL)
    return "".join(running.run(name, "be asked", read) for name in control)


def give_up(running: RunningSite, _job: Job) -> Work:
    """Plan to end a restore of a dump that has not begun to load it."""
    said = _note(running)
    # The note of earlier releases has this word from its beginning.
    if "succeeds" in said:
        return Work(obstacles=["the database may be incomplete"])
    again = start_opennebula if "has stopped" in said else release_opennebula
    steps = [
        Step("Let OpenNebula run as before", partial(again, running)),
        Step("Remove the restore's note", partial(forget, running)),
    ]
    return Work(steps if said else [])


def forget(running: RunningSite) -> None:
    """Remove the playbook's note."""
    for name in running.site.with_role(Role.CONTROL):
        running.run(name, "remove the note of a restore", f"rm -f {DUMP_NOTE}")
