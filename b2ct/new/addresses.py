"""Allocate the addresses of a new site: those of its nodes, and a range for VMs."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from itertools import chain, islice
from typing import Final

from b2ct.errors import Problem, ProblemsError
from b2ct.model.networks.addresses import expand_range
from b2ct.new.field import NONE, answer_values

#: Candidates for a private VM network, used if the admin has no address range for VMs.
_PRIVATE_SUBNETS: Final = tuple(
    map(IPv4Network, ("10.213.0.0/22", "172.28.0.0/22", "192.168.212.0/22"))
)
#: VMs start at this offset in the private subnet; the gateway has the first address, and those in
#: between stay free.
_FIRST_VM_OFFSET: Final = 10
#: Subnets for the direct cable of an HA pair.
_HA_SUBNETS: Final = ("10.21.0.0/24", "172.29.0.0/24", "192.168.221.0/24")
#: The first hypervisor's offset in a storage subnet, the same as in the service network.
_FIRST_HYPERVISOR_OFFSET: Final = 21
#: The prefix length to suggest for addresses without a netmask.
_USUAL_PREFIX_LENGTH: Final = 24
#: The keys under which the answers hold the addresses of the admin's servers, and of their BMCs.
LISTED_ADDRESSES: Final = "listed_addresses"
LISTED_BMCS: Final = "listed_bmcs"
#: The keys of the answers that hold addresses of other devices, and of those that hold subnets.
_ADDRESS_KEYS: Final = (
    *("gateway", "dns", "ntp", "portals", "vip", "address"),
    *("boards", "hypervisor_boards", LISTED_ADDRESSES, LISTED_BMCS),
)
_SUBNET_KEYS: Final = ("subnet", "ha_subnet", "san_subnets")


@dataclass(frozen=True)
class VmRange:
    """An inclusive range of addresses for VMs."""

    first: IPv4Address
    last: IPv4Address

    def __len__(self) -> int:
        return int(self.last) - int(self.first) + 1

    def __contains__(self, address: IPv4Address) -> bool:
        return self.first <= address <= self.last

    def __str__(self) -> str:
        return f"{self.first}-{self.last}"


def parse_range(text: str) -> VmRange | None:
    """Parse an answer such as ``10.20.0.200-10.20.0.249``; return None for ``none``.

    :raises ValueError: with the problem and what to write instead.
    """
    if text.lower() == NONE:
        return None
    try:
        first, last = (IPv4Address(part) for part in expand_range(text, 4).values())
    except ValueError:
        raise ValueError(
            f"{text!r} is not a range; write the first and the last address, such as"
            f" 10.20.0.200-10.20.0.249, or {NONE}"
        ) from None
    if first > last:
        raise ValueError(f"{text} ends before it starts; swap the two addresses")
    return VmRange(first, last)


def free_addresses(
    answers: Mapping[str, str], offset: int, taken: Container[IPv4Address] = ()
) -> Iterator[IPv4Address]:
    """Yield the unused addresses of the service network from an offset on, wrapping around.

    The caller may add to ``taken`` between two addresses.
    """
    subnet = IPv4Network(answers["subnet"])
    used = _used_addresses(answers) | _network_and_broadcast(subnet)
    vm_range = parse_range(answers.get("vm_range", NONE)) or ()
    for step in range(subnet.num_addresses):
        address = subnet[(offset + step) % subnet.num_addresses]
        if address not in used and address not in taken and address not in vm_range:
            yield address


def usual_subnet(addresses: Sequence[IPv4Address]) -> str:
    """Return the /24 that has all these addresses; empty if there is none."""
    subnets = {IPv4Network((ip, _USUAL_PREFIX_LENGTH), strict=False) for ip in addresses}
    return str(subnets.pop()) if len(subnets) == 1 else ""


def is_host_address(address: IPv4Address, subnet: IPv4Network) -> bool:
    """Return whether a host on the subnet can have this address."""
    return address in subnet and address not in _network_and_broadcast(subnet)


@dataclass(frozen=True)
class PrivateNetwork:
    """A private NAT network for VMs, which needs none of the admin's addresses."""

    subnet: IPv4Network

    @property
    def gateway(self) -> IPv4Address:
        """The control node's address on the network."""
        return self.subnet[1]

    @property
    def vm_range(self) -> VmRange:
        """The address range for VMs."""
        return VmRange(self.subnet[_FIRST_VM_OFFSET], self.subnet[-2])


def private_network(answers: Mapping[str, str]) -> PrivateNetwork | None:
    """Return a private network if there is no range for virtual machines."""
    if parse_range(answers["vm_range"]) is not None:
        return None
    for subnet in _PRIVATE_SUBNETS:
        if _is_subnet_free(subnet, answers):
            return PrivateNetwork(subnet)
    problem = "the site uses all subnets that b2ct would choose for a private network"
    raise ProblemsError([Problem("--vm-range", 0, problem, "give a range")])


def free_ha_subnet(answers: Mapping[str, str]) -> str:
    """Return a subnet for the direct cable of an HA pair; empty if the usual ones are in use."""
    return next(
        (subnet for subnet in _HA_SUBNETS if _is_subnet_free(IPv4Network(subnet), answers)), ""
    )


