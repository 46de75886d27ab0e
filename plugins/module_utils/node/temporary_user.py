"""An ordinary OpenNebula user that exists only during one check."""

import re
import secrets
from collections.abc import Iterator
from contextlib import contextmanager

from .client import Client
from .locking import locked
from .user_text import text_of

_PREFIX = "b2ct-verify-"
_NAME_PATTERN = re.compile(_PREFIX + "[0-9a-f]{16}")
_USERS_GROUP_ID = 1


@contextmanager
def temporary_user(oned: Client) -> "Iterator[str]":
    """Create a member of the group ``users`` who may run no VMs, and yield ``name:password``.

    The password is only in this process's memory, so nobody can use an account that a killed run
    leaves behind. The next run deletes it.
    """
    name = _PREFIX + secrets.token_hex(8)
    password = secrets.token_hex(32)
    # Concurrent runs would delete each other's user.
    with locked(oned.auth_file):
        _delete_leftovers(oned)
        user_id = oned.call("one.user.allocate", name, password, "core", [_USERS_GROUP_ID])
        try:
            oned.call("one.user.quota", user_id, "VM=[VMS=0]")
            yield f"{name}:{password}"
        finally:
            oned.call("one.user.delete", user_id)


def _delete_leftovers(oned: Client) -> None:
    """Delete the temporary users that killed runs have left behind."""
    for user in oned.info("one.userpool.info").findall("USER"):
        if (
            _NAME_PATTERN.fullmatch(text_of(user, "NAME"))
            and text_of(user, "AUTH_DRIVER") == "core"
        ):
            oned.call("one.user.delete", int(text_of(user, "ID")))
