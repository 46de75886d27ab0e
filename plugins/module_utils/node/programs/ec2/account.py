"""A user of the gateway, and what the gateway keeps in that user's objects."""

import base64
import contextlib
import json
import threading
import time
from pathlib import Path
from typing import Any
from xml.etree.ElementTree import Element

from ...bans import is_admin
from ...client import Client
from ...pools import FORMAT, refuse_newer
from ...user_text import number_of, text_of
from .errors import Ec2Error, denied

#: The attribute of machines and key pairs: base64 of JSON, which oned stores whatever it says.
ATTRIBUTE = "B2CT_EC2"
#: Requests of one user: each second, at once after a pause, and at the same time.
RATE = 20
BURST = 200
AT_ONCE = 8
#: Seconds in which oned ends a call: one whose connection broke, and one that it was too slow for.
SETTLE_S = 5
OVERDUE_S = 600


def packed(facts: "dict[str, Any]") -> str:
    """Return the value of the attribute."""
    return base64.b64encode(json.dumps({**facts, "format": FORMAT}).encode()).decode()


def unpacked(element: Element, template: str) -> "dict[str, Any]":
    """Return the texts and ``tags`` in the attribute. Its owner can write anything into it.

    :raises NewerFormatError: a newer b2ct has written it.
    """
    facts = None
    with contextlib.suppress(ValueError, RecursionError):
        facts = json.loads(base64.b64decode(text_of(element, f"{template}/{ATTRIBUTE}")))
    facts = facts if isinstance(facts, dict) else {}
    origin = f"{ATTRIBUTE} of {element.tag} {number_of(element, 'ID')}"
    refuse_newer(facts.get("format", FORMAT), origin)
    return {**_texts(facts), "tags": _texts(facts.get("tags"))}


def _texts(value: object) -> "dict[str, str]":
    pairs = value.items() if isinstance(value, dict) else ()
    return {key: text for key, text in pairs if isinstance(text, str)}


class Account:
    """A user.

    :param settings: ``owners`` are the users all of whose images and templates are the site's, and
        ``objects`` has the owners of further ones by kind and name. ``asked`` is a folder that
        outlasts the gateway, with a file for each unanswered start.
    """

    def __init__(self, oned: Client, settings: "dict[str, Any]") -> None:
        self.oned = oned
        self.number = -1
        self.asked = Path(settings["asked"])
        self._owners = settings["owners"]
        self._objects = settings.get("objects", {})
        #: Held while something is looked up, and then made or changed.
        self.lock = threading.Lock()
        #: Held while image IDs are bound to owners, which a long start must not hold up.
        self.binding = threading.Lock()
        #: Until then, a machine may still appear that an earlier request has asked for.
        self.unsettled = time.monotonic() + SETTLE_S
        #: Machines that a client may know of, and when they were last there.
        self.seen: dict[int, float] = {}  # novermin
        self._turns = threading.Semaphore(AT_ONCE)
        self._busy_until = 0.0
        self._counting = threading.Lock()

    def __enter__(self) -> None:
        """Count a request, or refuse it."""
        with self._counting:
            now = time.monotonic()
            if self._busy_until > now + BURST / RATE or not self._turns.acquire(timeout=1):
                raise Ec2Error("RequestLimitExceeded", "Request limit exceeded.", 503)
            self._busy_until = max(self._busy_until, now) + 1 / RATE

    def __exit__(self, *_: object) -> None:
        self._turns.release()

    def trusts(self, kind: str, element: Element) -> bool:
        """Return whether an image or template is the user's own, or the site's."""
        named = self._objects.get(kind, {}).get(text_of(element, "NAME"))
        return text_of(element, "UNAME") in (self.oned.user, named, *self._owners)

    def log_in(self) -> None:
        """Ask oned who the user is today."""
        user = self.oned.info("one.user.info", -1)
        self.number = number_of(user, "ID")
        groups = (number_of(one, ".") for one in user.findall("GROUPS[1]/ID"))
        if is_admin(user) or any(
            self.oned.info("one.group.info", one).find(f"ADMINS[ID='{self.number}']") is not None
            for one in groups
        ):
            raise denied("Administrators, also those of a group, cannot use this interface")
