"""Oned's pools of every kind, read so that no user's object keeps the others from being read."""

import hashlib
import os
import re
from collections.abc import Callable, Iterable, Iterator
from xml.etree.ElementTree import Element, SubElement

from .client import NO_EXISTS, BadAnswerError, OneError, RefusedError, TooLargeError
from .user_text import number_of, printable, text_of
from .vms import ALL, MINE, NOT_DONE, in_parts, left_out

#: The types of b2ct's documents. oned takes any number; OneFlow and its like begin with 100.
RECORD_TYPE = 2228
BAN_TYPE = 2229
KEY_PAIR_TYPE = 2230
JAIL_TYPE = 2231
IMAGE_OWNERS_TYPE = 2232
#: The version of bans, the quarantine record and EC2's data; also of what names no version.
FORMAT = 1
#: The pools that take an owner and a range of IDs, by their word in a method, and b2ct's words.
_RANGED = {
    "vn": "network", "image": "image", "template": "template", "secgroup": "security group",
    "backupjob": "backup job", "hook": "hook", "vm": "machine", "vmgroup": "VM group",
    "marketapp": "appliance",
}  # fmt: skip
_KEPT = re.compile(
    "(ERROR|DISK|NIC|TM_MAD_SYSTEM|SECURITY_GROUPS|CLONE_TARGET_.*|SHARED|COMMAND|RULE"
    "|B2CT_SHA256|B2CT_DRAINED|B2CT_BANNED|DATASTORE_ID|BACKUP_VMS|GATEWAY)$"
)
#: What a ban puts before OneGate's key, which is the first 32 letters of ``TOKEN_PASSWORD``.
GATE_PREFIX = re.compile(r"\A[0-9a-f]{32}-banned-")


class NewerFormatError(OneError):
    """A newer b2ct has stored something, which this one must neither read nor overwrite."""


def refuse_newer(found: object, origin: str) -> None:
    """Raise :class:`NewerFormatError` unless a stored version is the known one."""
    if str(found) != str(FORMAT):
        raise NewerFormatError(
            f"{origin} was written by a newer b2ct: it has format {printable(found, 20)},"
            f" and this b2ct reads up to format {FORMAT}",
            "update b2ct",
        )


def read_pool(
    ask: "Callable[..., Element]",
    method: str,
    leave_out: "Callable[[int, str], object]",
    owner: int = ALL,
    state: int = NOT_DONE,
) -> "Iterable[Element]":
    """Return the elements of a pool such as ``one.imagepool.info``.

    :param ask: calls a method, and returns the root of its answer.
    :param leave_out: gets the ID of each object that cannot be read, and a sentence about it.
    :param state: for machines.
    """
    word = method.split(".")[1][: -len("pool")]
    if word in _RANGED:
        more = (state,) if word == "vm" else ()
        return in_parts(_RANGED[word], lambda *ids: ask(method, owner, *ids, *more), leave_out)
    try:
        return ask(method)
    except TooLargeError:
        if word != "user":
            raise
    # This pool takes no range, but each user is in a group.
    members = ask("one.grouppool.info").findall("GROUP/USERS/ID")
    return _each(ask, "user", sorted({number_of(one, ".") for one in members}), leave_out)


def _each(
    ask: "Callable[..., Element]",
    word: str,
    numbers: "Iterable[int]",
    leave_out: "Callable[[int, str], object]",
) -> "Iterator[Element]":
    for number in numbers:
        try:
            yield ask(f"one.{word}.info", number)
        except BadAnswerError as error:
            leave_out(number, left_out(_RANGED.get(word, word), number, error))
        except RefusedError as error:
            if error.code != NO_EXISTS:
                raise


def read_documents(ask: "Callable[..., Element]", kind: int) -> "list[Element]":
    """Return b2ct's documents of a type. Everybody may make documents, but not give them away."""
    return list(ask("one.documentpool.info", MINE, -1, -1, kind))


def read_pools(ask: "Callable[..., Element]", login: str, record_type: int) -> Element:
    """Return the objects of all pools below one element, without their secrets.

    In place of its password a user has ``PROOF``: the SHA256 of ``salt`` and what oned stores.
    An object that cannot be read is a ``LEFT_OUT`` with ``KIND``, ``ID`` and ``WHY``.

    :param login: the name of the user who asks.
    """
    root = Element("POOLS", login=login, salt=os.urandom(16).hex())
    for word in (
        *("cluster", "host", "datastore", "vn", "image", "template", "secgroup", "group", "user"),
        *("hook", "backupjob", "vm"),
    ):
        root.extend(list(_trimmed(ask, word, root)))
    root.extend(ask("one.acl.info"))
    root.append(ask("one.userquota.info"))
    root.extend(read_documents(ask, record_type))
    SubElement(root, "BANS").extend(read_documents(ask, BAN_TYPE))
    return root


def _trimmed(ask: "Callable[..., Element]", word: str, root: Element) -> "Iterator[Element]":
    def leave_out(number: int, why: str) -> None:
        note = SubElement(root, "LEFT_OUT")
        for tag, text in (("KIND", _RANGED.get(word, word)), ("ID", str(number)), ("WHY", why)):
            SubElement(note, tag).text = text

    read: dict[int, Element] = {}  # novermin
    for listed in read_pool(ask, f"one.{word}pool.info", leave_out):
        number = number_of(listed, "ID")
        if listed.tag == "QUOTAS" and number in read:  # they follow their user or group
            read[number].extend([part for part in listed if part.tag != "ID"])
        elif listed.find("NAME") is not None:
            # A pool does not say who has the leases.
            leased = word == "vn" and text_of(listed, "USED_LEASES") != "0"
            for one in _each(ask, word, [number], leave_out) if leased else [listed]:
                _trim(one, root.get("salt", ""))
                read[number] = one
    yield from read.values()


def _trim(one: Element, salt: str) -> None:
    if one.tag == "VM":
        tags = ("ID", "NAME", "UID", "GID", "HISTORY_RECORDS")
        one[:] = [part for part in one if part.tag in tags]
    if one.tag == "USER":
        proof = hashlib.sha256((salt + text_of(one, "PASSWORD")).encode()).hexdigest()
        prefix = GATE_PREFIX.match(text_of(one, "TEMPLATE/TOKEN_PASSWORD"))
        one[:] = [part for part in one if part.tag not in ("PASSWORD", "LOGIN_TOKEN", "PROOF")]
        SubElement(one, "PROOF").text = proof
        SubElement(one, "GATE_PREFIX").text = prefix.group() if prefix else ""
    for template in one.findall("TEMPLATE"):
        template[:] = [part for part in template if _KEPT.match(part.tag)]
        for error in template.findall("ERROR"):
            error.text = printable(" ".join((error.text or "").split()))
