"""Events of ``ansible-playbook``, as the callback plugin ``b2ct.cloud.events`` reports them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, TypeVar

_Kind = TypeVar("_Kind")


class Status(StrEnum):
    """How a task ended on a host."""

    OK = "ok"
    CHANGED = "changed"
    FAILED = "failed"
    IGNORED = "ignored"
    SKIPPED = "skipped"
    UNREACHABLE = "unreachable"

    @property
    def bad(self) -> bool:
        """Whether Ansible runs no further task on the host."""
        return self in {Status.FAILED, Status.UNREACHABLE}


@dataclass(frozen=True)
class Task:
    """A task or handler, without its contents."""

    name: str
    role: str = ""
    module: str = ""
    tags: tuple[str, ...] = ()
    handler: bool = False
    notify: tuple[str, ...] = ()
    listen: tuple[str, ...] = ()
    arguments: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Diff:
    """One file or object before and after."""

    before: str = ""
    after: str = ""
    prepared: str = ""
    after_header: str = ""


@dataclass(frozen=True)
class Item:
    """What a task does to one item; a loop has several. ``arguments`` are those of the module."""

    arguments: Mapping[str, Any] = field(default_factory=dict)
    diffs: tuple[Diff, ...] = ()


@dataclass(frozen=True)
class PlayBegun:
    """A play begins."""

    name: str


@dataclass(frozen=True)
class TaskBegun:
    """A task begins, on all hosts of the play."""

    task: Task


@dataclass(frozen=True)
class HostBegun:
    """A host begins the task with this name, and may still skip it."""

    host: str
    task: str


@dataclass(frozen=True)
class Notified:
    """A change on a host notified a handler."""

    host: str
    handler: Task


@dataclass(frozen=True)
class Result:
    """A task ended on a host. The output of a ``hidden`` one must not be shown (no_log)."""

    host: str
    task: Task
    status: Status
    seconds: float
    message: str = ""
    items: tuple[Item, ...] = ()
    hidden: bool = False
    #: The paths among the task's arguments.
    paths: tuple[str, ...] = ()
    #: The task ran on another host: if it is unreachable, that one is.
    delegated: bool = False
    #: The task went on without another host, which did not answer.
    missed: bool = False
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True)
class ReadOutside:
    """A playbook of the site's own has read something that its receipts do not cover."""

    what: str


@dataclass(frozen=True)
class Recap:
    """A playbook has ended. On the ``sound`` hosts, each failure was rescued or ignored."""

    sound: frozenset[str]


@dataclass(frozen=True)
class Waiting:
    """A task tells what it is waiting for."""

    message: str


@dataclass(frozen=True)
class StillRunning:
    """Ansible has reported nothing for some seconds, so a task is at work."""


Event = (
    PlayBegun
    | TaskBegun
    | HostBegun
    | Notified
    | Result
    | ReadOutside
    | Recap
    | Waiting
    | StillRunning
)


def parse(line: str) -> Event | None:
    """Return the event of a line; None for other lines."""
    try:
        data = json.loads(line)
    except ValueError:
        return None
    kind = data.get("event") if isinstance(data, dict) else None
    if kind in {"play", "outside"}:
        return PlayBegun(data["name"]) if kind == "play" else ReadOutside(data["what"])
    if kind == "start":
        return HostBegun(data["host"], data["task"])
    if kind == "stats":
        succeeded = (
            host
            for host, stats in data["hosts"].items()
            if not stats["failures"] + stats["unreachable"]
        )
        return Recap(frozenset(succeeded))
    return _of_task(kind, data) if kind in {"task", "notify", "result"} else None


def _of_task(kind: str, data: Mapping[str, Any]) -> Event:
    task = _made(Task, data, name=data["task"], module=data["module"].rpartition(".")[2])
    if kind == "task":
        return TaskBegun(task)
    if kind == "notify":
        return Notified(data["host"], task)
    items = tuple(
        _made(Item, item, diffs=tuple(_made(Diff, diff) for diff in item.get("diff", ())))
        for item in data.get("items", ())
    )
    return _made(Result, data, task=task, status=Status(data["status"]), items=items)


def _made(kind: type[_Kind], data: Mapping[str, Any], **others: object) -> _Kind:
    """Return an object whose fields have the values of the same names, or the ``others``."""
    known = {name: data[name] for name in kind.__annotations__ if name in data}
    frozen = {name: tuple(one) for name, one in known.items() if isinstance(one, list)}
    return kind(**known | frozen | others)
