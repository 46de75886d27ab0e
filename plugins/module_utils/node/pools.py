"""Reads oned's pools so that one user's unreadable object does not hide the other objects."""

import hashlib
import os
import re
from collections.abc import Callable, Iterable, Iterator
from xml.etree.ElementTree import Element, SubElement

from .client import NO_EXISTS, BadAnswerError, OneError, RefusedError, TooLargeError
from .user_text import number_of, printable, text_of
from .vms import ALL, MINE, NOT_DONE, read_in_ranges, skip_message

#: Types of b2ct's documents. oned accepts any number; OneFlow and the like start at 100.
RECORD_TYPE = 2228
BAN_TYPE = 2229
KEY_PAIR_TYPE = 2230
JAIL_TYPE = 2231
IMAGE_OWNERS_TYPE = 2232
#: The format version of bans, the quarantine record and EC2 data; the default if none is stored.
FORMAT = 1
#: Pools that can be queried by owner and ID range: their name in the API, and in messages.
_RANGED_POOLS = {
    "vn": "network", "image": "image", "template": "template", "secgroup": "security group",
    "backupjob": "backup job", "hook": "hook", "vm": "machine", "vmgroup": "VM group",
    "marketapp": "appliance", "vntemplate": "network template", "vrouter": "virtual router",
}  # fmt: skip
_KEPT_ATTRIBUTES = re.compile(
    "(ERROR|DISK|NIC|TM_MAD_SYSTEM|SECURITY_GROUPS|CLONE_TARGET_.*|SHARED|COMMAND|RULE"
    "|B2CT_SHA256|B2CT_DRAINED|B2CT_BANNED|DATASTORE_ID|BACKUP_VMS|GATEWAY)$"
)
#: The prefix that a ban adds to OneGate's key, the first 32 characters of ``TOKEN_PASSWORD``.
GATE_PREFIX = re.compile(r"\A[0-9a-f]{32}-banned-")


class NewerFormatError(OneError):
    """A newer b2ct has stored data that this release must neither read nor overwrite."""


def refuse_newer(stored_format: object, origin: str) -> None:
    """Raise :class:`NewerFormatError` unless the stored format version is ``FORMAT``."""
    if str(stored_format) != str(FORMAT):
        raise NewerFormatError(
            f"{origin} was written by a newer b2ct: it has format {printable(stored_format, 20)},"
            f" and this b2ct reads up to format {FORMAT}",
            "update b2ct",
        )


def read_pool(
    query_oned: "Callable[..., Element]",
    method: str,
    on_skip: "Callable[[int, str], object]",
    owner: int = ALL,
    state: int = NOT_DONE,
) -> "Iterable[Element]":
    """Return the elements of a pool such as ``one.imagepool.info``.

    :param query_oned: calls an oned method, and returns the root element of the response.
    :param on_skip: is called with the ID of each unreadable object, and a message.
    :param state: filters the VM pool; other pools ignore it.
    """
    api_kind = method.split(".")[1][: -len("pool")]
    if api_kind in _RANGED_POOLS:
        state_filter = (state,) if api_kind == "vm" else ()
        return read_in_ranges(
            _RANGED_POOLS[api_kind],
            lambda *ids: query_oned(method, owner, *ids, *state_filter),
            on_skip,
        )
    try:
        return query_oned(method)
    except TooLargeError:
        if api_kind != "user":
            raise
    # The user pool cannot be read in ranges, so find the users through their groups.
    members = query_oned("one.grouppool.info").findall("GROUP/USERS/ID")
    return _read_individually(
        query_oned, "user", sorted({number_of(member, ".") for member in members}), on_skip
    )


def _read_individually(
    query_oned: "Callable[..., Element]",
    api_kind: str,
    object_ids: "Iterable[int]",
    on_skip: "Callable[[int, str], object]",
) -> "Iterator[Element]":
    """Yield the objects one by one, skipping those that are unreadable or already deleted."""
    for object_id in object_ids:
        try:
            yield query_oned(f"one.{api_kind}.info", object_id)
        except BadAnswerError as error:
            on_skip(
                object_id, skip_message(_RANGED_POOLS.get(api_kind, api_kind), object_id, error)
            )
        except RefusedError as error:
            if error.code != NO_EXISTS:
                raise


