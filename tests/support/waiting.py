"""Wait for conditions. Timeouts are generous, because tests must also pass on a busy host."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

#: A timeout in seconds that is far longer than any expected wait.
LONG_TIMEOUT_S: Final = 600.0


def until(
    description: str,
    condition: Callable[[], bool],
    limit_s: float = LONG_TIMEOUT_S,
    pause_s: float = 0.05,
) -> float:
    """Poll until a condition holds, and return the seconds waited; fail after ``limit_s``."""
    started_at = time.monotonic()
    while not condition():
        assert time.monotonic() - started_at < limit_s, f"not within {limit_s:.0f} s: {description}"
        time.sleep(pause_s)
    return time.monotonic() - started_at
