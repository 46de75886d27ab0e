"""Show the progress of a run: live at a terminal, as lines in a log, or as JSON."""

from __future__ import annotations

import json
import shutil
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from textwrap import indent
from typing import Any, Final, TextIO

from b2ct.deploy.events import (
    Event,
    HostStarted,
    Result,
    Status,
    StillRunning,
    TaskStarted,
    Waiting,
)
from b2ct.deploy.reasons import Cause, DueRoles, is_fully_due
from b2ct.deploy.results import Failure, StageEnd
from b2ct.text import debug
from b2ct.text.console import human_time, say

#: Name of the task that Ansible adds to each role.
_ARG_SPEC_TASK: Final = "Validating arguments against arg spec"
_REDRAW_INTERVAL_S: Final = 0.15
_STATUS_LABELS = {
    Status.CHANGED: "changed",
    Status.FAILED: "FAILED",
    Status.UNREACHABLE: "NOT REACHABLE",
}
_CAUSE_TEXTS = {
    Cause.UNCONDITIONAL: "",
    Cause.NEW: "it has not run there, or not to its end",
    Cause.CHANGED: "its settings, b2ct or the node changed",
    Cause.STEPS_CHANGED: "only its steps {steps}",
    Cause.FILE_CHANGED: "{detail} is not as it left it",
    Cause.CHECK_FAILS: "a check fails: {detail}",
    Cause.UNREACHABLE: "the node does not answer",
    Cause.NEEDS_FACTS: "its settings depend on facts about the node",
    Cause.NEEDS_OTHER_HOSTS: "it depends on nodes that are not in this run",
    Cause.FOLLOWS_REPAIR: "it depends on a role that repairs something",
    Cause.TOGETHER: "it runs on all of its nodes together",
    Cause.UNDECLARED: "it has no meta/b2ct.yml, or Ansible takes it from another collection",
    Cause.AFTER_OTHER_ROLES: "it comes after roles that run",
}
#: A line names at most this many hosts, and only counts the rest.
_MAX_LISTED_HOSTS: Final = 4


@dataclass
class _HostProgress:
    """One host's task counts, total task time and last task in the current stage."""

    counts: Counter[Status] = field(default_factory=Counter)
    seconds: float = 0.0
    last_task: str = ""

    @property
    def has_failed(self) -> bool:
        return bool(self.counts[Status.FAILED] or self.counts[Status.UNREACHABLE])

    def summary(self) -> str:
        """Return the task counts as text, such as ``12 ok, 3 changed``."""
        parts = [f"{self.counts[Status.OK] + self.counts[Status.CHANGED]} ok"]
        for status, label in _STATUS_LABELS.items():
            if self.counts[status]:
                parts.append(f"{self.counts[status]} {label.lower()}")
        return ", ".join(parts)


class View:
    """The base class of progress displays; it displays nothing itself."""

    def stage(self, stage: str) -> None:
        """Show that a stage begins."""

    def event(self, event: Event) -> None:
        """Show an event of the stage."""

    def ended(self, stage_end: StageEnd) -> None:
        """Show how the stage ended."""

    def checked(self, failed: Sequence[Failure]) -> None:
        """Show the checks that still fail after the last stage."""

    def notes(self, notes: Sequence[str]) -> None:
        """Show the notes of the whole run, at its end."""

    def close(self) -> None:
        """Remove the progress display from the terminal."""


