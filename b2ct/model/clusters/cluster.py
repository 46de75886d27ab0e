"""Section ``cluster``: the hypervisors as a Pacemaker cluster with fencing, for shared storage."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Final

from pydantic import Field

from b2ct.model.clusters.san import Consents, Lun
from b2ct.model.marks import MILLISECONDS, SECONDS
from b2ct.model.types import NOT_A_BOOLEAN, HostName, Model, SectionName, matching, within
from b2ct.shared.rules import cluster as rules

CLUSTER_NAME_MAX: Final = rules.NAME_MAX
SBD_AGENT: Final = rules.SBD_AGENT
#: The default watchdog timeout in seconds for a single path, and for multipath, where a failed path
#: must be noticed before the watchdog fires. iSCSI checks every 5 s, waits 5 s for the answer, and
#: 15 s for a new session.
_WATCHDOG_S: Final = 15
WATCHDOG_PATHS_S: Final = 30
#: The default watchdog timeout with an arbitrator, including the margin that crmsh uses.
_WATCHDOG_QDEVICE_S: Final = rules.QDEVICE_SYNC_S + 5
#: The minimum default for Pacemaker's fencing timeout, in seconds.
FENCE_TIMEOUT_S: Final = 120

_Seconds = Annotated[int, within(rules.SBD_SECONDS), NOT_A_BOOLEAN, SECONDS]


class Sbd(Model):
    """SBD fencing: poison pills on small shared disks, and a watchdog on each member."""

    disks: dict[SectionName, Lun] = Field(
        description="One or three dedicated disks, of a few MiB each"
    )
    watchdog: Annotated[str, matching(*rules.WATCHDOG)] = Field(
        "/dev/watchdog", description="Watchdog that resets a member if SBD hangs"
    )
    watchdog_module: Annotated[str, matching(*rules.WATCHDOG_MODULE)] | None = Field(
        None,
        description="Watchdog kernel module; default: autodetected, else softdog",
    )
    watchdog_timeout: _Seconds | None = Field(
        None,
        description="Seconds without disk access before a member resets; default: 15, or 30 with"
        " multipath or iSCSI, or 35 with an arbitrator",
    )
    msgwait: _Seconds | None = Field(
        None,
        description="Seconds until a poison pill counts as delivered; default: twice"
        " watchdog_timeout",
    )
    fence_timeout: Annotated[int, within(rules.FENCE_TIMEOUT), NOT_A_BOOLEAN, SECONDS] | None = (
        Field(
            None,
            description="Seconds for Pacemaker's stonith-timeout, over 1.2 times msgwait; default:"
            " 120, or 1.5 times msgwait if greater",
        )
    )
    erase: Consents = Field(
        default_factory=dict,
        description="Consent to erase a disk: its content as quoted in the storage stage's"
        " refusal. Not needed for empty or SBD-initialised disks",
    )


@dataclass(frozen=True)
class SbdTimeouts:
    """SBD's timeouts in seconds, with defaults filled in."""

    watchdog: int
    msgwait: int
    fence: int


def sbd_times(sbd: Sbd, *, paths: bool, arbitrator: bool = False) -> SbdTimeouts:
    """Return SBD's timeouts, with defaults for those that site.yml leaves out.

    The default watchdog timeout is longer with several paths, so that a failed one is noticed in
    time. With an ``arbitrator``, it must outlast Corosync's wait for that vote.

    :param paths: whether a path can fail while the disk is still reachable.
    """
    default = WATCHDOG_PATHS_S if paths else _WATCHDOG_S
    watchdog = sbd.watchdog_timeout or (_WATCHDOG_QDEVICE_S if arbitrator else default)
    msgwait = sbd.msgwait or 2 * watchdog
    fence = sbd.fence_timeout or max(FENCE_TIMEOUT_S, msgwait * 3 // 2)
    return SbdTimeouts(watchdog, msgwait, fence)


class Cluster(Model):
    """Corosync and Pacemaker on the hypervisors, with fencing."""

    name: Annotated[str, matching(*rules.NAME)] = Field(
        description="Cluster name; permanent, because each GFS2 file system stores it"
    )
    nodes: tuple[HostName, ...] = Field((), description="Cluster members; default: all hypervisors")
    links: tuple[SectionName, ...] = Field(
        (),
        max_length=rules.LINKS_MAX,
        description="Corosync networks, the preferred one first; default: the service network",
    )
    token: Annotated[int, within(rules.TOKEN), NOT_A_BOOLEAN, MILLISECONDS] = Field(
        10000, description="Milliseconds without a response before a member counts as lost"
    )
    sbd: Sbd | None = Field(
        None, description="Fencing through shared disks (fence_sbd); off by default"
    )
    arbitrator: HostName | None = Field(
        None,
        description="Node in a third location whose vote decides between two halves of the"
        " cluster (corosync-qnetd); none by default",
    )
