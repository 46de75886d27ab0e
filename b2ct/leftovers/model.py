"""A leftover, and what a source of leftovers can do."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Protocol

from b2ct.remote.fleet import Fleet
from b2ct.remote.hosts import RemoteHosts


@dataclass(frozen=True)
class Leftover:
    """Something that b2ct made, and that site.yml no longer has."""

    #: The node that has it; for an object of OpenNebula, the control node that was asked.
    node: str
    #: One word, such as ``service`` or ``image``.
    kind: str
    name: str
    #: What it is or what its removal does, in a few words.
    detail: str = ""
    #: Its removal destroys data, and needs a consent that names it.
    data: bool = False
    #: It still lets someone in: the next deployment withdraws that, and until then `verify` fails.
    access: bool = False
    #: Why it cannot be removed now; empty if it can.
    blocked: str = ""
    #: The leftovers that use it, by ``ident``. It can be removed only after them.
    after: tuple[str, ...] = ()

    @property
    def ident(self) -> str:
        """The name by which a consent names it."""
        return f"{self.node}:{self.kind}:{self.name}"


@dataclass(frozen=True)
class Unknown:
    """A node on which a source could not look."""

    node: str
    reason: str


class Source(Protocol):
    """A module that finds and removes one sort of leftovers.

    ``hosts`` has a connection to each of ``fleet.targets``, the nodes that the user selected.
    """

    def find(self, hosts: RemoteHosts, fleet: Fleet) -> Iterable[Leftover | Unknown]:
        """Return the leftovers in the order in which they can be removed; change nothing.

        Every deployment calls this, so it runs one command a node at most.
        """

    def remove(self, hosts: RemoteHosts, fleet: Fleet, leftover: Leftover) -> None:
        """Remove a leftover that ``find`` returned; one that is gone already is no error.

        If it is interrupted, ``find`` must still return what is left.

        :raises B2ctError: it could not be removed.
        """
