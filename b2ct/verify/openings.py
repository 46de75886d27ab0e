"""Compare what firewalls open. nftables lists adjacent ports and subnets as one range."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from ipaddress import ip_network
from typing import NamedTuple

#: A rule as (protocol, port or range, source); an empty source is any.
Rule = tuple[str, str, str]


class _Area(NamedTuple):
    """A range of ports for a range of source addresses. Each ``_end`` is exclusive."""

    port_start: int
    port_end: int
    address_start: int
    address_end: int

    @property
    def is_empty(self) -> bool:
        return self.port_start >= self.port_end or self.address_start >= self.address_end


def _read(rule: Rule) -> tuple[tuple[object, ...], _Area]:
    """Return with which rules one can be compared, and what it opens."""
    protocol, port, source = rule
    ports = (port or "0").split("-")
    sources = (source or "::").split("-")
    try:
        first = ip_network(sources[0], strict=False)
        last = ip_network(sources[-1], strict=False)
        rectangle = _Area(
            port_start=int(ports[0]),
            port_end=int(ports[-1]) + 1,
            address_start=int(first[0]),
            address_end=int(last[-1]) + 1,
        )
    except ValueError:
        # A rule that cannot be parsed is comparable only with itself.
        return rule, _Area(0, 1, 0, 1)
    return (protocol, first.version if source else None), rectangle


def _without(one: _Area, other: _Area) -> Iterator[_Area]:
    overlap = _Area(
        port_start=max(one.port_start, other.port_start),
        port_end=min(one.port_end, other.port_end),
        address_start=max(one.address_start, other.address_start),
        address_end=min(one.address_end, other.address_end),
    )
    if overlap.is_empty:
        yield one
        return
    remainders = (
        one._replace(port_end=overlap.port_start),
        one._replace(port_start=overlap.port_end),
        overlap._replace(address_start=one.address_start, address_end=overlap.address_start),
        overlap._replace(address_start=overlap.address_end, address_end=one.address_end),
    )
    yield from (remainder for remainder in remainders if not remainder.is_empty)


def beyond(rules: Collection[Rule], others: Collection[Rule]) -> list[Rule]:
    """Return the rules that open something which all the others together do not."""
    known = list(map(_read, others))
    found = []
    for rule in sorted({*rules} - {*others}):
        key, rectangle = _read(rule)
        remainders = [rectangle]
        for other_key, cutout in known:
            if other_key == key:
                remainders = [part for whole in remainders for part in _without(whole, cutout)]
        if remainders:
            found.append(rule)
    return found
