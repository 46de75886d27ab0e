"""The addresses of a new site: those of its nodes, and a range for virtual machines."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from itertools import chain, islice
from typing import Final

from b2ct.errors import Problem, ProblemsError
from b2ct.model.networks.addresses import range_ends
from b2ct.new.field import words

#: The answer of a site without a range.
NO_RANGE: Final = "none"
#: How many addresses are suggested for virtual machines.
_SUGGESTED: Final = 50
#: Network equipment often has the last addresses of a subnet.
_LAST_LEFT_OUT: Final = 5
#: Private subnets for virtual machines where the admin has no range for them.
_PRIVATE: Final = tuple(map(IPv4Network, ("10.213.0.0/22", "172.28.0.0/22", "192.168.212.0/22")))
#: The gateway is the first address of that subnet, and the next ones stay free.
_FIRST_MACHINE: Final = 10
#: Subnets for the direct cable of an HA pair.
_HA_SUBNETS: Final = ("10.21.0.0/24", "172.29.0.0/24", "192.168.221.0/24")
#: On a storage network as on the service network.
_FIRST_HYPERVISOR: Final = 21
#: The answers with addresses of other devices, and those with subnets.
_ADDRESS_KEYS: Final = ("gateway", "dns", "ntp", "boards", "portals", "hypervisor_boards")
_SUBNET_KEYS: Final = ("subnet", "ha_subnet", "san_subnets")


@dataclass(frozen=True)
class VmRange:
    """Addresses for virtual machines, both ends included."""

    first: IPv4Address
    last: IPv4Address

    def __len__(self) -> int:
        return int(self.last) - int(self.first) + 1

    def __contains__(self, address: IPv4Address) -> bool:
        return self.first <= address <= self.last

    def __str__(self) -> str:
        return f"{self.first}-{self.last}"


@dataclass(frozen=True)
class NewNode:
    """A node of the new file."""

    name: str
    role: str
    address: IPv4Address


@dataclass(frozen=True)
class Plan:
    """The nodes of a new site, and the service address of a pair of control nodes."""

    service_address: IPv4Address | None
    nodes: tuple[NewNode, ...]


def parse_range(text: str) -> VmRange | None:
    """Return the range of an answer such as ``10.20.0.200-10.20.0.249``; None for ``none``.

    :raises ValueError: with what is wrong and what to write.
    """
    if text.lower() == NO_RANGE:
        return None
    try:
        first, last = (IPv4Address(part) for part in range_ends(text, 4).values())
    except ValueError:
        raise ValueError(
            f"{text!r} is not a range; write the first and the last address, such as"
            f" 10.20.0.200-10.20.0.249, or {NO_RANGE}"
        ) from None
    if first > last:
        raise ValueError(f"{text} ends before it starts; swap the two addresses")
    return VmRange(first, last)


def plan_nodes(
    subnet: IPv4Network,
    used: Collection[IPv4Address],
    machines: VmRange | None,
    controls: int,
    hypervisors: int,
) -> Plan | None:
    """Choose a free address for each node; return None if the subnet has too few.

    Control nodes get addresses from .11 on, hypervisors from .21 on.

    :param used: addresses that the nodes cannot have, besides those of virtual machines.
    """
    taken = {*used, *_edges(subnet)}
    room = subnet.num_addresses - sum(one in subnet for one in taken) - len(machines or ())
    if room < controls + hypervisors + (controls > 1):
        return None

    def free(offset: int) -> IPv4Address:
        size = subnet.num_addresses
        address = next(
            one
            for step in range(size)
            if (one := subnet[(offset + step) % size]) not in taken
            and (machines is None or one not in machines)
        )
        taken.add(address)
        return address

    service_address = free(5) if controls > 1 else None
    start = max(20, 10 + controls)
    nodes = [
        *(("control", number, 10 + number) for number in range(1, controls + 1)),
        *(("hypervisor", number, start + number) for number in range(1, hypervisors + 1)),
    ]
    names = {"control": "control", "hypervisor": "node"}
    return Plan(
        service_address,
        tuple(NewNode(f"{names[role]}{number}", role, free(at)) for role, number, at in nodes),
    )


def free_range(answers: Mapping[str, str]) -> str:
    """Return the last free addresses of the subnet, for virtual machines; ``none`` without room."""
    subnet = IPv4Network(answers["subnet"])
    used = _used(answers)
    plan = _plan(answers, None)
    if plan is None or not int(answers["hypervisors"]):
        return NO_RANGE
    taken = {*used, plan.service_address, *(node.address for node in plan.nodes)}
    left_out = min(_LAST_LEFT_OUT, subnet.num_addresses // 16)
    found: list[IPv4Address] = []
    for offset in range(subnet.num_addresses - 2 - left_out, 0, -1):
        if subnet[offset] not in taken:
            found.append(subnet[offset])
        elif found:
            break
        if len(found) == _SUGGESTED:
            break
    return str(VmRange(found[-1], found[0])) if found else NO_RANGE


@dataclass(frozen=True)
class PrivateNetwork:
    """A network of virtual machines that has no addresses of the admin's."""

    subnet: IPv4Network

    @property
    def gateway(self) -> IPv4Address:
        """The address of the control node on it."""
        return self.subnet[1]

    @property
    def machines(self) -> VmRange:
        """The addresses of the virtual machines."""
        return VmRange(self.subnet[_FIRST_MACHINE], self.subnet[-2])


