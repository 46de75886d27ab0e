"""Turn the servers of a list into those of a new site, each with a name, roles and a NIC."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network
from typing import Final

from b2ct.discover import cells
from b2ct.discover.choices import Choose
from b2ct.discover.fencing import bmc_host
from b2ct.discover.headers import (
    is_generic_nic_name,
    is_kernel_nic_name,
    is_predictable_nic_name,
    port_number,
)
from b2ct.discover.names import name_prefix
from b2ct.discover.record import ListedServer
from b2ct.errors import Problem, ProblemsError
from b2ct.model import Role
from b2ct.model.types import DomainName
from b2ct.new.field import fits_type
from b2ct.new.servers import Server

_PAIR: Final = 2
_check_domain: Final = fits_type(DomainName)


def new_site_servers(
    listed: Sequence[ListedServer],
    control_count: int | None,
    choose: Choose | None,
    *,
    asks_for_nic: bool,
) -> list[Server]:
    """Return the servers for a new site.

    ``control_count`` applies if the list names no control node. ``choose`` asks which server is the
    control node, and, with ``asks_for_nic``, which of several NICs is on the service network.

    :raises ProblemsError: for each line that a new site cannot use.
    """
    roles = _roles(listed, control_count, choose)
    if problems := list(_problems(listed, roles)):
        raise ProblemsError(problems)
    names = _names(listed, roles)
    servers = [_server(*arguments) for arguments in zip(listed, names, roles, strict=True)]
    if choose is None or not asks_for_nic:
        return servers
    chosen: dict[tuple[str, ...], str] = {}
    return [
        server if entry.address_nic in entry.macs else _with_chosen_nic(server, choose, chosen)
        for server, entry in zip(servers, listed, strict=True)
    ]


def _roles(
    listed: Sequence[ListedServer], control_count: int | None, choose: Choose | None
) -> list[tuple[Role, ...]]:
    """Return each server's roles, so that the site has a control node and can run VMs.

    A server without a role is a hypervisor. If the list names no control node, servers named like
    one come first, then those without a role, in the order of the list.
    """
    roles = [set(server.roles) for server in listed]
    if not any(Role.CONTROL in own for own in roles):
        is_named = [not server.roles and _is_named_as_control(server) for server in listed]
        count = control_count or (_PAIR if sum(is_named) == _PAIR else 1)
        order = sorted(range(len(listed)), key=lambda i: (not is_named[i], bool(roles[i])))
        if choose and count == 1 < len(listed) and sum(is_named) != 1:
            question = (
                "Which server is the front-end (control node)?"
                " For an HA pair, start again with --controls 2."
            )
            order = [choose(question, [_label(server) for server in listed], order[0])]
        for index in order[:count]:
            roles[index].add(Role.CONTROL)
    controls = [index for index, own in enumerate(roles) if Role.CONTROL in own]
    while choose and len(controls) > _PAIR:
        question = "A site has at most two control nodes. Which server runs VMs instead?"
        labels = [_label(listed[index]) for index in controls]
        index = controls.pop(choose(question, labels, len(controls) - 1))
        roles[index] = roles[index] - {Role.CONTROL} | {Role.HYPERVISOR}
    roles = [own or {Role.HYPERVISOR} for own in roles]
    if not any(Role.HYPERVISOR in own for own in roles):
        roles = [own | {Role.HYPERVISOR} if Role.CONTROL in own else own for own in roles]
    return [tuple(role for role in Role if role in own) for own in roles]


def _label(server: ListedServer) -> str:
    name = server.node or server.serial or f"line {server.line}"
    return f"{name} ({server.model})" if server.model else name


def _is_named_as_control(server: ListedServer) -> bool:
    """Return whether a part of a server's name is a word such as ``head`` or ``frontend``."""
    words = [name_prefix(word) for word in (server.node or "").split("-")]
    return any(cells.is_roles(word) and Role.CONTROL in cells.read_roles(word) for word in words)


