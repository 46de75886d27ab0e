"""Abandon an unfinished operation. Each command decides if that is safe, and what to undo."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from b2ct.errors import B2ctError
from b2ct.maintain.access import rotate
from b2ct.maintain.backups import restore, restore_dump
from b2ct.maintain.evacuation import remove
from b2ct.maintain.site import RunningSite
from b2ct.maintain.updates import update, upgrade
from b2ct.maintain.work import Step, Work
from b2ct.remote.record import CHECKED_NODES, Job

GiveUpHandler = Callable[[RunningSite, Job], Work]


def _allow_with_note(note: str) -> GiveUpHandler:
    """Return a give-up handler that undoes nothing, and only shows a note."""
    return lambda *_: Work(notes=[note])


def _refuse_because(reason: str) -> GiveUpHandler:
    """Return a give-up handler that always refuses, for the given reason."""
    return lambda *_: Work(obstacles=[reason])


_GIVE_UP_DRAIN: Final = _allow_with_note(
    "hosts and VMs stay as they are; see b2ct node resume --help"
)
_GIVE_UP_CHECK: Final = _allow_with_note("the work itself is complete; b2ct verify checks the site")
_HANDLERS: Final[Mapping[str, GiveUpHandler]] = {
    "update": update.give_up,
    "upgrade": upgrade.give_up,
    "node drain": _GIVE_UP_DRAIN,
    "node resume": _GIVE_UP_DRAIN,
    "evacuate": _GIVE_UP_DRAIN,
    "node remove": remove.give_up,
    "restore": restore.give_up,
    "database restore": restore_dump.give_up,
    "shutdown": _refuse_because("only a startup starts what it has stopped"),
    "startup": _allow_with_note(
        "services and VMs that it has not started stay off until a startup"
    ),
    "rotate": rotate.abandon_rotation,
}


def give_up(running: RunningSite, name: str) -> Work:
    """Plan to abandon the named operation, or the only unfinished one if ``name`` is empty.

    ``name`` is the operation's full name, or just its command if that is unambiguous. The command's
    handler decides what to undo, or refuses. A pending final check (``CHECKED_NODES``) can always
    be given up.
    """
    if not running.record.answering:
        return Work(problems=["no node answers, so the unfinished operations are unknown"])
    entries = list(running.record.entries.values())
    if not entries:
        return Work(notes=["no operation is unfinished"])
    matching = [candidate for candidate in entries if name == candidate.name]
    matching = matching or [candidate for candidate in entries if name in ("", candidate.command)]
    if len(matching) != 1:
        unknown_message = f"there is no unfinished operation named {name!r}"
        message = "say which operation to give up" if matching else unknown_message
        raise B2ctError(
            message, f"unfinished: {', '.join(candidate.name for candidate in entries)}"
        )
    (entry,) = matching
    job = running.job(entry.command, entry.subject)
    handler = _HANDLERS.get(entry.command, _refuse_because("this b2ct knows no way back"))
    if CHECKED_NODES in entry.facts:
        handler = _GIVE_UP_CHECK
    work = handler(running, job)
    if work.obstacles:
        work.obstacles = [
            f"{entry.name} cannot be given up: {obstacle}" for obstacle in work.obstacles
        ]
        work.remedy = f"run: {entry.finishing_command(running.loaded.path.parent)}"
    else:
        work.steps.append(Step(f"Take {entry.name} out of the record", job.end))
    return work
