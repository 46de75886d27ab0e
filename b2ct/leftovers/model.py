"""The data model of leftovers, and the interface of the modules that find them."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Protocol

from b2ct.remote.fleet import Fleet
from b2ct.remote.hosts import RemoteHosts


@dataclass(frozen=True)
class Leftover:
    """Something that b2ct created and that site.yml no longer lists."""

    #: The node that has it; for an OpenNebula object, the control node that was queried.
    node: str
    #: One word, such as ``service`` or ``image``.
    kind: str
    name: str
    #: What it is or what its removal does, in a few words.
    detail: str = ""
    #: Whether removing it destroys data, and so needs the user's consent by ``ident``.
    data: bool = False
    #: Whether it still grants access. The next deployment withdraws that; until then `verify`
    #: fails.
    access: bool = False
    #: Why it cannot be removed now; empty if it can.
    blocked: str = ""
    #: The leftovers that use it, by ``ident``. It can be removed only after them.
    after: tuple[str, ...] = ()

    @property
    def ident(self) -> str:
        """The ID ``NODE:KIND:NAME``, with which the user consents to its removal."""
        return f"{self.node}:{self.kind}:{self.name}"


@dataclass(frozen=True)
class Unknown:
    """A node that could not be searched for leftovers, and why."""

    node: str
    reason: str


class LeftoverSource(Protocol):
    """A module that finds and removes one category of leftovers.

    ``hosts`` has a connection to each of ``fleet.targets``, the nodes that the user selected.
    """

    def find(self, hosts: RemoteHosts, fleet: Fleet) -> Iterable[Leftover | Unknown]:
        """Return the leftovers in the order in which they can be removed; change nothing.

        Every deployment calls this, so it runs at most one command per node.
        """

    def remove(self, hosts: RemoteHosts, fleet: Fleet, leftover: Leftover) -> None:
        """Remove a leftover that ``find`` returned; it is no error if it is already gone.

        If the removal is interrupted, ``find`` must still return what is left.

        :raises B2ctError: it could not be removed.
        """