class LineView(View):
    """A progress display that prints one line per event, for logs and pipes."""

    def __init__(self, stream: TextIO, stages: tuple[str, ...]) -> None:
        self.stream = stream
        self.stages = stages
        self.now = ""
        self.stage_number = 0
        #: The last task that was announced.
        self.task = ""
        self.stage_started_at = 0.0
        self.hosts: dict[str, _HostProgress] = {}
        #: For each host, the task that it has started and that has no result yet.
        self._running_tasks: dict[str, str] = {}
        #: The tasks that have started, but are not shown yet because Ansible may skip them on all
        #: hosts.
        self._unannounced: set[str] = set()

    def stage(self, stage: str) -> None:
        """Reset the counters for a new stage, and show that it starts."""
        self.now = stage
        self.task = ""
        self.stage_started_at = time.monotonic()
        self.hosts = {}
        self._running_tasks.clear()
        self.stage_number = self.stages.index(stage) + 1
        self.show_begin()

    def event(self, event: Event) -> None:
        """Count an event, and show it.

        A task's name is shown only once it has a result other than "skipped", or has run for a
        while. So tasks that Ansible skips on all hosts never appear.
        """
        if isinstance(event, TaskStarted):
            self._unannounced.add(event.task.name)
        elif isinstance(event, HostStarted):
            self._running_tasks[event.host] = event.task
        elif isinstance(event, StillRunning):
            self._announce(*self._running_tasks.values())
        elif isinstance(event, Waiting):
            self._announce(*self._running_tasks.values())
            self.line(f"{self.now}: {event.message}")
        elif isinstance(event, Result):
            self._count(event)
        self.show(event)

    def _count(self, result: Result) -> None:
        """Add a result to its host's counters, and announce the task unless it was skipped."""
        host = self.hosts.setdefault(result.host, _HostProgress())
        host.counts[result.status] += 1
        host.seconds += result.seconds
        self._running_tasks.pop(result.host, None)
        if result.status is not Status.SKIPPED:
            host.last_task = result.task.name
            self._announce(result.task.name)

    def _announce(self, *task_names: str) -> None:
        """Show each of the tasks that is not shown yet, except Ansible's argument validation."""
        for name in task_names:
            if name in self._unannounced and not name.startswith(_ARG_SPEC_TASK):
                self._unannounced.remove(name)
                self.task = name
                self.show_task()

    def show_begin(self) -> None:
        """Show that a stage begins."""
        self.line(f"{self.now}: stage {self.stage_number} of {len(self.stages)} begins")

    def show_task(self) -> None:
        """Show that a task runs."""
        self.line(f"{self.now}: {self.task}")

    def show(self, event: Event) -> None:
        """Print a line for a result that is changed, failed or unreachable."""
        if isinstance(event, Result) and event.status in _STATUS_LABELS:
            duration = f" ({human_time(event.seconds)})" if event.seconds >= 1 else ""
            label = _STATUS_LABELS[event.status]
            self.line(f"{self.now}: {event.host}: {label}: {event.task.name}{duration}")

    def ended(self, stage_end: StageEnd) -> None:
        """Show how a stage ended, host by host."""
        for line in stage_summary_lines(stage_end, self.hosts):
            self.line(line)

    def notes(self, notes: Sequence[str]) -> None:
        """Show the notes of the run."""
        for note in notes:
            print(f"note: {note}", file=self.stream, flush=True)

    def line(self, text: str) -> None:
        """Print a line, prefixed with the time of day."""
        print(f"{datetime.now(UTC).astimezone():%H:%M:%S} {text}", file=self.stream, flush=True)


class LiveView(LineView):
    """A terminal display of the current stage and its hosts, redrawn in place."""

    _drawn_line_count = 0
    _last_drawn_at = 0.0

    def show_begin(self) -> None:
        """Draw the new stage."""
        self._draw(force=True)

    def show_task(self) -> None:
        """Do nothing: the next redraw shows the task."""

    def show(self, event: Event) -> None:
        """Redraw, but not too often; failures stay on the screen."""
        if isinstance(event, Result) and event.status.bad:
            self.line(f"  {event.host}: {_STATUS_LABELS[event.status]}: {event.task.name}")
        self._draw(force=False)

    def line(self, text: str) -> None:
        """Write a line that stays on the screen."""
        self.close()
        print(text, file=self.stream, flush=True)

    def close(self) -> None:
        """Remove the progress display from the terminal.

        The escape sequence moves the cursor up to the display's first line, and clears from there.
        """
        if self._drawn_line_count:
            self.stream.write(f"\x1b[{self._drawn_line_count}A\x1b[J")
            self._drawn_line_count = 0
        self.stream.flush()

    def _draw(self, *, force: bool) -> None:
        """Redraw the display; unless forced, skip that if the last redraw was very recent."""
        now = time.monotonic()
        if not force and now - self._last_drawn_at < _REDRAW_INTERVAL_S:
            return
        self._last_drawn_at = now
        width, height = shutil.get_terminal_size((100, 24))
        self.close()
        lines = self._display_lines(now, max(height - 3, 3))
        print(*(line[: width - 1] for line in lines), sep="\n", file=self.stream, flush=True)
        self._drawn_line_count = len(lines)

    def _display_lines(self, now: float, max_host_lines: int) -> list[str]:
        """Return the header line and one line per host, with failed hosts first."""
        header = (
            f"[{self.stage_number}/{len(self.stages)}] {self.now} "
            f" {human_time(now - self.stage_started_at)}"
        )
        lines = [f"{header}  {self.task}"]
        names = sorted(self.hosts, key=lambda name: (not self.hosts[name].has_failed, name))
        name_width = max((len(name) for name in names), default=0)
        for name in names[:max_host_lines]:
            host = self.hosts[name]
            lines.append(f"      {name:<{name_width}}  {host.summary()}  · {host.last_task}")
        if len(names) > max_host_lines:
            lines.append(f"      and {len(names) - max_host_lines} more")
        return lines


