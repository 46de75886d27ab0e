"""The nodes of a new site and their hardware profiles, from the answers and the admin's servers."""

from __future__ import annotations

import itertools
import re
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv4Network
from typing import Final

from b2ct.errors import Problem, ProblemsError
from b2ct.model import RELEASES, Family, ReleaseId, Role
from b2ct.new.addresses import free_addresses, is_host_address
from b2ct.new.field import NONE, answer_values
from b2ct.new.nics import Uplink, uplink
from b2ct.new.san import NewSan
from b2ct.new.servers import Server, is_plain_hypervisor

FIRST_CONTROL_OFFSET: Final = 11
_FIRST_HYPERVISOR_OFFSET: Final = 21
_PROFILE_NAME_LENGTH: Final = 28


@dataclass(frozen=True)
class Profile:
    """A hardware profile. Beside a SAN, the nodes that do not use it have profiles of their own."""

    kind: str
    uplink: Uplink
    disk: str
    is_beside_san: bool
    is_installed: bool


@dataclass(frozen=True)
class NewNode:
    """A node of the new site.yml. ``addresses`` are by network, and ``hardware`` is a name.

    Heartbeat, and a NAT gateway with two links, need the names of their interfaces. ``bridged`` has
    the networks on which the NIC's own name is unknown, and so b2ct names a bridge.
    """

    server: Server
    hardware: str
    addresses: Mapping[str, IPv4Address]
    is_fenced: bool
    bridged: tuple[str, ...]


@dataclass(frozen=True)
class Plan:
    """The nodes of a new site, and its hardware profiles by name."""

    nodes: tuple[NewNode, ...]
    profiles: Mapping[str, Profile]

    @property
    def default_hardware(self) -> str:
        """The profile for further hypervisors: that of the last one."""
        hypervisors = [node for node in self.nodes if Role.HYPERVISOR in node.server.roles]
        return hypervisors[-1].hardware

    def has_role(self, role: Role) -> bool:
        """Return whether any node has a role."""
        return any(role in node.server.roles for node in self.nodes)


def plan_nodes(
    answers: Mapping[str, str],
    listed: Sequence[Server],
    san: NewSan | None,
    disks: Mapping[str, str],
    *,
    has_card: bool,
) -> Plan:
    """Return the nodes for the ``listed`` servers, or else as many as the answers ask for.

    ``disks`` has the disk of those kinds of hardware that differ from the answer.
    ``has_card`` says whether the admin has named the NIC on the service network.

    :raises ProblemsError: a server contradicts the answers, or the subnet is too small.
    """
    servers = _with_cache(listed or _placeholders(answers), answers)
    fenced = _fence_bmcs(servers, answers, san)
    servers = [replace(server, bmc=fenced.get(server.name, server.bmc)) for server in servers]
    addresses = _service_addresses(servers, answers)
    storage = _storage_addresses(servers, san)
    names: dict[Profile, str] = {}
    used_names: set[str] = set()
    nodes = []
    for server, own_uplink in _with_uplinks(servers, uplink(answers), has_card=has_card):
        macs = _used_macs(server, own_uplink, answers)
        is_beside_san = san is not None and Role.HYPERVISOR not in server.roles
        disk = disks.get(server.kind, answers["disk"])
        profile = Profile(server.kind, own_uplink, disk, is_beside_san, server.system is not None)
        if profile not in names:
            names[profile] = _profile_name(profile, used_names)
            used_names.add(names[profile])
        own_addresses = {"service": addresses[server.name], **storage.get(server.name, {})}
        nodes.append(
            NewNode(
                replace(server, macs=macs),
                names[profile],
                own_addresses,
                is_fenced=server.name in fenced,
                bridged=tuple(_bridged(server, own_uplink, answers, has_card=has_card)),
            )
        )
    by_use = sorted(names, key=lambda profile: profile.is_beside_san)
    return Plan(tuple(nodes), {names[profile]: profile for profile in by_use})


def _bridged(
    server: Server, own_uplink: Uplink, answers: Mapping[str, str], *, has_card: bool
) -> Iterator[str]:
    """Yield the networks on which a node of an HA pair needs a name that the list does not give."""
    if "vip" not in answers or Role.CONTROL not in server.roles or server.has_real_nic_name:
        return
    link_nics = set(answer_values(answers, "ha_card"))
    has_heartbeat = RELEASES[ReleaseId(answers["release"])].family is Family.DEBIAN
    # --card may select a NIC by the label that it got for a header such as "NIC 2".
    is_named = own_uplink.bond_mode or (has_card and not server.is_nic_named)
    if (has_heartbeat or link_nics) and not is_named:
        yield "service"
    if link_nics & server.macs.keys():
        yield "replica"


