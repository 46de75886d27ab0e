"""The backend of the checks: one session for all commands of a host."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from b2ct.remote.connection import CommandTimeoutError, Connection, SessionBackend
from tests.support.waiting import LONG_TIMEOUT_S


@pytest.fixture
def backend(tmp_path: Path) -> Iterator[SessionBackend]:
    made = SessionBackend(
        Connection("localhost", local=True, become=False), tmp_path, LONG_TIMEOUT_S
    )
    yield made
    if made._session is not None:
        made._session.close()


def test_commands_share_a_session(backend: SessionBackend) -> None:
    first = backend.run("echo $PPID; echo %s; echo wrong >&2; exit 3", "it's")
    shell, text = first.stdout.splitlines()
    assert (first.rc, text, first.stderr) == (3, "it's", "wrong")
    assert backend.run("echo $PPID; cat").stdout.split() == [shell]
    assert backend.run("printf 'a\\377\\n\\n'").stdout == "a\ufffd\n\n"
    assert len(backend.run("head -c 300000 /dev/zero | tr '\\0' x").stdout) == 300_000


def test_a_slow_command_ends_the_session_and_the_next_one_has_another(
    backend: SessionBackend,
) -> None:
    backend.run("true")
    backend._timeout_s = 0.1
    with pytest.raises(CommandTimeoutError, match="no answer within 0 s to: sleep 5"):
        backend.run("sleep 5")
    backend._timeout_s = LONG_TIMEOUT_S
    assert backend.run("echo again").stdout == "again\n"


def test_without_a_session_each_command_has_a_call_of_its_own(backend: SessionBackend) -> None:
    backend.run("true")
    assert backend._session is not None
    backend._session._process.kill()
    backend._session._process.wait()
    assert backend.run("echo alone").stdout == "alone\n"
