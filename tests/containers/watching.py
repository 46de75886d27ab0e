"""Does something again and again in a thread, while a test or a benchmark runs."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

T = TypeVar("T")


@contextlib.contextmanager
def sampled(look: Callable[[], Iterable[T]], pause_s: float) -> Iterator[list[T]]:
    """Return a list that fills with what ``look`` finds: at once, and after each pause."""
    found: list[T] = []
    end = threading.Event()

    def watch() -> None:
        found.extend(look())
        while not end.wait(pause_s):
            found.extend(look())

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield found
    finally:
        end.set()
        thread.join()
