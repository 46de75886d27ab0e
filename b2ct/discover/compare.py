"""Find out which recorded servers a site knows, and whose network cards have been replaced."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from b2ct.discover.record import ServerRecord
from b2ct.errors import Problem, ProblemsError
from b2ct.model import Site

#: Whether a server with the serial number of a node, but with other cards, is that node; None if
#: nobody can say.
IsNode = Callable[[ServerRecord, str], bool | None]


@dataclass(frozen=True)
class Finding:
    """A recorded server. ``node`` is the node of the site that it is; None for a new server.

    ``changed`` has those of the node's cards whose MAC address this server lacks: the address in
    the site file, and that of the server's card of the same name (None without one).
    """

    record: ServerRecord
    node: str | None = None
    changed: Mapping[str, tuple[str, str | None]] = field(default_factory=dict)


@dataclass(frozen=True)
class Comparison:
    """The recorded servers, and the serial numbers that several have, which no node may have."""

    findings: tuple[Finding, ...]
    shared: frozenset[str]


def compare(
    site: Site,
    records: Sequence[ServerRecord],
    *,
    shared: Collection[str],
    names: Mapping[int, str],
    is_node: IsNode,
) -> Comparison:
    """Look up each server in the site by its MAC addresses and its serial number.

    :param shared: the serial numbers of which it is known that several servers have them.
    :param names: the nodes that servers shall be, by number.
    :raises ProblemsError: each server that would be several nodes, or may be one.
    """
    lookup = _Lookup(site, records, shared, names, is_node)
    findings = []
    problems = lookup.problems
    for record in records:
        nodes = lookup.nodes(record)
        if len(nodes) > 1:
            message = f"its MAC addresses and serial number are those of {', '.join(sorted(nodes))}"
            hint = (
                "correct macs: and serial: of these nodes in site.yml; remove a serial number that"
                " several servers have"
            )
            problems.append(record.problem(message, hint))
        elif nodes and record.node in site.nodes and record.node not in nodes:
            message = f"{record.node} has a MAC address or the serial number of {min(nodes)}"
            problems.append(record.problem(message, "correct this line, or site.yml"))
        elif not nodes:
            findings.append(Finding(record))
        else:
            (name,) = nodes
            changed = {
                card: (mac, record.macs.get(card))
                for card, mac in site.nodes[name].macs.items()
                if mac not in record.macs.values()
            }
            findings.append(Finding(record, name, changed))
    if problems:
        raise ProblemsError(problems)
    return Comparison(tuple(findings), frozenset(lookup.shared))


class _Lookup:
    """Finds the nodes that a server would be, and learns which serial numbers are shared."""

    def __init__(
        self,
        site: Site,
        records: Sequence[ServerRecord],
        shared: Collection[str],
        names: Mapping[int, str],
        is_node: IsNode,
    ) -> None:
        self._site = site
        self._is_node = is_node
        self._by_mac = {mac: n for n, node in site.nodes.items() for mac in node.macs.values()}
        self._by_serial = {node.serial: n for n, node in site.nodes.items() if node.serial}
        self._names = {one.number: names.get(one.number) or one.node for one in records}
        self._found = {name for record in records for name in self._by_cards(record)}
        counts = Counter(record.usable_serial for record in records if record.usable_serial)
        self.shared = {*shared, *(serial for serial, count in counts.items() if count > 1)}
        self.problems: list[Problem] = []

    def _by_cards(self, record: ServerRecord) -> set[str]:
        return {self._by_mac[mac] for mac in record.macs.values() if mac in self._by_mac}

    def nodes(self, record: ServerRecord) -> set[str]:
        """Return the nodes with one of the server's cards, or with its own serial number."""
        nodes = self._by_cards(record)
        owner = self._by_serial.get(record.serial)
        if owner is None:
            return nodes
        if not nodes and self._site.nodes[owner].macs:
            return {owner} if self._has_new_cards(record, owner) else set()
        if record.serial not in self.shared:
            return {*nodes, owner}
        if not nodes and owner not in self._names.values():
            self._ask_for_name(record, owner, "which other servers have, too")
        return nodes

    def _has_new_cards(self, record: ServerRecord, owner: str) -> bool:
        """Return whether a server is the node whose serial number it has, or a further one."""
        name = self._names[record.number]
        same: bool | None
        if owner in self._found:
            same = False
        elif name:
            same = name == owner
        else:
            same = self._is_node(record, owner)
        if same is None:
            self._ask_for_name(record, owner, "but none of its NICs")
        elif same:
            self._found.add(owner)
        else:
            self.shared.add(record.serial)
        return bool(same)

    def _ask_for_name(self, record: ServerRecord, node: str, doubt: str) -> None:
        message = f"it has the serial number of {node}, {record.serial}, {doubt}"
        hint = (
            f"if it is {node}, add --node {record.number}={node}; if it is a further server, as in"
            f" a chassis with several, give it a new name with --node {record.number}=NAME"
        )
        self.problems.append(record.problem(message, hint))
