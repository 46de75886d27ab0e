"""Events of ``ansible-playbook``, as the callback plugin ``b2ct.cloud.events`` reports them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any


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
    header: str = ""


@dataclass(frozen=True)
class Item:
    """What a task does to one item; a loop has several. ``arguments`` are those of the module."""

    arguments: Mapping[str, Any] = field(default_factory=dict)
    diffs: tuple[Diff, ...] = ()
    results: tuple[str, ...] = ()


@dataclass(frozen=True)
class PlayBegun:
    """A play begins."""

    name: str


@dataclass(frozen=True)
class TaskBegun:
    """A task begins, on all hosts of the play."""

    task: Task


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


Event = PlayBegun | TaskBegun | Notified | Result


def parse(line: str) -> Event | None:
    """Return the event of a line; None for other lines."""
    try:
        data = json.loads(line)
    except ValueError:
        return None
    kind = data.get("event") if isinstance(data, dict) else None
    if kind == "play":
        return PlayBegun(str(data["name"]))
    if kind == "task":
        return TaskBegun(_task(data))
    if kind == "notify":
        return Notified(str(data["host"]), _task(data))
    if kind == "result":
        return Result(
            host=str(data["host"]),
            task=_task(data),
            status=Status(data["status"]),
            seconds=float(data["seconds"]),
            message=str(data.get("message", "")),
            items=tuple(_item(item) for item in data.get("items", ())),
            hidden=bool(data["hidden"]),
            paths=tuple(data.get("paths", ())),
            delegated=bool(data.get("delegated")),
            missed=bool(data.get("missed")),
        )
    return None


def _task(data: Mapping[str, Any]) -> Task:
    return Task(
        name=data["task"],
        role=data["role"],
        module=str(data["module"]).rpartition(".")[2],
        tags=tuple(data["tags"]),
        handler=bool(data["handler"]),
        notify=tuple(data["notify"]),
        listen=tuple(data["listen"]),
        arguments=data["arguments"],
    )


def _item(data: Mapping[str, Any]) -> Item:
    return Item(
        arguments=data.get("arguments", {}),
        diffs=tuple(
            Diff(
                before=diff.get("before", ""),
                after=diff.get("after", ""),
                prepared=diff.get("prepared", ""),
                header=diff.get("after_header") or diff.get("before_header") or "",
            )
            for diff in data.get("diff", ())
        ),
        results=tuple(data.get("results", ())),
    )