class Json(View):
    """Print each event as a JSON object on its own line."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._current_stage = ""

    def stage(self, stage: str) -> None:
        """Print the event for the start of a stage."""
        self._current_stage = stage
        self._write(event="stage", stage=stage)

    def event(self, event: Event) -> None:
        """Print a task's result as JSON; a waiting message goes to stderr instead."""
        if isinstance(event, Waiting):
            say(event.message)
        elif isinstance(event, Result):
            self._write(
                event="result",
                stage=self._current_stage,
                host=event.host,
                task=event.task.name,
                role=event.task.role,
                status=event.status.value,
                seconds=event.seconds,
            )

    def ended(self, stage_end: StageEnd) -> None:
        """Print the event for the end of a stage, with its failures."""
        self._write(
            event="end",
            stage=stage_end.stage,
            seconds=round(stage_end.seconds, 3),
            good=stage_end.good,
            skipped=stage_end.skipped,
            done_before=stage_end.done_before
            and stage_end.done_before.isoformat(timespec="seconds"),
            failures=_failures_as_json(stage_end.failures),
            unfinished=_failures_as_json(stage_end.unfinished),
        )

    def checked(self, failed: Sequence[Failure]) -> None:
        """Print the checks that still fail."""
        self._write(event="checks", unfinished=_failures_as_json(failed))

    def notes(self, notes: Sequence[str]) -> None:
        """Print the notes of the run."""
        self._write(event="notes", notes=notes)

    def _write(self, **data: Any) -> None:  # noqa: ANN401 - JSON's types
        print(json.dumps(data, ensure_ascii=False), file=self._stream, flush=True)


def _failures_as_json(failures: Sequence[Failure]) -> list[dict[str, str]]:
    return [
        {"host": failure.host, "task": failure.task, "message": failure.message}
        for failure in failures
    ]


def stage_summary_lines(stage_end: StageEnd, hosts: dict[str, _HostProgress]) -> list[str]:
    """Return the lines that show how a stage ended: its time, its hosts, and each failure."""
    if stage_end.skipped:
        return [f"{stage_end.stage}: nothing to do"]
    idle_note = ", nothing to do" if stage_end.good and not hosts else ""
    lines = [
        f"{stage_end.stage}: {'done' if stage_end.good else 'FAILED'} in"
        f" {human_time(stage_end.seconds)}{idle_note}"
    ]
    name_width = max((len(name) for name in hosts), default=0)
    lines += [
        f"  {name:<{name_width}}  {host.summary()}  ({human_time(host.seconds)})"
        for name, host in sorted(hosts.items())
    ]
    for failed in stage_end.failures:
        location = f"{failed.host}: {failed.task}" if failed.host else "Ansible"
        lines += [f"  FAILED  {location}", indent(failed.message.strip(), "          ")]
    for failure in stage_end.unfinished:
        lines += [f"  NOT DONE  {failure.host}", indent(failure.message.strip(), "          ")]
    return lines


def explain_due_roles(due: DueRoles, all_roles: DueRoles) -> list[str]:
    """Return lines that say which roles run where, and why; none if all roles run in full."""
    if all(is_fully_due(due[role], hosts) for role, hosts in all_roles.items()):
        return []
    lines = []
    for role, reasons in due.items():
        for reason in dict.fromkeys(reasons.values()):
            names = [name for name in reasons if reasons[name] == reason]
            if len(names) > _MAX_LISTED_HOSTS:
                names[_MAX_LISTED_HOSTS:] = [f"and {len(names) - _MAX_LISTED_HOSTS} more"]
            why = _CAUSE_TEXTS[reason.cause].format(
                steps=" ".join(reason.steps), detail=reason.detail
            )
            if why:
                lines.append(f"{role.stage}: {role.name} runs on {', '.join(names)}: {why}")
    subject = "All other roles" if lines else "All roles"
    return [*lines, f"{subject} are left out, because nothing has changed; --full runs them, too."]


def view(stream: TextIO, stages: tuple[str, ...], *, as_json: bool) -> View:
    """Return the progress display for the stream: JSON, live at a terminal, or plain lines."""
    if as_json:
        return Json(stream)
    # the live view would overwrite the debug log
    is_live = stream.isatty() and not debug.is_enabled()
    return LiveView(stream, stages) if is_live else LineView(stream, stages)