def _placeholders(answers: Mapping[str, str]) -> list[Server]:
    """Return control1, node1 and so on. Without other hypervisors, the control nodes run VMs."""
    hypervisor_count = int(answers["hypervisors"])
    roles = (Role.CONTROL,) if hypervisor_count else (Role.CONTROL, Role.HYPERVISOR)
    addresses = tuple(map(IPv4Address, answer_values(answers, "address")))
    controls = [
        Server(f"control{number}", roles, "--address", addresses=addresses)
        for number in range(1, int(answers["controls"]) + 1)
    ]
    numbers = range(1, hypervisor_count + 1)
    return [*controls, *(Server(f"node{number}", (Role.HYPERVISOR,)) for number in numbers)]


def _with_cache(servers: Sequence[Server], answers: Mapping[str, str]) -> list[Server]:
    """Put Squid on the control nodes, if the site wants it and no server has that role."""
    services = answer_values(answers, "services")
    caches = [server for server in servers if Role.CACHE in server.roles]
    if caches and answers["services"] == NONE:
        message = f"{caches[0].name} has the role cache, but --services is {NONE}"
        raise ProblemsError([caches[0].problem(message, "leave out that option")])
    if caches or "squid" not in services:
        return list(servers)
    return [
        replace(server, roles=(*server.roles, Role.CACHE))
        if Role.CONTROL in server.roles
        else server
        for server in servers
    ]


def _fence_bmcs(
    servers: Sequence[Server], answers: Mapping[str, str], san: NewSan | None
) -> dict[str, str]:
    """Return the BMC of each node that is fenced, by name: an HA pair, and a SAN's hypervisors."""
    controls = [server for server in servers if Role.CONTROL in server.roles]
    pairs = list(zip(controls, answer_values(answers, "boards"), strict=False))
    if san:
        for server in controls:
            if Role.HYPERVISOR in server.roles:
                message = f"{server.name} is a control node, and would run VMs on the SAN"
                raise ProblemsError([server.problem(message, "give it only one of these roles")])
        hypervisors = [server for server in servers if is_plain_hypervisor(server.roles)]
        pairs += zip(hypervisors, itertools.cycle(san.bmcs))
    problems = [
        server.problem(f"{server.name} has the BMC {server.bmc}, not {bmc}", "correct one of them")
        for server, bmc in pairs
        if server.bmc not in ("", bmc)
    ]
    if problems:
        raise ProblemsError(problems)
    return {server.name: bmc for server, bmc in pairs}


def _service_addresses(
    servers: Sequence[Server], answers: Mapping[str, str]
) -> dict[str, IPv4Address]:
    """Return each node's address on the service network: its own, or else a free one."""
    subnet = IPv4Network(answers["subnet"])
    bmcs = {server.bmc for server in servers}
    addresses: dict[str, IPv4Address] = {}
    taken: set[IPv4Address] = set()
    for_controls = free_addresses(answers, FIRST_CONTROL_OFFSET, taken)
    offset = max(_FIRST_HYPERVISOR_OFFSET, FIRST_CONTROL_OFFSET + int(answers["controls"]))
    for_others = free_addresses(answers, offset, taken)
    problems = []
    for server in servers:
        free = for_controls if Role.CONTROL in server.roles else for_others
        own = (address for address in server.addresses if is_host_address(address, subnet))
        address = next(own if server.addresses else free, None)
        if address is None and not server.addresses:
            raise ProblemsError([_too_few_addresses(answers, len(servers))])
        if address is None:
            message = f"{server.addresses[0]} is not a host address of {subnet}"
            problems.append(server.problem(message, "correct it, or the subnet"))
        elif str(address) in bmcs:
            message = f"{address} is also the address of a BMC"
            problems.append(server.problem(message, "correct one of them"))
        else:
            addresses[server.name] = address
            taken.add(address)
    if problems:
        raise ProblemsError(problems)
    return addresses


