"""Search all sources of leftovers at once."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from b2ct.errors import B2ctError
from b2ct.leftovers import cloud, nodes
from b2ct.leftovers.model import Leftover, LeftoverSource, Unknown
from b2ct.model import Site
from b2ct.remote.connection import socket_folder
from b2ct.remote.fleet import Fleet, SelectedHosts
from b2ct.remote.hosts import RemoteHosts
from b2ct.system.process import contained

#: In the order in which their leftovers are removed.
SOURCES: Final[tuple[LeftoverSource, ...]] = (cloud, nodes)


@dataclass(frozen=True)
class SearchResult:
    """The leftovers of some nodes, each with its source, and the searches that failed."""

    leftovers: Mapping[Leftover, LeftoverSource]
    unknown: tuple[Unknown, ...] = ()

    def keeping_data(self, consents: Collection[str]) -> SearchResult:
        """Return a copy in which a leftover is blocked if one that is kept still uses it.

        A leftover is kept if it is blocked, or if it holds data and the user has not agreed to its
        removal (its ID is not in ``consents``). ``leftover.after`` lists the leftovers that use it.
        """
        remaining: set[str] = set()
        leftovers = {}
        for leftover, source in self.leftovers.items():
            dependents = ", ".join(ident for ident in leftover.after if ident in remaining)
            blocked = leftover.blocked or (dependents and f"it is used by {dependents}")
            if blocked or (leftover.data and leftover.ident not in consents):
                remaining.add(leftover.ident)
            leftovers[replace(leftover, blocked=blocked)] = source
        return replace(self, leftovers=leftovers)


@contextlib.contextmanager
def connect(site: Site, fleet: Fleet, shared: Path | None = None) -> Iterator[RemoteHosts]:
    """Yield ssh connections to the nodes of a fleet, and close them all afterwards.

    :param shared: the caller's folder of ssh control sockets, whose connections are reused.
    """
    with socket_folder() as own_sockets, contained():
        connections = {target.name: target.connection for target in fleet.targets}
        yield RemoteHosts(site, connections, shared or own_sockets)


def search(site: Site, fleet: Fleet, shared: Path | None = None) -> SearchResult:
    """Connect to the nodes of a fleet, and return their leftovers."""
    with connect(site, fleet, shared) as hosts:
        return find(hosts, fleet)


def search_selected(
    site: Site, selected: SelectedHosts, unreachable: Collection[str], shared: Path | None = None
) -> SearchResult:
    """Return the leftovers on the hosts that a run selected: what site.yml no longer lists.

    Hosts that were already found ``unreachable`` are not tried again, and are reported as not
    searched. ``shared`` is the caller's folder of ssh control sockets, for reuse.
    """
    try:
        fleet = selected.fleet()
    except B2ctError as error:
        # Ansible may reach hosts that b2ct itself does not.
        return SearchResult({}, tuple(Unknown(name, error.message) for name in selected.hosts))
    targets = tuple(target for target in fleet.targets if target.name not in unreachable)
    result = search(site, replace(fleet, targets=targets), shared)
    skipped = (
        Unknown(name, "it does not answer") for name in selected.hosts if name in unreachable
    )
    return SearchResult(result.leftovers, (*result.unknown, *skipped))


def find(hosts: RemoteHosts, fleet: Fleet) -> SearchResult:
    """Search OpenNebula and the nodes in parallel for what site.yml no longer lists.

    Each leftover is returned with the source module that can remove it. Failed searches are listed
    separately.
    """
    with ThreadPoolExecutor() as pool:
        findings_by_source = list(pool.map(lambda source: list(source.find(hosts, fleet)), SOURCES))
    leftovers: dict[Leftover, LeftoverSource] = {}
    unknown: list[Unknown] = []
    for source, findings in zip(SOURCES, findings_by_source, strict=True):
        leftovers |= {finding: source for finding in findings if isinstance(finding, Leftover)}
        unknown += [finding for finding in findings if isinstance(finding, Unknown)]
    return SearchResult(leftovers, tuple(dict.fromkeys(unknown)))
