"""Check whether the cluster's members can fence each other, and test it on request.

`b2ct fence status` and `b2ct verify` both use :data:`CHECKS`.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Any, Final

from b2ct.clusters import sbd
from b2ct.clusters.cluster import ClusterMembers
from b2ct.compat.aliases import with_old_keys
from b2ct.errors import B2ctError
from b2ct.node.user_text import printable
from b2ct.text.suggest import did_you_mean
from iso_builder.progress import Progress, silent

if TYPE_CHECKING:
    from ansible_collections.b2ct.cloud.plugins.module_utils.cluster_state import State

#: The reason for a device that gives none itself.
_UNUSED: Final = "no member runs it; a member that has just started needs a while for its devices"
#: Seconds for a device to answer, for a member to be off and on, and to be back in the cluster.
DEVICE_S: Final = 150.0
FENCE_S: Final = 240
RETURN_S: Final = 1200.0
_PAUSE_S: Final = 2.0


@dataclass(frozen=True)
class DeviceStatus:
    """The state of a fencing device. ``watched_by`` is the member that monitors it.

    ``error`` says why it does not answer.
    """

    name: str
    node: str
    agent: str
    level: int
    watched_by: str
    error: str

    def __post_init__(self) -> None:
        # It may quote the device.
        object.__setattr__(self, "error", printable(" ".join(self.error.split())))


@dataclass(frozen=True)
class FenceStatus:
    """The devices of a cluster, and what is wrong with them and with SBD.

    ``enabled`` is None where the cluster did not say whether it fences at all.
    """

    site: str
    enabled: bool | None
    devices: tuple[DeviceStatus, ...]
    sbd: tuple[sbd.SbdStatus, ...] = ()
    problems: tuple[str, ...] = ()

    def as_json(self) -> dict[str, Any]:
        """Return it as JSON's types."""
        return with_old_keys("fence status", {**asdict(self), "good": not self.problems})

    def as_text(self) -> str:
        """Return it in words."""
        lines = []
        for one in self.devices:
            monitor = one.watched_by or "no member"
            answer = "NO ANSWER" if one.error else f"answers, monitored by {monitor}"
            lines.append(f"{one.node}: level {one.level}, {one.agent}: {answer}")
        lines += [member.as_text() for member in self.sbd]
        lines += [f"problem: {problem}" for problem in self.problems]
        return "\n".join(lines) + "\n"


def _check_switch(status: FenceStatus) -> Iterator[str]:
    if status.enabled is None:
        yield "the cluster does not say whether fencing is switched on"
    elif not status.enabled:
        yield "fencing is switched off: set stonith-enabled=true"


def _check_devices(status: FenceStatus) -> Iterator[str]:
    for device in status.devices:
        if device.error:
            yield f"{device.name} does not answer: {device.error}"


#: The checks of fencing by their titles; each function returns the problems that it finds.
CHECKS: Final[Mapping[str, Callable[[FenceStatus], Iterator[str]]]] = {
    "fencing is switched on": _check_switch,
    "its devices answer": _check_devices,
}


@dataclass(frozen=True)
class FenceReport:
    """A member that was switched off and came back; seconds since the order."""

    node: str
    by: str
    off_and_on: float
    back: float

    def as_json(self) -> dict[str, Any]:
        """Return it as JSON's types."""
        return {
            "node": self.node,
            "by": self.by,
            "off_and_on_s": round(self.off_and_on, 1),
            "back_s": round(self.back, 1),
        }

    def as_text(self) -> str:
        """Return it as one line."""
        return (
            f"{self.node}: off and on by {self.by} in {self.off_and_on:.0f} s,"
            f" as before after {self.back:.0f} s"
        )


