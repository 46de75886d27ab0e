"""Decides which objects belong to the site: by owner or by b2ct's record, never by name alone."""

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

#: The file with the key that signs b2ct's notes in users' objects. It is next to oneadmin's auth
#: file, so it is on both nodes of an HA pair, and in the backup.
NOTES_KEY = "b2ct_notes_key"


def find_owned(
    objects: "Iterable[Element]", name: str, *owners: str, recorded_ids: "Container[int]" = ()
) -> "Element | None":
    """Return the named object of one of the owners, or else the one that b2ct created.

    A name alone is not enough, because any user can create an object of that name.

    :param owners: user names, in order of preference.
    :param recorded_ids: the IDs of this kind of object in b2ct's record.
    """
    same_name = [element for element in objects if text_of(element, "NAME") == name]
    matches = [
        element
        for owner in owners
        for element in same_name
        if owner and text_of(element, "UNAME") == owner
    ]
    matches += [element for element in same_name if number_of(element, "ID") in recorded_ids]
    return matches[0] if matches else None


class Ownership:
    """Picks the site's own object among OpenNebula objects that have the same name.

    It relies on b2ct's record: a document in oned that lists the objects which b2ct has created
    (``made``), or is about to create (``coming``).

    :param login: the name of the user who deploys.
    :param documents: that user's documents of the record's type.
    :param admins: the group oneadmin, whose members may have made the site's objects by hand.
    """

    def __init__(
        self, login: str, documents: "Iterable[Element]", admins: "Element | None"
    ) -> None:
        """Parse b2ct's record in the oldest document; a damaged record counts as empty.

        ``made`` lists created objects as [kind, ID]; ``coming`` lists planned ones as [kind, name,
        owner].
        """
        self._login = login
        members = [] if admins is None else admins.findall("USERS/ID")
        self._admin_ids = {number_of(member, ".") for member in members}
        oldest = min(
            documents, key=lambda document: number_of(document, "ID"), default=Element("DOCUMENT")
        )
        try:
            record = json.loads(base64.b64decode(text_of(oldest, "TEMPLATE/RECORD")))
            self._created = {tuple(key[:2]) for key in record["made"]}
            self._planned = [entry for entry in record["coming"] if len(entry) == 3]
        except (ValueError, KeyError, TypeError):  # the module opennebula_record reports damage
            self._created = set()
            self._planned = []

    def find(
        self, kind: str, objects: "Iterable[Element]", name: str, owner: str = ""
    ) -> "Element | None":
        """Return the site's object of a kind and name, or None.

        In order of preference, it belongs to ``owner`` (its owner in site.yml) or to the deploying
        user, or b2ct has recorded its ID. Without an owner or any other match, an admin's object
        counts if it is the only one.
        """
        same_name = [element for element in objects if text_of(element, "NAME") == name]
        # The record has an object's ID only after a deployment; until then, match by planned owner.
        planned_owners = [
            entry[2] for entry in self._planned if entry[:2] == [kind, name] and not owner
        ]
        recorded_ids = {key[1] for key in self._created if key[0] == kind}
        match = find_owned(
            same_name, name, owner, *planned_owners, self._login, recorded_ids=recorded_ids
        )
        admin_owned = [
            element for element in same_name if number_of(element, "UID") in self._admin_ids
        ]
        return admin_owned[0] if match is None and not owner and len(admin_owned) == 1 else match

    @classmethod
    def read(cls, query_oned: "Callable[..., Element]", login: str) -> "Ownership":
        """Read b2ct's record and the members of the group oneadmin from oned."""
        try:
            admins = query_oned("one.group.info", 0)
        except RefusedError:  # the user is not an admin
            admins = None
        return cls(login, read_documents(query_oned, RECORD_TYPE), admins)


class NoteSigner:
    """Signs and verifies b2ct's notes in attributes that an object's owner can also write.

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

    def signed(self, location: str, text: str) -> str:
        """Return the text with its HMAC signature appended.

        :param location: identifies object and attribute, so that a copy elsewhere is invalid.
        """
        content = f"{location}\0{text}".encode("utf-8", "replace")
        return f"{text} {hmac.new(self._key, content, hashlib.sha256).hexdigest()[:32]}"

    def verified(self, location: str, note: str) -> str:
        """Return a note's text if its signature is valid for this location; else ``""``."""
        text = note.rpartition(" ")[0]
        expected_and_actual = (
            value.encode("utf-8", "replace") for value in (self.signed(location, text), note)
        )
        return text if hmac.compare_digest(*expected_and_actual) else ""
