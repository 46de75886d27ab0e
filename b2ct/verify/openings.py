"""Compare sets of firewall rules, although nftables merges adjacent ports and subnets."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from ipaddress import ip_network
from typing import NamedTuple

#: A rule as (protocol, port or range, source); an empty source means any address.
Rule = tuple[str, str, str]


class _Rectangle(NamedTuple):
    """A range of ports for a range of source addresses. Each ``_end`` is exclusive."""

    port_start: int
    port_end: int
    address_start: int
    address_end: int

    @property
    def is_empty(self) -> bool:
        return self.port_start >= self.port_end or self.address_start >= self.address_end


def _parse_rule(rule: Rule) -> tuple[tuple[object, ...], _Rectangle]:
    """Return a rule's comparison key, and the ports and source addresses that it opens.

    Only rules with the same key (protocol and IP version) can cover each other.
    """
    protocol, port, source = rule
    ports = (port or "0").split("-")
    sources = (source or "::").split("-")
    try:
        first = ip_network(sources[0], strict=False)
        last = ip_network(sources[-1], strict=False)
        rectangle = _Rectangle(
            port_start=int(ports[0]),
            port_end=int(ports[-1]) + 1,
            address_start=int(first[0]),
            address_end=int(last[-1]) + 1,
        )
    except ValueError:
        # A rule that cannot be parsed is comparable only with itself.
        return rule, _Rectangle(0, 1, 0, 1)
    return (protocol, first.version if source else None), rectangle


def _subtract(whole: _Rectangle, cutout: _Rectangle) -> Iterator[_Rectangle]:
    """Yield the rectangles that remain of ``whole`` after ``cutout`` is removed."""
    overlap = _Rectangle(
        port_start=max(whole.port_start, cutout.port_start),
        port_end=min(whole.port_end, cutout.port_end),
        address_start=max(whole.address_start, cutout.address_start),
        address_end=min(whole.address_end, cutout.address_end),
    )
    if overlap.is_empty:
        yield whole
        return
    remainders = (
        whole._replace(port_end=overlap.port_start),
        whole._replace(port_start=overlap.port_end),
        overlap._replace(address_start=whole.address_start, address_end=overlap.address_start),
        overlap._replace(address_start=overlap.address_end, address_end=whole.address_end),
    )
    yield from (remainder for remainder in remainders if not remainder.is_empty)


def uncovered_rules(rules: Collection[Rule], others: Collection[Rule]) -> list[Rule]:
    """Return the ``rules`` that open a port or source which all ``others`` together do not.

    Plain set difference would not do, because nftables merges adjacent ports and subnets into one
    range. So each rule is treated as a rectangle of ports by source addresses.
    """
    parsed_others = list(map(_parse_rule, others))
    uncovered = []
    for rule in sorted({*rules} - {*others}):
        key, rectangle = _parse_rule(rule)
        remainders = [rectangle]
        for other_key, cutout in parsed_others:
            if other_key == key:
                remainders = [part for whole in remainders for part in _subtract(whole, cutout)]
        if remainders:
            uncovered.append(rule)
    return uncovered
