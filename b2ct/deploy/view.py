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

from b2ct.deploy.events import Event, HostBegun, Result, Status, StillRunning, TaskBegun, Waiting
from b2ct.deploy.run import Failure, StageEnd, View
from b2ct.text import debug
from b2ct.text.console import human_time, say

#: Name of the task that Ansible adds to each role.
_OF_ANSIBLE: Final = "Validating arguments against arg spec"
_INTERVAL_S: Final = 0.15
_MARKS = {Status.CHANGED: "changed", Status.FAILED: "FAILED", Status.UNREACHABLE: "NOT REACHABLE"}


@dataclass
class _Host:
    counts: Counter[Status] = field(default_factory=Counter)
    seconds: float = 0.0
    last: str = ""

    @property
    def bad(self) -> bool:
        return bool(self.counts[Status.FAILED] or self.counts[Status.UNREACHABLE])

    def summary(self) -> str:
        parts = [f"{self.counts[Status.OK] + self.counts[Status.CHANGED]} ok"]
        for status, label in _MARKS.items():
            if self.counts[status]:
                parts.append(f"{self.counts[status]} {label.lower()}")
        return ", ".join(parts)


class Lines(View):
    """One line an event, for logs and pipes."""

    def __init__(self, stream: TextIO, stages: tuple[str, ...]) -> None:
        self.stream = stream
        self.stages = stages
        self.now = ""
        self.number = 0
        #: The last task that was announced.
        self.task = ""
        self.begun = 0.0
        self.hosts: dict[str, _Host] = {}
        #: The task that each host has begun, until its result comes.
        self._current: dict[str, str] = {}
        #: The tasks that have begun, but that Ansible may skip on all hosts.
        self._unannounced: set[str] = set()

    def stage(self, stage: str) -> None:
        """Begin a stage."""
        self.now = stage
        self.task = ""
        self.begun = time.monotonic()
        self.hosts = {}
        self._current.clear()
        self.number = self.stages.index(stage) + 1
        self.show_begin()

    def event(self, event: Event) -> None:
        """Count an event, and show it."""
        if isinstance(event, TaskBegun):
            self._unannounced.add(event.task.name)
        elif isinstance(event, HostBegun):
            self._current[event.host] = event.task
        elif isinstance(event, StillRunning):
            self._announce(*self._current.values())
        elif isinstance(event, Waiting):
            self._announce(*self._current.values())
            self.line(f"{self.now}: {event.message}")
        elif isinstance(event, Result):
            self._count(event)
        self.show(event)

    def _count(self, result: Result) -> None:
        host = self.hosts.setdefault(result.host, _Host())
        host.counts[result.status] += 1
        host.seconds += result.seconds
        self._current.pop(result.host, None)
        if result.status is not Status.SKIPPED:
            host.last = result.task.name
            self._announce(result.task.name)

    def _announce(self, *names: str) -> None:
        for name in names:
            if name in self._unannounced and not name.startswith(_OF_ANSIBLE):
                self._unannounced.remove(name)
                self.task = name
                self.show_task()

    def show_begin(self) -> None:
        """Show that a stage begins."""
        self.line(f"{self.now}: stage {self.number} of {len(self.stages)} begins")

    def show_task(self) -> None:
        """Show that a task runs."""
        self.line(f"{self.now}: {self.task}")

    def show(self, event: Event) -> None:
        """Show what changed and what failed."""
        if isinstance(event, Result) and event.status in _MARKS:
            took = f" ({human_time(event.seconds)})" if event.seconds >= 1 else ""
            label = _MARKS[event.status]
            self.line(f"{self.now}: {event.host}: {label}: {event.task.name}{took}")

    def ended(self, end: StageEnd) -> None:
        """Show how a stage ended, host by host."""
        for line in end_lines(end, self.hosts):
            self.line(line)

    def notes(self, notes: Sequence[str]) -> None:
        """Show the notes of the run."""
        for note in notes:
            print(f"note: {note}", file=self.stream, flush=True)

    def line(self, text: str) -> None:
        """Write a line with the time of day."""
        print(f"{datetime.now(UTC).astimezone():%H:%M:%S} {text}", file=self.stream, flush=True)


