"""All sources of leftovers, asked together."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from b2ct.errors import B2ctError
from b2ct.leftovers import cloud, nodes
from b2ct.leftovers.model import Leftover, Source, Unknown
from b2ct.model import Site
from b2ct.remote.connection import socket_folder
from b2ct.remote.fleet import Fleet, SelectedHosts
from b2ct.remote.hosts import RemoteHosts
from b2ct.system.process import contained

#: In the order in which their leftovers are removed.
SOURCES: Final[tuple[Source, ...]] = (cloud, nodes)


@dataclass(frozen=True)
class Found:
    """The leftovers of some nodes, each with its source, and where nobody could look."""

    leftovers: Mapping[Leftover, Source]
    unknown: tuple[Unknown, ...] = ()

    def keeping_data(self, consents: Collection[str]) -> Found:
        """Block what is used by leftovers that stay: those with data that no consent names."""
        staying: set[str] = set()
        leftovers = {}
        for leftover, source in self.leftovers.items():
            users = ", ".join(ident for ident in leftover.after if ident in staying)
            blocked = leftover.blocked or (users and f"it is used by {users}")
            if blocked or (leftover.data and leftover.ident not in consents):
                staying.add(leftover.ident)
            leftovers[replace(leftover, blocked=blocked)] = source
        return replace(self, leftovers=leftovers)


@contextlib.contextmanager
def connect(site: Site, fleet: Fleet, shared: Path | None = None) -> Iterator[RemoteHosts]:
    """Open connections to the nodes of a fleet, and leave none of them behind.

    :param shared: the folder of the caller's ssh connections, which are used.
    """
    with socket_folder() as own, contained():
        connections = {one.name: one.connection for one in fleet.targets}
        yield RemoteHosts(site, connections, shared or own)


def search(site: Site, fleet: Fleet, shared: Path | None = None) -> Found:
    """Connect to the nodes of a fleet, and return their leftovers."""
    with connect(site, fleet, shared) as hosts:
        return find(hosts, fleet)


def search_selected(
    site: Site, selected: SelectedHosts, silent: Collection[str], shared: Path | None = None
) -> Found:
    """Return the leftovers of the hosts of a run, without asking the ``silent`` ones again."""
    try:
        fleet = selected.fleet()
    except B2ctError as error:
        # Ansible may reach hosts that b2ct itself does not.
        return Found({}, tuple(Unknown(name, error.message) for name in selected.hosts))
    targets = tuple(one for one in fleet.targets if one.name not in silent)
    found = search(site, replace(fleet, targets=targets), shared)
    missed = (Unknown(name, "it does not answer") for name in selected.hosts if name in silent)
    return Found(found.leftovers, (*found.unknown, *missed))


def find(hosts: RemoteHosts, fleet: Fleet) -> Found:
    """Ask all sources at the same time."""
    with ThreadPoolExecutor() as pool:
        answers = list(pool.map(lambda source: list(source.find(hosts, fleet)), SOURCES))
    pairs = [(one, source) for source, found in zip(SOURCES, answers, strict=True) for one in found]
    return Found(
        {one: source for one, source in pairs if isinstance(one, Leftover)},
        tuple(dict.fromkeys(one for one, _ in pairs if isinstance(one, Unknown))),
    )
