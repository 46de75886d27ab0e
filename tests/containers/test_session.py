"""A session leaves nothing behind, however it ends."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.containers.places import ROOT
from tests.containers.session import Session

pytestmark = pytest.mark.slow
_START_SESSION_SCRIPT = """
import sys, time
from tests.containers.session import Session
session = Session(sys.argv[1])
session.start()
print(session.init, flush=True)
time.sleep(600)
"""


@pytest.fixture
def session_name() -> Iterator[str]:
    assert os.geteuid() == 0, "sessions need root"
    name = f"test-{os.getpid()}"
    yield name
    Session(name).stop()


def pids_in_session(init_pid: int) -> list[int]:
    """Return the PIDs of all processes in the PID namespace of a session's first process."""
    namespace = Path(f"/proc/{init_pid}/ns/pid").readlink()
    pids = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if (process / "ns/pid").readlink() == namespace:
                pids.append(int(process.name))
        except OSError:
            continue
    return pids


def wait_until_gone(pids: list[int]) -> None:
    for _ in range(6000):
        if not any(Path(f"/proc/{pid}").exists() for pid in pids):
            return
        time.sleep(0.1)
    remaining = [pid for pid in pids if Path(f"/proc/{pid}").exists()]
    raise AssertionError(f"processes are left: {remaining}")


def test_killing_the_runner_ends_all_processes_of_its_session(session_name: str) -> None:
    """A child process starts a session and gets SIGKILL while `sleep` runs in that session."""
    with subprocess.Popen(
        [sys.executable, "-c", _START_SESSION_SCRIPT, session_name],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        text=True,
    ) as runner:
        assert runner.stdout is not None
        init_pid = int(runner.stdout.readline())
        session = Session(session_name)
        with subprocess.Popen(session.command(["sleep", "500"])) as sleeper:
            while len(pids_in_session(init_pid)) < 3:
                time.sleep(0.05)
            pids = [init_pid, *pids_in_session(init_pid)]
            runner.send_signal(signal.SIGKILL)
            runner.wait()
            wait_until_gone([pid for pid in pids if pid != sleeper.pid])
    assert session.init is None


def test_sigterm_ends_a_running_scenario_and_removes_its_session() -> None:
    with subprocess.Popen(
        [sys.executable, "-m", "tests.containers.runner", "test", "mariadb"],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        text=True,
    ) as runner:
        assert runner.stdout is not None
        assert any("PLAY [" in line for line in runner.stdout)
        runner.terminate()
        later_output = runner.stdout.read()
    assert runner.returncode == 128 + signal.SIGTERM
    assert "converge" not in later_output
    assert not Session(f"mariadb-{runner.pid}").folder.exists()


def test_a_session_has_its_own_network_and_processes(session_name: str) -> None:
    session = Session(session_name)
    session.start()
    links = session.run(["ip", "-brief", "link"], capture_output=True).stdout
    assert sorted(line.split()[0] for line in links.splitlines()) == ["lo", "tap0"]
    assert session.run(["sh", "-c", "echo $$"], capture_output=True).stdout.strip() != str(
        os.getpid()
    )
    assert (session.folder / "id_ed25519").stat().st_mode & 0o077 == 0
    folder = session.folder
    session.stop()
    assert not folder.exists()
    assert session.init is None
