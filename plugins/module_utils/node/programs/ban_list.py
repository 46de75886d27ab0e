"""Ban the users who are on a list at an HTTPS address, and let in those who have left it.

Each line of the list is a login or the subject of a certificate. Only a whole list with a recent
date lifts a ban, and only one that a list has made.
"""

import contextlib
import email.utils
import http.client
import re
import time
import urllib.request
from collections.abc import Iterator
from typing import Any, NamedTuple
from xml.etree.ElementTree import Element

from .. import rounds, serveradmin
from ..bans import LISTED, Bans, Keeper, is_admin, is_enabled
from ..causes import Problem
from ..client import Client, OneError
from ..deadline import begin
from ..pools import GATE_PREFIX
from ..subjects import read_subject
from ..user_text import number_of, text_of

NAME = "ban-list"
PAUSE_S = 300
ANSWER_S = 30
LARGEST = 8 << 20
_MERGE = 1
#: A line is read in at most so many ways.
_READINGS = 5
#: A date further ahead of this clock is wrong, and must not keep a ban for ever.
SKEW_S = 3600
LOGIN = re.compile(r"[\w.@+-]{1,128}")
#: OpenSSL can print a subject with one indented line for each attribute.
_HEADING = re.compile(r"(?i)\s*subject\s*[=:]\s*")
_INDENTED = re.compile(r"\s+[\w.]+\s*=")
#: Of a ban: whether the account was enabled before, and whether site.yml had it.
_WAS_ENABLED = "WAS_ENABLED"
_WAS_NAMED = "WAS_NAMED"


class BanList(NamedTuple):
    """Logins and subjects, the list's date or 0, and what is wrong with it."""

    entries: "frozenset[str]"
    date: int
    fault: str
    #: Why it may not be whole, although each line can be read.
    doubt: str = ""


class OnlyHttps(urllib.request.HTTPRedirectHandler):
    """Follows no redirect to plain HTTP."""

    def redirect_request(self, *words: Any) -> Any:  # noqa: ANN401
        words[1].close()  # urllib would read the whole body into memory
        return super().redirect_request(*words) if words[-1].startswith("https://") else None


def download(url: str, proxy: str) -> BanList:
    """Return the list at an address; an empty one with a fault if it cannot be had."""
    headers = []

    def read() -> bytes:
        proxies = urllib.request.ProxyHandler({"https": proxy} if proxy else {})
        request = urllib.request.Request(url, headers={"Cache-Control": "no-cache"})  # noqa: S310
        with urllib.request.build_opener(proxies, OnlyHttps).open(request, None, ANSWER_S) as got:
            data = bytes(got.read(LARGEST + 1))
            if got.status != http.client.OK or got.length or len(data) > LARGEST:
                raise OSError("the answer is cut off, or too large")
            headers.append(got.headers)
            return data

    try:
        data = begin(read, ANSWER_S)()
    except (OSError, ValueError, OverflowError, http.client.HTTPException) as error:
        return BanList(frozenset(), 0, f"cannot be fetched ({error})")
    date = email.utils.parsedate_tz(headers[0].get("Last-Modified", ""))
    return parse(data, int(email.utils.mktime_tz(date)) if date else 0)


def parse(data: bytes, date: int) -> BanList:
    """Return the entries of a text. The good lines of a broken list count."""
    is_wide = data[:2] in (b"\xff\xfe", b"\xfe\xff")
    text = data.decode("utf-16" if is_wide else "utf-8-sig", "replace")
    if text.lstrip()[:1] in ("<", "{", "["):
        return BanList(frozenset(), date, "is a web page or other markup")
    entries: set[str] = set()  # novermin
    fault = ""
    for number, line in _lines(text):
        # Each # may begin a comment, or be part of a subject.
        ends = [found.start() for found in re.finditer(r"(^|(?<!=)\s)#|$", line)][:_READINGS]
        if line[: ends[0]].strip():
            good = {_entry(line[:end]) for end in ends} - {""}
            entries.update(good)
            if not good:
                fault = fault or f"has neither a user name nor a subject DN in line {number}"
    is_cut = not text.rstrip(" \t").endswith(("\n", "\r"))
    return BanList(frozenset(entries), date, fault, "does not end with a line break" * is_cut)


def _lines(text: str) -> "list[tuple[int, str]]":
    """Return the lines with their numbers; the lines of one subject are joined."""
    lines: list[tuple[int, str]] = []  # novermin
    is_within = False
    for number, line in enumerate(text.splitlines(), 1):
        if is_within and _INDENTED.match(line) and not line.lstrip().startswith("subject"):
            first, before = lines.pop()
            lines.append((first, f"{before}\n{line}"))
        else:
            is_within = bool(_HEADING.fullmatch(line))
            lines.append((number, line))
    return lines


def _entry(text: str) -> str:
    """Return a login or a subject as it is compared; nothing for any other text."""
    entry = re.sub(r'^"(.*)"$', r"\1", text.strip())
    if LOGIN.fullmatch(entry):
        return entry.casefold()
    try:
        subject = read_subject(entry)
    except ValueError:
        return ""
    # Such as `error=1`, or one line of a subject that has several.
    names = [name for name, _ in subject.parts]
    is_fragment = len(names) == 1 and not subject.is_ordered and names != ["CN"]
    return "" if is_fragment or re.search("[\0\ufffd]", entry) else subject.folded()