def status(
    members: ClusterMembers, progress: Progress = silent, names: Sequence[str] = ()
) -> FenceStatus:
    """Query the fencing devices of the named members through Pacemaker; by default of all.

    :raises B2ctError: no member sees the cluster.
    """
    speaker, state = members.cluster()
    devices = [
        (device, name)
        for name in names or members.names
        for device in members.site.resolved[name].fence
    ]
    answers = []
    for done, (device, name) in enumerate(devices):
        progress("querying the devices", done, len(devices))
        # Query a device where Pacemaker runs it, which is never on the node that it fences.
        places = state.running.get(device.name, ())
        result = members.run(
            places[0] if places else speaker,
            "stonith_admin --query %s",
            device.name,
            timeout_s=DEVICE_S,
        )
        failures = "; ".join(str(one) for one in state.failures if one.resource == device.name)
        error = ""
        if result.code != 0:
            error = result.error or failures or result.text or _UNUSED
        watched_by = places[0] if places else ""
        answers.append(
            DeviceStatus(device.name, name, device.agent, device.level, watched_by, error)
        )
    progress("querying the devices", len(devices), len(devices))
    switch = members.run(speaker, "crm_attribute --query --name stonith-enabled --quiet")
    enabled = None if switch.error else switch.text == "true"
    judged = tuple(
        replace(one, problems=tuple(sbd.problems(members.site, one)))
        for one in sbd.status(members, names)
    )
    found = FenceStatus(members.site.site.name, enabled, tuple(answers), judged)
    problems = [problem for check in CHECKS.values() for problem in check(found)]
    # Several members report the same problem of a disk.
    problems += dict.fromkeys(problem for one in judged for problem in one.problems)
    return replace(found, problems=tuple(problems))


def refuse_unless_ready(members: ClusterMembers, nodes: Sequence[str], progress: Progress) -> None:
    """Refuse a power cycle where it could do harm.

    :raises B2ctError: a node is not a member, a member is away, or a device does not answer.
    """
    for name in nodes:
        if name not in members.names:
            raise B2ctError(
                f"{name!r} is not a member of the cluster", did_you_mean(name, members.names)
            )
    _, state = members.cluster()
    if missing := state.missing({}, members.names):
        raise B2ctError(f"the cluster is incomplete: {missing[0]}", "bring all members back first")
    problems = status(members, progress).problems
    if problems:
        raise B2ctError(problems[0], "see all with: b2ct fence status SITE")


def test(members: ClusterMembers, node: str, progress: Progress) -> FenceReport:
    """Power a member off and on through its devices, and wait until its resources run again.

    :raises B2ctError: it was not switched off, or did not come back.
    """
    place, before = members.cluster(without=node)
    begun = time.monotonic()
    progress(f"switching {node} off and on", 0, 0)
    limit = _limit_s(members)
    done = members.run(
        place, f"stonith_admin --reboot %s --timeout {limit}", node, timeout_s=limit + 60.0
    )
    if done.code != 0:
        raise B2ctError(
            f"{place} could not switch {node} off: {done.reason}",
            "see which device fails with: b2ct fence status SITE",
        )
    cycled = time.monotonic() - begun
    missing = ["its state is unknown"]
    while (waited := time.monotonic() - begun) < RETURN_S:
        progress(f"waiting for {node}", int(waited), 0)
        _, state_now = members.cluster(without=node)
        missing = _missing(before, state_now, node)
        if not missing:
            return FenceReport(node, place, cycled, time.monotonic() - begun)
        time.sleep(_PAUSE_S)
    raise B2ctError(
        f"{node} did not come back within {RETURN_S:.0f} s: {missing[0]}",
        f"look at its console, and at: journalctl -u pacemaker on {place}",
    )


def _limit_s(members: ClusterMembers) -> int:
    """Return the time limit for a power cycle; with SBD there is time for a poison pill."""
    if members.site.sbd is None:
        return FENCE_S
    return max(FENCE_S, 2 * members.site.sbd_times.fence)


def _missing(before: State, now: State, node: str) -> list[str]:
    """Return the resources that do not run everywhere again, or that the member is not back."""
    if node not in now.online:
        return [f"{node} is not in the cluster"]
    lost = [
        name
        for name, places in before.running.items()
        if len(places) > len(now.running.get(name, ()))
    ]
    return [f"{name} does not run everywhere" for name in lost]
