"""Rules about the HA pair and its replicated volumes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from .fencing import AGENTS_WITHOUT_POWER_OFF
from .finding import Finding
from .forms import Number, Text

UNIT: Final = Text(
    r"^[A-Za-z0-9][A-Za-z0-9_.@-]*\.(service|socket|timer)$",
    "the full name of a systemd unit, such as portal.service",
)
WEEKDAY: Final = Text(r"^(Mon|Tue|Wed|Thu|Fri|Sat|Sun)$", "a day of the week such as Sun")
SECONDS: Final = Number(1, 600)
#: The options of drbd.conf(5) that may be set; sizes are in bytes. None affects data safety.
DRBD_TUNING: Final = {
    "c_min_rate": Number(1 << 10, 4 << 30),
    "c_fill_target": Number(1 << 10, 512 << 20),
    "c_plan_ahead": Number(0, 300),
    "al_extents": Number(67, 6433),
    "max_buffers": Number(32, 131072),
    "max_epoch_size": Number(1, 20000),
    "sndbuf_size": Number(32 << 10, 10 << 20),
    "rcvbuf_size": Number(32 << 10, 10 << 20),
}
#: Where the services that fail over keep their data.
MARIADB_DATA: Final = "/var/lib/mysql"
ONEADMIN_HOME: Final = "/var/lib/one"
DATABASE_TOO_LATE: Final = "OpenNebula would start before its database"
#: Consecutive missed heartbeats before a node may count as dead: a busy node sometimes misses one.
_MIN_MISSED_HEARTBEATS: Final = 5
#: DRBD notices a broken link within 5 s, probes the other node for 5 s more, and then fences.
_MIN_DEADTIME_S: Final = 15


def not_two_nodes(count: int, hint: str) -> Iterator[Finding]:
    """Find an HA pair that has more or fewer than two nodes."""
    if count != 2:
        yield Finding((), f"an HA pair is two nodes, not {count}", hint)


def also_in_cluster(name: str) -> str:
    """Return why a node cannot be in the HA pair, which is a cluster of its own."""
    return f"{name} is in the hypervisors' cluster too"


def no_fencing(name: str) -> str:
    """Return why a node of the HA pair needs a fence device."""
    return f"nothing can switch {name} off: both nodes could write at once"


def leaves_power_on(name: str, agent: str) -> Iterator[Finding]:
    """Find a fence agent after which a node would keep writing to its copy of the volumes."""
    if effect := AGENTS_WITHOUT_POWER_OFF.get(agent):
        yield Finding(
            ("agent",),
            f"{agent} leaves {name} running (it {effect}):"
            " both nodes of the HA pair would write to their own disks",
            "use an agent that cuts the power: one for the BMC, such as"
            " fence_ipmilan or fence_redfish, or one for the PDU",
        )


def too_few_heartbeats(deadtime: int, keepalive: int) -> Iterator[Finding]:
    """Find a deadtime so short that a few missed heartbeats would fence a node."""
    if deadtime < _MIN_MISSED_HEARTBEATS * keepalive:
        yield Finding(
            (),
            f"a node would be fenced after {deadtime} s, with a heartbeat every {keepalive} s",
            f"write {_MIN_MISSED_HEARTBEATS * keepalive} or more; 20 is usual",
        )


def mutual_fencing(deadtime: int) -> Iterator[Finding]:
    """Find a deadtime of Heartbeat that does not outlast DRBD's own fencing."""
    if deadtime < _MIN_DEADTIME_S:
        yield Finding(
            (),
            f"with Heartbeat {deadtime} s is too short: when all links break, both nodes"
            " would switch each other off at once",
            f"write {_MIN_DEADTIME_S} or more; 20 is usual",
        )


def shared_mount_points(volumes: Iterable[tuple[str, str | None]]) -> Iterator[tuple[int, Finding]]:
    """Find the positions of volumes, given as (name, mount point), that hide an earlier one."""
    name_by_mount: dict[str, str] = {}
    for position, (name, mount) in enumerate(volumes):
        if mount in name_by_mount:
            message = f"{name_by_mount[mount]!r} is already mounted at {mount}"
            yield position, Finding(("mount",), message, "mount one of them elsewhere")
        elif mount:
            name_by_mount[mount] = name


def unreplicated_data(service: str, folder: str, mounts: Iterable[str]) -> Iterator[Finding]:
    """Find a service whose data directory is below none of the replicated volumes."""
    if not any(folder == mount or folder.startswith(f"{mount}/") for mount in mounts):
        yield Finding(
            (),
            f"{folder} of {service} is not on a replicated volume: its data would not move"
            " with the service",
            f"mount a volume at {folder}",
        )
