"""Check whether the cluster's members can fence each other, and test it on request.

`b2ct fence status` and `b2ct verify` both use :data:`CHECKS`.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from typing import Any, Final

from b2ct.clusters import sbd
from b2ct.clusters.cluster import ClusterMembers
from b2ct.errors import B2ctError
from b2ct.shared.cluster_state import ClusterState
from b2ct.shared.ipmi import ipmi_hints
from b2ct.shared.node.user_text import printable
from b2ct.shared.suggest import did_you_mean
from iso_builder.progress import Progress, silent

#: The error for a device that fails without giving a reason.
_NOT_RUNNING_REASON: Final = (
    "no member runs it; a member that has just started needs a while for its devices"
)
#: Timeouts: for a device to answer, for a member's power cycle, and for it to rejoin the cluster.
DEVICE_TIMEOUT_S: Final = 150.0
FENCE_TIMEOUT_S: Final = 240
REJOIN_TIMEOUT_S: Final = 1200.0
_POLL_INTERVAL_S: Final = 2.0


@dataclass(frozen=True)
class DeviceStatus:
    """The state of a fencing device. ``watched_by`` is the member that monitors it.

    ``error`` says why it does not answer, and for IPMI what to check.
    """

    name: str
    node: str
    agent: str
    level: int
    watched_by: str
    error: str

    def __post_init__(self) -> None:
        """Reduce the error to one printable line."""
        # The error may contain raw output of the device.
        object.__setattr__(self, "error", printable(" ".join(self.error.split())))


@dataclass(frozen=True)
class FenceStatus:
    """The state of a cluster's fence devices and of SBD, with their problems.

    ``enabled`` is None if the cluster did not report whether fencing is enabled.
    """

    site: str
    enabled: bool | None
    devices: tuple[DeviceStatus, ...]
    sbd: tuple[sbd.SbdStatus, ...] = ()
    problems: tuple[str, ...] = ()

    def as_json(self) -> dict[str, Any]:
        """Return the status as JSON data."""
        return {**asdict(self), "good": not self.problems}

    def as_text(self) -> str:
        """Return a line for each device, each member's SBD and each problem."""
        lines = []
        for device in self.devices:
            monitor = device.watched_by or "no member"
            state_text = "NO ANSWER" if device.error else f"answers, monitored by {monitor}"
            lines.append(f"{device.node}: level {device.level}, {device.agent}: {state_text}")
        lines += [member.as_text() for member in self.sbd]
        lines += [f"problem: {problem}" for problem in self.problems]
        return "\n".join(lines) + "\n"


def _check_enabled(status: FenceStatus) -> Iterator[str]:
    """Yield a problem unless Pacemaker's stonith-enabled is known to be true."""
    if status.enabled is None:
        yield "the cluster does not say whether fencing is switched on"
    elif not status.enabled:
        yield "fencing is switched off: set stonith-enabled=true"


def _check_devices(status: FenceStatus) -> Iterator[str]:
    """Yield a problem for each fence device that does not answer."""
    for device in status.devices:
        if device.error:
            yield f"{device.name} does not answer: {device.error}"


#: The checks of fencing by their titles; each function returns the problems that it finds.
CHECKS: Final[Mapping[str, Callable[[FenceStatus], Iterator[str]]]] = {
    "fencing is switched on": _check_enabled,
    "its devices answer": _check_devices,
}


@dataclass(frozen=True)
class FenceReport:
    """The result of a fencing test, in which the member ``by`` power-cycled ``node``.

    ``off_and_on`` is the seconds from the fence command until the power cycle ended, and ``back``
    until the node's resources ran again.
    """

    node: str
    by: str
    off_and_on: float
    back: float

    def as_json(self) -> dict[str, Any]:
        """Return the report as JSON data."""
        return {
            "node": self.node,
            "by": self.by,
            "off_and_on_s": round(self.off_and_on, 1),
            "back_s": round(self.back, 1),
        }

    def as_text(self) -> str:
        """Return the report as one line of text."""
        return (
            f"{self.node}: off and on by {self.by} in {self.off_and_on:.0f} s,"
            f" as before after {self.back:.0f} s"
        )


