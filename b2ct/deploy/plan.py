"""Build the plan of a deployment from the results of check mode: each change, with its risk."""

from __future__ import annotations

import difflib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import TextIO

from b2ct.changes.report import ChangedSetting
from b2ct.deploy.description import MULTI_OBJECT_MODULES, SERVICE_MODULES, describe
from b2ct.deploy.events import Diff, Event, Item, Notified, Result, Status, Task
from b2ct.deploy.results import Failure, Outcome, StageEnd
from b2ct.deploy.view import LineView, LiveView
from b2ct.leftovers import model as leftover


class Risk(IntEnum):
    """The worst possible impact of a change, in ascending order: from none to data loss."""

    NONE = 0
    RESTART = 1
    NETWORK = 2
    DATA = 3

    @property
    def word(self) -> str:
        """The name of the risk in reports."""
        return self.name.lower()


#: These sets give a task's risk by its module, if the task has no ``risk_…`` tag.
_NETWORK_MODULES = frozenset(
    {"nmcli", "network_apply", "firewalld", "iptables", "nftables", "hostname"}
)
#: Pacemaker restarts a resource whose parameters change.
_RESTART_MODULES = frozenset({"reboot", "pacemaker_configuration"})
_DATA_MODULES = frozenset(
    {
        *("filesystem", "parted", "lvg", "lvol", "mdadm", "mysql_db", "mysql_user"),
        *("drbd", "luks_device", "gluster_volume", "san_volume", "sbd_disks"),
    }
)


@dataclass(frozen=True)
class Change:
    """One planned change on one host. ``handlers`` names the handlers that it notifies.

    ``certain`` is false for a command that check mode skips, which may find nothing to do.
    """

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
    """A gap in the plan: after this failure, the rest of a stage cannot be predicted.

    If ``host`` is empty, this applies to all hosts.
    """

    host: str
    stage: str
    task: str
    message: str


@dataclass(frozen=True)
class Plan:
    """The changes that a deployment would make on all hosts, in order.

    ``unknown`` lists the failures after which changes cannot be predicted. ``stopped`` names the
    stage that ended the plan early. ``leftovers`` are objects that site.yml no longer lists.
    """

    hosts: tuple[str, ...]
    changes: tuple[Change, ...]
    unknown: tuple[Unknown, ...]
    stopped: str = ""
    #: The nodes and work that a deployment would skip. Entries for ``hosts`` are also in
    #: ``unknown``.
    unfinished: tuple[Unknown, ...] = ()
    leftovers: tuple[leftover.Leftover, ...] = ()
    not_searched: tuple[leftover.Unknown, ...] = ()
    notes: tuple[str, ...] = ()
    #: The changed settings that a deployment refuses, or applies only with ``--consent``.
    settings: tuple[ChangedSetting, ...] = ()

    def changes_of(self, host: str) -> tuple[Change, ...]:
        """Return the changes of one host."""
        return tuple(change for change in self.changes if change.host == host)

    def risk(self, host: str | None = None) -> Risk:
        """Return the highest risk of a host, or of all hosts and the changed settings."""
        changes = self.changes if host is None else self.changes_of(host)
        risks = [change.risk for change in changes]
        if host is None:
            risks += [Risk[setting.risk.upper()] for setting in self.settings]
        return max(risks, default=Risk.NONE)


