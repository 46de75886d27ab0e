"""Section ``networks``: the subnets of the site, each described once."""

from __future__ import annotations

import re
from enum import StrEnum
from functools import partial
from ipaddress import IPv4Network, IPv6Network
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, Field, model_validator

from b2ct.model.marks import BYTES
from b2ct.model.networks.addresses import (
    Address4,
    Address6,
    AnyAddress,
    AnySubnet,
    Subnet4,
    Subnet6,
    expand_range,
)
from b2ct.model.types import NOT_A_BOOLEAN, Model, SectionName, matching
from b2ct.shared.network.devices import InfinibandMode


class Purpose(StrEnum):
    """What a network is for. Installation, ssh and storage run over the service network."""

    SERVICE = "service"
    PRIVATE = "private"
    PUBLIC = "public"


class Range4(Model):
    """An inclusive range of IPv4 addresses."""

    first: Address4 = Field(description="First address")
    last: Address4 = Field(description="Last address")


class Range6(Model):
    """An inclusive range of IPv6 addresses."""

    first: Address6 = Field(description="First address")
    last: Address6 = Field(description="Last address")


_RangeText = Annotated[
    str, matching("^[0-9A-Fa-f:. ]+[-\u2013\u2014][0-9A-Fa-f:. ]+$", "first-last")
]
_Range4 = Annotated[
    Range4,
    BeforeValidator(partial(expand_range, version=4), json_schema_input_type=Range4 | _RangeText),
]
_Range6 = Annotated[
    Range6,
    BeforeValidator(partial(expand_range, version=6), json_schema_input_type=Range6 | _RangeText),
]


class Route(Model):
    """A static route for the nodes on a network."""

    to: AnySubnet = Field(description="Destination: a subnet, or one address")
    via: AnyAddress = Field(description="The router's address on this network")

    def leads_to(self, subnet: IPv4Network | IPv6Network) -> bool:
        """Return whether the route's destination includes the whole subnet."""
        return subnet[0] in self.to and subnet[-1] in self.to

    def is_inside(self, subnet: IPv4Network | IPv6Network) -> bool:
        """Return whether the route's destination lies entirely inside the subnet."""
        return self.to[0] in subnet and self.to[-1] in subnet


_ROUTES_DESCRIPTION = "The nodes' static routes, for destinations that the gateway cannot reach"


class IPv4(Model):
    """A network's IPv4 settings."""

    subnet: Subnet4 = Field(description="Such as 10.20.0.0/24, without host bits")
    gateway: Address4 | None = Field(None, description="The network's router, if any")
    routes: tuple[Route, ...] = Field((), description=_ROUTES_DESCRIPTION)
    vm_ranges: tuple[_Range4, ...] = Field((), description="Address ranges for VMs")


class IPv6(Model):
    """A network's IPv6 settings."""

    subnet: Subnet6 = Field(description="Such as 2001:db8:20::/64, without host bits")
    gateway: Address6 | None = Field(
        None, description="The router; without one, router advertisements are accepted"
    )
    routes: tuple[Route, ...] = Field((), description=_ROUTES_DESCRIPTION)
    vm_ranges: tuple[_Range6, ...] = Field((), description="Address ranges for VMs")


def _validate_ports(value: Any) -> str:  # noqa: ANN401 - raw YAML value
    """Validate a port or a port range such as ``8000-8080``, and return it as text."""
    match = re.fullmatch(r"([1-9][0-9]{0,4})(?:-([1-9][0-9]{0,4}))?", str(value))
    if match is None or not int(match[1]) <= int(match[2] or match[1]) <= 65535:
        raise ValueError(f"{value!r} is not a port; write one like 443, or a range like 8000-8080")
    return match[0]


_Ports = Annotated[str, BeforeValidator(_validate_ports, json_schema_input_type=int | str)]


class Allowed(Model):
    """A firewall exception for the VMs of a network."""

    to: AnySubnet = Field(description="Address or subnet")
    ports: Annotated[tuple[_Ports, ...], Field(min_length=1)] | None = Field(
        None,
        description="Such as [443, 8000-8080]; default: all ports",
    )
    protocol: Literal["tcp", "udp"] = Field(
        "tcp", description="Protocol of the ports; with neither setting, all protocols are open"
    )


class Infiniband(Model):
    """IP over InfiniBand (IPoIB)."""

    mode: InfinibandMode = Field(
        InfinibandMode.DATAGRAM,
        description="IPoIB mode; connected allows an MTU of 65520, on Enterprise Linux with"
        " adapters that support it",
    )


class Network(Model):
    """One layer-2 network with its subnets."""

    purpose: Purpose = Field(
        description="service (installation, SSH and storage; each node is on exactly one), private"
        " or public"
    )
    vlan: Annotated[int, Field(ge=1, le=4094), NOT_A_BOOLEAN] | None = Field(
        None, description="VLAN ID; omit for an untagged network"
    )
    nat: bool = Field(
        False,
        description="A VM-only network that reaches the internet by NAT on a control node. It"
        " needs no VLAN and none of your addresses",
    )
    allow: tuple[Allowed, ...] = Field(
        (),
        description="Site or private addresses that its VMs may reach, besides those that b2ct"
        " opens",
    )
    mtu: Annotated[int, Field(ge=1280, le=65520), NOT_A_BOOLEAN, BYTES] = Field(
        1500, description="MTU in bytes: at most 9216 on Ethernet; 2044 by default on InfiniBand"
    )
    infiniband: Infiniband | None = Field(
        None, description="Use IP over InfiniBand instead of Ethernet"
    )
    ipv4: IPv4 | None = Field(None, description="Its IPv4 subnet")
    ipv6: IPv6 | None = Field(None, description="Its IPv6 subnet")
    service_addresses: dict[SectionName, AnyAddress] = Field(
        default_factory=dict,
        description="Virtual IPs (VIPs) that move between nodes, by name",
    )

    @model_validator(mode="before")
    @classmethod
    def _default_infiniband_mtu(cls, value: Any) -> Any:  # noqa: ANN401 - raw YAML value
        """Default the MTU of an InfiniBand network to 2044."""
        if isinstance(value, dict) and value.get("infiniband") is not None:
            return {"mtu": 2044, **value}
        return value

    @property
    def ip_settings(self) -> dict[int, IPv4 | IPv6]:
        """The network's ``ipv4`` and ``ipv6`` settings by IP version, where they exist."""
        by_version: dict[int, IPv4 | IPv6 | None] = {4: self.ipv4, 6: self.ipv6}
        return {
            version: settings for version, settings in by_version.items() if settings is not None
        }

    @property
    def has_gateway(self) -> bool:
        """Whether the network has a gateway for either IP version."""
        return any(settings.gateway for settings in self.ip_settings.values())
