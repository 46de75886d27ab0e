"""An overall deadline for a download, because a socket's timeout restarts with each byte."""

import queue
import threading
import time
from collections.abc import Callable


def start_download(download: "Callable[[], bytes]", limit_s: float) -> "Callable[[], bytes]":
    """Start a download in a thread; return a function that waits for it until the deadline.

    That function raises the download's exception, or ``TimeoutError``. A late download keeps
    running until the program exits, so it must have no side effects. A thread is used because no
    signal interrupts a DNS lookup.
    """
    deadline = time.monotonic() + limit_s
    outcomes: queue.Queue[bytes | Exception] = queue.Queue()  # novermin

    def run() -> None:
        try:
            outcomes.put(download())
        except Exception as error:
            outcomes.put(error)

    def wait() -> bytes:
        try:
            outcome = outcomes.get(timeout=max(deadline - time.monotonic(), 0))
        except queue.Empty:
            raise TimeoutError(f"no whole answer within {limit_s:g} s") from None
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    threading.Thread(target=run, daemon=True).start()
    return wait
