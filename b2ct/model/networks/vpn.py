"""Section ``vpn``: WireGuard VPNs to other sites, and to workers in remote clouds."""

from __future__ import annotations

from ipaddress import IPv4Network
from typing import Annotated

from pydantic import Field

from b2ct.model.marks import BYTES
from b2ct.model.networks.addresses import Address4, Subnet4
from b2ct.model.networks.network import Allowed
from b2ct.model.ports import SITES_TUNNEL_PORT, WORKERS_TUNNEL_PORT
from b2ct.model.types import NOT_A_BOOLEAN, HostOrAddress, Model, SectionName, matching, section

#: A WireGuard key: 32 bytes in base64.
WIREGUARD_KEY_PATTERN = r"[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]="
_Port = Annotated[int, Field(ge=1, le=65535), NOT_A_BOOLEAN]


class OtherSite(Model):
    """A VPN peer site, from its `b2ct vpn handover`, and what it may reach here."""

    endpoint: HostOrAddress = Field(description="Name or address of its gateway")
    port: _Port = Field(SITES_TUNNEL_PORT, description="UDP port of its gateway")
    public_key: Annotated[
        str,
        matching(
            f"^{WIREGUARD_KEY_PATTERN}$", "a WireGuard public key: 44 characters that end with ="
        ),
    ] = Field(description="Public key of its gateway")
    subnets: tuple[Subnet4, ...] = Field(min_length=1, description="Its VM subnets")
    gateway: Address4 | None = Field(
        None, description="Address in those subnets at which a b2ct peer answers b2ct verify"
    )
    allow: tuple[Allowed, ...] = Field(
        (), description="What its VMs may reach in the NAT network; default: nothing"
    )


class WorkersTunnel(Model):
    """The VPN for remote workers, which ends on the Slurm controller."""

    endpoint: HostOrAddress | None = Field(
        None,
        description="The controller's name or address for remote workers; default: vpn.endpoint",
    )
    port: _Port = Field(WORKERS_TUNNEL_PORT, description="Its UDP port")
    subnet: Subnet4 = Field(
        IPv4Network("10.99.0.0/22"),
        description="Subnet for remote workers; the controller takes the first address",
    )


class Vpn(Model):
    """WireGuard site-to-site VPN, which ends on the NAT network's gateway."""

    endpoint: HostOrAddress = Field(description="Name or address at which peers reach the gateway")
    port: _Port = Field(SITES_TUNNEL_PORT, description="UDP port for peer sites")
    mtu: Annotated[int, Field(ge=1280, le=8920), NOT_A_BOOLEAN, BYTES] = Field(
        1370, description="MTU inside the VPN: at least 80 below the path MTU"
    )
    sites: dict[SectionName, OtherSite] = Field(
        default_factory=dict, description="Peer sites, by name"
    )
    workers: WorkersTunnel = section(WorkersTunnel, "The VPN for remote workers")
