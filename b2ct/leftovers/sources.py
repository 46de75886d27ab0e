"""All sources of leftovers, asked together."""

from __future__ import annotations

from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Final

from b2ct.leftovers.model import Leftover, Source, Unknown
from b2ct.remote.fleet import Fleet
from b2ct.remote.hosts import RemoteHosts

#: In the order in which their leftovers are removed.
SOURCES: Final[tuple[Source, ...]] = ()


@dataclass(frozen=True)
class Found:
    """The leftovers of some nodes, each with its source, and where nobody could look."""

    leftovers: Mapping[Leftover, Source]
    unknown: tuple[Unknown, ...] = ()


def find(hosts: RemoteHosts, fleet: Fleet) -> Found:
    """Ask all sources at the same time."""
    with ThreadPoolExecutor() as pool:
        answers = list(pool.map(lambda source: list(source.find(hosts, fleet)), SOURCES))
    pairs = [(one, source) for source, found in zip(SOURCES, answers, strict=True) for one in found]
    return Found(
        {one: source for one, source in pairs if isinstance(one, Leftover)},
        tuple(dict.fromkeys(one for one, _ in pairs if isinstance(one, Unknown))),
    )
