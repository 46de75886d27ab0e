"""Match recorded servers with the nodes of a site, and detect replaced NICs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from b2ct.discover.record import ServerRecord
from b2ct.errors import Problem, ProblemsError
from b2ct.model import Site

#: Decides whether a server with a node's serial number but different NICs is that node; returns
#: None if there is nobody to ask.
IsNode = Callable[[ServerRecord, str], bool | None]


@dataclass(frozen=True)
class Finding:
    """A recorded server, and the ``node`` that it matches; None for a new server.

    ``changed`` has the node's NICs whose MAC address the server lacks. Each maps to the address in
    site.yml, and that of the server's NIC of the same name (None if it has none).
    """

    record: ServerRecord
    node: str | None = None
    changed: Mapping[str, tuple[str, str | None]] = field(default_factory=dict)


@dataclass(frozen=True)
class Comparison:
    """The result of matching discovered servers with the nodes of site.yml.

    ``shared`` are the serial numbers that several servers have, which no node may use.
    """

    findings: tuple[Finding, ...]
    shared: frozenset[str]


def compare(
    site: Site,
    records: Sequence[ServerRecord],
    *,
    shared_serials: Collection[str],
    assigned_names: Mapping[int, str],
    is_node: IsNode,
) -> Comparison:
    """Match each server with a node of the site, by MAC addresses and serial number.

    ``shared_serials`` are the serial numbers already known to belong to several servers.
    ``assigned_names`` maps server numbers to the node names given with ``--node``.

    :raises ProblemsError: for each server that matches several nodes, or whose match is uncertain.
    """
    matcher = _NodeMatcher(site, records, shared_serials, assigned_names, is_node)
    findings = []
    problems = matcher.problems
    for record in records:
        nodes = matcher.matching_nodes(record)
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
                nic: (mac, record.macs.get(nic))
                for nic, mac in site.nodes[name].macs.items()
                if record.cards and mac not in record.macs.values()
            }
            findings.append(Finding(record, name, changed))
    if problems:
        raise ProblemsError(problems)
    return Comparison(tuple(findings), frozenset(matcher.shared))


class _NodeMatcher:
    """Finds the nodes that match a server, and collects the serial numbers that servers share."""

    def __init__(
        self,
        site: Site,
        records: Sequence[ServerRecord],
        shared_serials: Collection[str],
        assigned_names: Mapping[int, str],
        is_node: IsNode,
    ) -> None:
        self._site = site
        self._is_node = is_node
        self._assigned_names = assigned_names
        self._node_by_mac = {
            mac: node_name for node_name, node in site.nodes.items() for mac in node.macs.values()
        }
        self._node_by_serial = {
            node.serial.upper(): node_name for node_name, node in site.nodes.items() if node.serial
        }
        self._name_by_number = {
            record.number: assigned_names.get(record.number) or record.node for record in records
        }
        self._matched_nodes = {name for record in records for name in self._nodes_by_macs(record)}
        counts = Counter(record.usable_serial for record in records if record.usable_serial)
        self.shared = {*shared_serials, *(serial for serial, count in counts.items() if count > 1)}
        self.problems: list[Problem] = []

    def _nodes_by_macs(self, record: ServerRecord) -> set[str]:
        """Return the nodes that have one of the server's MAC addresses."""
        return {self._node_by_mac[mac] for mac in record.macs.values() if mac in self._node_by_mac}

    def matching_nodes(self, record: ServerRecord) -> set[str]:
        """Return the nodes that match a server by MAC address, or by a unique serial number.

        If only the serial number matches a node that has other MAC addresses, that node may have
        new NICs, or this may be another server. A match by a shared serial number alone is recorded
        as a problem, unless a server was explicitly assigned to that node.
        """
        nodes = self._nodes_by_macs(record)
        serial_owner = self._node_by_serial.get(record.serial.upper())
        if serial_owner is None:
            return nodes
        if not nodes and record.cards and self._site.nodes[serial_owner].macs:
            return {serial_owner} if self._is_node_with_new_nics(record, serial_owner) else set()
        if record.serial not in self.shared:
            return {*nodes, serial_owner}
        if not nodes and serial_owner not in self._name_by_number.values():
            self._report_ambiguity(record, serial_owner, "which other servers have, too")
        return nodes

    def _is_node_with_new_nics(self, record: ServerRecord, serial_owner: str) -> bool:
        """Return whether a server with a node's serial number but other NICs is that node.

        The answer is no if another server has already matched that node. Otherwise ``--node``
        decides, or that node's name in the list, or the admin. If nobody can be asked, a problem is
        recorded. If it is a different server, the serial number is recorded as shared.
        """
        assigned_name = self._name_by_number[record.number]
        is_same_node: bool | None
        if serial_owner in self._matched_nodes:
            is_same_node = False
        elif assigned_name == serial_owner or record.number in self._assigned_names:
            is_same_node = assigned_name == serial_owner
        else:
            is_same_node = self._is_node(record, serial_owner)
        if is_same_node is None:
            self._report_ambiguity(record, serial_owner, "but none of its NICs")
        elif is_same_node:
            self._matched_nodes.add(serial_owner)
        else:
            self.shared.add(record.serial)
        return bool(is_same_node)

    def _report_ambiguity(self, record: ServerRecord, node: str, reason: str) -> None:
        """Record a problem that tells the admin to identify the server with ``--node``."""
        message = f"it has the serial number of {node}, {record.serial}, {reason}"
        hint = (
            f"if it is {node}, add --node {record.number}={node}; if it is a further server, as in"
            f" a chassis with several, give it a new name with --node {record.number}=NAME"
        )
        self.problems.append(record.problem(message, hint))
