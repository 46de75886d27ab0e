"""User bans, which persist across deployments.

A ban is an OpenNebula document that oneadmin owns and that contains the user's name. So neither the
user nor a group admin can change or remove it, and it also applies to a new account of that name.
"""

import secrets
from collections.abc import Callable, Iterable
from typing import Any
from xml.etree.ElementTree import Element

from .client import MERGE
from .pools import BAN_TYPE, FORMAT, GATE_PREFIX, read_documents, refuse_newer
from .user_text import number_of, printable, text_of, write_template

#: The user attribute with the ban's date and reason. Earlier releases record a ban only there.
BANNED = "B2CT_BANNED"
#: Only a ban that comes from a ban list has this attribute: the date of that list.
LISTED = "LISTED"
#: OneGate's key is the first 32 characters of this attribute. A ban prepends a random prefix.
_ONEGATE_KEY = "TOKEN_PASSWORD"
_REPLACE = 0
#: Attributes kept when oned cannot store a whole account: identity, and limits set by admins.
_ESSENTIAL_ATTRIBUTES = (
    *("EMAIL", "SSH_PUBLIC_KEY"),
    *("VM_USE_OPERATIONS", "VM_MANAGE_OPERATIONS", "VM_ADMIN_OPERATIONS"),
)
_MAX_VALUE_LENGTH = 1 << 14


def is_enabled(user: Element) -> bool:
    """Return whether a user may log in."""
    return text_of(user, "ENABLED") == "1"


def is_admin(user: Element) -> bool:
    """Return whether a user is in the group oneadmin."""
    return user.find("GROUPS[1][ID='0']") is not None


class Bans:
    """The ban documents that oned holds.

    :raises NewerFormatError: a newer b2ct has written one of the documents.
    """

    def __init__(self, documents: "Iterable[Element]") -> None:
        self.all = sorted(documents, key=lambda document: number_of(document, "ID"))
        for document in self.all:
            origin = f"the ban in document {number_of(document, 'ID')}"
            refuse_newer(document.findtext("TEMPLATE/FORMAT", str(FORMAT)), origin)

    @classmethod
    def read(cls, query_oned: "Callable[..., Element]") -> "Bans":
        """Read the ban documents from oned."""
        return cls(read_documents(query_oned, BAN_TYPE))

    @classmethod
    def of_pools(cls, root: Element) -> "Bans":
        """Take the ban documents from the result of ``read_pools``."""
        return cls(root.findall("BANS/DOCUMENT"))

    def names(self) -> "set[str]":
        """Return the names of the banned users."""
        return {text_of(document, "TEMPLATE/USER") for document in self.all}

    def documents(self, user: Element) -> "list[Element]":
        """Return a user's ban documents, oldest first."""
        name = text_of(user, "NAME")
        return [document for document in self.all if text_of(document, "TEMPLATE/USER") == name]

    def note(self, user: Element) -> str:
        """Return the date and reason of a user's ban, or ``""`` if the user is not banned.

        A ban still counts if somebody has enabled the account again.
        """
        documents = self.documents(user)
        if documents:
            return printable(text_of(documents[-1], "TEMPLATE/NOTE"))
        # An earlier release's ban has no document, but it has also changed OneGate's key.
        key = text_of(user, "GATE_PREFIX") or text_of(user, f"TEMPLATE/{_ONEGATE_KEY}")
        if GATE_PREFIX.match(key):
            return printable(text_of(user, f"TEMPLATE/{BANNED}").strip())
        return ""

    def is_by_hand(self, user: Element) -> bool:
        """Return whether a user has a manual ban, as opposed to one from a ban list.

        Only a list's ban has the attribute ``LISTED``. An earlier release's ban, which has no
        document, counts as manual.
        """
        dates = [document.find(f"TEMPLATE/{LISTED}") for document in self.documents(user)]
        return any(date is None for date in dates) if dates else bool(self.note(user))

    def undone(self, users: "Iterable[Element]") -> "list[Element]":
        """Return the banned users whose accounts are nevertheless enabled."""
        return [user for user in users if is_enabled(user) and self.note(user)]


