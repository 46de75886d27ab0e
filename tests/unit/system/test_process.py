"""Tests that no process started within ``contained()`` outlives the block."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from b2ct.system import process as processes
from b2ct.system.process import Process, contained, process
from tests.support.waiting import until

#: Starts a daemon: its parent exits, and it runs in its own session.
DAEMON_SCRIPT = (
    "setsid sh -c 'echo $$ > part; mv part pid; exec sleep 1h' < /dev/null > /dev/null 2>&1 &"
)
IGNORES_SIGTERM = DAEMON_SCRIPT.replace("setsid sh -c '", 'setsid sh -c \'trap "" TERM; ')


def start_daemon(folder: Path, script: str) -> Process:
    subprocess.run(["sh", "-c", script], cwd=folder, check=True)
    until("the daemon runs", (folder / "pid").exists)
    daemon = process(int((folder / "pid").read_text()))
    assert daemon is not None
    return daemon


def test_daemon_is_stopped_and_reaped_when_contained_block_ends(tmp_path: Path) -> None:
    with contained():
        daemon = start_daemon(tmp_path, DAEMON_SCRIPT)
        assert daemon.alive
    assert not daemon.alive
    assert process(daemon.pid) != daemon, "a zombie is left"


def test_process_that_ignores_sigterm_is_killed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(processes, "_EXIT_TIMEOUT_S", 0.5)
    with contained():
        daemon = start_daemon(tmp_path, IGNORES_SIGTERM)
    until("it was killed", lambda: not daemon.alive)


def test_process_started_before_the_block_keeps_running() -> None:
    earlier_process = subprocess.Popen(["sleep", "1h"])
    try:
        with contained():
            inner_process = subprocess.Popen(["sleep", "1h"])
        assert earlier_process.poll() is None
        assert process(inner_process.pid) is None
    finally:
        earlier_process.kill()
        earlier_process.wait()


@pytest.fixture(params=[signal.SIGTERM, signal.SIGHUP])
def stop_signal(request: pytest.FixtureRequest) -> Iterator[signal.Signals]:
    """Provide SIGTERM or SIGHUP with its default handler, however pytest was started."""
    previous_handler = signal.signal(request.param, signal.SIG_DFL)
    yield request.param
    signal.signal(request.param, previous_handler)


def test_sigterm_or_sighup_raises_keyboard_interrupt_and_stops_daemon(
    tmp_path: Path, stop_signal: signal.Signals
) -> None:
    with pytest.raises(KeyboardInterrupt), contained():
        daemon = start_daemon(tmp_path, DAEMON_SCRIPT)
        os.kill(os.getpid(), stop_signal)
        signal.pause()
    assert not daemon.alive
    assert signal.getsignal(stop_signal) == signal.SIG_DFL


def test_signal_ignored_by_nohup_stays_ignored_in_the_block(stop_signal: signal.Signals) -> None:
    """The test passes if the signal raises no KeyboardInterrupt."""
    signal.signal(stop_signal, signal.SIG_IGN)
    with contained():
        os.kill(os.getpid(), stop_signal)


def test_more_children_need_no_more_reads_of_the_process_table(monkeypatch) -> None:
    """A large site leaves one ssh process for each node."""
    scandir = Mock(wraps=os.scandir)
    sleep = Mock(wraps=time.sleep)
    monkeypatch.setattr(os, "scandir", scandir)
    monkeypatch.setattr(time, "sleep", sleep)
    with contained():
        children = [subprocess.Popen(["sleep", "1h"]) for _ in range(20)]
    assert all(process(child.pid) is None for child in children)
    assert scandir.call_count <= sleep.call_count + 2
