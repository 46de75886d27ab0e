"""Section ``ha``: the control nodes as an active/passive HA pair."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Final

from pydantic import BeforeValidator, Field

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
    within,
)
from b2ct.shared.rules import ha as rules


class HaEngine(StrEnum):
    """What watches the nodes and moves the services."""

    AUTO = "auto"  #: heartbeat on Debian, pacemaker on Enterprise Linux
    HEARTBEAT = "heartbeat"
    PACEMAKER = "pacemaker"


class HaService(StrEnum):
    """Services that b2ct itself sets up and can move."""

    MARIADB = "mariadb"
    OPENNEBULA = "opennebula"


def _tuning_size(name: str) -> BeforeValidator:
    """Return the validator for a size among DRBD's options."""
    return size_between(rules.DRBD_TUNING[name].least, rules.DRBD_TUNING[name].most)


UnitName = Annotated[str, matching(*rules.UNIT, 128)]
Seconds = Annotated[int, within(rules.SECONDS), NOT_A_BOOLEAN, SECONDS]
#: The settings of ``Ha`` that are passed to DRBD under the same names.
DRBD_TUNING: Final = frozenset(rules.DRBD_TUNING)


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
    c_min_rate: Annotated[int, _tuning_size("c_min_rate"), PER_SECOND, BITS] | None = Field(
        None, description="DRBD's c-min-rate: bytes a second that a resync keeps under load"
    )
    c_fill_target: Annotated[int, _tuning_size("c_fill_target")] | None = Field(
        None, description="DRBD's c-fill-target: resync data in flight, such as 1MiB"
    )
    c_plan_ahead: (
        Annotated[int, within(rules.DRBD_TUNING["c_plan_ahead"]), NOT_A_BOOLEAN] | None
    ) = Field(
        None, description="DRBD's c-plan-ahead in tenths of a second; 0 fixes the resync rate"
    )
    al_extents: Annotated[int, within(rules.DRBD_TUNING["al_extents"]), NOT_A_BOOLEAN] | None = (
        Field(None, description="DRBD's al-extents: 4 MiB areas that are resynced after a crash")
    )
    max_buffers: Annotated[int, within(rules.DRBD_TUNING["max_buffers"]), NOT_A_BOOLEAN] | None = (
        Field(None, description="DRBD's max-buffers: 4 KiB pages for received data")
    )
    max_epoch_size: (
        Annotated[int, within(rules.DRBD_TUNING["max_epoch_size"]), NOT_A_BOOLEAN] | None
    ) = Field(None, description="DRBD's max-epoch-size: write requests between two barriers")
    sndbuf_size: Annotated[int, _tuning_size("sndbuf_size")] | None = Field(
        None, description="DRBD's sndbuf-size: the TCP send buffer, to 10MiB; automatic if absent"
    )
    rcvbuf_size: Annotated[int, _tuning_size("rcvbuf_size")] | None = Field(
        None,
        description="DRBD's rcvbuf-size: the TCP receive buffer, to 10MiB; automatic if absent",
    )
    verify_day: Annotated[str, matching(*rules.WEEKDAY)] = Field(
        "Sun", description="Night on which DRBD compares both copies block by block"
    )
