"""Waiting for events. Time limits are far away: a test must pass on a busy machine, too."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

#: Much longer than anything takes that is waited for, in seconds.
FAR_S: Final = 600.0


def until(
    what: str, met: Callable[[], bool], limit_s: float = FAR_S, pause_s: float = 0.05
) -> float:
    """Wait until a condition holds; return how long it took."""
    begun = time.monotonic()
    while not met():
        assert time.monotonic() - begun < limit_s, f"not within {limit_s:.0f} s: {what}"
        time.sleep(pause_s)
    return time.monotonic() - begun
