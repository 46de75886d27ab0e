"""The rule for what is the site's: by owner or by b2ct's record, never by a name alone."""

import base64
import hashlib
import hmac
import json
from collections.abc import Callable, Container, Iterable
from pathlib import Path
from xml.etree.ElementTree import Element

from .client import OneError, RefusedError
from .pools import RECORD_TYPE, read_documents
from .user_text import number_of, text_of

#: The key of b2ct's notes in users' objects. It lies beside oneadmin's login, so it is on both
#: machines of a pair, and in the backup.
NOTES_KEY = "b2ct_notes_key"


def find_own(
    objects: "Iterable[Element]", name: str, *owners: str, recorded: "Container[int]" = ()
) -> "Element | None":
    """Return the object of this name that one of the owners has, or else one that b2ct has made.

    :param owners: names of users; the first one that has such an object counts.
    :param recorded: the IDs of this kind in b2ct's record.
    """
    named = [one for one in objects if text_of(one, "NAME") == name]
    found = [one for owner in owners for one in named if owner and text_of(one, "UNAME") == owner]
    found += [one for one in named if number_of(one, "ID") in recorded]
    return found[0] if found else None


class Ours:
    """Knows which of the objects with one name the site means.

    :param login: the name of the user who deploys.
    :param documents: that user's documents of the record's type.
    :param admins: the group oneadmin, whose members may have made the site's objects by hand.
    """

    def __init__(
        self, login: str, documents: "Iterable[Element]", admins: "Element | None"
    ) -> None:
        self._login = login
        members = [] if admins is None else admins.findall("USERS/ID")
        self._admins = {number_of(one, ".") for one in members}
        first = min(documents, key=lambda one: number_of(one, "ID"), default=Element("DOCUMENT"))
        try:
            record = json.loads(base64.b64decode(text_of(first, "TEMPLATE/RECORD")))
            self._made = {tuple(key[:2]) for key in record["made"]}
            self._coming = [wish for wish in record["coming"] if len(wish) == 3]
        except (ValueError, KeyError, TypeError):  # the module opennebula_record reports damage
            self._made = set()
            self._coming = []

    def find(
        self, kind: str, objects: "Iterable[Element]", name: str, owner: str = ""
    ) -> "Element | None":
        """Return the site's object of a name, whose owner the site may name."""
        named = [one for one in objects if text_of(one, "NAME") == name]
        # The record has the IDs only after a deployment.
        coming = [wish[2] for wish in self._coming if wish[:2] == [kind, name] and not owner]
        recorded = {key[1] for key in self._made if key[0] == kind}
        found = find_own(named, name, owner, *coming, self._login, recorded=recorded)
        of_admins = [one for one in named if number_of(one, "UID") in self._admins]
        return of_admins[0] if found is None and not owner and len(of_admins) == 1 else found

    @classmethod
    def read(cls, ask: "Callable[..., Element]", login: str) -> "Ours":
        """Ask oned for the record and the admins."""
        try:
            admins = ask("one.group.info", 0)
        except RefusedError:  # the login is not an admin's
            admins = None
        return cls(login, read_documents(ask, RECORD_TYPE), admins)


class Notes:
    """Signs the notes that b2ct keeps in objects whose owners can write them, too.

    :param auth_file: oneadmin's login; the key is in the same folder.
    :raises OneError: the key cannot be read.
    """

    def __init__(self, auth_file: str) -> None:
        file = Path(auth_file).with_name(NOTES_KEY)
        try:
            self._key = file.read_bytes().strip()
        except OSError as error:
            raise OneError(f"{file} cannot be read ({error.strerror})", "run b2ct deploy") from None
        if not self._key:
            raise OneError(f"{file} is empty", "remove it, and run b2ct deploy")

    def signed(self, place: str, text: str) -> str:
        """Return a note with its signature.

        :param place: names object and attribute, so that a copy elsewhere does not count.
        """
        content = f"{place}\0{text}".encode("utf-8", "replace")
        return f"{text} {hmac.new(self._key, content, hashlib.sha256).hexdigest()[:32]}"

    def verified(self, place: str, note: str) -> str:
        """Return the text of a note that b2ct has written at this place; nothing for any other."""
        text = note.rpartition(" ")[0]
        pair = (one.encode("utf-8", "replace") for one in (self.signed(place, text), note))
        return text if hmac.compare_digest(*pair) else ""
