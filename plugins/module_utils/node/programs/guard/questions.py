"""Distinguishes oned's refusal of a query by the guard from a failure of oned itself."""

from ...client import REPLICATION, BadAnswerError, OneError, RefusedError

#: oned's error code for its own faults, and for a disabled zone.
INTERNAL = 0x2000


def raise_unless_refusal(error: OneError) -> None:
    """Re-raise an error that is a failure of oned, and not due to the caller or its objects."""
    is_refusal = isinstance(error, RefusedError) and error.code not in (INTERNAL, REPLICATION)
    if not is_refusal and not isinstance(error, BadAnswerError):
        raise error
