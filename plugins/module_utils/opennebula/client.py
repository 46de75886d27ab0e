"""Re-exports oned's client under its former module name, for sites' own programs."""

from ..node.client import (
    ACTION,
    AUTHENTICATION,
    AUTHORIZATION,
    DEFAULT_AUTH_FILE,
    DEFAULT_ENDPOINT,
    LOCKED,
    NO_EXISTS,
    REPLICATION,
    Client,
    LostError,
    OneError,
    RefusedError,
)
from ..node.user_text import number_of, text_of

__all__ = [
    "ACTION", "AUTHENTICATION", "AUTHORIZATION", "DEFAULT_AUTH_FILE", "DEFAULT_ENDPOINT", "LOCKED",
    "NO_EXISTS", "REPLICATION", "Client", "LostError", "OneError", "RefusedError", "number_of",
    "text_of",
]  # fmt: skip