class Live(Lines):
    """The stages and the hosts of the running one, redrawn in place."""

    _drawn = 0
    _at = 0.0

    def show_begin(self) -> None:
        """Draw the new stage."""
        self._draw(force=True)

    def show_task(self) -> None:
        """Leave it to the next drawing."""

    def show(self, event: Event) -> None:
        """Redraw, but not too often; failures stay on the screen."""
        if isinstance(event, Result) and event.status.bad:
            self.line(f"  {event.host}: {_MARKS[event.status]}: {event.task.name}")
        self._draw(force=False)

    def line(self, text: str) -> None:
        """Write a line that stays on the screen."""
        self.close()
        print(text, file=self.stream, flush=True)

    def close(self) -> None:
        """Remove the progress display from the terminal."""
        if self._drawn:
            self.stream.write(f"\x1b[{self._drawn}A\x1b[J")
            self._drawn = 0
        self.stream.flush()

    def _draw(self, *, force: bool) -> None:
        now = time.monotonic()
        if not force and now - self._at < _INTERVAL_S:
            return
        self._at = now
        width, height = shutil.get_terminal_size((100, 24))
        self.close()
        lines = self._lines(now, max(height - 3, 3))
        print(*(line[: width - 1] for line in lines), sep="\n", file=self.stream, flush=True)
        self._drawn = len(lines)

    def _lines(self, now: float, room: int) -> list[str]:
        head = f"[{self.number}/{len(self.stages)}] {self.now}  {human_time(now - self.begun)}"
        lines = [f"{head}  {self.task}"]
        names = sorted(self.hosts, key=lambda name: (not self.hosts[name].bad, name))
        broad = max((len(name) for name in names), default=0)
        for name in names[:room]:
            host = self.hosts[name]
            lines.append(f"      {name:<{broad}}  {host.summary()}  · {host.last}")
        if len(names) > room:
            lines.append(f"      and {len(names) - room} more")
        return lines


class Json(View):
    """Print each event as a JSON object on its own line."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._now = ""

    def stage(self, stage: str) -> None:
        """Begin a stage."""
        self._now = stage
        self._write(event="stage", stage=stage)

    def event(self, event: Event) -> None:
        """Print the result of a task."""
        if isinstance(event, Waiting):
            say(event.message)
        elif isinstance(event, Result):
            self._write(
                event="result",
                stage=self._now,
                host=event.host,
                task=event.task.name,
                role=event.task.role,
                status=event.status.value,
                seconds=event.seconds,
            )

    def ended(self, end: StageEnd) -> None:
        """End a stage."""
        self._write(
            event="end",
            stage=end.stage,
            seconds=round(end.seconds, 3),
            good=end.good,
            skipped=end.skipped,
            done_before=end.done_before and end.done_before.isoformat(timespec="seconds"),
            failures=_rows(end.failures),
            unfinished=_rows(end.unfinished),
        )

    def checked(self, failed: Sequence[Failure]) -> None:
        """Print the checks that still fail."""
        self._write(event="checks", unfinished=_rows(failed))

    def notes(self, notes: Sequence[str]) -> None:
        """Print the notes of the run."""
        self._write(event="notes", notes=notes)

    def _write(self, **data: Any) -> None:  # noqa: ANN401 - JSON's types
        print(json.dumps(data, ensure_ascii=False), file=self._stream, flush=True)


def _rows(failures: Sequence[Failure]) -> list[dict[str, str]]:
    return [{"host": one.host, "task": one.task, "message": one.message} for one in failures]


def end_lines(end: StageEnd, hosts: dict[str, _Host]) -> list[str]:
    """Return the lines that show how a stage ended: its time, its hosts, and each failure."""
    if end.skipped:
        return [f"{end.stage}: nothing to do"]
    idle = ", nothing to do" if end.good and not hosts else ""
    lines = [f"{end.stage}: {'done' if end.good else 'FAILED'} in {human_time(end.seconds)}{idle}"]
    broad = max((len(name) for name in hosts), default=0)
    lines += [
        f"  {name:<{broad}}  {host.summary()}  ({human_time(host.seconds)})"
        for name, host in sorted(hosts.items())
    ]
    for failed in end.failures:
        where = f"{failed.host}: {failed.task}" if failed.host else "Ansible"
        lines += [f"  FAILED  {where}", indent(failed.message.strip(), "          ")]
    for one in end.unfinished:
        lines += [f"  NOT DONE  {one.host}", indent(one.message.strip(), "          ")]
    return lines


def view(stream: TextIO, stages: tuple[str, ...], *, as_json: bool) -> View:
    """Return the view that fits the stream: JSON, live, or lines."""
    if as_json:
        return Json(stream)
    is_live = stream.isatty() and not debug.is_enabled()  # it would overwrite the debug log
    return Live(stream, stages) if is_live else Lines(stream, stages)
