"""Match a listed server's NICs, addresses and roles with a node of the site."""

from __future__ import annotations

from collections.abc import Container, Iterator

from b2ct.check.networks.networks import Address, ip_configs_of
from b2ct.discover.headers import is_generic_nic_name, port_number
from b2ct.discover.record import ListedServer, ServerRecord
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
            candidates = [name for name in candidates if name in server.macs] or candidates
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
                f" it has {', '.join(server.nic_labels.values())}",
                f"say so with --column 'HEADER={nic}', or copy another node with --like",
            )
        if candidates[0] not in server.macs:
            label = server.nic_labels[candidates[0]]
            hint = f"enter the MAC address of {nic}, or add the server's hardware to site.yml"
            raise MismatchError(f"{label} is empty", hint)
        macs[nic] = server.macs[candidates[0]]
    return macs


def listed_addresses(
    server: ServerRecord,
    copied_node: ResolvedNode,
    held: Container[Address],
    bmc_ips: Container[Address],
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
                f"{address} is on {network_count} of {copied_node.name} in site.yml", hint
            )
        if address in held:
            raise MismatchError(f"{address} is in use in site.yml", hint)
        if address in bmc_ips:
            raise MismatchError(f"{address} is the address of a BMC", hint)
        if address.version in by_network.setdefault(networks[0], {}):
            raise MismatchError(f"{address} is its second address on {networks[0]}", hint)
        by_network[networks[0]][address.version] = str(address)
    return by_network


def fixed_addresses(node: Node) -> set[Address]:
    """Return the static addresses of a node."""
    settings = map(as_addresses, node.addresses.values())
    return {address for setting in settings for address in setting.fixed.values()}


def differences(server: ServerRecord, name: str, site: Site) -> Iterator[str]:
    """Yield a phrase for each listed name, role, address and serial number that a node lacks."""
    if not isinstance(server, ListedServer):
        return
    node = site.nodes[name]
    if server.node not in (None, name):
        yield f"the name {server.node}"
    if not set(server.roles) <= set(node.roles):
        yield f"the role {' and '.join(server.roles)}"
    # A list may say which address DHCP gives to a node.
    dynamic_subnets = [
        ip_settings.subnet
        for link in site.resolved[name].links
        if link.ipv4 == "dhcp"
        for ip_settings in ip_configs_of(link.network_name, link.network)
    ]
    for address in server.addresses:
        is_dynamic = any(address in subnet for subnet in dynamic_subnets)
        if address not in fixed_addresses(node) and not is_dynamic:
            yield f"the address {address}"
    if node.serial and server.usable_serial.upper() not in ("", node.serial.upper()):
        yield f"the serial number {server.serial}"


def require_agreement(server: ServerRecord, name: str, site: Site, *, is_known: bool) -> None:
    """Refuse a listed server that contradicts its node.

    Unless it ``is_known`` by MAC address or serial number, any MAC addresses contradict the node's.
    """
    found = list(differences(server, name, site))
    if isinstance(server, ListedServer) and not is_known and server.macs and site.nodes[name].macs:
        found.append("other MAC addresses")
    if found:
        raise MismatchError(
            f"this is {name} of site.yml, but the list gives it {' and '.join(found)}",
            f"correct one of them, or give --node {server.number}={name} to keep that node's name,"
            " roles and addresses",
        )
