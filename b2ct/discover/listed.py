"""Match a listed server's NICs, addresses and roles with a node of the site."""

from __future__ import annotations

from collections.abc import Container, Iterator

from b2ct.check.networks.leases import held_addresses
from b2ct.check.networks.networks import Address, ip_configs_of
from b2ct.discover.compare import Finding
from b2ct.discover.headers import is_generic_nic_name, port_number
from b2ct.discover.record import ListedServer, ServerRecord
from b2ct.errors import Note
from b2ct.model import Node, ResolvedNode, Site, as_addresses


class MismatchError(Exception):
    """A server cannot become the intended node; this is reported as a problem of that server."""

    def __init__(self, message: str, hint: str) -> None:
        super().__init__(message)
        self.hint = hint


def listed_macs(server: ListedServer, node: ResolvedNode) -> dict[str, str]:
    """Return the listed MAC address for each NIC that a node uses, matched by name.

    ``NIC2`` in the list matches eno2 or em2, unless the list counts its ports from 0. A single
    generic column, such as ``MAC``, matches a node's only NIC. The order of the list's columns is
    never used.

    :raises MismatchError: a NIC of the node cannot be identified in the list.
    """
    if not server.cards:
        return {}  # the serial number is enough for the installer
    listed_nics = [*server.macs, *server.empty_cards]
    ports = [port_number(nic) for nic in listed_nics]
    macs = {}
    for nic in node.used_nics:
        candidates = [nic] if nic in listed_nics else []
        if not candidates and 0 not in ports:
            # The kernel numbers onboard ports like the firmware does, so NIC2 is eno2 or em2.
            nics_with_ports = zip(listed_nics, ports, strict=True)
            candidates = [
                name for name, port in nics_with_ports if nic in (f"eno{port}", f"em{port}")
            ]
        if (
            not candidates
            and len(listed_nics) == len(node.used_nics) == 1
            and is_generic_nic_name(listed_nics[0])
        ):
            candidates = listed_nics
        candidates = [name for name in candidates if name == nic or name not in node.nics]
        if len(candidates) != 1:
            raise MismatchError(
                f"the list does not say which NIC is {nic} of site.yml;"
                f" it has {', '.join(listed_nics)}",
                f"say so with --column 'HEADER={nic}', or copy another node with --like",
            )
        if candidates[0] not in server.macs:
            raise MismatchError(f"{candidates[0]} is empty", f"enter the MAC address of {nic}")
        macs[nic] = server.macs[candidates[0]]
    return macs


def listed_addresses(
    server: ServerRecord, copied_node: ResolvedNode, site: Site, bmc_ips: Container[Address]
) -> dict[str, dict[int, str]]:
    """Return the addresses that a list gives a new node, by network and IP version.

    :raises MismatchError: an address is in use, or on none of the copied node's networks.
    """
    by_network: dict[str, dict[int, str]] = {}
    hint = "correct it, or leave its column out with --column 'HEADER=ignore'"
    server_addresses = server.addresses if isinstance(server, ListedServer) else ()
    for address in server_addresses:
        networks = [
            link.network_name
            for link in copied_node.links
            for ip_settings in ip_configs_of(link.network_name, link.network)
            if address in ip_settings.subnet
        ]
        if len(networks) != 1:
            network_count = "several networks" if networks else "no network"
            raise MismatchError(
                f"{address} is on {network_count} of the copied node, {copied_node.name}", hint
            )
        if address in held_addresses(site):
            raise MismatchError(f"{address} is in use in site.yml", hint)
        if address in bmc_ips:
            raise MismatchError(f"{address} is the address of a BMC", hint)
        if address.version in by_network.setdefault(networks[0], {}):
            raise MismatchError(f"{address} is its second address on {networks[0]}", hint)
        by_network[networks[0]][address.version] = str(address)
    return by_network


def is_compatible(server: ServerRecord, node: Node) -> bool:
    """Return whether a server can be this node: no listed role or address contradicts it."""
    return not isinstance(server, ListedServer) or not any(_mismatches(server, node))


def difference_notes(finding: Finding, node_name: str, site: Site) -> Iterator[Note]:
    """Yield a note for each listed name, role or address that differs from site.yml.

    ``b2ct discover`` does not change these settings of an existing node.
    """
    server = finding.record
    if isinstance(server, ListedServer) and node_name in site.nodes:
        name_differs = finding.node and server.node not in (None, node_name)
        name_difference = [f"the name {server.node}"] if name_differs else []
        for difference in (*name_difference, *_mismatches(server, site.nodes[node_name])):
            message = f"the list gives {node_name} {difference}, which site.yml does not"
            yield Note(server.file, server.line, message, "if the list is right, edit site.yml")


def _mismatches(server: ListedServer, node: Node) -> Iterator[str]:
    """Yield a phrase for the listed roles and each listed address that the node lacks."""
    if server.roles and set(server.roles) != set(node.roles):
        yield f"the role {' and '.join(server.roles)}"
    node_addresses: set[Address] = {
        address
        for setting in node.addresses.values()
        for address in as_addresses(setting).fixed.values()
    }
    yield from (
        f"the address {address}" for address in server.addresses if address not in node_addresses
    )