def _too_few_addresses(answers: Mapping[str, str], node_count: int) -> Problem:
    without_vms = free_addresses({**answers, "vm_range": NONE}, 0)
    if len(list(itertools.islice(without_vms, node_count))) == node_count:
        message = f"{answers['vm_range']} leaves no addresses for the nodes"
        return Problem("--vm-range", 0, message, f"write a smaller range, or {NONE}")
    message = f"{answers['subnet']} has too few addresses for {node_count} nodes"
    return Problem("--subnet", 0, message, "give a larger one")


def _storage_addresses(
    servers: Sequence[Server], san: NewSan | None
) -> dict[str, dict[str, IPv4Address]]:
    """Return each hypervisor's address on each iSCSI network: its own, or else a free one."""
    hypervisors = [server for server in servers if Role.HYPERVISOR in server.roles]
    addresses: dict[str, dict[str, IPv4Address]] = {server.name: {} for server in hypervisors}
    for network in san.networks if san else ():
        for server, free_address in zip(hypervisors, network.addresses, strict=True):
            own = (address for address in server.addresses if address in network.subnet)
            addresses[server.name][network.name] = next(own, free_address)
    return addresses


def _with_uplinks(
    servers: Sequence[Server], answered: Uplink, *, has_card: bool
) -> Iterator[tuple[Server, Uplink]]:
    """Yield each server with its NIC or bond on the service network.

    The answer applies to the servers that have its NICs, and to those without a MAC address. The
    others keep the NIC of the list, unless the answer contradicts that.
    """
    fitted = [_fit(server, answered) if has_card or not server.macs else None for server in servers]
    has_server_without_mac = not all(server.macs for server in servers)
    is_answer_used = any(fitted)
    problems = []
    for server, fitted_server in zip(servers, fitted, strict=True):
        is_own_nic_clear = len(server.macs) == 1 or has_server_without_mac
        if server.system:
            yield server, server.system.uplink
        elif fitted_server:
            yield fitted_server, answered
        elif not has_card or (is_answer_used and is_own_nic_clear and not answered.bond_mode):
            yield server, Uplink(server.nic, (server.nic,), "", answered.vlan)
        else:
            listed = ", ".join(server.macs) if server.is_nic_named else "a NIC without a name"
            problems.append(
                server.problem(
                    f"--card names {', '.join(answered.nics)}, but {server.name} has {listed}",
                    f"correct that option, or give --column 'HEADER={answered.nics[0]}'",
                )
            )
    if problems:
        raise ProblemsError(problems)


def _fit(server: Server, answered: Uplink) -> Server | None:
    """Return the server if it can have the answered NICs; its unnamed NIC gets that name."""
    if not server.macs:
        return server
    if server.is_nic_named:
        return server if server.macs.keys() & set(answered.nics) else None
    if answered.bond_mode:
        return None
    return replace(server, macs={answered.device: server.macs[server.nic]}, nic=answered.device)


def _used_macs(server: Server, own_uplink: Uplink, answers: Mapping[str, str]) -> dict[str, str]:
    """Return the MAC addresses of the NICs that a node uses; refuse a NIC with two uses."""
    used_nics = set(own_uplink.nics)
    for role, key in ((Role.CONTROL, "ha_card"), (Role.HYPERVISOR, "san_cards")):
        for nic in answer_values(answers, key) if role in server.roles else ():
            if nic in used_nics:
                message = f"{nic} of {server.name} is on the service network"
                option = f"--{key.replace('_', '-')}"
                raise ProblemsError([Problem(option, 0, message, "write another NIC")])
            used_nics.add(nic)
    return {nic: mac for nic, mac in server.macs.items() if nic in used_nics}


def _profile_name(profile: Profile, used_names: Container[str]) -> str:
    """Return an unused name for a profile, such as ``poweredge_r650``."""
    name = profile_name(profile.kind)
    if profile.is_beside_san:
        name = f"{name}_c" if profile.kind else "control"
    numbered_names = (f"{name}_{number}" for number in itertools.count(2))
    return next(name for name in itertools.chain([name], numbered_names) if name not in used_names)


def profile_name(kind: str) -> str:
    """Return the name of a profile for a model or kind, such as ``proliant_dl380_gen10``."""
    name = slug(kind)[:_PROFILE_NAME_LENGTH].rstrip("_")
    return name if name[:1].isalpha() else f"server_{name}".rstrip("_")


def slug(text: str) -> str:
    """Return a text in lower case, with underscores for all but letters and digits."""
    return re.sub(r"[^a-z0-9]+", "_", text.lower()).strip("_")
