"""Take samples periodically in a thread, while a test or a benchmark runs."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

T = TypeVar("T")


@contextlib.contextmanager
def sampled(probe: Callable[[], Iterable[T]], pause_s: float) -> Iterator[list[T]]:
    """Yield a list that a thread fills from ``probe``: at once, and after each pause."""
    samples: list[T] = []
    stop_event = threading.Event()

    def watch() -> None:
        samples.extend(probe())
        while not stop_event.wait(pause_s):
            samples.extend(probe())

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield samples
    finally:
        stop_event.set()
        thread.join()