def _names_of(user: Element, subjects: "dict[str, str]") -> "Iterator[str]":
    """Yield each entry that bans a user."""
    name = text_of(user, "NAME")
    yield name.casefold()
    # OpenNebula's own driver x509 keeps subjects as the password.
    stored = text_of(user, "PASSWORD") if text_of(user, "AUTH_DRIVER") == "x509" else ""
    for text in (subjects.get(name, ""), *stored.split("|")):
        with contextlib.suppress(ValueError):
            subject = read_subject(text)
            yield subject.folded()
            yield subject.reversed().folded()


def apply(oned: Client, settings: "dict[str, Any]", listed: BanList, now: float) -> "Iterator[str]":
    """Make the bans agree with a list, and yield the problems."""
    keeper = Keeper(oned, OneError, print)
    bans = Bans.read(oned.info)
    url = settings["url"]
    if listed.fault:
        yield f"the list {url} {listed.fault}; no ban is lifted"
    for name, subject in settings["subjects"].items():
        if not _entry(subject):
            yield Problem(f"the subject DN of {name} cannot be read, so no list can ban it")
    users = list(serveradmin.accounts(oned))
    unknown = listed.entries - {text_of(one, "NAME").casefold() for one in users}
    if len(listed.entries) == 1 and any(map(LOGIN.fullmatch, unknown)):
        listed = listed._replace(doubt="has one word, which may be a message of its server")
    for user in users:
        name = text_of(user, "NAME")
        is_listed = not listed.entries.isdisjoint(_names_of(user, settings["subjects"]))
        try:
            if is_listed and (is_admin(user) or name == serveradmin.NAME):
                yield f"the list {url} names the admin {name}, whom no list can ban"
            elif bans.is_by_hand(user) and not (is_listed and is_enabled(user)):
                continue
            elif is_listed:
                date = int(min(listed.date or now, now + SKEW_S))
                yield from _ban(keeper, bans, user, settings, date)
                _note_date(oned, bans.documents(user), date)
            elif bans.documents(user):
                ban = bans.documents(user)[-1]
                banned_at = number_of(ban, f"TEMPLATE/{LISTED}")
                doubt = why_not_lifted(listed, banned_at, settings["max_age_days"], now)
                if not doubt:
                    keeper.lift(user, enable=_may_return(ban, name, settings["users"]))
                    print(f"{name} has left the list, and is no longer banned")
                    continue
                yield from _ban(keeper, bans, user, settings, now)
                if not listed.fault:
                    yield f"{name} stays banned: the list {url} {doubt}; or use b2ct user unban"
        except OneError as error:
            yield Problem(f"{name}: {error.reason}")


def _ban(
    keeper: Keeper, bans: Bans, user: Element, settings: "dict[str, Any]", date: float
) -> "Iterator[str]":
    name = text_of(user, "NAME")
    note = bans.note(user) if bans.documents(user) else ""
    is_marked = GATE_PREFIX.match(text_of(user, "TEMPLATE/TOKEN_PASSWORD"))
    if note and is_marked and not is_enabled(user) and user.find("LOGIN_TOKEN") is None:
        return
    note = note or f"{time.strftime('%Y-%m-%d %H:%M', time.gmtime())} UTC on {settings['url']}"
    was_enabled = is_enabled(user) and not bans.is_by_hand(user)
    facts = {LISTED: date, _WAS_ENABLED: was_enabled, _WAS_NAMED: name in settings["users"]}
    more: dict[str, Any] = {key: str(int(value)) for key, value in facts.items()}  # novermin
    for wrong in keeper.close(user, note, **more):
        yield Problem(f"{name}: {wrong}")
    print(f"{name} is banned")


def _note_date(oned: Client, documents: "list[Element]", date: int) -> None:
    """Keep the date of the newest list that names a user: no older one may lift the ban."""
    for one in documents:
        if 0 <= number_of(one, f"TEMPLATE/{LISTED}") < date:
            oned.call("one.document.update", number_of(one, "ID"), f"{LISTED}={date}", _MERGE)


def why_not_lifted(listed: BanList, banned_at: int, max_age_days: int, now: float) -> str:
    """Return why a list cannot lift a ban."""
    if listed.fault or not listed.entries:
        return listed.fault or "is empty"
    if listed.doubt:
        return listed.doubt
    if not listed.date:
        return "has no date (Last-Modified)"
    if listed.date <= banned_at:
        return "is not newer than the one that named the user"
    return f"is older than {max_age_days} days" if now - listed.date > max_age_days * 86400 else ""


def _may_return(ban: Element, name: str, users: "dict[str, bool]") -> bool:
    """Return whether only the ban keeps an account disabled."""
    was_named = number_of(ban, f"TEMPLATE/{_WAS_NAMED}") == 1
    return number_of(ban, f"TEMPLATE/{_WAS_ENABLED}") == 1 and users.get(name, not was_named)


def main() -> int:
    """Run the program until it is stopped."""
    settings = rounds.settings_of(NAME)

    def work() -> "Iterator[str]":
        oned = Client()
        oned.call("one.system.version")  # or the list would be fetched for each attempt
        return apply(oned, settings, download(settings["url"], settings["proxy"]), time.time())

    rounds.repeat(NAME, work, PAUSE_S)