def _problems(
    listed: Sequence[ListedServer], roles: Sequence[tuple[Role, ...]]
) -> Iterator[Problem]:
    controls = [server for server, own in zip(listed, roles, strict=True) if Role.CONTROL in own]
    for server in controls[_PAIR:]:
        hint = (
            "a site has one, or an HA pair; give this server another role, or choose in a terminal"
        )
        yield server.problem(f"this is one of {len(controls)} control nodes", hint)
    line_of_bmc: dict[str, int] = {}
    for server in listed:
        bmc = bmc_host(server.board)
        if bmc and line_of_bmc.setdefault(bmc, server.line) != server.line:
            message = f"the BMC {bmc} is also in line {line_of_bmc[bmc]}"
            yield server.problem(message, "correct one of them")
        if server.board and not bmc and server.board.lower() not in ("dhcp", "0.0.0.0"):  # noqa: S104 - a BMC without an address
            message = f"{server.board!r} is not the address or name of a BMC"
            yield server.problem(message, "correct it, or empty the cell")
        if server.addresses and not _ipv4_addresses(server):
            hint = "enter one, or leave the addresses out with --column 'HEADER=ignore'"
            yield server.problem("a new site needs an IPv4 address for each server", hint)
        if any(subnet.version == 4 and subnet.num_addresses < 4 for subnet in server.subnets):
            hint = "correct the netmask; b2ct does not support a rented server's single address"
            yield server.problem("its subnet has no room for a gateway", hint)
        if server.domain and not cells.any_parses(_check_domain, [server.domain]):
            yield server.problem(f"{server.domain!r} is not a domain", "correct the host name")


def _names(listed: Sequence[ListedServer], roles: Sequence[tuple[Role, ...]]) -> Iterator[str]:
    """Yield each server's name; one without becomes control1 or node1, and so on."""
    used_names = {server.node for server in listed}

    def series(prefix: str) -> Iterator[str]:
        names = (f"{prefix}{number}" for number in itertools.count(1))
        return (name for name in names if name not in used_names)

    control_names = series("control")
    other_names = series("node")
    for server, own_roles in zip(listed, roles, strict=True):
        yield server.node or next(control_names if Role.CONTROL in own_roles else other_names)


def _ipv4_addresses(server: ListedServer) -> tuple[IPv4Address, ...]:
    return tuple(address for address in server.addresses if isinstance(address, IPv4Address))


def _server(listed: ListedServer, name: str, roles: tuple[Role, ...]) -> Server:
    addresses = _ipv4_addresses(listed)
    subnets = (
        subnet
        for subnet in listed.subnets
        if isinstance(subnet, IPv4Network) and addresses[0] in subnet
    )
    macs = _macs_by_site_name(listed)
    usual_macs = (mac for nic, mac in listed.macs.items() if is_generic_nic_name(nic))
    service_mac = listed.macs.get(listed.address_nic) or next(usual_macs, None)
    listed_nics = [*listed.macs, *listed.empty_cards]
    return Server(
        name=name,
        roles=roles,
        file=listed.file,
        line=listed.line,
        domain=listed.domain,
        addresses=addresses,
        ipv6_addresses=tuple(str(address) for address in listed.addresses if address.version == 6),
        subnet=next(subnets, None),
        gateway=listed.gateway if isinstance(listed.gateway, IPv4Address) else None,
        name_servers=tuple(str(address) for address in listed.name_servers if address.version == 4),
        vlan=listed.vlan,
        serial=listed.usable_serial,
        macs=macs,
        nic=next((nic for nic, mac in macs.items() if service_mac in (None, mac)), ""),
        is_nic_named=len(listed_nics) != 1 or not _is_unnamed(listed_nics[0]),
        has_real_nic_name=all(map(is_predictable_nic_name, listed.macs)),
        bmc=bmc_host(listed.board),
        kind=listed.hardware or listed.model,
    )


def _is_unnamed(nic: str) -> bool:
    return is_generic_nic_name(nic) and not is_kernel_nic_name(nic)


def _macs_by_site_name(server: ListedServer) -> dict[str, str]:
    """Return a server's MAC addresses under the names by which `b2ct discover` matches NICs.

    ``NIC2`` becomes eno2, and a lone ``MAC`` eno1. A NIC with a MAC address is found by that,
    whatever the server calls it.
    """
    nics = [*server.macs, *server.empty_cards]
    ports = [port_number(nic) for nic in nics]
    if len(nics) == 1 and _is_unnamed(nics[0]):
        ports = [1]
    names = [f"eno{port}" if port else nic for nic, port in zip(nics, ports, strict=True)]
    if 0 in ports or len(set(names)) < len(names):
        return server.macs
    return dict(zip(names, server.macs.values(), strict=False))


def _with_chosen_nic(server: Server, choose: Choose, chosen: dict[tuple[str, ...], str]) -> Server:
    """Ask which NIC is on the service network; ``chosen`` keeps the answers for equal servers."""
    key = (server.kind, *server.macs)
    if len(server.macs) > 1 and key not in chosen:
        question = (
            f"Which NIC of {server.name} and equal servers is on the service network?"
            " For a bond, start again with --card."
        )
        options = [f"{nic} ({mac})" for nic, mac in server.macs.items()]
        suggested = list(server.macs).index(server.nic)
        chosen[key] = list(server.macs)[choose(question, options, suggested)]
    return replace(server, nic=chosen.get(key, server.nic))
