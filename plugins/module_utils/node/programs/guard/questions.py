"""What the filter asks oned about a call: who its sender is, and what that account can read."""

import threading
from collections.abc import Callable
from xml.etree.ElementTree import Element

from ...client import REPLICATION, BadAnswerError, Client, OneError, RefusedError
from .values import RejectionError

#: oned's error code for its own faults, and for a disabled zone.
INTERNAL = 0x2000
#: Limits the reads from oned, because users can make an object's XML large.
READ_SLOTS = threading.Semaphore(2)


def raise_unless_refusal(error: OneError) -> None:
    """Re-raise an error if oned itself has failed.

    Return if oned has refused the caller, or if one of the objects is unreadable: both are answers
    to the guard's query.
    """
    is_refusal = isinstance(error, RefusedError) and error.code not in (INTERNAL, REPLICATION)
    if not is_refusal and not isinstance(error, BadAnswerError):
        raise error


class Caller:
    """The sender of one call. oned is asked only when a check needs an answer, and only once.

    :param connect: returns a client with the sender's credentials.
    :param may_be_admin: false if the call can carry other people's text, whoever sends it.
    """

    def __init__(self, connect: "Callable[[], Client]", *, may_be_admin: bool) -> None:
        self._connect = connect
        self._is_admin = None if may_be_admin else False
        self._objects: dict[tuple[str, int], Element] = {}  # novermin

    def is_admin(self) -> bool:
        """Return whether the sender may manage the ACL rules, and so can grant any right."""
        if self._is_admin is None:
            try:
                self._connect().call("one.acl.info")
                self._is_admin = True
            except RejectionError:
                self._is_admin = False
            except OneError as error:
                raise_unless_refusal(error)
                self._is_admin = False
        return self._is_admin

    def read(self, kind: str, object_id: object) -> Element:
        """Return an object, such as an ``image``, which oned shows only to those who may use it.

        :raises RejectionError: the sender cannot read it; the error has oned's reason and code.
        """
        if not isinstance(object_id, int) or isinstance(object_id, bool):
            raise RejectionError(f"the ID of the {kind} must be a number")
        if (kind, object_id) not in self._objects:
            try:
                with READ_SLOTS:
                    element = self._connect().info(f"one.{kind}.info", object_id)
            except OneError as error:
                raise_unless_refusal(error)
                if isinstance(error, RefusedError):
                    raise RejectionError(
                        error.reason.rpartition(".info] ")[2], error.code
                    ) from None
                raise RejectionError(f"the {kind} {object_id} cannot be read") from None
            self._objects[kind, object_id] = element
        return self._objects[kind, object_id]
