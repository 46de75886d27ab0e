"""Spools large calls and responses to disk, and throttles them so that small calls stay fast."""

import contextlib
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from io import BufferedIOBase
from typing import IO, TypeVar

from ...client import OneError

#: A call up to this size is handled immediately.
SMALL_CALL_BYTES = 1 << 14
#: How much of a large call or response may be in memory while it waits.
CHUNK_BYTES = 1 << 16
#: Not /tmp, which may be a tmpfs.
_SPOOL_DIR = "/var/tmp"  # noqa: S108 - the files have no name
#: After each large job, the worker rests this many times as long, up to a limit, so that other
#: threads get the interpreter.
_REST_FACTOR = 3
_MAX_REST_S = 5.0
_BETWEEN_REFUSALS_S = 0.05
_REFUSAL_LOCK = threading.Lock()
#: Limits concurrent credential checks of large calls: oned serves only 15 connections by default.
LOGIN_CHECK_SLOTS = threading.Semaphore(2)
_Result = TypeVar("_Result")


@contextlib.contextmanager
def spooled(stream: BufferedIOBase, size: int, head: bytes = b"") -> "Iterator[IO[bytes]]":
    """Yield a temporary file with ``head`` and the rest of the stream, up to ``size`` bytes.

    The file's position is at its end. A slow peer holds only this file, never the work queue.
    """
    with tempfile.SpooledTemporaryFile(CHUNK_BYTES, dir=_SPOOL_DIR) as file:
        chunk = head or stream.read(min(CHUNK_BYTES, size))
        while chunk:
            try:
                file.write(chunk)
                file.flush()
            except OSError as error:
                raise OneError(f"it cannot write to {_SPOOL_DIR} ({error.strerror})") from None
            chunk = stream.read(min(CHUNK_BYTES, size - file.tell()))
        yield file


def delay_refusal() -> None:
    """Pause before refusing a large call that was not read.

    Its caller could otherwise send the next one at once. The lock makes all refusals take turns.
    """
    with _REFUSAL_LOCK:
        time.sleep(_BETWEEN_REFUSALS_S)


class LargeWorkQueue:
    """Runs large jobs one at a time. A busy account delays other accounts by one job at most."""

    def __init__(self) -> None:
        # Always the same thread: malloc keeps freed memory for each thread that has used it.
        self._worker = ThreadPoolExecutor(1)
        self._account_locks: dict[str, threading.Lock] = {}  # novermin
        self._rest_until = 0.0

    def run_in_turn(self, account: str, work: "Callable[[], _Result]") -> _Result:
        """Queue a job behind the account's earlier jobs, and return its result."""
        with self._account_locks.setdefault(account, threading.Lock()):
            return self._worker.submit(self._run_after_rest, work).result()

    def _run_after_rest(self, work: "Callable[[], _Result]") -> _Result:
        """Wait out the rest period, run a job, and set the next rest by the job's duration."""
        time.sleep(max(self._rest_until - time.monotonic(), 0))
        started_at = time.monotonic()
        try:
            return work()
        finally:
            ended_at = time.monotonic()
            self._rest_until = ended_at + min(_REST_FACTOR * (ended_at - started_at), _MAX_REST_S)
