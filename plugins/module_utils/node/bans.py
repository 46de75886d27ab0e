"""Bans, which no deployment lifts.

A ban is a document of oneadmin with the user's name. So neither the user nor an administrator of
the user's group can write or remove it, and it also holds for a new account of that name.
"""

import secrets
from collections.abc import Callable, Iterable
from typing import Any
from xml.etree.ElementTree import Element

from .pools import BAN_TYPE, FORMAT, GATE_PREFIX, read_documents, refuse_newer
from .user_text import number_of, printable, text_of, write_template

#: The attribute of the user that says when and why. Earlier releases have nothing else.
BANNED = "B2CT_BANNED"
#: Only a ban from a list has this attribute: the date of that list.
LISTED = "LISTED"
#: OneGate's key is the first 32 letters of this attribute. A ban puts others before them.
_GATE_KEY = "TOKEN_PASSWORD"
_REPLACE = 0
_MERGE = 1
#: What an account keeps if oned cannot store it: the user's identity, and limits set by admins.
_ESSENTIAL = (
    *("EMAIL", "SSH_PUBLIC_KEY"),
    *("VM_USE_OPERATIONS", "VM_MANAGE_OPERATIONS", "VM_ADMIN_OPERATIONS"),
)
_LONGEST_VALUE = 1 << 14


def is_enabled(user: Element) -> bool:
    """Return whether a user may log in."""
    return text_of(user, "ENABLED") == "1"


def is_admin(user: Element) -> bool:
    """Return whether a user is in the group oneadmin."""
    return user.find("GROUPS[1][ID='0']") is not None


class Bans:
    """The documents of bans.

    :raises NewerFormatError: a newer b2ct has written one.
    """

    def __init__(self, documents: "Iterable[Element]") -> None:
        self.all = sorted(documents, key=lambda one: number_of(one, "ID"))
        for document in self.all:
            origin = f"the ban in document {number_of(document, 'ID')}"
            refuse_newer(document.findtext("TEMPLATE/FORMAT", str(FORMAT)), origin)

    @classmethod
    def read(cls, ask: "Callable[..., Element]") -> "Bans":
        """Ask oned for them."""
        return cls(read_documents(ask, BAN_TYPE))

    @classmethod
    def of_pools(cls, root: Element) -> "Bans":
        """Take them from the answer of ``read_pools``."""
        return cls(root.findall("BANS/DOCUMENT"))

    def names(self) -> "set[str]":
        """Return the names of the banned users."""
        return {text_of(document, "TEMPLATE/USER") for document in self.all}

    def documents(self, user: Element) -> "list[Element]":
        """Return those about a user, the latest last."""
        name = text_of(user, "NAME")
        return [one for one in self.all if text_of(one, "TEMPLATE/USER") == name]

    def note(self, user: Element) -> str:
        """Return when and why a user was banned, whether still disabled or not; else nothing."""
        documents = self.documents(user)
        if documents:
            return printable(text_of(documents[-1], "TEMPLATE/NOTE"))
        # A ban of an earlier release. It has also changed OneGate's key.
        key = text_of(user, "GATE_PREFIX") or text_of(user, f"TEMPLATE/{_GATE_KEY}")
        if GATE_PREFIX.match(key):
            return printable(text_of(user, f"TEMPLATE/{BANNED}").strip())
        return ""

    def is_by_hand(self, user: Element) -> bool:
        """Return whether a user has a ban that is not from a list."""
        dates = [one.find(f"TEMPLATE/{LISTED}") for one in self.documents(user)]
        return any(one is None for one in dates) if dates else bool(self.note(user))

    def undone(self, users: "Iterable[Element]") -> "list[Element]":
        """Return the users who are banned, and enabled all the same."""
        return [one for one in users if is_enabled(one) and self.note(one)]