def private_network(answers: Mapping[str, str]) -> PrivateNetwork | None:
    """Return a private network if there are hypervisors, but no range for virtual machines."""
    if parse_range(answers["vm_range"]) is not None or not int(answers["hypervisors"]):
        return None
    for subnet in _PRIVATE:
        if _is_free(subnet, answers):
            return PrivateNetwork(subnet)
    problem = "the site uses all subnets that b2ct would choose for a private network"
    raise ProblemsError([Problem("--vm-range", 0, problem, "give a range")])


def free_ha_subnet(answers: Mapping[str, str]) -> str:
    """Return a subnet for the direct cable of an HA pair; empty if the usual ones are in use."""
    return next((subnet for subnet in _HA_SUBNETS if _is_free(IPv4Network(subnet), answers)), "")


def _is_free(subnet: IPv4Network, answers: Mapping[str, str]) -> bool:
    others = [IPv4Network(word) for key in _SUBNET_KEYS for word in words(answers, key)]
    has_device = any(address in subnet for address in _used(answers))
    return not has_device and not any(map(subnet.overlaps, others))


def overlap_problem(answers: Mapping[str, str], key: str) -> str:
    """Return which subnet of an answer overlaps an earlier one, and what to do; empty if none."""
    earlier_keys = _SUBNET_KEYS[: _SUBNET_KEYS.index(key)]
    earlier = [IPv4Network(word) for other in earlier_keys for word in words(answers, other)]
    for subnet in map(IPv4Network, words(answers, key)):
        if other := next(filter(subnet.overlaps, earlier), None):
            return f"{subnet} overlaps {other}; give each network a subnet of its own"
        earlier.append(subnet)
    return ""


def portal_addresses(answers: Mapping[str, str]) -> list[IPv4Address]:
    """Return the addresses of the iSCSI portals, without their ports."""
    return [IPv4Address(portal.partition(":")[0]) for portal in words(answers, "portals")]


def storage_addresses(subnet: IPv4Network, answers: Mapping[str, str]) -> tuple[IPv4Address, ...]:
    """Return an address for each hypervisor on a subnet of portals, or as many as are free."""
    used = _used(answers)
    hosts = chain(
        islice(subnet.hosts(), _FIRST_HYPERVISOR - 1, None),
        islice(subnet.hosts(), _FIRST_HYPERVISOR - 1),
    )
    free = (address for address in hosts if address not in used)
    return tuple(islice(free, int(answers["hypervisors"])))


def gateway_problem(answers: Mapping[str, str]) -> str:
    """Return why the gateway does not fit the subnet, and what to do; empty if it does."""
    subnet = IPv4Network(answers["subnet"])
    gateway = IPv4Address(answers["gateway"])
    if gateway in subnet and gateway not in _edges(subnet):
        return ""
    return f"{gateway} is not a host address of {subnet}; write the address of the router"


def boards_problem(answers: Mapping[str, str], key: str = "boards") -> str:
    """Return why an address is not that of a board, and what to do; empty if all can be."""
    others = _used(answers, set(_ADDRESS_KEYS) - {key, "hypervisor_boards"})
    taken = sorted(_used(answers, (key,)) & (others | _edges(IPv4Network(answers["subnet"]))))
    return f"{taken[0]} is not free; write the address of the BMC" if taken else ""


def range_problem(answers: Mapping[str, str]) -> str:
    """Return why the range for virtual machines is not free, and what to do; empty if it is."""
    subnet = IPv4Network(answers["subnet"])
    machines = parse_range(answers["vm_range"])
    if machines is None:
        return ""
    taken = sorted(one for one in _used(answers) | _edges(subnet) if one in machines)
    if machines.first not in subnet or machines.last not in subnet:
        wrong = f"{machines} is not in {subnet}"
    elif taken:
        wrong = f"{machines} contains {taken[0]}, which is not free"
    elif _plan(answers, None) and not _plan(answers, machines):
        wrong = f"{machines} leaves no addresses for the nodes"
    else:
        return ""
    return f"{wrong}; write free addresses, or {NO_RANGE}"


def planned(answers: Mapping[str, str]) -> Plan:
    """Return the addresses of the nodes.

    :raises ProblemsError: the subnet has too few.
    """
    plan = _plan(answers, parse_range(answers["vm_range"]))
    if plan is None:
        count = int(answers["controls"]) + int(answers["hypervisors"])
        problem = f"{answers['subnet']} has too few addresses for {count} nodes"
        raise ProblemsError([Problem("--subnet", 0, problem, "give a larger one")])
    return plan


def _plan(answers: Mapping[str, str], machines: VmRange | None) -> Plan | None:
    return plan_nodes(
        IPv4Network(answers["subnet"]),
        _used(answers),
        machines,
        int(answers["controls"]),
        int(answers["hypervisors"]),
    )


def _edges(subnet: IPv4Network) -> set[IPv4Address]:
    return {subnet.network_address, subnet.broadcast_address}


def _used(answers: Mapping[str, str], keys: Collection[str] = _ADDRESS_KEYS) -> set[IPv4Address]:
    """Return the addresses that other machines have according to the answers."""
    used = set()
    for word in (word for key in keys for word in answers.get(key, "").split()):
        with contextlib.suppress(ValueError):  # a name
            used.add(IPv4Address(word.partition(":")[0]))
    return used
