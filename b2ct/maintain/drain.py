"""Empty hypervisors, and put them back into service."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from b2ct.check.report import short_list
from b2ct.cloud.drain import Mover, away_from, back_to, monitor, put_back, take_out
from b2ct.cloud.placement import Consents, Goal, plan
from b2ct.cloud.state import Cloud, read_cloud, read_hosts
from b2ct.console import human_count, say
from b2ct.errors import B2ctError
from b2ct.maintain.site import RunningSite, until_none
from b2ct.maintain.work import Step, Work
from b2ct.model import Role

GUESTS = "virsh --connect qemu:///system list --name"


@dataclass(frozen=True)
class Moving:
    """How machines are moved: ``jobs`` at a time, waiting ``limit_s`` for one at most."""

    consents: Consents
    jobs: int
    limit_s: float

    def move(self, running: RunningSite, goal: Callable[[Cloud], Goal]) -> list[str]:
        """Move the machines of a goal; return why some stay."""
        with running.oned() as oned:
            return Mover(oned, goal, self.consents, self.jobs, self.limit_s).run()

    def step(
        self, running: RunningSite, cloud: Cloud, goal: Callable[[Cloud], Goal]
    ) -> tuple[Step, list[str]]:
        """Return the step that moves the machines of a goal, and why some would stay."""
        planned = plan(cloud, goal(cloud), self.consents)
        waiting = [f"{one}: is busy, and moves when that has ended" for one in planned.busy]
        title = f"Move {human_count(len(planned.moves) + len(waiting), 'machine')}"
        stuck = [f"{cloud.machines[number]}: {why}" for number, why in planned.stuck.items()]
        return Step(title, partial(self.move, running, goal), [*planned.moves, *waiting]), stuck


def look(running: RunningSite) -> Cloud:
    """Return the hosts and machines as they are now."""
    with running.oned() as oned:
        return read_cloud(oned)


def hypervisors(running: RunningSite, names: Sequence[str]) -> tuple[str, ...]:
    """Return some nodes in the order of site.yml; refuse one that runs no machines."""
    for name in running.known(names):
        if name not in running.site.with_role(Role.HYPERVISOR):
            raise B2ctError(f"{name} is not a hypervisor", "only hypervisors have machines")
    return running.known(names)


def disable(running: RunningSite, names: Sequence[str]) -> None:
    """Take hosts out of service; all first, or machines would move to each other."""
    with running.oned() as oned:
        take_out(oned, names)


def enable(running: RunningSite, names: Sequence[str]) -> None:
    """Restore the status that drained hosts had before."""
    with running.oned() as oned:
        put_back(oned, names)


def check_empty(running: RunningSite, names: Sequence[str], *, strict: bool = False) -> list[str]:
    """Ask libvirt, which also has the machines that OpenNebula has lost or never known.

    :param strict: a host that cannot be asked is a problem, too.
    """
    problems: list[str] = []
    for name, answer in running.hosts.run_each(dict.fromkeys(names, GUESTS)).items():
        if answer.code != 0:
            (problems.append if strict else say)(f"{name} cannot be asked: {answer.reason}")
        elif answer.text:
            guests = short_list(answer.text.split())
            problems.append(f"{name} still runs {guests}; see: onehost show {name}")
    return problems


def _unmonitored(running: RunningSite, names: Sequence[str]) -> list[str]:
    with running.oned() as oned:
        return [f"OpenNebula has not monitored {name}" for name in monitor(oned, names)]


def _check_used(running: RunningSite, names: Sequence[str]) -> list[str]:
    with running.oned() as oned:
        failing = [host for host in read_hosts(oned).values() if host.state == "error"]
    return [f"OpenNebula cannot use {host.name}" for host in failing if host.name in names]


def drain(running: RunningSite, names: Sequence[str], moving: Moving, *, partly: bool) -> Work:
    """Plan to empty hypervisors. Unless ``partly``, a machine that would stay is an obstacle."""
    cloud = look(running)
    moves, stuck = moving.step(running, cloud, partial(away_from, names))
    work = Work([Step(f"Disable {short_list(names)}", partial(disable, running, names)), moves])
    work.steps.append(Step("Check that no machine is left", partial(check_empty, running, names)))
    # Nothing would keep machines away from a host that OpenNebula knows by another name.
    unknown = sorted(set(names) - {host.name for host in cloud.hosts.values()})
    work.obstacles = [f"OpenNebula has no host {name}" for name in unknown]
    if partly:
        work.notes = [f"it stays: {line}" for line in stuck]
    elif stuck:
        work.obstacles += stuck
        work.remedy = "remove the causes; or add --partly, to move the other machines now"
    return work


def resume(
    running: RunningSite, names: Sequence[str], moving: Moving, *, bring_back: bool, checked: bool
) -> Work:
    """Plan to put drained hypervisors back into service."""
    cloud, work = look(running), Work()
    hosts = [host for host in cloud.hosts.values() if host.name in names]
    work.notes = [
        f"{host.name} is {host.state}, but b2ct has not drained it"
        for host in hosts
        if not host.before and host.state != "on"
    ]
    work.notes += [
        f"{host.name} stays {host.before}, as it was before the drain"
        for host in hosts
        if host.drained and host.before != "enabled"
    ]
    if not (names := [host.name for host in hosts if host.before]):
        return work
    if checked:
        # OpenNebula shows no error for a disabled host.
        work.steps.append(Step(f"Check {short_list(names)}", partial(running.check, names)))
    if late := [host.name for host in hosts if host.awaits_monitoring]:
        wait = partial(until_none, partial(_unmonitored, running, late), moving.limit_s)
        work.steps.append(Step(f"Wait until OpenNebula knows the room of {short_list(late)}", wait))
    if bring_back:
        # While the hosts are disabled, the scheduler does not give their room to others.
        moves, stuck = moving.step(running, cloud, partial(back_to, names))
        if late:
            moves, stuck = Step("Move the machines back", moves.do), []
        work.steps.append(Step(moves.title, partial(_as_notes, moves, work), moves.details))
        work.notes += [f"it stays away: {line}" for line in stuck]
    work.steps.append(Step(f"Enable {short_list(names)}", partial(enable, running, names)))
    work.steps.append(Step("Check OpenNebula's view", partial(_check_used, running, names)))
    return work


def _as_notes(moves: Step, work: Work) -> None:
    """Move machines back, and only note those that cannot: the host is enabled anyway."""
    lines = (f"it stays away: {line}" for line in moves.do() or ())
    work.notes += [line for line in lines if line not in work.notes]


def is_drained(running: RunningSite, name: str) -> bool:
    """Whether a hypervisor is drained."""
    with running.oned() as oned:
        return any(host.drained and host.name == name for host in read_hosts(oned).values())
