"""Exchanges a valid service token for the secret that serveradmin's auth driver accepts."""

import re
import sys
import threading
import time
from xml.etree.ElementTree import ParseError, fromstring

from ...client import Client, OneError
from ...user_text import printable, text_of
from .questions import raise_unless_refusal
from .tokens import Tokens

#: Matches a call up to the end of its credentials, only in the few forms that the services send. In
#: any other form, oned might read the token's position as a value that users can see.
_TOKEN_CALL = re.compile(
    rb"""(?:<\?xml\ version=["']1\.0["'](?:\ encoding=["'](?:UTF|utf)-8["'])?\ ?\?>)?\s*
    <methodCall>\s*<methodName>one\.[a-z_.]+</methodName>\s*
    <params>\s*<param>\s*<value>(?:\s*<string>)?
    (?P<claim>serveradmin:(?P<user>[^\x00-\x20:<>&]+)(?::(?P<group>-1|0|[1-9][0-9]{0,8}))?:)
    (?P<token>[A-Za-z0-9+/=]+)</(?:string|value)>""",
    re.VERBOSE,
)
#: FireEdge opens a console with serveradmin's own token and the user's name; it never reveals that
#: token.
_SERVERADMIN_CLAIM = b"serveradmin:serveradmin:"
#: The first NAME in an account's XML is the account's own.
_NAME = re.compile(rb"&lt;NAME&gt;(.*?)&lt;", re.DOTALL)
#: FireEdge's longest session is 60 hours by default. Tokens are not signed, so every accepted
#: expiry time is one more value that a forger could hit.
MAX_TOKEN_LIFETIME_S = 31 * 86400
#: How long an account's groups are cached.
GROUP_CACHE_S = 5.0


class TokenExchange:
    """Replaces a service's valid token with the secret that serveradmin's auth driver accepts.

    A token is valid only for exactly the user and group for which it was issued.
    """

    def __init__(self, oned: str, tokens: Tokens, secret: str) -> None:
        self._endpoint = oned
        self._tokens = tokens
        self._secret = secret
        self._group_cache: dict[str, tuple[float, frozenset[str]]] = {}  # novermin
        self._lookup_locks: dict[str, threading.Lock] = {}  # novermin

    def exchange(self, request: bytes) -> "bytes | None":
        """Return the request with its valid token replaced by the secret; otherwise None.

        :raises OneError: the token cannot be validated.
        """
        call = _TOKEN_CALL.match(request)
        if not call:
            return None
        try:
            rejection = self._rejection_reason(call)
        except OSError as error:
            raise OneError(f"the key of the tokens cannot be read ({error.strerror})") from None
        except OneError as error:
            raise_unless_refusal(error)
            rejection = error.reason
        except UnicodeError as error:
            rejection = str(error)
        if rejection:
            claim = printable(call.group("claim")[:-1].decode(errors="replace"), 200)
            print(f"refused {claim}: {printable(rejection)}", file=sys.stderr)
            return None
        return request[: call.start("token")] + self._secret.encode() + request[call.end("token") :]

    def _rejection_reason(self, call: "re.Match[bytes]") -> str:
        """Return why the call's token is invalid for the user it claims; ``""`` if valid.

        The claim is the credentials' prefix, ``serveradmin:USER[:GROUP]:``. A decrypted token is
        that claim, or serveradmin's own, followed by a ten-digit expiry time.
        """
        plaintext = self._tokens.open(call.group("token"))
        if (
            plaintext[:-10] not in (call.group("claim"), _SERVERADMIN_CLAIM)
            or not plaintext[-10:].isdigit()
        ):
            return "the token was made for somebody else, or with another password"
        if not 0 < int(plaintext[-10:]) - time.time() <= MAX_TOKEN_LIFETIME_S:
            return f"the token has ended, or lasts more than {MAX_TOKEN_LIFETIME_S // 86400} days"
        name = call.group("user").decode()
        with self._lookup_locks.setdefault(name, threading.Lock()):  # an account's XML can be large
            groups = self._group_ids(name)
        if not groups:
            return "no enabled account has exactly this name"
        if (call.group("group") or b"-1").decode() not in {"-1", *groups}:
            return "the user is not in this group"
        return ""

    def _group_ids(self, name: str) -> "frozenset[str]":
        """Return an account's group IDs, cached briefly; none if the account is disabled.

        For a service's call, oned itself checks neither the group nor whether the account is
        enabled.
        """
        cached_until, groups = self._group_cache.get(name, (0.0, frozenset()))
        if time.monotonic() >= cached_until:
            oned = Client(self._endpoint, login=f"serveradmin:{name}:{self._secret}")
            user = oned.info("one.user.info", -1)
            # MariaDB finds an account by other spellings, too.
            is_valid = text_of(user, "NAME") == name and text_of(user, "ENABLED") == "1"
            groups = frozenset(
                group.text or "" for group in user.findall("GROUPS[1]/ID") if is_valid
            )
            self._group_cache[name] = time.monotonic() + GROUP_CACHE_S, groups
        return groups


def is_token_safe_name(name: bytes) -> bool:
    """Return whether FireEdge can safely create a token for this user name.

    It encrypts only the lowest byte of each character, so a non-ASCII name would become another
    account's name.
    """
    return bool(re.fullmatch(rb"[!-~]+", name)) and b"&" not in name


def why_account_unsafe(reply: bytes, *, is_login: bool) -> str:
    """Return why a service must not get this one.user.info response; ``""`` if it may.

    The services create their tokens for the name in it. oned does not escape the account's
    attributes, so a user could inject another NAME. An error response is always safe.
    """
    if b"<boolean>1</boolean>" not in reply:
        return ""
    name = _NAME.search(reply)
    if not name or (reply.count(b"&lt;NAME") > 1 and not _has_one_name(reply)):
        return "The attributes of this account disturb its description."
    if is_login and not is_token_safe_name(name.group(1)):
        return "The name of this account has characters beyond ASCII."
    return ""


def _has_one_name(reply: bytes) -> bool:
    """Return whether the account in a response is well-formed XML with exactly one NAME."""
    try:
        # Parse strictly: each service's parser would repair malformed XML differently.
        account = fromstring(fromstring(reply).findtext(".//string", ""))  # noqa: S314 - oned's
    except ParseError:
        return False
    return len(account.findall("NAME")) == 1
