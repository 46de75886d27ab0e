"""Section ``vpn``: tunnels of WireGuard to other sites, and to workers in other clouds."""

from __future__ import annotations

from ipaddress import IPv4Network
from typing import Annotated

from pydantic import Field

from b2ct.model.marks import BYTES
from b2ct.model.networks.addresses import Address4, Subnet4
from b2ct.model.networks.network import Allowed
from b2ct.model.ports import SITES_TUNNEL_PORT, WORKERS_TUNNEL_PORT
from b2ct.model.types import NOT_A_BOOLEAN, HostOrAddress, Model, SectionName, matching, section

#: 32 bytes in base64.
KEY = r"[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]="
_Port = Annotated[int, Field(ge=1, le=65535), NOT_A_BOOLEAN]


class OtherSite(Model):
    """Another site, as its `b2ct vpn handover` describes it, and what it may reach here."""

    endpoint: HostOrAddress = Field(description="Name or address of its gateway")
    port: _Port = Field(SITES_TUNNEL_PORT, description="UDP port of its gateway")
    public_key: Annotated[
        str, matching(f"^{KEY}$", "a public key of WireGuard: 44 characters that end with =")
    ] = Field(description="Public key of its gateway")
    subnets: tuple[Subnet4, ...] = Field(min_length=1, description="Of its virtual machines")
    gateway: Address4 | None = Field(
        None, description="Address in them at which a site of b2ct answers b2ct verify"
    )
    allow: tuple[Allowed, ...] = Field(
        (), description="What its machines may reach in the network with nat; nothing if absent"
    )


class WorkersTunnel(Model):
    """The tunnel of the workers in other clouds. It ends on the controller of the batch queue."""

    endpoint: HostOrAddress | None = Field(
        None, description="Name or address at which they reach the controller; else vpn.endpoint"
    )
    port: _Port = Field(WORKERS_TUNNEL_PORT, description="Its UDP port")
    subnet: Subnet4 = Field(
        IPv4Network("10.99.0.0/22"), description="Their addresses; the first is the controller's"
    )


class Vpn(Model):
    """Tunnels to other sites end on the gateway of the network with ``nat``."""

    endpoint: HostOrAddress = Field(description="Name or address at which others reach the gateway")
    port: _Port = Field(SITES_TUNNEL_PORT, description="UDP port for other sites")
    mtu: Annotated[int, Field(ge=1280, le=8920), NOT_A_BOOLEAN, BYTES] = Field(
        1370, description="MTU in the tunnels: at least 80 less than that of their paths"
    )
    sites: dict[SectionName, OtherSite] = Field(
        default_factory=dict, description="Other sites, by name"
    )
    workers: WorkersTunnel = section(WorkersTunnel, "The tunnel of the workers in clouds")
