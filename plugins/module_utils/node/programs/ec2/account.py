"""A user of the EC2 gateway, and the metadata that the gateway stores in that user's objects."""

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
from .errors import Ec2Error, auth_failure

#: The metadata attribute of VMs and key pairs: JSON in base64, so oned can store any content.
ATTRIBUTE = "B2CT_EC2"
#: Rate limits per user: sustained rate, burst after a pause, and concurrent requests.
REQUESTS_PER_S = 20
MAX_BURST = 200
MAX_CONCURRENT = 8
#: How long oned may still work on a call: after a broken connection, and after a timeout.
SETTLE_S = 5
OVERDUE_S = 600


def encode_metadata(metadata: "dict[str, Any]") -> str:
    """Return EC2 metadata as base64-encoded JSON, the value of ``ATTRIBUTE``."""
    return base64.b64encode(json.dumps({**metadata, "format": FORMAT}).encode()).decode()


def decode_metadata(element: Element, template: str) -> "dict[str, Any]":
    """Return the strings and ``tags`` that the gateway has stored in an object.

    ``template`` is the XML section with the attribute. The object's owner can write anything there,
    so malformed content is ignored.

    :raises NewerFormatError: a newer b2ct has written the metadata.
    """
    metadata = None
    with contextlib.suppress(ValueError, RecursionError):
        metadata = json.loads(base64.b64decode(text_of(element, f"{template}/{ATTRIBUTE}")))
    metadata = metadata if isinstance(metadata, dict) else {}
    origin = f"{ATTRIBUTE} of {element.tag} {number_of(element, 'ID')}"
    refuse_newer(metadata.get("format", FORMAT), origin)
    return {**_string_items(metadata), "tags": _string_items(metadata.get("tags"))}


def _string_items(value: object) -> "dict[str, str]":
    """Return the items of a dict whose values are strings; empty for any other type."""
    pairs = value.items() if isinstance(value, dict) else ()
    return {key: text for key, text in pairs if isinstance(text, str)}


class Account:
    """An OpenNebula user of the gateway. As a context manager, it rate-limits a request.

    :param settings: ``owners`` are the users whose images and templates all belong to the site, and
    ``objects`` has the owners of further ones by kind and name. ``asked`` is a folder that survives
    restarts of the gateway, with a marker file for each unanswered launch.
    """

    def __init__(self, oned: Client, settings: "dict[str, Any]") -> None:
        self.oned = oned
        self.user_id = -1
        self.asked = Path(settings["asked"])
        self._owners = settings["owners"]
        self._objects = settings.get("objects", {})
        #: Held from a lookup until the creation or change that depends on it.
        self.lock = threading.Lock()
        #: Held while image IDs are bound to owners; separate, so a slow launch does not block it.
        self.image_id_lock = threading.Lock()
        #: Until this time, a VM that an earlier request asked for may still appear.
        self.unsettled_until = time.monotonic() + SETTLE_S
        #: By ID: VMs that a client may know of, and when each was last seen.
        self.vms_last_seen: dict[int, float] = {}  # novermin
        self._request_slots = threading.Semaphore(MAX_CONCURRENT)
        self._busy_until = 0.0
        self._rate_lock = threading.Lock()

    def __enter__(self) -> None:
        """Admit a request, or raise RequestLimitExceeded if the user exceeds a rate limit.

        The rate limit is a leaky bucket: each request moves ``_busy_until`` ahead, and that may be
        at most ``MAX_BURST`` requests ahead of the clock.
        """
        with self._rate_lock:
            now = time.monotonic()
            if (
                self._busy_until > now + MAX_BURST / REQUESTS_PER_S
                or not self._request_slots.acquire(timeout=1)
            ):
                raise Ec2Error("RequestLimitExceeded", "Request limit exceeded.", 503)
            self._busy_until = max(self._busy_until, now) + 1 / REQUESTS_PER_S

    def __exit__(self, *_: object) -> None:
        self._request_slots.release()

    def trusts(self, kind: str, element: Element) -> bool:
        """Return whether an image or template is the user's own, or the site's.

        It is the site's if its owner is one of the site's ``owners``, or the owner that the
        settings give for its name.
        """
        configured_owner = self._objects.get(kind, {}).get(text_of(element, "NAME"))
        return text_of(element, "UNAME") in (self.oned.user, configured_owner, *self._owners)

    def log_in(self) -> None:
        """Refresh the user's ID from oned; refuse administrators and group admins."""
        user = self.oned.info("one.user.info", -1)
        self.user_id = number_of(user, "ID")
        group_ids = (number_of(id_element, ".") for id_element in user.findall("GROUPS[1]/ID"))
        if is_admin(user) or any(
            self.oned.info("one.group.info", group_id).find(f"ADMINS[ID='{self.user_id}']")
            is not None
            for group_id in group_ids
        ):
            raise auth_failure("Administrators, also those of a group, cannot use this interface")
