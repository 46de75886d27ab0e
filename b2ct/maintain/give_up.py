"""Give up unfinished work. Each command knows whether that is safe, and what it must take back."""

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

GiveUp = Callable[[RunningSite, Job], Work]


def _leaving(note: str) -> GiveUp:
    return lambda *_: Work(notes=[note])


def _never(why: str) -> GiveUp:
    return lambda *_: Work(obstacles=[why])


_DRAINED: Final = _leaving("hosts and VMs stay as they are; see b2ct node resume --help")
_UNCHECKED: Final = _leaving("the work itself is complete; b2ct verify checks the site")
_WAYS: Final[Mapping[str, GiveUp]] = {
    "update": update.give_up,
    "upgrade": upgrade.give_up,
    "node drain": _DRAINED,
    "node resume": _DRAINED,
    "evacuate": _DRAINED,
    "node remove": remove.give_up,
    "restore": restore.give_up,
    "database restore": restore_dump.give_up,
    "shutdown": _never("only a startup starts what it has stopped"),
    "startup": _leaving("services and VMs that it has not started stay off until a startup"),
    "rotate": rotate.abandon_rotation,
}


def give_up(running: RunningSite, name: str) -> Work:
    """Plan to give up the work of that name, or the only one."""
    if not running.record.answering:
        return Work(problems=["no node answers, so the unfinished operations are unknown"])
    every = list(running.record.entries.values())
    if not every:
        return Work(notes=["no operation is unfinished"])
    matching = [one for one in every if name == one.name]
    matching = matching or [one for one in every if name in ("", one.command)]
    if len(matching) != 1:
        unknown = f"there is no unfinished operation named {name!r}"
        why = "say which operation to give up" if matching else unknown
        raise B2ctError(why, f"unfinished: {', '.join(one.name for one in every)}")
    (entry,) = matching
    job = running.job(entry.command, entry.subject)
    way = _WAYS.get(entry.command, _never("this b2ct knows no way back"))
    if CHECKED_NODES in entry.facts:
        way = _UNCHECKED
    work = way(running, job)
    if work.obstacles:
        work.obstacles = [f"{entry.name} cannot be given up: {one}" for one in work.obstacles]
        work.remedy = f"run: {entry.ending(running.loaded.path.parent)}"
    else:
        work.steps.append(Step(f"Take {entry.name} out of the record", job.end))
    return work
