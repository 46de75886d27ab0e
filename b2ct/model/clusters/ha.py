"""Section ``ha``: the control node's services as a failover pair."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from b2ct.model.machines.storage import FileSystem
from b2ct.model.marks import BITS, PER_SECOND, SECONDS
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
#: The settings of ``Ha`` that go to DRBD under their own names. None of them affects safety.
DRBD_TUNING: Final = frozenset(
    {
        *("c_min_rate", "c_fill_target", "c_plan_ahead", "al_extents"),
        *("max_buffers", "max_epoch_size", "sndbuf_size", "rcvbuf_size"),
    }
)


class HaVolume(Model):
    """A replicated volume, mounted where the services run."""

    mount: MountPoint = Field(description="Where it is mounted on the active node")
    filesystem: FileSystem = Field(FileSystem.EXT4, description="Made when the volume is new")


class Ha(Model):
    """Two control nodes, of which one is active and the other takes over."""

    engine: HaEngine = Field(
        HaEngine.AUTO,
        description="heartbeat (Debian), pacemaker, or auto: heartbeat on Debian, pacemaker on EL",
    )
    nodes: tuple[HostName, ...] = Field(
        (), description="The two nodes, the preferred one first; if empty, the control nodes"
    )
    address: SectionName = Field(
        description="Which of the service network's service_addresses moves with the services"
    )
    links: tuple[SectionName, ...] = Field(
        (),
        description="Networks over which the nodes watch each other; the first one carries the"
        " replication. If empty, the service network alone",
    )
    keepalive: Seconds = Field(1, description="Seconds between two signs of life")
    deadtime: Seconds = Field(
        20, description="Seconds without a sign of life after which a node is dead and is fenced"
    )
    volumes: dict[VolumeName, HaVolume] = Field(
        min_length=1, description="Volumes of purpose drbd of both nodes, in the order of mounting"
    )
    services: tuple[HaService, ...] = Field(
        (HaService.MARIADB, HaService.OPENNEBULA),
        description="What runs on the active node only, in the order of starting",
    )
    units: tuple[UnitName, ...] = Field(
        (), description="Further systemd units of your own, started after the services"
    )
    resync_rate: Annotated[Size, PER_SECOND, BITS] = Field(
        100 << 20, description="Bytes a second at which a node that was offline is synchronised"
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
    ] = Field("Sun", description="On which night both copies are compared block by block")