def read_documents(query_oned: "Callable[..., Element]", document_type: int) -> "list[Element]":
    """Return the logged-in user's own documents of a type.

    Any user can create documents, but cannot give them away, so the owner proves the origin.
    """
    return list(query_oned("one.documentpool.info", MINE, -1, -1, document_type))


def read_pools(query_oned: "Callable[..., Element]", login: str, record_type: int) -> Element:
    """Return the objects of all pools below one element, without their secrets.

    A user has ``PROOF`` instead of a password: the SHA256 of ``salt`` and the stored password. An
    unreadable object becomes a ``LEFT_OUT`` element with ``KIND``, ``ID`` and ``WHY``.

    :param login: the name of the user who asks.
    """
    root = Element("POOLS", login=login, salt=os.urandom(16).hex())
    for api_kind in (
        *("cluster", "host", "datastore", "vn", "image", "template", "secgroup", "group", "user"),
        *("hook", "backupjob", "vm"),
    ):
        root.extend(list(_read_trimmed_pool(query_oned, api_kind, root)))
    root.extend(query_oned("one.acl.info"))
    root.append(query_oned("one.userquota.info"))
    root.extend(read_documents(query_oned, record_type))
    SubElement(root, "BANS").extend(read_documents(query_oned, BAN_TYPE))
    return root


def _read_trimmed_pool(
    query_oned: "Callable[..., Element]", api_kind: str, root: Element
) -> "Iterator[Element]":
    """Yield a pool's objects without secrets.

    For each unreadable object, a ``LEFT_OUT`` element is added to ``root``. oned lists quotas as
    separate elements; they are merged into their user or group.
    """

    def on_skip(object_id: int, reason: str) -> None:
        note = SubElement(root, "LEFT_OUT")
        for tag, text in (
            ("KIND", _RANGED_POOLS.get(api_kind, api_kind)),
            ("ID", str(object_id)),
            ("WHY", reason),
        ):
            SubElement(note, tag).text = text

    by_id: dict[int, Element] = {}  # novermin
    for listed in read_pool(query_oned, f"one.{api_kind}pool.info", on_skip):
        object_id = number_of(listed, "ID")
        if listed.tag == "QUOTAS" and object_id in by_id:  # they follow their user or group
            by_id[object_id].extend([part for part in listed if part.tag != "ID"])
        elif listed.find("NAME") is not None:
            # The pool listing omits who holds the leases, so read such a network individually.
            has_leases = api_kind == "vn" and text_of(listed, "USED_LEASES") != "0"
            for element in (
                _read_individually(query_oned, api_kind, [object_id], on_skip)
                if has_leases
                else [listed]
            ):
                _trim(element, root.get("salt", ""))
                by_id[object_id] = element
    yield from by_id.values()


def _trim(element: Element, salt: str) -> None:
    """Remove secrets and unneeded attributes from an object's XML, in place.

    A user gets ``PROOF``, a salted hash, instead of the password. Of OneGate's key, only the prefix
    that a ban has added is kept, as ``GATE_PREFIX``.
    """
    if element.tag == "VM":
        tags = ("ID", "NAME", "UID", "GID", "HISTORY_RECORDS")
        element[:] = [child for child in element if child.tag in tags]
    if element.tag == "USER":
        proof = hashlib.sha256((salt + text_of(element, "PASSWORD")).encode()).hexdigest()
        prefix = GATE_PREFIX.match(text_of(element, "TEMPLATE/TOKEN_PASSWORD"))
        element[:] = [
            child for child in element if child.tag not in ("PASSWORD", "LOGIN_TOKEN", "PROOF")
        ]
        SubElement(element, "PROOF").text = proof
        SubElement(element, "GATE_PREFIX").text = prefix.group() if prefix else ""
    for template in element.findall("TEMPLATE"):
        template[:] = [child for child in template if _KEPT_ATTRIBUTES.match(child.tag)]
        for error in template.findall("ERROR"):
            error.text = printable(" ".join((error.text or "").split()))
