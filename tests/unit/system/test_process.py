"""No process that was started within ``contained()`` outlives it."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from b2ct.system import process as processes
from b2ct.system.process import Process, contained, process
from tests.support.waiting import until

#: A daemon: its parent has ended, and it has a session of its own.
DAEMON = "setsid sh -c 'echo $$ > part; mv part pid; exec sleep 1h' < /dev/null > /dev/null 2>&1 &"
DEAF = DAEMON.replace("setsid sh -c '", 'setsid sh -c \'trap "" TERM; ')


def start_daemon(folder: Path, script: str) -> Process:
    subprocess.run(["sh", "-c", script], cwd=folder, check=True)
    until("the daemon runs", (folder / "pid").exists)
    daemon = process(int((folder / "pid").read_text()))
    assert daemon is not None
    return daemon


def test_a_daemon_ends_with_the_block(tmp_path: Path) -> None:
    with contained():
        daemon = start_daemon(tmp_path, DAEMON)
        assert daemon.alive
    assert not daemon.alive
    assert process(daemon.pid) != daemon, "a zombie is left"


def test_a_process_that_does_not_listen_is_killed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(processes, "_EXIT_TIMEOUT_S", 0.5)
    with contained():
        daemon = start_daemon(tmp_path, DEAF)
    until("it was killed", lambda: not daemon.alive)


def test_what_ran_before_goes_on() -> None:
    before = subprocess.Popen(["sleep", "1h"])
    try:
        with contained():
            within = subprocess.Popen(["sleep", "1h"])
        assert before.poll() is None
        assert process(within.pid) is None
    finally:
        before.kill()
        before.wait()


@pytest.fixture(params=[signal.SIGTERM, signal.SIGHUP])
def request_to_end(request: pytest.FixtureRequest) -> Iterator[signal.Signals]:
    """A signal as a program at a terminal has it, however the tests were started."""
    former = signal.signal(request.param, signal.SIG_DFL)
    yield request.param
    signal.signal(request.param, former)


def test_a_request_to_end_is_an_interrupt(tmp_path: Path, request_to_end: signal.Signals) -> None:
    with pytest.raises(KeyboardInterrupt), contained():
        daemon = start_daemon(tmp_path, DAEMON)
        os.kill(os.getpid(), request_to_end)
        signal.pause()
    assert not daemon.alive
    assert signal.getsignal(request_to_end) == signal.SIG_DFL


def test_nohup_is_respected(request_to_end: signal.Signals) -> None:
    signal.signal(request_to_end, signal.SIG_IGN)
    with contained():
        os.kill(os.getpid(), request_to_end)
