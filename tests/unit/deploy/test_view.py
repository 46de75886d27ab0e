"""Test the progress display of a run: on a terminal, in a pipe, and as JSON."""

from __future__ import annotations

import io
import json
import re

import pytest

from b2ct.deploy.events import (
    HostStarted,
    PlayStarted,
    Result,
    Status,
    StillRunning,
    Task,
    TaskStarted,
    parse_event,
)
from b2ct.deploy.results import Failure, StageEnd
from b2ct.deploy.view import Json, LineView, LiveView, view

STAGES = ("precheck", "base")


class FakeTerminal(io.StringIO):
    """A terminal that interprets the view's two escape codes and records the screen's lines."""

    def __init__(self) -> None:
        super().__init__()
        self.lines: list[str] = [""]

    def isatty(self) -> bool:
        return True

    def write(self, text: str) -> int:
        for part in re.split(r"(\x1b\[\d+A|\x1b\[J|\n)", text):
            if part == "\n":
                self.lines.append("")
            elif part == "\x1b[J":
                continue
            elif part.startswith("\x1b["):
                lines_up = int(part[2:-1])
                # Cursor up. The view always sends "erase below" next, so drop those lines now.
                del self.lines[len(self.lines) - lines_up :]
                self.lines[-1] = ""
            else:
                assert "\x1b" not in part
                self.lines[-1] += part
        return len(text)


def task_result(host: str, status: Status, seconds: float = 0.2) -> Result:
    return Result(host, Task("Write the file"), status, seconds, "no room")


def feed_sample_run(display: LineView | Json) -> None:
    """Send the view a run whose precheck passes and whose base stage fails on node1."""
    display.stage("precheck")
    display.ended(StageEnd("precheck", 0.5))
    display.stage("base")
    display.event(PlayStarted("Base"))
    for host in ("node1", "node2"):
        display.event(TaskStarted(Task("Write the file")))
        display.event(task_result(host, Status.CHANGED, 3))
    display.event(task_result("node1", Status.FAILED))
    failure = Failure("base", "node1", "Write the file", "no room")
    display.ended(StageEnd("base", 65, (failure,)))
    display.close()


def test_terminal_ends_with_stage_summaries_and_no_progress_lines(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("b2ct.deploy.view._REDRAW_INTERVAL_S", 0.0)
    monkeypatch.setenv("COLUMNS", "70")
    terminal = FakeTerminal()
    display = view(terminal, STAGES, as_json=False)
    assert isinstance(display, LiveView)
    feed_sample_run(display)
    assert terminal.lines == [
        "precheck: done in 0 s, nothing to do",
        "  node1: FAILED: Write the file",
        "base: FAILED in 1:05",
        "  node1  1 ok, 1 changed, 1 failed  (3 s)",
        "  node2  1 ok, 1 changed  (3 s)",
        "  FAILED  node1: Write the file",
        "          no room",
        "",
    ]


def test_many_hosts_fit_on_a_small_screen(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("b2ct.deploy.view._REDRAW_INTERVAL_S", 0.0)
    monkeypatch.setenv("LINES", "10")
    terminal = FakeTerminal()
    display = LiveView(terminal, STAGES)
    display.stage("base")
    for index in range(40):
        display.event(task_result(f"node{index}", Status.OK))
    display.event(task_result("node39", Status.FAILED))
    assert len(terminal.lines) <= 12
    # Failed hosts are listed first.
    assert terminal.lines[2].strip().startswith("node39")
    assert terminal.lines[-2].strip() == "and 33 more"


def test_pipe_gets_one_plain_line_per_event() -> None:
    stream = io.StringIO()
    display = view(stream, STAGES, as_json=False)
    assert type(display) is LineView
    feed_sample_run(display)
    lines = [line.partition(" ")[2] for line in stream.getvalue().splitlines()]
    assert "base: stage 2 of 2 begins" in lines
    assert "base: node2: changed: Write the file (3 s)" in lines
    assert "base: node1: FAILED: Write the file" in lines
    assert "\x1b" not in stream.getvalue()


def printed_lines(*events) -> list[str]:
    """Begin a task on two hosts, send these events, and return the lines printed for them."""
    stream = io.StringIO()
    display = LineView(stream, STAGES)
    display.stage("base")
    host_starts = [HostStarted(host, "Write the file") for host in ("node1", "node2")]
    for event in (TaskStarted(Task("Write the file")), *host_starts, *events):
        display.event(event)
    return [line.partition(" ")[2] for line in stream.getvalue().splitlines()[1:]]


def test_a_task_that_all_hosts_skip_is_not_announced() -> None:
    results = [task_result("node1", Status.SKIPPED), task_result("node2", Status.SKIPPED)]
    assert printed_lines(*results, StillRunning()) == []


def test_a_long_task_is_announced_while_a_faster_host_skips_later_ones() -> None:
    """node1 still runs "Write the file". ``StillRunning`` reports some seconds without events."""
    later = Task("Install the front-end")
    skipped = [TaskStarted(later), HostStarted("node2", later.name)]
    skipped.append(Result("node2", later, Status.SKIPPED, 0))
    assert printed_lines(*skipped, StillRunning()) == ["base: Write the file"]


def test_a_task_that_any_host_runs_is_announced_once() -> None:
    results = [task_result("node1", Status.SKIPPED), task_result("node2", Status.OK)]
    assert printed_lines(*results, task_result("node3", Status.OK), StillRunning()) == [
        "base: Write the file"
    ]


def test_a_long_task_is_announced_before_its_first_result() -> None:
    """``StillRunning`` reports some seconds without events. Only the first prints a line."""
    assert printed_lines(StillRunning(), StillRunning()) == ["base: Write the file"]


def test_json_view_emits_end_event_for_each_stage() -> None:
    stream = io.StringIO()
    feed_sample_run(view(stream, STAGES, as_json=True))  # type: ignore[arg-type]
    ends = [row for row in map(json.loads, stream.getvalue().splitlines()) if row["event"] == "end"]
    assert [(end["stage"], end["good"]) for end in ends] == [("precheck", True), ("base", False)]
    assert ends[1]["failures"][0]["message"] == "no room"


def test_skipped_stage_is_reported_as_nothing_to_do() -> None:
    stream = io.StringIO()
    LineView(stream, STAGES).ended(StageEnd("base", 0, skipped=True))
    assert stream.getvalue().endswith(" base: nothing to do\n")


def test_parse_ignores_lines_that_are_not_events() -> None:
    assert parse_event("not json") is None
    assert parse_event('{"event": "other"}') is None
    assert parse_event("[1]") is None
