"""Distinguishes oned's refusal of a query by the guard from a failure of oned itself."""

from ...client import REPLICATION, BadAnswerError, OneError, RefusedError

#: oned's error code for its own faults, and for a disabled zone.
INTERNAL = 0x2000


def raise_unless_refusal(error: OneError) -> None:
    """Re-raise an error if oned itself has failed.

    Return if oned has refused the caller, or if one of the objects is unreadable: both are answers
    to the guard's query.
    """
    is_refusal = isinstance(error, RefusedError) and error.code not in (INTERNAL, REPLICATION)
    if not is_refusal and not isinstance(error, BadAnswerError):
        raise error
