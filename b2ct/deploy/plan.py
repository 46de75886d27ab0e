"""Build the plan of a deployment from the results of check mode: each change, with its risk."""

from __future__ import annotations

import difflib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import TextIO

from b2ct.changes.report import ChangedSetting
from b2ct.deploy.description import SERVICES, WITH_ENTRIES, describe
from b2ct.deploy.events import Diff, Event, Item, Notified, Result, Status, Task
from b2ct.deploy.run import Failure, Outcome, StageEnd
from b2ct.deploy.view import Lines, Live
from b2ct.leftovers import model as leftover


class Risk(IntEnum):
    """What a change can cost, from nothing to data."""

    NONE = 0
    RESTART = 1
    NETWORK = 2
    DATA = 3

    @property
    def word(self) -> str:
        """The name of the risk in reports."""
        return self.name.lower()


#: The risk of a module, for tasks without a tag ``risk_…``.
_NETWORKING = frozenset({"nmcli", "network_apply", "firewalld", "iptables", "nftables", "hostname"})
#: Pacemaker restarts a resource whose parameters change.
_RESTARTING = frozenset({"reboot", "pacemaker_configuration"})
_DATA = frozenset(
    {
        *("filesystem", "parted", "lvg", "lvol", "mdadm", "mysql_db", "mysql_user"),
        *("drbd", "luks_device", "gluster_volume", "san_volume", "sbd_disks"),
    }
)


@dataclass(frozen=True)
class Change:
    """One change on one host. ``handlers`` are those that it notifies."""

    host: str
    stage: str
    role: str
    task: str
    description: str
    risk: Risk
    diff: str = ""
    handlers: tuple[str, ...] = ()
    certain: bool = True


@dataclass(frozen=True)
class Unknown:
    """Why the rest of a stage cannot be foreseen on a host; on all hosts if ``host`` is empty."""

    host: str
    stage: str
    task: str
    message: str


@dataclass(frozen=True)
class Plan:
    """All changes of all hosts, in order. ``stopped`` names the stage that ended the plan early."""

    hosts: tuple[str, ...]
    changes: tuple[Change, ...]
    unknown: tuple[Unknown, ...]
    stopped: str = ""
    #: What a deployment would go on without; also in ``unknown`` if it is about one of ``hosts``.
    unfinished: tuple[Unknown, ...] = ()
    leftovers: tuple[leftover.Leftover, ...] = ()
    not_searched: tuple[leftover.Unknown, ...] = ()
    notes: tuple[str, ...] = ()
    #: The changed settings that a deployment refuses, or applies only with a consent.
    settings: tuple[ChangedSetting, ...] = ()

    def of(self, host: str) -> tuple[Change, ...]:
        """Return the changes of one host."""
        return tuple(change for change in self.changes if change.host == host)

    def risk(self, host: str | None = None) -> Risk:
        """Return the highest risk of a host, or of all hosts."""
        found = self.changes if host is None else self.of(host)
        risks = [change.risk for change in found]
        if host is None:
            risks += [Risk[changed.risk.upper()] for changed in self.settings]
        return max(risks, default=Risk.NONE)


