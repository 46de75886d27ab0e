"""Section ``lvs``: load balancing of service addresses over several nodes."""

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
    TCP = "tcp"  #: anything of your own that accepts connections
    HTTP = "http"
    HTTPS = "https"


class LvsScheduler(StrEnum):
    """Which server gets the next connection, as ipvsadm names it."""

    WLC = "wlc"  #: the one with the fewest connections for its weight
    LC = "lc"
    WRR = "wrr"
    RR = "rr"
    SH = "sh"  #: a client always gets the same one


Seconds = Annotated[int, Field(ge=1, le=600), NOT_A_BOOLEAN, SECONDS]
#: A kernel's weight is larger; nobody needs more, and keepalived takes no more.
Weight = Annotated[int, Field(ge=0, le=65535), NOT_A_BOOLEAN]
UrlPath = Annotated[
    str, matching(r"^/[A-Za-z0-9/._~?=&%+-]*$", "a path such as /status: absolute, no blanks", 255)
]


class LvsCheck(Model):
    """The health check over HTTP, where it differs from that of the kind."""

    path: UrlPath | None = Field(None, description="Path of the request; the kind's own if absent")
    status: Annotated[int, Field(ge=100, le=599), NOT_A_BOOLEAN] | None = Field(
        None, description="HTTP status of a healthy server; the kind's own, or any of 200 to 299"
    )


class LvsService(Model):
    """A service address and port, and the servers behind it."""

    kind: LvsKind = Field(
        description="squid, fireedge and rocci have servers, port and health check by default;"
        " tcp, http and https are for services of your own"
    )
    address: SectionName = Field(
        description="Name of its address under service_addresses of a network"
    )
    port: Annotated[int, Field(ge=1, le=65535), NOT_A_BOOLEAN] | None = Field(
        None, description="TCP port, the same on every server; that of the kind if none"
    )
    servers: tuple[HostName, ...] = Field(
        (), description="Nodes, or roles for every node of that role; those of the kind if empty"
    )
    weights: dict[HostName, Weight] = Field(
        default_factory=dict,
        description="Share of a server, 1 if it is not named; one with 0 gets no new connections",
    )
    scheduler: LvsScheduler = Field(
        LvsScheduler.WLC, description="wlc gives a connection to the server with the fewest"
    )
    persistence: Annotated[int, Field(ge=0, le=86400), NOT_A_BOOLEAN, SECONDS] = Field(
        0, description="Seconds for which a client stays with its server; 0 for none"
    )
    clients: tuple[AnySubnet, ...] = Field(
        (),
        description="Who may use a tcp, http or https service; the site's networks if empty."
        " The other kinds have clients in their own sections",
    )
    check: LvsCheck = section(LvsCheck, "Health check, if not the kind's own")


class Lvs(Model):
    """Two directors, of which one holds the service addresses and passes connections on."""

    directors: tuple[HostName, ...] = Field(
        description="The two directors, the preferred one first; they may be servers as well"
    )
    services: dict[SectionName, LvsService] = Field(min_length=1, description="By name")
    interval: Seconds = Field(2, description="Seconds between two health checks of a server")
    timeout: Seconds = Field(2, description="Seconds within which a server must answer")
    retries: Annotated[int, Field(ge=0, le=10), NOT_A_BOOLEAN] = Field(
        1, description="Repeated checks, a second apart, before a failed server is taken out"
    )
    advertise: Annotated[int, Field(ge=1, le=40), NOT_A_BOOLEAN, SECONDS] = Field(
        1,
        description="Seconds between two signs of life of the active director;"
        " after three without one the other one takes over",
    )
