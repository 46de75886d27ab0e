"""Tests of progress output for a terminal, for a log file and as JSON."""

from __future__ import annotations

import io
import json

import pytest

from b2ct.text import console
from b2ct.text.console import ProgressPrinter, human_size, human_time


class FakeClock:
    now = 100.0

    def monotonic(self) -> float:
        return self.now


class FakeTerminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    fake_clock = FakeClock()
    monkeypatch.setattr(console, "time", fake_clock)
    return fake_clock


def simulate_copy(printer: ProgressPrinter, clock: FakeClock) -> None:
    """Report a 100 MB copy at 8 MB/s, and then a check whose total is unknown."""
    with printer as progress:
        for step in range(101):
            progress("copying", step * 1_000_000, 100_000_000)
            clock.now += 0.125
        progress("checking", 5, 0)


def test_log_gets_a_progress_line_every_ten_percent(clock: FakeClock) -> None:
    """The log stays quiet for the first 2 s, so the first line is at 16 %."""
    log = io.StringIO()
    simulate_copy(ProgressPrinter(stream=log), clock)
    lines = log.getvalue().splitlines()
    assert len(lines) == 10
    assert lines[0] == "copying: 16 % of 100 MB, 8 MB/s, 10 s left"
    assert lines[4] == "copying: 50 % of 100 MB, 8 MB/s, 6 s left"
    assert lines[-1] == "copying: 100 % of 100 MB, 8 MB/s"


def test_progress_shows_custom_unit_in_total_and_rate(clock: FakeClock) -> None:
    log = io.StringIO()
    with ProgressPrinter(stream=log, unit="nodes") as progress:
        progress("rendering", 0, 5000)
        clock.now += 4
        progress("rendering", 1000, 5000)
    assert log.getvalue() == "rendering: 20 % of 5000 nodes, 250 nodes/s, 16 s left\n"


def test_progress_in_seconds_shows_no_rate(clock: FakeClock) -> None:
    log = io.StringIO()
    with ProgressPrinter(stream=log, unit="s") as progress:
        progress("waiting for ssh", 0, 0)
        clock.now += 7
        progress("waiting for ssh", 7, 60)
    assert log.getvalue() == "waiting for ssh: 11 % of 60 s, 53 s left\n"


def test_log_gets_no_progress_for_short_task(clock: FakeClock) -> None:
    """The task ends within 2 s, the delay before the first line in a log."""
    log = io.StringIO()
    with ProgressPrinter(stream=log) as progress:
        for step in range(11):
            progress("hashing", step * 10, 100)
            clock.now += 0.15
    assert log.getvalue() == ""


def test_log_gets_progress_for_long_task_with_unknown_total(clock: FakeClock) -> None:
    """A total of 0 means unknown. The one line appears after 2 s, at step 16."""
    log = io.StringIO()
    with ProgressPrinter(stream=log) as progress:
        for step in range(30):
            progress("unpacking", step, 0)
            clock.now += 0.125
    assert log.getvalue().splitlines() == ["unpacking: 16 B, 8 B/s"]


def test_terminal_progress_rewrites_one_line_per_task(clock: FakeClock) -> None:
    """Updates come at most every 0.2 s, and are padded to 79 columns to cover the last one."""
    screen = FakeTerminal()
    simulate_copy(ProgressPrinter(stream=screen), clock)
    copy_line, check_line, trailing = screen.getvalue().split("\n")
    assert trailing == ""
    updates = copy_line.split("\r")[1:]
    assert 30 < len(updates) < 60
    assert {len(text) for text in updates} == {79}
    assert updates[-1].rstrip() == "copying: 100 % of 100 MB, 8 MB/s"
    assert check_line.strip() == "checking: 5 B"


def test_json_progress_emits_about_one_event_per_second(clock: FakeClock) -> None:
    log = io.StringIO()
    simulate_copy(ProgressPrinter(as_json=True, stream=log), clock)
    events = [json.loads(line) for line in log.getvalue().splitlines()]
    assert 10 < len(events) < 20
    assert events[-2] == {
        "event": "progress",
        "what": "copying",
        "done": 100_000_000,
        "total": 100_000_000,
    }


@pytest.mark.parametrize(
    ("count", "text"),
    [(0, "0 B"), (999, "999 B"), (1500, "1.5 KB"), (790_000_000, "790 MB"), (13.4e12, "13.4 TB")],
)
def test_human_size_uses_decimal_units(count: float, text: str) -> None:
    assert human_size(count) == text


@pytest.mark.parametrize(("seconds", "text"), [(45, "45 s"), (200, "3:20"), (3720, "1:02:00")])
def test_human_time_formats_seconds_minutes_and_hours(seconds: float, text: str) -> None:
    assert human_time(seconds) == text


def test_progress_in_percent_shows_no_total_or_rate(clock: FakeClock) -> None:
    log = io.StringIO()
    with ProgressPrinter(stream=log, unit="%") as progress:
        for percent in (0, 50):
            progress("making the image", percent, 100)
            clock.now += 30
            progress("making the image", percent + 10, 100)
    assert log.getvalue().splitlines()[0] == "making the image: 10 %, 4:30 left"