class Planner(Live):
    """Collect the changes that the stages report, and show only their progress."""

    def __init__(self, stream: TextIO, stages: tuple[str, ...]) -> None:
        super().__init__(stream, stages)
        self._results: list[tuple[str, Result]] = []
        self._handlers: list[Task] = []
        self._notes: tuple[str, ...] = ()

    def show_begin(self) -> None:
        """Begin a stage, or begin it again: drawn at a terminal, elsewhere as one line."""
        self._results = [(stage, result) for stage, result in self._results if stage != self.now]
        if self.stream.isatty():
            self._draw(force=True)
        else:
            Lines.line(self, f"{self.now}: stage {self.number} of {len(self.stages)}")

    def show(self, event: Event) -> None:
        """Keep what is a change."""
        if isinstance(event, Notified) and event.handler not in self._handlers:
            self._handlers.append(event.handler)
        elif isinstance(event, Result) and not event.task.handler and _is_change(event):
            self._results.append((self.now, event))
        if self.stream.isatty():
            self._draw(force=False)

    def ended(self, end: StageEnd) -> None:
        """Leave nothing on the screen."""
        self.close()

    def notes(self, notes: Sequence[str]) -> None:
        """Keep the notes for the plan."""
        self._notes = tuple(notes)

    def abandon(self) -> None:
        """Show the notes now, because there will be no plan."""
        super().notes(self._notes)

    def plan(self, hosts: tuple[str, ...], outcome: Outcome) -> Plan:
        """Return the plan of a run; a failure ends what can be foreseen of its host."""
        changes = tuple(
            change for stage, result in self._results for change in self._changes(stage, result)
        )
        failures = [failure for end in outcome.ends for failure in end.failures]
        failures += [failure for failure in outcome.unfinished if failure.host in hosts]
        unknown = _unknown(failures)
        unfinished = _unknown(outcome.unfinished)
        plan = Plan(hosts, changes, unknown, outcome.stopped, unfinished)
        return replace(plan, notes=self._notes, settings=outcome.settings)

    def _changes(self, stage: str, result: Result) -> Iterator[Change]:
        task = result.task
        notified = [handler for handler in self._handlers if _notifies(task, handler)]
        risk = max([risk_of(task), *(risk_of(handler) for handler in notified)])
        certain = result.status is Status.CHANGED
        for item in _items(result):
            yield Change(
                host=result.host,
                stage=stage,
                role=task.role,
                task=task.name,
                description=describe(task, item, hidden=result.hidden, certain=certain),
                risk=risk,
                diff="" if result.hidden else "\n".join(map(diff_text, item.diffs)).strip("\n"),
                handlers=tuple(dict.fromkeys(handler.name for handler in notified)),
                certain=certain,
            )


def _items(result: Result) -> Sequence[Item]:
    """Return the items of a loop, or one for each object that a module with entries changes."""
    if result.status is Status.SKIPPED:
        return (Item(),)
    diffs = [diff for item in result.items for diff in item.diffs if diff.after_header]
    if diffs and result.task.module in WITH_ENTRIES:
        return [Item(diffs=(diff,)) for diff in diffs]
    return result.items or (Item(),)


def _unknown(failures: Iterable[Failure]) -> tuple[Unknown, ...]:
    return tuple(Unknown(one.host, one.stage, one.task, one.message) for one in failures)


def risk_of(task: Task) -> Risk:
    """Return the risk of a task: by its tags ``risk_…``, else by its role, module and arguments."""
    if tagged := [risk for risk in Risk if f"risk_{risk.word}" in map(str.lower, task.tags)]:
        return max(tagged)
    if task.module in _DATA:
        return Risk.DATA
    if task.module in _NETWORKING or task.role == "network":
        return Risk.NETWORK
    stops = task.module in SERVICES and task.arguments.get("state") in {"restarted", "stopped"}
    return Risk.RESTART if stops or task.module in _RESTARTING else Risk.NONE


def diff_text(diff: Diff) -> str:
    """Return a diff as ``diff -u`` prints it, without the header."""
    if diff.prepared:
        return diff.prepared
    before, after = (text.splitlines() for text in (diff.before, diff.after))
    lines = list(difflib.unified_diff(before, after, lineterm="", n=1))[2:]
    return "\n".join(lines)


def _is_change(result: Result) -> bool:
    """Whether a result is a change, or a command that check mode skipped."""
    # ansible-core 2.22 gives the same reason for skipping this wait.
    if result.task.module == "wait_for_connection":
        return False
    skipped = result.status is Status.SKIPPED and "check mode" in result.message
    return skipped or result.status is Status.CHANGED


def _notifies(task: Task, handler: Task) -> bool:
    # A handler's own name may carry its role: "role : name".
    names = {handler.name, handler.name.rpartition(" : ")[2], *handler.listen}
    return not names.isdisjoint(task.notify)