def _is_subnet_free(subnet: IPv4Network, answers: Mapping[str, str]) -> bool:
    """Return whether a subnet overlaps no subnet and no address in the answers."""
    has_device = any(address in subnet for address in _used_addresses(answers))
    return not has_device and not any(map(subnet.overlaps, _subnets(answers, _SUBNET_KEYS)))


def _subnets(answers: Mapping[str, str], keys: Collection[str]) -> list[IPv4Network]:
    subnets: list[IPv4Network] = []
    for key in keys:
        subnets += map(IPv4Network, answer_values(answers, key))
    return subnets


def overlap_problem(answers: Mapping[str, str], key: str) -> str:
    """Return a message if a subnet in the answer ``key`` overlaps an earlier one, else ""."""
    earlier = _subnets(answers, _SUBNET_KEYS[: _SUBNET_KEYS.index(key)])
    for subnet in map(IPv4Network, answer_values(answers, key)):
        if overlapped := next(filter(subnet.overlaps, earlier), None):
            return f"{subnet} overlaps {overlapped}; give each network a subnet of its own"
        earlier.append(subnet)
    return ""


def portal_addresses(answers: Mapping[str, str]) -> list[IPv4Address]:
    """Return the addresses of the iSCSI portals, without their ports."""
    return [IPv4Address(portal.partition(":")[0]) for portal in answer_values(answers, "portals")]


def storage_addresses(subnet: IPv4Network, answers: Mapping[str, str]) -> tuple[IPv4Address, ...]:
    """Return an address on an iSCSI subnet for each hypervisor, or as many as are free.

    As on the service network, they start at .21, and wrap around to the start of the subnet.
    """
    used = _used_addresses(answers)
    hosts = chain(
        islice(subnet.hosts(), _FIRST_HYPERVISOR_OFFSET - 1, None),
        islice(subnet.hosts(), _FIRST_HYPERVISOR_OFFSET - 1),
    )
    free = (address for address in hosts if address not in used)
    return tuple(islice(free, int(answers["hypervisors"])))


def gateway_problem(answers: Mapping[str, str]) -> str:
    """Return a message if the gateway is not a host address of the subnet, else ""."""
    subnet = IPv4Network(answers["subnet"])
    gateway = IPv4Address(answers["gateway"])
    if not is_host_address(gateway, subnet):
        return f"{gateway} is not a host address of {subnet}; write the address of the router"
    if gateway in _used_addresses(answers, (LISTED_ADDRESSES, LISTED_BMCS)):
        return f"{gateway} belongs to one of the servers; write the address of the router"
    return ""


def taken_address_problem(answers: Mapping[str, str], key: str) -> str:
    """Return a message if the answer ``key`` is no free address of the subnet, else ""."""
    subnet = IPv4Network(answers["subnet"])
    address = IPv4Address(answers[key])
    is_used = address in _used_addresses(answers, set(_ADDRESS_KEYS) - {key})
    if is_used or not is_host_address(address, subnet):
        return f"{address} is not a free address of {subnet}; write one that no other device has"
    return ""


def bmc_address_problem(answers: Mapping[str, str], key: str = "boards") -> str:
    """Return a message if a BMC address in the answer ``key`` is already in use, else "".

    ``key`` is ``boards`` for the HA pair's BMCs, or ``hypervisor_boards``. The latter are asked
    later, so a clash between the two is reported only for them.
    """
    own_keys = {key, "hypervisor_boards", LISTED_BMCS, "vip"}
    other_addresses = _used_addresses(answers, set(_ADDRESS_KEYS) - own_keys)
    conflicts = sorted(
        _used_addresses(answers, (key,))
        & (other_addresses | _network_and_broadcast(IPv4Network(answers["subnet"])))
    )
    return f"{conflicts[0]} is not free; write the address of the BMC" if conflicts else ""


def vm_range_problem(answers: Mapping[str, str]) -> str:
    """Return a message if the VM range is outside the subnet, in use or too large, else ""."""
    subnet = IPv4Network(answers["subnet"])
    vm_range = parse_range(answers["vm_range"])
    if vm_range is None:
        return ""
    conflicts = sorted(
        address
        for address in _used_addresses(answers) | _network_and_broadcast(subnet)
        if address in vm_range
    )
    if vm_range.first not in subnet or vm_range.last not in subnet:
        problem = f"{vm_range} is not in {subnet}"
    elif conflicts:
        problem = f"{vm_range} contains {conflicts[0]}, which is not free"
    else:
        return ""
    return f"{problem}; write free addresses, or {NONE}"


def _network_and_broadcast(subnet: IPv4Network) -> set[IPv4Address]:
    return {subnet.network_address, subnet.broadcast_address}


def _used_addresses(
    answers: Mapping[str, str], keys: Collection[str] = _ADDRESS_KEYS
) -> set[IPv4Address]:
    """Return the IPv4 addresses that other devices have according to the answers.

    ``keys`` select the answers. Host names are skipped, and ports are ignored.
    """
    used = set()
    for key in keys:
        for value in answer_values(answers, key):
            with contextlib.suppress(ValueError):  # a host name, not an address
                used.add(IPv4Address(value.partition(":")[0]))
    return used
