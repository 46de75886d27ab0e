"""The connection to oned of a program that b2ct sends to a front-end."""

import sys
from collections.abc import Iterable
from typing import Any
from xml.etree.ElementTree import Element

from .client import Client
from .ownership import Ownership
from .pools import read_pool


class OnedSession:
    """A connection to oned as oneadmin. It also makes uncaught errors print as one line.

    The program's first arguments are oned's endpoint, the login file and the CA file.
    """

    def __init__(self) -> None:
        sys.excepthook = _print_reason
        connection_arguments: list[Any] = sys.argv[1:4]  # novermin
        self.client = Client(*connection_arguments)
        #: The program's remaining arguments.
        self.arguments = sys.argv[4:]
        #: A sentence for each object that :meth:`pool` has skipped because it is too large.
        self.left_out: list[str] = []  # novermin

    def pool(self, method: str) -> "Iterable[Element]":
        """Return the objects of a pool such as ``one.imagepool.info``."""
        return read_pool(self.client.info, method, self._leave_out)

    def ownership(self) -> Ownership:
        """Ask oned which objects belong to the site."""
        return Ownership.read(self.client.info, self.client.user)

    def _leave_out(self, _object_id: int, reason: str) -> None:
        """Record the message about an object that could not be read."""
        self.left_out.append(reason)


def _print_reason(_type: object, error: BaseException, _traceback: object) -> None:
    """Print an uncaught exception as one line; this is the ``sys.excepthook``."""
    print(getattr(error, "reason", repr(error)), file=sys.stderr)
