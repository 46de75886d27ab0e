"""Tells oned's "no" to a question of the guard from a failure to ask it."""

from ...client import REPLICATION, BadAnswerError, OneError, RefusedError

#: oned's error code for its own faults, and for a disabled zone.
INTERNAL = 0x2000


def raise_unless_no(error: OneError) -> None:
    """Raise an error again if it says nothing about the caller or the caller's objects."""
    is_no = isinstance(error, RefusedError) and error.code not in (INTERNAL, REPLICATION)
    if not is_no and not isinstance(error, BadAnswerError):
        raise error
