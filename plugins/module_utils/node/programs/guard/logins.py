"""Keeps users from setting weak passwords, and login tokens from lasting for ever."""

import time

from ... import passwords
from ...client import AUTHENTICATION
from ...user_text import number_of, text_of
from .calls import Call
from .questions import Caller
from .token_exchange import MAX_TOKEN_LIFETIME_S
from .values import CDATA_END, RejectionError

#: The default auth driver; oned stores only a hash of its passwords.
_HASHING_DRIVER = "core"
#: These drivers store a public key, a subject or nothing in place of a password.
_DRIVERS_WITHOUT_SECRET = ("ssh", "x509", "ldap", "saml")
_OWN_ACCOUNT = -1
_NEVER = -1
#: The index of the lifetime among the arguments of one.user.login. 0 revokes tokens.
_LIFETIME = 2


def with_limited_lifetime(call: Call, caller: Caller) -> Call:
    """Return a one.user.login call whose new token ends no later than the one that it came with."""
    lifetime_s = call.arguments[_LIFETIME] if call.arguments[_LIFETIME:] else None
    if not isinstance(lifetime_s, int) or not lifetime_s:
        return call
    if not 0 < lifetime_s <= MAX_TOKEN_LIFETIME_S:
        raise RejectionError(
            f"a token lasts at most {MAX_TOKEN_LIFETIME_S} seconds (31 days); give a time"
        )
    expiry = _expiry_of_own_token(call, caller)
    if expiry in (None, _NEVER) or caller.is_admin():
        return call
    remaining_s = max(int(expiry or 0) - int(time.time()), 1)
    arguments = list(call.arguments)
    arguments[_LIFETIME] = min(lifetime_s, remaining_s)
    return call._replace(arguments=tuple(arguments))


def check_new_password(call: Call, password: str, caller: Caller) -> None:
    """Refuse a password that is weak, set with a login token, or unsafe for oned to store."""
    if call.method == "one.user.passwd" and _expiry_of_own_token(call, caller) is not None:
        own_id = number_of(caller.read("user", _OWN_ACCOUNT), "ID")
        if call.arguments[0] in (own_id, _OWN_ACCOUNT):
            raise RejectionError("a login token cannot set your password; log in with the old one")
    if CDATA_END in password and _password_driver(call, caller) != _HASHING_DRIVER:
        raise RejectionError(
            "the password has the end of a CDATA section, and the driver of this account"
            " stores it unhashed; choose another one"
        )
    # oned refuses an empty password, except that one.user.chauth then keeps the old one.
    if password and _password_driver(call, caller) not in _DRIVERS_WITHOUT_SECRET:
        caller.read("user", _OWN_ACCOUNT)  # the estimate takes too long to offer it to strangers
        weakness = passwords.weakness(password)
        if weakness:
            reason, remedy = weakness
            raise RejectionError(f"the password {reason}; {remedy}")


def check_web_login(call: Call, caller: Caller) -> None:
    """Refuse a login token in a web interface, whose session could set the account's password."""
    if _expiry_of_own_token(call, caller) is not None:
        raise RejectionError("log in with your password, not with a login token", AUTHENTICATION)


def _expiry_of_own_token(call: Call, caller: Caller) -> "int | None":
    """Return when the login token that a call came with ends; None if it came without one."""
    secret = call.login.partition(":")[2]
    for token in caller.read("user", _OWN_ACCOUNT).findall("LOGIN_TOKEN"):
        if text_of(token, "TOKEN") == secret:
            return number_of(token, "EXPIRATION_TIME")
    return None


def _password_driver(call: Call, caller: Caller) -> object:
    """Return the auth driver under which oned would store the call's password.

    For one.user.passwd that is the account's current driver, and for one.user.chauth the new one.
    one.user.allocate names it in its third argument, or else gets the default driver.
    """
    if call.method == "one.user.passwd":
        return text_of(caller.read("user", call.arguments[0]), "AUTH_DRIVER")
    if call.method == "one.user.chauth":
        return call.arguments[1]
    return "".join(map(str, call.arguments[2:3])) or _HASHING_DRIVER
