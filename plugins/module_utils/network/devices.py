"""The network devices of a node, from which its network files are rendered."""

from __future__ import annotations

import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from ipaddress import (
    IPv4Address,
    IPv4Interface,
    IPv4Network,
    IPv6Address,
    IPv6Interface,
    IPv6Network,
)
from typing import Final, Literal, Protocol

#: A fixed namespace, because connection UUIDs must not change from one rendering to the next.
_UUID_NAMESPACE: Final = uuid.uuid5(uuid.NAMESPACE_DNS, "b2ct")


class _TextEnum(str, Enum):
    """An enum whose members print as their values; ``StrEnum`` needs Python 3.11."""

    def __str__(self) -> str:
        return str(self.value)


class Layer(_TextEnum):
    """The type of a network interface."""

    NIC = "card"
    BOND = "bond"
    VLAN = "vlan"
    BRIDGE = "bridge"


class BondMode(_TextEnum):
    """Modes of the kernel's bonding driver that make sense for a site."""

    ACTIVE_BACKUP = "active-backup"
    LACP = "802.3ad"
    BALANCE_ALB = "balance-alb"
    BALANCE_XOR = "balance-xor"


class InfinibandMode(_TextEnum):
    """How IP packets travel over InfiniBand."""

    DATAGRAM = "datagram"
    CONNECTED = "connected"


class Route(Protocol):
    """A static route, from site.yml or from the variables of the role."""

    @property
    def to(self) -> IPv4Network | IPv6Network:
        """The destination."""

    @property
    def via(self) -> IPv4Address | IPv6Address:
        """The router's address."""


@dataclass(frozen=True)
class IpConfig:
    """The IP configuration of one interface.

    ``default4`` and ``default6`` say whether the default route may use the interface; only then is
    a gateway set. With an ``ipv6`` address and no gateway, router advertisements are accepted.
    """

    ipv4: IPv4Interface | Literal["dhcp"] | None
    gateway4: IPv4Address | None
    default4: bool
    ipv6: IPv6Interface | Literal["auto"] | None
    gateway6: IPv6Address | None
    default6: bool
    dns: tuple[IPv4Address | IPv6Address, ...]
    search: tuple[str, ...]
    routes: tuple[Route, ...] = ()

    def routes_of(self, version: int) -> list[Route]:
        """Return the static routes of one IP version."""
        return [route for route in self.routes if route.to.version == version]


@dataclass(frozen=True)
class Interface:
    """One network device of the installed node.

    ``controller`` names the bond or bridge that the interface is a port of. For a VLAN, ``parent``
    names the underlying device and ``vlan`` is the tag. ``mac`` is set only for NICs, and only if
    known. ``options`` are the bond options from site.yml. ``uplink`` means that the device carries
    VLANs, and that OpenNebula also puts the device itself into a bridge.
    """

    name: str
    layer: Layer
    uuid: str
    mtu: int
    ip: IpConfig | None = None
    controller: str | None = None
    mac: str | None = None
    mode: BondMode | None = None
    parent: str | None = None
    vlan: int | None = None
    options: Mapping[str, str] = field(default_factory=dict)
    infiniband: InfinibandMode | None = None
    uplink: bool = False


def connection_uuid(*names: str) -> str:
    """Return a stable UUID for a connection, derived from names such as node and interface."""
    return str(uuid.uuid5(_UUID_NAMESPACE, "/".join(names)))


def mac_sources(interfaces: Sequence[Interface]) -> dict[str, str]:
    """Map each bond, VLAN and bridge that must have a NIC's MAC address to the name of that NIC.

    These are the devices at and below an address that depends on the MAC address: one from DHCP,
    or from router advertisements on a host without a static address. In a bond, the first member
    with a known MAC address counts, because the reservation is for that one.
    """
    has_static_address = any(
        isinstance(address, (IPv4Interface, IPv6Interface))
        for device in interfaces
        if device.ip
        for address in (device.ip.ipv4, device.ip.ipv6)
    )
    sources: dict[str, str] = {}
    for device in interfaces:
        if device.ip and (device.ip.ipv4 == "dhcp" or not has_static_address):
            *virtual, lowest = _down_to_nic(device, interfaces)
            if lowest.layer is Layer.NIC and not lowest.infiniband:
                sources.update((upper.name, lowest.name) for upper in virtual)
    return sources


def _down_to_nic(device: Interface, interfaces: Sequence[Interface]) -> list[Interface]:
    """Return a device, its parent or first port, and so on down to a NIC."""
    others = [other for other in interfaces if other is not device]
    lower = [
        other for other in others if other.name == device.parent or other.controller == device.name
    ]
    if not lower:
        return [device]
    return [device, *_down_to_nic(min(lower, key=lambda other: not other.mac), others)]
