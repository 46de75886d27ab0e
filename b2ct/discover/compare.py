"""Find out which recorded servers a site knows, and whose network cards have been replaced."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from b2ct.discover.record import ServerRecord
from b2ct.errors import ProblemsError
from b2ct.model import Site


@dataclass(frozen=True)
class Finding:
    """A recorded server. ``node`` is the node of the site that it is; None for a new server.

    ``changed`` has those of the node's cards whose MAC address this server lacks: the address in
    the site file, and that of the server's card of the same name (None without one).
    """

    record: ServerRecord
    node: str | None = None
    changed: Mapping[str, tuple[str, str | None]] = field(default_factory=dict)


def compare(site: Site, records: Iterable[ServerRecord]) -> tuple[Finding, ...]:
    """Look up each server in the site by its MAC addresses and its serial number.

    :raises ProblemsError: each server that would be several nodes.
    """
    by_mac = {mac: name for name, node in site.nodes.items() for mac in node.macs.values()}
    by_serial = {node.serial: name for name, node in site.nodes.items() if node.serial}
    findings, problems = [], []
    for record in records:
        names = {by_mac[mac] for mac in record.macs.values() if mac in by_mac}
        names |= {by_serial[record.serial]} if record.serial in by_serial else set()
        if len(names) > 1:
            message = f"its MAC addresses and serial number are those of {', '.join(sorted(names))}"
            hint = "correct macs: and serial: of these nodes in site.yml"
            problems.append(record.problem(message, hint))
        elif names and record.node in site.nodes and record.node not in names:
            message = f"{record.node} has a MAC address or the serial number of {min(names)}"
            problems.append(record.problem(message, "correct this line, or site.yml"))
        elif not names:
            findings.append(Finding(record))
        else:
            (name,) = names
            changed = {
                card: (mac, record.macs.get(card))
                for card, mac in site.nodes[name].macs.items()
                if mac not in record.macs.values()
            }
            findings.append(Finding(record, name, changed))
    if problems:
        raise ProblemsError(problems)
    return tuple(findings)
