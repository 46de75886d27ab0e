"""Decides which calls get the secret that serveradmin's driver accepts."""

import re
import sys
import threading
import time
from xml.etree.ElementTree import ParseError, fromstring

from ...client import Client, OneError
from ...user_text import printable, text_of
from .questions import raise_unless_no
from .tokens import Tokens

#: The beginning of a call up to the end of its login, in the few forms that the services write. In
#: any other form, oned might take the place of the token for a value that users can read.
_CALL = re.compile(
    rb"""(?:<\?xml\ version=["']1\.0["'](?:\ encoding=["'](?:UTF|utf)-8["'])?\ ?\?>)?\s*
    <methodCall>\s*<methodName>one\.[a-z_.]+</methodName>\s*
    <params>\s*<param>\s*<value>(?:\s*<string>)?
    (?P<claim>serveradmin:(?P<user>[^\x00-\x20:<>&]+)(?::(?P<group>-1|0|[1-9][0-9]{0,8}))?:)
    (?P<token>[A-Za-z0-9+/=]+)</(?:string|value)>""",
    re.VERBOSE,
)
#: FireEdge opens a console with serveradmin's own token and the user's name. It shows it to nobody.
_OWN = b"serveradmin:serveradmin:"
#: The first name in the description of an account is its own.
_NAME = re.compile(rb"&lt;NAME&gt;(.*?)&lt;", re.DOTALL)
#: FireEdge's longest session has 60 hours by default. The tokens have no signature, so each value
#: that counts is one more that a forger may hit.
LONGEST_S = 31 * 86400
#: For how long the groups of an account are remembered.
KNOWN_S = 5.0


class Voucher:
    """Replaces a token by the secret if the token was made for just this user and group."""

    def __init__(self, oned: str, tokens: Tokens, secret: str) -> None:
        self._oned = oned
        self._tokens = tokens
        self._secret = secret
        self._known: dict[str, tuple[float, frozenset[str]]] = {}  # novermin
        self._asking: dict[str, threading.Lock] = {}  # novermin

    def vouch(self, start: bytes) -> "bytes | None":
        """Return the beginning of a call with the secret; None if it must go on as it is.

        :raises OneError: the token cannot be judged.
        """
        call = _CALL.match(start)
        if not call:
            return None
        try:
            objection = self._objection(call)
        except OSError as error:
            raise OneError(f"the key of the tokens cannot be read ({error.strerror})") from None
        except OneError as error:
            raise_unless_no(error)
            objection = error.reason
        except UnicodeError as error:
            objection = str(error)
        if objection:
            claim = printable(call.group("claim")[:-1].decode(errors="replace"), 200)
            print(f"refused {claim}: {printable(objection)}", file=sys.stderr)
            return None
        return start[: call.start("token")] + self._secret.encode() + start[call.end("token") :]

    def _objection(self, call: "re.Match[bytes]") -> str:
        sealed = self._tokens.open(call.group("token"))
        if sealed[:-10] not in (call.group("claim"), _OWN) or not sealed[-10:].isdigit():
            return "the token was made for somebody else, or with another password"
        if not 0 < int(sealed[-10:]) - time.time() <= LONGEST_S:
            return f"the token has ended, or lasts more than {LONGEST_S // 86400} days"
        name = call.group("user").decode()
        with self._asking.setdefault(name, threading.Lock()):  # an account can be large
            groups = self._groups(name)
        if not groups:
            return "no enabled account has exactly this name"
        if (call.group("group") or b"-1").decode() not in {"-1", *groups}:
            return "the user is not in this group"
        return ""

    def _groups(self, name: str) -> "frozenset[str]":
        """Return the groups of an account; none if it is disabled. oned checks neither."""
        until, groups = self._known.get(name, (0.0, frozenset()))
        if time.monotonic() >= until:
            oned = Client(self._oned, login=f"serveradmin:{name}:{self._secret}")
            user = oned.info("one.user.info", -1)
            # MariaDB finds an account by other spellings, too.
            counts = text_of(user, "NAME") == name and text_of(user, "ENABLED") == "1"
            groups = frozenset(one.text or "" for one in user.findall("GROUPS[1]/ID") if counts)
            self._known[name] = time.monotonic() + KNOWN_S, groups
        return groups


def is_plain(name: bytes) -> bool:
    """Whether FireEdge can make a token for an account.

    It seals only the lowest byte of each character: beyond ASCII, that is another account's name.
    """
    return bool(re.fullmatch(rb"[!-~]+", name)) and b"&" not in name


def objection_to(reply: bytes, *, login: bool) -> str:
    """Return why a service must not get oned's description of an account; nothing if it may.

    The services make their tokens for the name in it, and oned does not escape its attributes.
    """
    if b"<boolean>1</boolean>" not in reply:
        return ""
    name = _NAME.search(reply)
    if not name or (reply.count(b"&lt;NAME") > 1 and not _has_one_name(reply)):
        return "The attributes of this account disturb its description."
    if login and not is_plain(name.group(1)):
        return "The name of this account has characters beyond ASCII."
    return ""


def _has_one_name(reply: bytes) -> bool:
    try:
        # Strictly: each service's parser would mend a text in another way.
        account = fromstring(fromstring(reply).findtext(".//string", ""))  # noqa: S314 - oned's
    except ParseError:
        return False
    return len(account.findall("NAME")) == 1
