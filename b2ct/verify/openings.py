"""Compare what firewalls open. nftables lists adjacent ports and subnets as one range."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from ipaddress import ip_network

#: A rule as (protocol, port or range, source); an empty source is any.
Rule = tuple[str, str, str]
#: The first port, the one after the last, and the same for the addresses.
_Area = tuple[int, int, int, int]


def _read(rule: Rule) -> tuple[tuple[object, ...], _Area]:
    """Return with which rules one can be compared, and what it opens."""
    protocol, port, source = rule
    ports = (port or "0").split("-")
    sources = (source or "::").split("-")
    try:
        first, last = (ip_network(sources[at], strict=False) for at in (0, -1))
        area = int(ports[0]), int(ports[-1]) + 1, int(first[0]), int(last[-1]) + 1
    except ValueError:
        return rule, (0, 1, 0, 1)
    return (protocol, first.version if source else None), area


def _without(one: _Area, other: _Area) -> Iterator[_Area]:
    left = max(one[0], other[0])
    right = min(one[1], other[1])
    low = max(one[2], other[2])
    high = min(one[3], other[3])
    if left >= right or low >= high:
        yield one
        return
    beside = (one[0], left, *one[2:]), (right, *one[1:])
    for part in (*beside, (left, right, one[2], low), (left, right, high, one[3])):
        if part[0] < part[1] and part[2] < part[3]:
            yield part


def beyond(rules: Collection[Rule], others: Collection[Rule]) -> list[Rule]:
    """Return the rules that open something which all the others together do not."""
    known = list(map(_read, others))
    found = []
    for rule in sorted({*rules} - {*others}):
        kind, area = _read(rule)
        rest = [area]
        for other in (area for its_kind, area in known if its_kind == kind):
            rest = [part for one in rest for part in _without(one, other)]
        if rest:
            found.append(rule)
    return found
