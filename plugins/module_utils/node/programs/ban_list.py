"""Ban the users on a list at an HTTPS URL, and unban those who were removed from it.

Each line of the list is a user name or a certificate's subject DN. Only a complete, recent list can
lift a ban, and manual bans are never lifted.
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
from ..bans import LISTED, BanManager, Bans, is_admin, is_enabled
from ..causes import Problem
from ..client import MERGE, Client, OneError
from ..deadline import start_download
from ..pools import GATE_PREFIX
from ..subjects import read_subject
from ..user_text import number_of, text_of

NAME = "ban-list"
PAUSE_S = 300
DOWNLOAD_TIMEOUT_S = 30
MAX_LIST_BYTES = 8 << 20
#: How many positions of a comment are tried in one line.
_MAX_READINGS = 5
#: A list's date further in the future is wrong, and must not make a ban permanent.
MAX_CLOCK_SKEW_S = 3600
USER_NAME = re.compile(r"[\w.@+-]{1,128}")
#: OpenSSL can print a subject with one indented line for each attribute.
_HEADING = re.compile(r"(?i)\s*subject\s*[=:]\s*")
_INDENTED = re.compile(r"\s+[\w.]+\s*=")
#: Attributes of a ban: whether the account was enabled before, and whether it was in site.yml.
_WAS_ENABLED = "WAS_ENABLED"
_WAS_NAMED = "WAS_NAMED"


class BanList(NamedTuple):
    """A parsed ban list.

    ``entries`` are normalized user names and subject DNs, ``date`` is its Last-Modified time or 0,
    and ``fault`` says why it could not be fetched or fully parsed.
    """

    entries: "frozenset[str]"
    date: int
    fault: str
    #: Why the list may be incomplete, although every line is valid.
    doubt: str = ""


class OnlyHttps(urllib.request.HTTPRedirectHandler):
    """Follows no redirect to plain HTTP."""

    def redirect_request(self, *args: Any) -> Any:  # noqa: ANN401
        """Follow a redirect only if the new URL (the last argument) is HTTPS."""
        args[1].close()  # urllib would read the whole body into memory
        return super().redirect_request(*args) if args[-1].startswith("https://") else None


def download(url: str, proxy: str) -> BanList:
    """Download and parse the list; on failure, return an empty list with ``fault`` set."""
    headers = []

    def fetch() -> bytes:
        proxies = urllib.request.ProxyHandler({"https": proxy} if proxy else {})
        request = urllib.request.Request(url, headers={"Cache-Control": "no-cache"})  # noqa: S310
        with urllib.request.build_opener(proxies, OnlyHttps).open(
            request, None, DOWNLOAD_TIMEOUT_S
        ) as response:
            data = bytes(response.read(MAX_LIST_BYTES + 1))
            if response.status != http.client.OK or response.length or len(data) > MAX_LIST_BYTES:
                raise OSError("the answer is cut off, or too large")
            headers.append(response.headers)
            return data

    try:
        data = start_download(fetch, DOWNLOAD_TIMEOUT_S)()
    except (OSError, ValueError, OverflowError, http.client.HTTPException) as error:
        return BanList(frozenset(), 0, f"cannot be fetched ({error})")
    date = email.utils.parsedate_tz(headers[0].get("Last-Modified", ""))
    return parse(data, int(email.utils.mktime_tz(date)) if date else 0)


def parse(data: bytes, date: int) -> BanList:
    """Parse a downloaded ban list. Valid lines are used even if other lines are invalid.

    The result's ``fault`` names the first invalid line. A missing final line break sets ``doubt``,
    because the list may be truncated.
    """
    is_utf16 = data[:2] in (b"\xff\xfe", b"\xfe\xff")
    text = data.decode("utf-16" if is_utf16 else "utf-8-sig", "replace")
    if text.lstrip()[:1] in ("<", "{", "["):
        return BanList(frozenset(), date, "is a web page or other markup")
    entries: set[str] = set()  # novermin
    fault = ""
    for line_number, line in _logical_lines(text):
        # Each # may start a comment or be part of a subject DN, so try each reading.
        ends = [match.start() for match in re.finditer(r"(^|(?<!=)\s)#|$", line)][:_MAX_READINGS]
        if line[: ends[0]].strip():
            valid = {_normalize_entry(line[:end]) for end in ends} - {""}
            entries.update(valid)
            if not valid:
                fault = fault or f"has neither a user name nor a subject DN in line {line_number}"
    is_truncated = not text.rstrip(" \t").endswith(("\n", "\r"))
    return BanList(frozenset(entries), date, fault, "does not end with a line break" * is_truncated)


def _logical_lines(text: str) -> "list[tuple[int, str]]":
    """Return (line number, text) pairs, with each multi-line subject DN joined into one."""
    lines: list[tuple[int, str]] = []  # novermin
    in_subject = False
    for line_number, line in enumerate(text.splitlines(), 1):
        if in_subject and _INDENTED.match(line) and not line.lstrip().startswith("subject"):
            first_number, previous = lines.pop()
            lines.append((first_number, f"{previous}\n{line}"))
        else:
            in_subject = bool(_HEADING.fullmatch(line))
            lines.append((line_number, line))
    return lines


def _normalize_entry(text: str) -> str:
    """Return a user name or subject DN in normalized form; ``""`` for any other text."""
    entry = re.sub(r'^"(.*)"$', r"\1", text.strip())
    if USER_NAME.fullmatch(entry):
        return entry.casefold()
    try:
        subject = read_subject(entry)
    except ValueError:
        return ""
    # Reject fragments such as `error=1`, or a single line of a multi-line subject.
    names = [name for name, _ in subject.parts]
    is_fragment = len(names) == 1 and not subject.is_ordered and names != ["CN"]
    return "" if is_fragment or re.search("[\0\ufffd]", entry) else subject.normalized()


def _entries_matching(user: Element, subjects: "dict[str, str]") -> "Iterator[str]":
    """Yield every list entry that would ban the user: the name and the subject DNs.

    ``subjects`` maps user names to their DNs. Each DN is yielded in both orders of its parts.
    """
    name = text_of(user, "NAME")
    yield name.casefold()
    # OpenNebula's own driver x509 keeps subjects as the password.
    stored = text_of(user, "PASSWORD") if text_of(user, "AUTH_DRIVER") == "x509" else ""
    for text in (subjects.get(name, ""), *stored.split("|")):
        with contextlib.suppress(ValueError):
            subject = read_subject(text)
            yield subject.normalized()
            yield subject.reversed().normalized()


def apply_list(
    oned: Client, settings: "dict[str, Any]", ban_list: BanList, now: float
) -> "Iterator[str]":
    """Ban and unban users according to the list, and yield a message for each problem.

    A list cannot ban an admin, and never lifts a manual ban. It lifts a ban from an earlier list
    only if it is complete and recent; see :func:`why_not_lifted`.
    """
    manager = BanManager(oned, OneError, print)
    bans = Bans.read(oned.info)
    url = settings["url"]
    if ban_list.fault:
        yield f"the list {url} {ban_list.fault}; no ban is lifted"
    for name, subject in settings["subjects"].items():
        if not _normalize_entry(subject):
            yield Problem(f"the subject DN of {name} cannot be read, so no list can ban it")
    users = list(serveradmin.accounts(oned))
    unknown = ban_list.entries - {text_of(account, "NAME").casefold() for account in users}
    if len(ban_list.entries) == 1 and any(map(USER_NAME.fullmatch, unknown)):
        ban_list = ban_list._replace(doubt="has one word, which may be a message of its server")
    for user in users:
        name = text_of(user, "NAME")
        is_listed = not ban_list.entries.isdisjoint(_entries_matching(user, settings["subjects"]))
        try:
            if is_listed and (is_admin(user) or name == serveradmin.NAME):
                yield f"the list {url} names the admin {name}, whom no list can ban"
            elif bans.is_by_hand(user) and not (is_listed and is_enabled(user)):
                continue
            elif is_listed:
                date = int(min(ban_list.date or now, now + MAX_CLOCK_SKEW_S))
                yield from _ensure_banned(manager, bans, user, settings, date)
                _update_list_date(oned, bans.documents(user), date)
            elif bans.documents(user):
                ban = bans.documents(user)[-1]
                banned_at = number_of(ban, f"TEMPLATE/{LISTED}")
                doubt = why_not_lifted(ban_list, banned_at, settings["max_age_days"], now)
                if not doubt:
                    manager.lift(user, enable=_should_reenable(ban, name, settings["users"]))
                    print(f"{name} has left the list, and is no longer banned")
                    continue
                yield from _ensure_banned(manager, bans, user, settings, now)
                if not ban_list.fault:
                    yield f"{name} stays banned: the list {url} {doubt}; or use b2ct user unban"
        except OneError as error:
            yield Problem(f"{name}: {error.reason}")


def _ensure_banned(
    manager: BanManager, bans: Bans, user: Element, settings: "dict[str, Any]", date: float
) -> "Iterator[str]":
    """Ban a listed user unless the ban is already fully in force; yield any problems.

    In force means: recorded, OneGate key invalidated, account disabled, and no login token left. A
    new ban also stores the list's date and the account's previous state, for lifting it later.
    """
    name = text_of(user, "NAME")
    note = bans.note(user) if bans.documents(user) else ""
    is_onegate_key_invalid = GATE_PREFIX.match(text_of(user, "TEMPLATE/TOKEN_PASSWORD"))
    if (
        note
        and is_onegate_key_invalid
        and not is_enabled(user)
        and user.find("LOGIN_TOKEN") is None
    ):
        return
    note = note or f"{time.strftime('%Y-%m-%d %H:%M', time.gmtime())} UTC on {settings['url']}"
    was_enabled = is_enabled(user) and not bans.is_by_hand(user)
    ban_details = {LISTED: date, _WAS_ENABLED: was_enabled, _WAS_NAMED: name in settings["users"]}
    attributes: dict[str, Any]  # novermin
    attributes = {key: str(int(value)) for key, value in ban_details.items()}
    for problem in manager.close(user, note, **attributes):
        yield Problem(f"{name}: {problem}")
    print(f"{name} is banned")


def _update_list_date(oned: Client, documents: "list[Element]", date: int) -> None:
    """Store the date of the newest list that names the user, so no older list can unban."""
    for document in documents:
        if 0 <= number_of(document, f"TEMPLATE/{LISTED}") < date:
            oned.call("one.document.update", number_of(document, "ID"), f"{LISTED}={date}", MERGE)


def why_not_lifted(ban_list: BanList, banned_at: int, max_age_days: int, now: float) -> str:
    """Return why the list cannot be trusted to lift a ban; ``""`` if it can."""
    if ban_list.fault or not ban_list.entries:
        return ban_list.fault or "is empty"
    if ban_list.doubt:
        return ban_list.doubt
    if not ban_list.date:
        return "has no date (Last-Modified)"
    if ban_list.date <= banned_at:
        return "is not newer than the one that named the user"
    return (
        f"is older than {max_age_days} days" if now - ban_list.date > max_age_days * 86400 else ""
    )


def _should_reenable(ban: Element, name: str, users: "dict[str, bool]") -> bool:
    """Return whether to enable an account when its ban is lifted.

    It must have been enabled before the ban, and not be disabled in, or removed from, site.yml.
    ``users`` maps each user in site.yml to whether site.yml allows the account to be enabled.
    """
    was_in_site_yml = number_of(ban, f"TEMPLATE/{_WAS_NAMED}") == 1
    return number_of(ban, f"TEMPLATE/{_WAS_ENABLED}") == 1 and users.get(name, not was_in_site_yml)


def main() -> int:
    """Keep the users' bans in step with the ban list, until the service is stopped."""
    settings = rounds.settings_of(NAME)

    def work() -> "Iterator[str]":
        """Download the list and apply it, once."""
        oned = Client()
        # fail before the download, or every retry would fetch the list
        oned.call("one.system.version")
        return apply_list(oned, settings, download(settings["url"], settings["proxy"]), time.time())

    rounds.run_forever(NAME, work, PAUSE_S)
