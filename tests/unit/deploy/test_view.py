"""The view of a run: what stays on a terminal, and what stands in a pipe."""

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
from b2ct.deploy.run import Failure, StageEnd
from b2ct.deploy.view import Json, LineView, LiveView, view

STAGES = ("precheck", "base")


class Terminal(io.StringIO):
    """Understands the two codes that the view uses, and keeps the lines of the screen."""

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
                up = int(part[2:-1])
                # Everything from there on is wiped by the code that always follows.
                del self.lines[len(self.lines) - up :]
                self.lines[-1] = ""
            else:
                assert "\x1b" not in part
                self.lines[-1] += part
        return len(text)


def result(host: str, status: Status, seconds: float = 0.2) -> Result:
    return Result(host, Task("Write the file"), status, seconds, "no room")


def play(shown: LineView | Json) -> None:
    shown.stage("precheck")
    shown.ended(StageEnd("precheck", 0.5))
    shown.stage("base")
    shown.event(PlayStarted("Base"))
    for host in ("node1", "node2"):
        shown.event(TaskStarted(Task("Write the file")))
        shown.event(result(host, Status.CHANGED, 3))
    shown.event(result("node1", Status.FAILED))
    failure = Failure("base", "node1", "Write the file", "no room")
    shown.ended(StageEnd("base", 65, (failure,)))
    shown.close()


def test_a_terminal_keeps_the_stages_and_no_leftovers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("b2ct.deploy.view._REDRAW_INTERVAL_S", 0.0)
    monkeypatch.setenv("COLUMNS", "70")
    terminal = Terminal()
    shown = view(terminal, STAGES, as_json=False)
    assert isinstance(shown, LiveView)
    play(shown)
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
    terminal = Terminal()
    shown = LiveView(terminal, STAGES)
    shown.stage("base")
    for number in range(40):
        shown.event(result(f"node{number}", Status.OK))
    shown.event(result("node39", Status.FAILED))
    assert len(terminal.lines) <= 12
    # What failed comes first.
    assert terminal.lines[2].strip().startswith("node39")
    assert terminal.lines[-2].strip() == "and 33 more"


def test_a_pipe_gets_a_line_an_event() -> None:
    stream = io.StringIO()
    shown = view(stream, STAGES, as_json=False)
    assert type(shown) is LineView
    play(shown)
    lines = [line.partition(" ")[2] for line in stream.getvalue().splitlines()]
    assert "base: stage 2 of 2 begins" in lines
    assert "base: node2: changed: Write the file (3 s)" in lines
    assert "base: node1: FAILED: Write the file" in lines
    assert "\x1b" not in stream.getvalue()


def announced(*events) -> list[str]:
    stream = io.StringIO()
    shown = LineView(stream, STAGES)
    shown.stage("base")
    begun = [HostStarted(host, "Write the file") for host in ("node1", "node2")]
    for event in (TaskStarted(Task("Write the file")), *begun, *events):
        shown.event(event)
    return [line.partition(" ")[2] for line in stream.getvalue().splitlines()[1:]]


def test_a_task_that_all_hosts_skip_is_not_announced() -> None:
    results = [result("node1", Status.SKIPPED), result("node2", Status.SKIPPED)]
    assert announced(*results, StillRunning()) == []


def test_a_long_task_is_announced_while_a_faster_host_skips_later_ones() -> None:
    later = Task("Install the front-end")
    skipped = [TaskStarted(later), HostStarted("node2", later.name)]
    skipped.append(Result("node2", later, Status.SKIPPED, 0))
    assert announced(*skipped, StillRunning()) == ["base: Write the file"]


def test_a_task_that_any_host_runs_is_announced_once() -> None:
    results = [result("node1", Status.SKIPPED), result("node2", Status.OK)]
    assert announced(*results, result("node3", Status.OK), StillRunning()) == [
        "base: Write the file"
    ]


def test_a_long_task_is_announced_before_its_first_result() -> None:
    assert announced(StillRunning(), StillRunning()) == ["base: Write the file"]


def test_json_tells_the_end_of_each_stage() -> None:
    stream = io.StringIO()
    play(view(stream, STAGES, as_json=True))  # type: ignore[arg-type]
    ends = [row for row in map(json.loads, stream.getvalue().splitlines()) if row["event"] == "end"]
    assert [(end["stage"], end["good"]) for end in ends] == [("precheck", True), ("base", False)]
    assert ends[1]["failures"][0]["message"] == "no room"


def test_a_stage_without_work_is_told() -> None:
    stream = io.StringIO()
    LineView(stream, STAGES).ended(StageEnd("base", 0, skipped=True))
    assert stream.getvalue().endswith(" base: nothing to do\n")


def test_lines_that_are_no_events_are_passed_over() -> None:
    assert parse_event("not json") is None
    assert parse_event('{"event": "other"}') is None
    assert parse_event("[1]") is None
