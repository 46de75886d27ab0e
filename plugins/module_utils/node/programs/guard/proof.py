"""Tries on the running cloud what the guard is there to prevent."""

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ... import serveradmin
from ...client import AUTHENTICATION, Client, RefusedError
from ...user_text import printable, text_of
from .token_exchange import is_plain
from .tokens import Tokens


def report(oned: Client, guard: str = serveradmin.GUARD) -> "dict[str, Any]":
    """Return what is wrong, oned's drivers, and the accounts that an admin must know of."""
    config = oned.info("one.system.config")
    names = (text_of(one, "NAME") for one in serveradmin.accounts(oned))
    return {
        "problems": [*serveradmin.differences(oned), *_attempts(oned, guard)],
        "drivers": [one.strip() for one in text_of(config, "AUTH_MAD/AUTHN").split(",")],
        "servers": serveradmin.other_servers(oned),
        "without_web": [printable(name) for name in names if not is_plain(name.encode())],
    }


def _accepts(endpoint: str, login: str) -> bool:
    try:
        Client(endpoint, login=login).call("one.system.version")
    except RefusedError as error:
        if error.code == AUTHENTICATION:
            return False
        raise
    return True


def _attempts(oned: Client, guard: str) -> "Iterator[str]":
    tokens = Tokens(oned.auth_file)
    end = int(time.time()) + 120
    own = f"{serveradmin.NAME}:{serveradmin.NAME}"
    token, other = (
        tokens.seal(f"{serveradmin.NAME}:{who}:{end}") for who in (serveradmin.NAME, oned.user)
    )
    if not _accepts(guard, f"{own}:{token}"):
        yield "a right token is refused; see journalctl -u b2ct-guard"
    foreign = f"{own}:999999999"
    login = Path(oned.auth_file).read_text(encoding="utf-8").splitlines()[0].strip()
    if _accepts(oned.endpoint, login) and _accepts(oned.endpoint, f"{serveradmin.NAME}:{login}"):
        yield "oned takes a remembered password for a token: SESSION_EXPIRATION_TIME is not 0"
    for endpoint, attempt, problem in (
        (oned.endpoint, f"{own}:{token}", "oned accepts a token that has not passed the guard"),
        (guard, f"{own}:{other}", "a token is accepted for another user"),
        (guard, f"{foreign}:{tokens.seal(f'{foreign}:{end}')}", "a foreign group is accepted"),
    ):
        if _accepts(endpoint, attempt):
            yield problem
