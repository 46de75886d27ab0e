"""Tune Python's garbage collector for short-lived programs that import many modules."""

import atexit
import gc
import os
from functools import cache

#: New objects between two collections. Python's default is 700, or 2000 from 3.13 on.
_THRESHOLD = 100_000


@cache
def collect_rarely() -> None:
    """Make Python's garbage collector run less often, and not at all at exit.

    Collections otherwise take a quarter of Ansible's startup time. ``@cache`` makes a second call
    do nothing.
    """
    gc.set_threshold(_THRESHOLD)
    atexit.register(gc.freeze)
    # A collection in a forked child (pytest runs five at exit) would copy all pages shared with the
    # parent.
    os.register_at_fork(after_in_child=gc.freeze)
