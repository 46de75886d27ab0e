"""Keeps large calls and answers out of the memory, and out of the way of small ones."""

import contextlib
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from io import BufferedIOBase
from typing import IO, TypeVar

from ...client import OneError

#: A call of up to so many bytes is handled at once.
SMALL_CALL = 1 << 14
#: So many bytes of a large call or answer may be in memory while it waits.
PIECE = 1 << 16
#: /tmp may be memory.
_FOLDER = "/var/tmp"  # noqa: S108 - the files have no name
#: After each turn, the others have the interpreter for so many times as long, up to a limit.
_REST = 3
_LONGEST_REST_S = 5.0
_BETWEEN_REFUSALS_S = 0.05
_REFUSING = threading.Lock()
#: Held while the login of a large call is checked: oned serves only 15 connections by default.
CHECKING = threading.Semaphore(2)
_Result = TypeVar("_Result")


@contextlib.contextmanager
def spooled(stream: BufferedIOBase, size: int, start: bytes = b"") -> "Iterator[IO[bytes]]":
    """Yield a file with ``start`` and what follows in a stream, up to ``size`` bytes in all.

    Its position is at the end. A slow peer holds only this file, and never a turn.
    """
    with tempfile.SpooledTemporaryFile(PIECE, dir=_FOLDER) as file:
        piece = start or stream.read(min(PIECE, size))
        while piece:
            try:
                file.write(piece)
                file.flush()
            except OSError as error:
                raise OneError(f"it cannot write to {_FOLDER} ({error.strerror})") from None
            piece = stream.read(min(PIECE, size - file.tell()))
        yield file


def wait_to_refuse() -> None:
    """Slow down callers whose large calls are refused unread: they may send the next at once."""
    with _REFUSING:
        time.sleep(_BETWEEN_REFUSALS_S)


class Turns:
    """Does large work one piece at a time. An account with much of it delays others by one turn."""

    def __init__(self) -> None:
        # Always the same thread: malloc keeps freed memory for each thread that has used it.
        self._worker = ThreadPoolExecutor(1)
        self._accounts: dict[str, threading.Lock] = {}  # novermin
        self._rested_at = 0.0

    def take(self, account: str, work: "Callable[[], _Result]") -> _Result:
        """Wait for a turn, and return the result of the work."""
        with self._accounts.setdefault(account, threading.Lock()):
            return self._worker.submit(self._after_rest, work).result()

    def _after_rest(self, work: "Callable[[], _Result]") -> _Result:
        time.sleep(max(self._rested_at - time.monotonic(), 0))
        begun = time.monotonic()
        try:
            return work()
        finally:
            ended = time.monotonic()
            self._rested_at = ended + min(_REST * (ended - begun), _LONGEST_REST_S)
