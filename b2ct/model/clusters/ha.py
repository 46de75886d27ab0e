"""Section ``ha``: the control nodes as an active/passive HA pair."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from b2ct.model.marks import BITS, PER_SECOND, SECONDS
from b2ct.model.nodes.storage import FileSystem
from b2ct.model.types import (
    NOT_A_BOOLEAN,
    HostName,
    Model,
    MountPoint,
    SectionName,
    Size,
    VolumeName,
    matching,
    size_between,
)


class HaEngine(StrEnum):
    """What watches the nodes and moves the services."""

    AUTO = "auto"  #: heartbeat on Debian, pacemaker on Enterprise Linux
    HEARTBEAT = "heartbeat"
    PACEMAKER = "pacemaker"


class HaService(StrEnum):
    """Services that b2ct itself sets up and can move."""

    MARIADB = "mariadb"
    OPENNEBULA = "opennebula"


UnitName = Annotated[
    str,
    matching(
        r"^[A-Za-z0-9][A-Za-z0-9_.@-]*\.(service|socket|timer)$",
        "the full name of a systemd unit, such as portal.service",
        128,
    ),
]
Seconds = Annotated[int, Field(ge=1, le=600), NOT_A_BOOLEAN, SECONDS]
_SocketBuffer = Annotated[int, size_between(32 << 10, 10 << 20)]
#: The settings of ``Ha`` that are passed to DRBD under the same names. None affects data safety.
DRBD_TUNING: Final = frozenset(
    {
        *("c_min_rate", "c_fill_target", "c_plan_ahead", "al_extents"),
        *("max_buffers", "max_epoch_size", "sndbuf_size", "rcvbuf_size"),
    }
)


class HaVolume(Model):
    """A DRBD volume, mounted on the active node."""

    mount: MountPoint = Field(description="Mount point on the active node")
    filesystem: FileSystem = Field(
        FileSystem.EXT4, description="File system to create on a new volume"
    )


class Ha(Model):
    """High availability: two control nodes as an active/passive HA pair."""

    engine: HaEngine = Field(
        HaEngine.AUTO,
        description="heartbeat (Debian), pacemaker, or auto: heartbeat on Debian, pacemaker on EL",
    )
    nodes: tuple[HostName, ...] = Field(
        (), description="The two nodes, the preferred one first; default: the control nodes"
    )
    address: SectionName = Field(
        description="The HA pair's virtual IP: a name in the service network's service_addresses"
    )
    links: tuple[SectionName, ...] = Field(
        (),
        description="Heartbeat networks; the first also carries DRBD replication. Default: the"
        " service network",
    )
    keepalive: Seconds = Field(1, description="Seconds between heartbeats")
    deadtime: Seconds = Field(
        20, description="Seconds without a heartbeat before a node is declared dead and fenced"
    )
    volumes: dict[VolumeName, HaVolume] = Field(
        min_length=1, description="Both nodes' volumes with purpose drbd, in mount order"
    )
    services: tuple[HaService, ...] = Field(
        (HaService.MARIADB, HaService.OPENNEBULA),
        description="Services that run only on the active node, in start order",
    )
    units: tuple[UnitName, ...] = Field(
        (), description="Your own systemd units, started after the services"
    )
    resync_rate: Annotated[Size, PER_SECOND, BITS] = Field(
        100 << 20, description="Bytes per second for resyncing a node that was offline"
    )
    c_min_rate: Annotated[int, size_between(1 << 10, 4 << 30), PER_SECOND, BITS] | None = Field(
        None, description="DRBD's c-min-rate: bytes a second that a resync keeps under load"
    )
    c_fill_target: Annotated[int, size_between(1 << 10, 512 << 20)] | None = Field(
        None, description="DRBD's c-fill-target: resync data in flight, such as 1MiB"
    )
    c_plan_ahead: Annotated[int, Field(ge=0, le=300), NOT_A_BOOLEAN] | None = Field(
        None, description="DRBD's c-plan-ahead in tenths of a second; 0 fixes the resync rate"
    )
    al_extents: Annotated[int, Field(ge=67, le=6433), NOT_A_BOOLEAN] | None = Field(
        None, description="DRBD's al-extents: 4 MiB areas that are resynced after a crash"
    )
    max_buffers: Annotated[int, Field(ge=32, le=131072), NOT_A_BOOLEAN] | None = Field(
        None, description="DRBD's max-buffers: 4 KiB pages for received data"
    )
    max_epoch_size: Annotated[int, Field(ge=1, le=20000), NOT_A_BOOLEAN] | None = Field(
        None, description="DRBD's max-epoch-size: write requests between two barriers"
    )
    sndbuf_size: _SocketBuffer | None = Field(
        None, description="DRBD's sndbuf-size: the TCP send buffer, to 10MiB; automatic if absent"
    )
    rcvbuf_size: _SocketBuffer | None = Field(
        None,
        description="DRBD's rcvbuf-size: the TCP receive buffer, to 10MiB; automatic if absent",
    )
    verify_day: Annotated[
        str, matching(r"^(Mon|Tue|Wed|Thu|Fri|Sat|Sun)$", "a day of the week such as Sun")
    ] = Field("Sun", description="Night on which DRBD compares both copies block by block")