class Keeper:
    """Bans users, and lets them in again.

    :param oned: a client as oneadmin, which raises ``failure``.
    """

    def __init__(self, oned: Any, failure: "type[Any]", say: "Callable[[str], object]") -> None:  # noqa: ANN401
        self._oned = oned
        self._failure = failure
        self._say = say

    def _attempt(self, do: "Callable[..., object]", *arguments: object, **more: str) -> str:
        """Do something, and return why it has failed, if it has."""
        try:
            do(*arguments, **more)
        except self._failure as error:
            return str(error.message)
        return ""

    def close(self, user: Element, note: str, *, is_last: bool = True, **more: str) -> "list[str]":
        """Do all parts of a ban, whichever fail, and return what is wrong afterwards.

        Oned reports success even if it cannot store an account, so that is read again.

        :param more: further attributes of a new document.
        """
        call = self._oned.call
        bans = Bans.read(self._oned.info)
        number = number_of(user, "ID")
        name = text_of(user, "NAME")
        wrong = []
        if not bans.documents(user) or note != bans.note(user):
            wrong.append(self._attempt(self.record, user, note, bans.documents(user), **more))
        for alone in (False, True):
            if alone:
                self._say(f"  {printable(name)}: removing attributes that oned cannot store")
            try:
                prefix = self.mark(user, note, alone=alone)
                unmarked = "oned has not stored it"
            except self._failure as error:
                prefix = ""
                unmarked = error.message
            refusal = is_enabled(user) and self._attempt(call, "one.user.enable", number, False)
            user = self._oned.info("one.user.info", number)
            is_marked = bool(prefix) and text_of(user, f"TEMPLATE/{_GATE_KEY}").startswith(prefix)
            if (not is_enabled(user) or refusal) and (is_marked or not is_last):
                break
        if is_enabled(user):
            why = refusal or "oned has not stored the change"
            wrong.append(f"the account is STILL ENABLED: {why}")
        if not is_marked:
            wrong.append(f"OneGate still accepts the VMs, because the mark is missing: {unmarked}")
        # An open session can make tokens for a disabled account; they would work after the ban.
        if user.find("LOGIN_TOKEN") is not None:
            wrong.append(self._attempt(call, "one.user.login", name, "", 0, -1))
        # Oned remembers an accepted token for 15 minutes. Disabling clears that only the first
        # time; setting the same driver always does (User::set_auth_driver).
        driver = text_of(user, "AUTH_DRIVER")
        wrong.append(self._attempt(call, "one.user.chauth", number, driver, ""))
        return [one for one in wrong if one]

    def lift(self, user: Element, *, enable: bool = True) -> None:
        """End a ban. The document goes last, so that a second run finds the ban and ends it."""
        bans = Bans.read(self._oned.info)
        if not bans.documents(user):
            self.record(user, bans.note(user), [])
        if enable:
            self._oned.call("one.user.enable", number_of(user, "ID"), True)
        self.mark(user, "")
        self.record(user, "", Bans.read(self._oned.info).documents(user))

    def record(self, user: Element, note: str, earlier: "list[Element]", **more: str) -> None:
        """Record a ban where only oneadmin can write, in place of earlier ones; no note ends it."""
        if note:
            values = {"NAME": "b2ct-ban", "USER": text_of(user, "NAME"), "NOTE": note, **more}
            values["FORMAT"] = str(FORMAT)
            number = self._oned.call("one.document.allocate", write_template(values), BAN_TYPE)
            self._oned.call("one.document.chmod", number, 1, 1, *[0] * 7)  # whatever the umask is
        for one in earlier:
            self._oned.call("one.document.delete", number_of(one, "ID"))

    def mark(self, user: Element, note: str, *, alone: bool = False) -> str:
        """Note a ban in the account and change OneGate's key; an empty note takes both back.

        Return how the key now begins.

        :param alone: remove the user's other attributes, with which oned cannot store the account.
        """
        prefix = f"{secrets.token_hex(16)}-banned-" if note else ""
        key = _storable(GATE_PREFIX.sub("", text_of(user, f"TEMPLATE/{_GATE_KEY}")))
        if key.lstrip().startswith(("]", "_")):  # the filter has seen it only behind a prefix
            key = ""
        kept = {name: _storable(text_of(user, f"TEMPLATE/{name}")) for name in _ESSENTIAL}
        # Oned drops empty elements.
        values = {BANNED: note or " ", _GATE_KEY: prefix + (key or secrets.token_hex(32))}
        text = write_template({**kept, **values} if alone else values)
        self._oned.call(
            "one.user.update", number_of(user, "ID"), text, _REPLACE if alone else _MERGE
        )
        return prefix


def _storable(value: str) -> str:
    return value if len(value) <= _LONGEST_VALUE and "]]>" not in value else ""
