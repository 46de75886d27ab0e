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
        """Whether the task failed or was unreachable, so that Ansible drops the host."""
        return self in {Status.FAILED, Status.UNREACHABLE}


@dataclass(frozen=True)
class Task:
    """The name and metadata of a task or handler."""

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
    """The state of one file or object before and after a change.

    As in Ansible, ``prepared`` is a diff that the module has formatted itself, and ``after_header``
    names the changed object.
    """

    before: str = ""
    after: str = ""
    prepared: str = ""
    after_header: str = ""


@dataclass(frozen=True)
class Item:
    """The module arguments and diffs of one loop item, or of a task without a loop."""

    arguments: Mapping[str, Any] = field(default_factory=dict)
    diffs: tuple[Diff, ...] = ()


@dataclass(frozen=True)
class PlayStarted:
    """A play has started."""

    name: str


@dataclass(frozen=True)
class TaskStarted:
    """A task has started, for all hosts of the play."""

    task: Task


@dataclass(frozen=True)
class HostStarted:
    """A host has started the named task, and may still skip it."""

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
    #: The task was delegated, so "unreachable" refers to the delegate, not to ``host``.
    delegated: bool = False
    #: The task needed another host, which was unreachable, and continued without it.
    missed: bool = False
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True)
class ReadOutside:
    """A site's custom playbook has read an input that b2ct cannot track for changes.

    ``what`` names the input: a file outside the site's directory, or a lookup. Such a playbook can
    never be skipped as unchanged.
    """

    what: str


@dataclass(frozen=True)
class Recap:
    """A playbook has ended. On ``succeeded_hosts``, any failure was rescued or ignored."""

    succeeded_hosts: frozenset[str]


@dataclass(frozen=True)
class Waiting:
    """A running task reports what it is waiting for."""

    message: str


@dataclass(frozen=True)
class StillRunning:
    """Ansible has reported nothing for some seconds, which means that a task is running."""


Event = (
    PlayStarted
    | TaskStarted
    | HostStarted
    | Notified
    | Result
    | ReadOutside
    | Recap
    | Waiting
    | StillRunning
)


def parse_event(line: str) -> Event | None:
    """Parse a JSON line from the callback plugin; return None if it is not a known event."""
    try:
        data = json.loads(line)
    except ValueError:
        return None
    kind = data.get("event") if isinstance(data, dict) else None
    if kind in {"play", "outside"}:
        return PlayStarted(data["name"]) if kind == "play" else ReadOutside(data["what"])
    if kind == "start":
        return HostStarted(data["host"], data["task"])
    if kind == "stats":
        succeeded = (
            host
            for host, stats in data["hosts"].items()
            if not stats["failures"] + stats["unreachable"]
        )
        return Recap(frozenset(succeeded))
    return _parse_task_event(kind, data) if kind in {"task", "notify", "result"} else None


def _parse_task_event(kind: str, data: Mapping[str, Any]) -> Event:
    """Build the event for a JSON object whose kind is ``task``, ``notify`` or ``result``."""
    task = _from_json(Task, data, name=data["task"], module=data["module"].rpartition(".")[2])
    if kind == "task":
        return TaskStarted(task)
    if kind == "notify":
        return Notified(data["host"], task)
    items = []
    for item in data.get("items", ()):
        diffs = tuple(_from_json(Diff, diff) for diff in item.get("diff", ()))
        items.append(_from_json(Item, item, diffs=diffs))
    return _from_json(Result, data, task=task, status=Status(data["status"]), items=tuple(items))


def _from_json(cls: type[_Kind], data: Mapping[str, Any], **overrides: object) -> _Kind:
    """Build a dataclass from the matching keys of ``data``, with lists turned into tuples."""
    field_values = {name: data[name] for name in cls.__annotations__ if name in data}
    as_tuples = {
        name: tuple(value) for name, value in field_values.items() if isinstance(value, list)
    }
    return cls(**field_values | as_tuples | overrides)
