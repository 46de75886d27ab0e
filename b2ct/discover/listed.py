"""Match what a list says of a server with a node of the site: cards, addresses and roles."""

from __future__ import annotations

from collections.abc import Container, Iterator

from b2ct.check.networks.leases import held_addresses
from b2ct.check.networks.networks import Address, ip_configs_of
from b2ct.discover.columns import names_no_card, port_number
from b2ct.discover.compare import Finding
from b2ct.discover.record import ListedServer, ServerRecord
from b2ct.errors import Note
from b2ct.model import Node, ResolvedNode, Site, as_addresses


class MisfitError(Exception):
    """A server cannot become the node that it should; it becomes a problem of that server."""

    def __init__(self, message: str, hint: str) -> None:
        super().__init__(message)
        self.hint = hint


def listed_cards(server: ListedServer, node: ResolvedNode) -> dict[str, str]:
    """Return the MAC address of each card that a node uses. The order of columns says nothing.

    :raises MisfitError: the list does not say which card one of them is.
    """
    listed = [*server.macs, *server.empty_cards]
    ports = [port_number(card) for card in listed]
    macs = {}
    for card in node.used_cards:
        names = [card] if card in listed else []
        if not names and 0 not in ports:
            # The kernel, too, numbers the ports of the main board as the firmware does.
            numbered = zip(listed, ports, strict=True)
            names = [name for name, port in numbered if card in (f"eno{port}", f"em{port}")]
        if not names and len(listed) == len(node.used_cards) == 1 and names_no_card(listed[0]):
            names = listed
        names = [name for name in names if name == card or name not in node.nics]
        if len(names) != 1:
            raise MisfitError(
                f"the list does not say which NIC is {card} of site.yml;"
                f" it has {', '.join(listed)}",
                f"say so with --column 'HEADER={card}', or copy another node with --like",
            )
        if names[0] not in server.macs:
            raise MisfitError(f"{names[0]} is empty", f"enter the MAC address of {card}")
        macs[card] = server.macs[names[0]]
    return macs


def listed_addresses(
    server: ServerRecord, like: ResolvedNode, site: Site, boards: Container[Address]
) -> dict[str, dict[int, str]]:
    """Return the addresses that a list gives a new node, by network and IP version.

    :raises MisfitError: one is in use, or on none of the networks of the copied node.
    """
    found: dict[str, dict[int, str]] = {}
    hint = "correct it, or leave its column out with --column 'HEADER=ignore'"
    server_addresses = server.addresses if isinstance(server, ListedServer) else ()
    for address in server_addresses:
        networks = [
            link.network_name
            for link in like.links
            for side in ip_configs_of(link.network_name, link.network)
            if address in side.subnet
        ]
        if len(networks) != 1:
            where = "several networks" if networks else "no network"
            raise MisfitError(f"{address} is on {where} of the copied node, {like.name}", hint)
        if address in held_addresses(site):
            raise MisfitError(f"{address} is in use in site.yml", hint)
        if address in boards:
            raise MisfitError(f"{address} is the address of a BMC", hint)
        if address.version in found.setdefault(networks[0], {}):
            raise MisfitError(f"{address} is its second address on {networks[0]}", hint)
        found[networks[0]][address.version] = str(address)
    return found


def may_be(server: ServerRecord, node: Node) -> bool:
    """Return whether a server can be a node: a list gives it no other roles or addresses."""
    return not isinstance(server, ListedServer) or not any(_unlike(server, node))


def differences(finding: Finding, name: str, site: Site) -> Iterator[Note]:
    """Yield what a list says of a node of the site, and ``discover`` does not change."""
    server = finding.record
    if isinstance(server, ListedServer) and name in site.nodes:
        name_differs = finding.node and server.node not in (None, name)
        name_difference = [f"the name {server.node}"] if name_differs else []
        for what in (*name_difference, *_unlike(server, site.nodes[name])):
            message = f"the list gives {name} {what}, which site.yml does not"
            yield Note(server.file, server.line, message, "if the list is right, edit site.yml")


def _unlike(server: ListedServer, node: Node) -> Iterator[str]:
    if server.roles and set(server.roles) != set(node.roles):
        yield f"the role {' and '.join(server.roles)}"
    own: set[Address] = {
        address for one in node.addresses.values() for address in as_addresses(one).fixed.values()
    }
    yield from (f"the address {address}" for address in server.addresses if address not in own)
