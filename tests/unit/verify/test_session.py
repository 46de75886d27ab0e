"""Tests of ``SessionBackend``, which runs all of a host's check commands in one session."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from b2ct.remote.connection import CommandTimeoutError, Connection, SessionBackend
from tests.support.waiting import LONG_TIMEOUT_S


@pytest.fixture
def backend(tmp_path: Path) -> Iterator[SessionBackend]:
    session_backend = SessionBackend(
        Connection("localhost", local=True, become=False), tmp_path, LONG_TIMEOUT_S
    )
    yield session_backend
    if session_backend._session is not None:
        session_backend._session.close()


def test_commands_share_one_shell_and_keep_their_output_and_exit_code(
    backend: SessionBackend,
) -> None:
    first = backend.run("echo $PPID; echo %s; echo wrong >&2; exit 3", "it's")
    shell_pid, text = first.stdout.splitlines()
    assert (first.rc, text, first.stderr) == (3, "it's", "wrong")
    assert backend.run("echo $PPID; cat").stdout.split() == [shell_pid]
    assert backend.run("printf 'a\\377\\n\\n'").stdout == "a\ufffd\n\n"
    assert len(backend.run("head -c 300000 /dev/zero | tr '\\0' x").stdout) == 300_000


def test_command_after_a_timeout_runs_in_a_new_session(
    backend: SessionBackend,
) -> None:
    backend.run("true")
    backend._timeout_s = 0.1
    with pytest.raises(CommandTimeoutError, match="no answer within 0 s to: sleep 5"):
        backend.run("sleep 5")
    backend._timeout_s = LONG_TIMEOUT_S
    assert backend.run("echo again").stdout == "again\n"


def test_command_still_runs_after_session_process_was_killed(backend: SessionBackend) -> None:
    backend.run("true")
    assert backend._session is not None
    backend._session._process.kill()
    backend._session._process.wait()
    assert backend.run("echo alone").stdout == "alone\n"