def query_fence_status(
    members: ClusterMembers, progress: Progress = silent, names: Sequence[str] = ()
) -> FenceStatus:
    """Query the fence devices and SBD of the named members (default: all) through Pacemaker.

    :raises B2ctError: no member sees the cluster.
    """
    queried_member, state = members.cluster()
    devices = []
    for name in names or members.names:
        devices += [(device, name) for device in members.site.resolved[name].fence]
    device_statuses = []
    for index, (device, name) in enumerate(devices):
        progress("querying the devices", index, len(devices))
        # Query a device where Pacemaker runs it, which is never on the node that it fences.
        running_on = state.running.get(device.name, ())
        result = members.run(
            running_on[0] if running_on else queried_member,
            "stonith_admin --query %s",
            device.name,
            timeout_s=DEVICE_TIMEOUT_S,
        )
        failures = "; ".join(
            str(failure) for failure in state.failures if failure.resource == device.name
        )
        error = ""
        if result.code != 0:
            reason = result.error or failures or result.text or _NOT_RUNNING_REASON
            error = "; ".join([reason, *ipmi_hints(device.agent, device.options)])
        watched_by = running_on[0] if running_on else ""
        device_statuses.append(
            DeviceStatus(device.name, name, device.agent, device.level, watched_by, error)
        )
    progress("querying the devices", len(devices), len(devices))
    stonith_enabled = members.run(
        queried_member, "crm_attribute --query --name stonith-enabled --quiet"
    )
    enabled = None if stonith_enabled.error else stonith_enabled.text == "true"
    sbd_statuses = tuple(
        replace(sbd_status, problems=tuple(sbd.find_problems(members.site, sbd_status)))
        for sbd_status in sbd.query_sbd_status(members, names)
    )
    partial_status = FenceStatus(
        members.site.site.name, enabled, tuple(device_statuses), sbd_statuses
    )
    problems = [problem for check in CHECKS.values() for problem in check(partial_status)]
    # Several members report the same problem of a disk.
    problems += dict.fromkeys(
        problem for sbd_status in sbd_statuses for problem in sbd_status.problems
    )
    return replace(partial_status, problems=tuple(problems))


def refuse_unless_ready(members: ClusterMembers, nodes: Sequence[str], progress: Progress) -> None:
    """Refuse a power cycle that could do harm.

    :raises B2ctError: a node is not a member, a member is offline, or a device does not answer.
    """
    for name in nodes:
        if name not in members.names:
            raise B2ctError(
                f"{name!r} is not a member of the cluster", did_you_mean(name, members.names)
            )
    _, state = members.cluster()
    if missing := state.missing({}, members.names):
        raise B2ctError(f"the cluster is incomplete: {missing[0]}", "bring all members back first")
    problems = query_fence_status(members, progress).problems
    if problems:
        raise B2ctError(problems[0], "see all with: b2ct fence status SITE")


def run_fence_test(members: ClusterMembers, node: str, progress: Progress) -> FenceReport:
    """Power a member off and on through its devices, and wait until its resources run again.

    :raises B2ctError: it was not switched off, or did not come back.
    """
    fencing_member, state_before = members.cluster(without=node)
    started_at = time.monotonic()
    progress(f"switching {node} off and on", 0, 0)
    timeout_s = _power_cycle_timeout_s(members)
    result = members.run(
        fencing_member,
        f"stonith_admin --reboot %s --timeout {timeout_s}",
        node,
        timeout_s=timeout_s + 60.0,
    )
    if result.code != 0:
        raise B2ctError(
            f"{fencing_member} could not switch {node} off: {result.reason}",
            "see which device fails with: b2ct fence status SITE",
        )
    cycle_s = time.monotonic() - started_at
    missing = ["its state is unknown"]
    while (waited := time.monotonic() - started_at) < REJOIN_TIMEOUT_S:
        progress(f"waiting for {node}", int(waited), 0)
        _, state_now = members.cluster(without=node)
        missing = _not_recovered(state_before, state_now, node)
        if not missing:
            return FenceReport(node, fencing_member, cycle_s, time.monotonic() - started_at)
        time.sleep(_POLL_INTERVAL_S)
    raise B2ctError(
        f"{node} did not come back within {REJOIN_TIMEOUT_S:.0f} s: {missing[0]}",
        f"look at its console, and at: journalctl -u pacemaker on {fencing_member}",
    )


def _power_cycle_timeout_s(members: ClusterMembers) -> int:
    """Return the timeout for a power cycle; with SBD it allows time for a poison pill."""
    if members.site.sbd is None:
        return FENCE_TIMEOUT_S
    return max(FENCE_TIMEOUT_S, 2 * members.site.sbd_times.fence)


def _not_recovered(before: ClusterState, now: ClusterState, node: str) -> list[str]:
    """Return what has not recovered: the node itself, or resources on fewer nodes than before."""
    if node not in now.online:
        return [f"{node} is not in the cluster"]
    degraded = [
        name
        for name, running_on in before.running.items()
        if len(running_on) > len(now.running.get(name, ()))
    ]
    return [f"{name} does not run everywhere" for name in degraded]