class Planner(LiveView):
    """A view that collects the changes from a check-mode run, and displays only its progress."""

    def __init__(self, stream: TextIO, stages: tuple[str, ...]) -> None:
        super().__init__(stream, stages)
        self._results: list[tuple[str, Result]] = []
        self._handlers: list[Task] = []
        self._notes: tuple[str, ...] = ()

    def show_begin(self) -> None:
        """Show that a stage starts, and discard the results of an earlier attempt at it."""
        self._results = [(stage, result) for stage, result in self._results if stage != self.now]
        if self.stream.isatty():
            self._draw(force=True)
        else:
            LineView.line(self, f"{self.now}: stage {self.stage_number} of {len(self.stages)}")

    def show(self, event: Event) -> None:
        """Record changes and notified handlers, and redraw the progress at a terminal."""
        if isinstance(event, Notified) and event.handler not in self._handlers:
            self._handlers.append(event.handler)
        elif isinstance(event, Result) and not event.task.handler and _is_change(event):
            self._results.append((self.now, event))
        if self.stream.isatty():
            self._draw(force=False)

    def ended(self, stage_end: StageEnd) -> None:
        """Erase the progress display, without printing a summary of the stage."""
        self.close()

    def notes(self, notes: Sequence[str]) -> None:
        """Keep the notes for the plan."""
        self._notes = tuple(notes)

    def abandon(self) -> None:
        """Print the collected notes now, because no plan will be printed."""
        super().notes(self._notes)

    def plan(self, hosts: tuple[str, ...], outcome: Outcome) -> Plan:
        """Return the plan from the collected results.

        Each failure becomes a gap in the plan, because it ends what can be predicted for its host.
        """
        changes: list[Change] = []
        for stage, result in self._results:
            changes += self._changes(stage, result)
        failures: list[Failure] = []
        for end in outcome.ends:
            failures += end.failures
        failures += [failure for failure in outcome.unfinished if failure.host in hosts]
        return Plan(
            hosts,
            tuple(changes),
            unknown=_as_plan_gaps(failures),
            stopped=outcome.stopped,
            unfinished=_as_plan_gaps(outcome.unfinished),
            notes=self._notes,
            settings=outcome.settings,
        )

    def _changes(self, stage: str, result: Result) -> Iterator[Change]:
        """Yield a change for each item of a result, with the risk of its task and handlers."""
        task = result.task
        notified = [handler for handler in self._handlers if _notifies(task, handler)]
        risk = max([risk_of(task), *(risk_of(handler) for handler in notified)])
        certain = result.status is Status.CHANGED
        for item in _changed_items(result):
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


def _changed_items(result: Result) -> Sequence[Item]:
    """Return one item for each change that a task result should show in the plan.

    These are the loop items or, for a module that applies a list of objects, the changed objects. A
    task without items, or one that check mode skipped, gets a single empty item.
    """
    if result.status is Status.SKIPPED:
        return (Item(),)
    diffs = []
    for item in result.items:
        diffs += [diff for diff in item.diffs if diff.after_header]
    if diffs and result.task.module in MULTI_OBJECT_MODULES:
        return [Item(diffs=(diff,)) for diff in diffs]
    return result.items or (Item(),)


def _as_plan_gaps(failures: Iterable[Failure]) -> tuple[Unknown, ...]:
    """Convert failures to the plan's entries for what cannot be predicted."""
    return tuple(
        Unknown(failure.host, failure.stage, failure.task, failure.message) for failure in failures
    )


def risk_of(task: Task) -> Risk:
    """Return the risk of a task: by its tags ``risk_…``, else by its role, module and arguments."""
    if tagged_risks := [risk for risk in Risk if f"risk_{risk.word}" in map(str.lower, task.tags)]:
        return max(tagged_risks)
    if task.module in _DATA_MODULES:
        return Risk.DATA
    if task.module in _NETWORK_MODULES or task.role == "network":
        return Risk.NETWORK
    interrupts_service = task.module in SERVICE_MODULES and task.arguments.get("state") in {
        "restarted",
        "stopped",
    }
    return Risk.RESTART if interrupts_service or task.module in _RESTART_MODULES else Risk.NONE


def diff_text(diff: Diff) -> str:
    """Return a diff as ``diff -u`` prints it, without the header."""
    if diff.prepared:
        return diff.prepared
    before, after = (text.splitlines() for text in (diff.before, diff.after))
    lines = list(difflib.unified_diff(before, after, lineterm="", n=1))[2:]
    return "\n".join(lines)


def _is_change(result: Result) -> bool:
    """Return whether a result is a change, or a command that check mode skipped."""
    # ansible-core 2.22 also skips this module with a "check mode" message, but it only waits.
    if result.task.module == "wait_for_connection":
        return False
    skipped = result.status is Status.SKIPPED and "check mode" in result.message
    return skipped or result.status is Status.CHANGED


def _notifies(task: Task, handler: Task) -> bool:
    """Return whether a task notifies a handler, by the handler's name or a ``listen`` topic."""
    # A handler's name may have its role as a prefix: "role : name".
    names = {handler.name, handler.name.rpartition(" : ")[2], *handler.listen}
    return not names.isdisjoint(task.notify)
