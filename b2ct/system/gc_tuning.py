"""Settings of Python's garbage collector for programs that import much and end soon."""

import atexit
import gc
import os
from functools import cache

#: New objects between two collections. Python's default is 700, or 2000 from 3.13 on.
_THRESHOLD = 100_000


@cache
def collect_rarely() -> None:
    """Collect garbage less often, and not at the exit: that is a quarter of Ansible's start."""
    gc.set_threshold(_THRESHOLD)
    atexit.register(gc.freeze)
    # A collection in a fork (pytest ends with five) would copy all that it shares with its parent.
    os.register_at_fork(after_in_child=gc.freeze)
