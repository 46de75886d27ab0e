"""Section ``lvs``: load balancing of virtual IPs over several nodes."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated

from pydantic import Field

from b2ct.model.marks import SECONDS
from b2ct.model.networks.addresses import AnySubnet
from b2ct.model.types import NOT_A_BOOLEAN, HostName, Model, SectionName, matching, section


class LvsKind(StrEnum):
    """Type of a service: it decides the default servers, port and health check."""

    SQUID = "squid"  #: the cache nodes
    FIREEDGE = "fireedge"  #: OpenNebula's web interface
    ROCCI = "rocci"  #: rOCCI-server's TLS port
    TCP = "tcp"  #: any custom service that accepts TCP connections
    HTTP = "http"
    HTTPS = "https"


class LvsScheduler(StrEnum):
    """Which server gets the next connection, as ipvsadm names it."""

    WLC = "wlc"  #: the server with the fewest connections for its weight
    LC = "lc"
    WRR = "wrr"
    RR = "rr"
    SH = "sh"  #: a client always gets the same server


Seconds = Annotated[int, Field(ge=1, le=600), NOT_A_BOOLEAN, SECONDS]
#: The limit is keepalived's; the kernel would accept larger weights, but nobody needs them.
Weight = Annotated[int, Field(ge=0, le=65535), NOT_A_BOOLEAN]
UrlPath = Annotated[
    str, matching(r"^/[A-Za-z0-9/._~?=&%+-]*$", "a path such as /status: absolute, no blanks", 255)
]


class LvsCheck(Model):
    """Overrides for the kind's HTTP health check."""

    path: UrlPath | None = Field(None, description="Request path; the default depends on kind")
    status: Annotated[int, Field(ge=100, le=599), NOT_A_BOOLEAN] | None = Field(
        None, description="Healthy HTTP status; default: the kind's, else 200 to 299"
    )


class LvsService(Model):
    """A virtual IP and port, and the real servers behind it."""

    kind: LvsKind = Field(
        description="squid, fireedge and rocci have default servers, port and health check; tcp,"
        " http and https are for custom services"
    )
    address: SectionName = Field(description="The VIP: a name in a network's service_addresses")
    port: Annotated[int, Field(ge=1, le=65535), NOT_A_BOOLEAN] | None = Field(
        None, description="TCP port, the same on every server; the default depends on kind"
    )
    servers: tuple[HostName, ...] = Field(
        (), description="Real servers, as node names or roles; the default depends on kind"
    )
    weights: dict[HostName, Weight] = Field(
        default_factory=dict,
        description="Weights by server, 1 by default; 0 stops new connections",
    )
    scheduler: LvsScheduler = Field(
        LvsScheduler.WLC,
        description="IPVS scheduler; wlc picks the server with the fewest connections",
    )
    persistence: Annotated[int, Field(ge=0, le=86400), NOT_A_BOOLEAN, SECONDS] = Field(
        0, description="Seconds that a client sticks to its server; 0 disables this"
    )
    clients: tuple[AnySubnet, ...] = Field(
        (),
        description="Allowed clients of a tcp, http or https service; default: the site's"
        " networks. Other kinds set clients in their own sections",
    )
    check: LvsCheck = section(LvsCheck, "Health check overrides")


class Lvs(Model):
    """Two LVS directors. The active one holds the VIPs and balances connections."""

    directors: tuple[HostName, ...] = Field(
        description="The two directors, the preferred one first; they may also be real servers"
    )
    services: dict[SectionName, LvsService] = Field(
        min_length=1, description="Load-balanced services, by name"
    )
    interval: Seconds = Field(2, description="Seconds between health checks")
    timeout: Seconds = Field(2, description="Seconds within which a server must answer")
    retries: Annotated[int, Field(ge=0, le=10), NOT_A_BOOLEAN] = Field(
        1, description="Retries, one second apart, before a failed server is removed"
    )
    advertise: Annotated[int, Field(ge=1, le=40), NOT_A_BOOLEAN, SECONDS] = Field(
        1,
        description="Seconds between VRRP advertisements; the standby director takes over after"
        " missing three",
    )