class BanManager:
    """Bans users and lifts their bans.

    :param oned: a client that is logged in as oneadmin, and raises ``error_type``.
    """

    def __init__(
        self,
        oned: Any,  # noqa: ANN401
        error_type: "type[Any]",
        report: "Callable[[str], object]",
    ) -> None:
        self._oned = oned
        self._error_type = error_type
        self._report = report

    def _error_from(
        self, function: "Callable[..., object]", *arguments: object, **keywords: str
    ) -> str:
        """Call a function; return its oned error message, or ``""`` if it succeeds."""
        try:
            function(*arguments, **keywords)
        except self._error_type as error:
            return str(error.message)
        return ""

    def close(
        self, user: Element, note: str, *, is_last: bool = True, **attributes: str
    ) -> "list[str]":
        """Ban a user: try every step even if some fail, and return the remaining problems.

        The steps: record the ban in a document, mark the account (which invalidates its OneGate
        key), disable it, and revoke its tokens. ``note`` is the ban's date and reason.

        Oned reports success even if it cannot store an account, so the account is read back. If the
        change is missing, it is tried again with only the essential attributes. With
        ``is_last=False`` the caller will repeat the ban, so a missing mark alone causes no retry.

        :param attributes: further attributes of a new ban document.
        """
        call = self._oned.call
        bans = Bans.read(self._oned.info)
        user_id = number_of(user, "ID")
        name = text_of(user, "NAME")
        problems = []
        if not bans.documents(user) or note != bans.note(user):
            problems.append(
                self._error_from(self.record, user, note, bans.documents(user), **attributes)
            )
        for essential_only in (False, True):
            if essential_only:
                self._report(f"  {printable(name)}: removing attributes that oned cannot store")
            try:
                prefix = self.mark(user, note, essential_only=essential_only)
                mark_error = "oned has not stored it"
            except self._error_type as error:
                prefix = ""
                mark_error = error.message
            disable_error = is_enabled(user) and self._error_from(
                call, "one.user.enable", user_id, False
            )
            user = self._oned.info("one.user.info", user_id)
            is_marked = bool(prefix) and text_of(user, f"TEMPLATE/{_ONEGATE_KEY}").startswith(
                prefix
            )
            if (not is_enabled(user) or disable_error) and (is_marked or not is_last):
                break
        if is_enabled(user):
            reason = disable_error or "oned has not stored the change"
            problems.append(f"the account is STILL ENABLED: {reason}")
        if not is_marked:
            problems.append(
                f"OneGate still accepts the VMs, because the mark is missing: {mark_error}"
            )
        # An open session can make tokens for a disabled account; they would work after the ban.
        if user.find("LOGIN_TOKEN") is not None:
            problems.append(self._error_from(call, "one.user.login", name, "", 0, -1))
        # Oned caches an accepted token for 15 minutes. Disabling the user clears that cache only
        # the first time; setting the same auth driver always does (User::set_auth_driver).
        driver = text_of(user, "AUTH_DRIVER")
        problems.append(self._error_from(call, "one.user.chauth", user_id, driver, ""))
        return [problem for problem in problems if problem]

    def lift(self, user: Element, *, enable: bool = True) -> None:
        """Lift a user's ban: restore the OneGate key and, with ``enable``, enable the account.

        The ban's document is deleted last, so that a rerun finds the ban and finishes the job. An
        earlier release's ban has no document, so it gets one first.
        """
        bans = Bans.read(self._oned.info)
        if not bans.documents(user):
            self.record(user, bans.note(user), [])
        if enable:
            self._oned.call("one.user.enable", number_of(user, "ID"), True)
        self.mark(user, "")
        self.record(user, "", Bans.read(self._oned.info).documents(user))

    def record(
        self, user: Element, note: str, old_documents: "list[Element]", **attributes: str
    ) -> None:
        """Replace a user's old ban documents with a new one that only oneadmin can write.

        With an empty ``note``, only delete the old documents.
        """
        if note:
            values = {"NAME": "b2ct-ban", "USER": text_of(user, "NAME"), "NOTE": note, **attributes}
            values["FORMAT"] = str(FORMAT)
            document_id = self._oned.call("one.document.allocate", write_template(values), BAN_TYPE)
            self._oned.call(
                "one.document.chmod", document_id, 1, 1, *[0] * 7
            )  # whatever the umask is
        for document in old_documents:
            self._oned.call("one.document.delete", number_of(document, "ID"))

    def mark(self, user: Element, note: str, *, essential_only: bool = False) -> str:
        """Write the ban into the user's template, and invalidate the user's OneGate key.

        An empty ``note`` undoes both. Return the key's new prefix.

        :param essential_only: drop the user's other attributes, which may keep oned from storing
        it.
        """
        prefix = f"{secrets.token_hex(16)}-banned-" if note else ""
        key = _storable_or_empty(GATE_PREFIX.sub("", text_of(user, f"TEMPLATE/{_ONEGATE_KEY}")))
        if key.lstrip().startswith(("]", "_")):  # the filter has seen it only behind a prefix
            key = ""
        kept = {
            name: _storable_or_empty(text_of(user, f"TEMPLATE/{name}"))
            for name in _ESSENTIAL_ATTRIBUTES
        }
        # Oned drops empty elements.
        values = {BANNED: note or " ", _ONEGATE_KEY: prefix + (key or secrets.token_hex(32))}
        text = write_template({**kept, **values} if essential_only else values)
        self._oned.call(
            "one.user.update", number_of(user, "ID"), text, _REPLACE if essential_only else MERGE
        )
        return prefix


def _storable_or_empty(value: str) -> str:
    """Return the value, or ``""`` if it is too long or would break oned's CDATA section."""
    return value if len(value) <= _MAX_VALUE_LENGTH and "]]>" not in value else ""
