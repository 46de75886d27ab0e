"""Self-test of the guard: tries forged tokens against the running cloud."""

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ... import serveradmin
from ...client import AUTHENTICATION, Client, RefusedError
from ...user_text import printable, text_of
from .token_exchange import is_token_safe_name
from .tokens import Tokens


def report(oned: Client, guard: str = serveradmin.GUARD_ENDPOINT) -> "dict[str, Any]":
    """Self-test the guard (the API filter in front of oned), and return a report.

    It has the ``problems``, oned's auth ``drivers``, the server accounts other than serveradmin
    (``servers``), and the users whose names FireEdge cannot put into a token (``without_web``).
    """
    config = oned.info("one.system.config")
    names = (text_of(account, "NAME") for account in serveradmin.accounts(oned))
    return {
        "problems": [*serveradmin.guard_mismatches(oned), *_token_problems(oned, guard)],
        "drivers": [driver.strip() for driver in text_of(config, "AUTH_MAD/AUTHN").split(",")],
        "servers": serveradmin.other_server_accounts(oned),
        "without_web": [printable(name) for name in names if not is_token_safe_name(name.encode())],
    }


def _accepts(endpoint: str, login: str) -> bool:
    """Return whether an endpoint accepts the credentials."""
    try:
        Client(endpoint, login=login).call("one.system.version")
    except RefusedError as error:
        if error.code == AUTHENTICATION:
            return False
        raise
    return True


def _token_problems(oned: Client, guard: str) -> "Iterator[str]":
    """Yield a problem if the guard refuses a valid token, or if a misused one is accepted.

    Services log in as ``serveradmin:USER[:GROUP]:TOKEN``; the part before the token is the claim.
    ``guard`` is the guard's endpoint. 999999999 stands for a group that the user is not in.
    """
    tokens = Tokens(oned.auth_file)
    expiry = int(time.time()) + 120
    own_claim = f"{serveradmin.NAME}:{serveradmin.NAME}"
    token, other_token = (
        tokens.seal(f"{serveradmin.NAME}:{user_name}:{expiry}")
        for user_name in (serveradmin.NAME, oned.user)
    )
    if not _accepts(guard, f"{own_claim}:{token}"):
        yield "a right token is refused; see journalctl -u b2ct-guard"
    foreign_claim = f"{own_claim}:999999999"
    login = Path(oned.auth_file).read_text(encoding="utf-8").splitlines()[0].strip()
    if _accepts(oned.endpoint, login) and _accepts(oned.endpoint, f"{serveradmin.NAME}:{login}"):
        yield "oned takes a remembered password for a token: SESSION_EXPIRATION_TIME is not 0"
    for endpoint, credentials, problem in (
        (
            oned.endpoint,
            f"{own_claim}:{token}",
            "oned accepts a token that has not passed the guard",
        ),
        (guard, f"{own_claim}:{other_token}", "a token is accepted for another user"),
        (
            guard,
            f"{foreign_claim}:{tokens.seal(f'{foreign_claim}:{expiry}')}",
            "a foreign group is accepted",
        ),
    ):
        if _accepts(endpoint, credentials):
            yield problem
