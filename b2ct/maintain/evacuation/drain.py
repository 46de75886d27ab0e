"""Empty hypervisors, and put them back into service."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial

from b2ct.check.report import short_list
from b2ct.derived.starts import opportunistic_workers
from b2ct.errors import B2ctError
from b2ct.maintain.site import RunningSite, until_none
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.opennebula.vms.drain import Mover, away_from, back_to, monitor, put_back, take_out
from b2ct.opennebula.vms.guests import Witnesses, ask_guests
from b2ct.opennebula.vms.measured import MEASURED_S, Measurements
from b2ct.opennebula.vms.placement import Consents, Goal, Move, plan
from b2ct.opennebula.vms.state import Cloud, Machine, read_cloud, read_hosts
from b2ct.remote import liveness
from b2ct.remote.record import Job
from b2ct.text.console import human_count

#: Their entries in the record have the fact ``hosts``.
_OF_HOSTS = ("node drain", "node resume", "evacuate")
_WORKERS_IN_THE_WAY = "workers are in the way, which --remove-workers terminates"


@dataclass(frozen=True)
class Moving:
    """How machines are moved: ``jobs`` at a time, waiting ``limit_s`` for one at most."""

    consents: Consents
    jobs: int
    limit_s: float
    may_stay: Callable[[Machine], bool] = lambda _: False
    #: Not even an opportunistic worker is removed, as for the way back to a drained host.
    keeps_workers: bool = False

    def consents_at(self, running: RunningSite) -> Consents:
        """Return the consents, with the one that site.yml gives for opportunistic workers."""
        if self.keeps_workers:
            return replace(self.consents, remove_workers=False)
        return replace(self.consents, opportunistic=opportunistic_workers(running.site))

    def _blocked_by_workers(self, cloud: Cloud, goal: Goal, consents: Consents) -> set[int]:
        """Return the machines that stay only because workers may not be removed."""
        if self.keeps_workers or not any(vm.is_worker for vm in cloud.machines.values()):
            return set()
        ruthless = replace(consents, remove_workers=True, named=None)
        stuck_ids = plan(cloud, goal, consents).stuck.keys()
        stuck_anyway = plan(cloud, goal, ruthless).stuck.keys()
        return stuck_ids - stuck_anyway

    def move(
        self,
        running: RunningSite,
        goal: Callable[[Cloud], Goal],
        shown: Iterable[Move | str] = (),
    ) -> list[str]:
        """Move the machines of a goal; return why some stay.

        :param shown: what the plan has shown. Other workers are removed only if opportunistic.
        """
        moves = [detail for detail in shown if isinstance(detail, Move)]
        named = {worker.number for move in moves for worker in move.removed}
        consents = replace(self.consents_at(running), named=named)
        with running.oned() as oned:
            witnesses = Witnesses(running.hosts, oned, consents.fenced)
            mover = Mover(oned, goal, consents, self.jobs, self.limit_s, witnesses, self.may_stay)
            if stuck := mover.run():
                cloud = read_cloud(oned)
                if self._blocked_by_workers(cloud, goal(cloud), consents):
                    stuck.append(_WORKERS_IN_THE_WAY)
            return stuck

    def step(
        self, running: RunningSite, cloud: Cloud, goal: Callable[[Cloud], Goal]
    ) -> tuple[Step, list[str]]:
        """Return the step that moves the machines of a goal, and why some would stay."""
        wanted = goal(cloud)
        with running.oned() as oned:
            witnesses = Witnesses(running.hosts, oned, self.consents.fenced)
            doubts = witnesses.doubts(cloud, wanted)
        certain = {number: wanted[number] for number in wanted.keys() - doubts}
        consents = self.consents_at(running)
        planned = plan(cloud, certain, consents)
        if planned.stuck:
            for number in self._blocked_by_workers(cloud, certain, consents):
                planned.stuck[number] += f"; {_WORKERS_IN_THE_WAY}"
        waiting = [f"{one}: is busy, and moves when that has ended" for one in planned.busy]
        title = f"Move {human_count(len(planned.moves) + len(waiting), 'VM')}"
        stuck = [
            f"{cloud.machines[it]}: {why}"
            for it, why in (doubts | planned.stuck).items()
            if it in witnesses.found or not self.may_stay(cloud.machines[it])
        ]
        move = partial(self.move, running, goal, planned.moves)
        return Step(title, move, [*planned.moves, *waiting]), stuck


def look(running: RunningSite) -> Cloud:
    """Return the hosts and machines as they are now."""
    with running.oned() as oned:
        return read_cloud(oned)


def hypervisors(running: RunningSite, names: Sequence[str]) -> tuple[str, ...]:
    """Return some nodes in the order of site.yml; refuse one that runs no machines."""
    for name in running.known(names):
        if name not in running.site.with_role(Role.HYPERVISOR):
            raise B2ctError(f"{name} is not a hypervisor", "only hypervisors have VMs")
    return running.known(names)


def as_job(running: RunningSite, job: Job, names: Sequence[str], work: Work) -> Work:
    """Let some work on hosts be ``job``. It takes them over from earlier, unfinished work."""
    job = replace(job, known={"hosts": " ".join(names)})
    first = next((one for one in work.steps if not one.looks), None)
    if first is not None:

        def begin() -> Iterable[str] | None:
            release(running, names, but=job)
            return first.do()

        work.steps[work.steps.index(first)] = replace(first, do=begin)
    elif any(
        set(names) & set(one.facts.get("hosts", "").split())
        for one in running.record.entries.values()
    ):
        work.steps.append(
            Step(
                "Note that earlier work on these hosts has ended", partial(release, running, names)
            )
        )
    work.job = job
    return work


def release(running: RunningSite, names: Sequence[str], but: Job | None = None) -> None:
    """Take hosts out of unfinished drains, resumes and evacuations."""
    for one in list(running.record.entries.values()):
        job = running.job(one.command, one.subject)
        hosts = one.facts.get("hosts", "").split()
        if one.command in _OF_HOSTS and job != but and (gone := set(hosts) & set(names)):
            if gone == set(hosts):
                job.end()
            else:
                one.words = [word for word in one.words if word not in gone]
                job.note(hosts=" ".join(name for name in hosts if name not in gone))


def disable(running: RunningSite, names: Sequence[str]) -> None:
    """Take hosts out of service; all first, or machines would move to each other."""
    with running.oned() as oned:
        take_out(oned, names)
    # The end of an update must not put a host back that the admin has taken out since.
    for name in names:
        update_job = running.job("update", name)
        if "resume" in update_job.facts:
            update_job.note(resume=None)


def enable(running: RunningSite, names: Sequence[str]) -> None:
    """Restore the status that drained hosts had before."""
    with running.oned() as oned:
        put_back(oned, names)


def check_empty(running: RunningSite, names: Sequence[str]) -> list[str]:
    """Ask libvirt, which also has the machines that OpenNebula has lost or never known."""
    problems = []
    for name, answer in ask_guests(running.hosts, names).items():
        if answer.code != 0:
            problems.append(liveness.not_asked(name, answer))
        elif answer.text:
            guests = short_list(answer.text.split())
            problems.append(f"{name} still runs {guests}; see: onehost show {name}")
    return problems


def await_measurement(running: RunningSite, names: Sequence[str], limit_s: float) -> list[str]:
    """Wait until OpenNebula has measured some hosts anew; return those that it does not reach."""
    measurements = Measurements()
    with running.oned() as oned:
        monitor(oned, names)

        def missing() -> list[str]:
            hosts = [
                host
                for host in read_hosts(oned).values()
                if host.state != "offline" and host.name in names
            ]
            return list(measurements.missing(oned, hosts).values())

        return until_none(missing, min(limit_s, MEASURED_S))


def _check_used(running: RunningSite, names: Sequence[str]) -> list[str]:
    with running.oned() as oned:
        failing = [host for host in read_hosts(oned).values() if host.state == "error"]
    return [f"OpenNebula cannot use {host.name}" for host in failing if host.name in names]


def drain(running: RunningSite, names: Sequence[str], moving: Moving, *, partly: bool) -> Work:
    """Plan to empty hypervisors. Unless ``partly``, a machine that would stay is an obstacle."""
    cloud = look(running)
    moves, stuck = moving.step(running, cloud, partial(away_from, names))
    work = Work([Step(f"Disable {short_list(names)}", partial(disable, running, names)), moves])
    work.steps.append(Step("Check that no VM is left", partial(check_empty, running, names)))
    # Nothing would keep machines away from a host that OpenNebula knows by another name.
    unknown = sorted(set(names) - {host.name for host in cloud.hosts.values()})
    work.obstacles = [f"OpenNebula has no host {name}" for name in unknown]
    if partly:
        work.notes = [f"it stays: {line}" for line in stuck]
    elif stuck:
        work.obstacles += stuck
        is_full = any(line.endswith(_WORKERS_IN_THE_WAY) for line in stuck)
        first = "add --remove-workers" if is_full else "remove the causes"
        work.remedy = f"{first}; or add --partly, to move the other VMs now"
    return work


def resume(
    running: RunningSite, names: Sequence[str], moving: Moving, *, bring_back: bool, checked: bool
) -> Work:
    """Plan to put drained hypervisors back into service."""
    cloud = look(running)
    work = Work()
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
    names = [host.name for host in hosts if host.before]
    if not names:
        return work
    if checked:
        # OpenNebula shows no error for a disabled host.
        check = partial(running.check, names)
        work.steps.append(Step(f"Check {short_list(names)}", check, looks=True))
    late = any(host.awaits_monitoring for host in hosts)
    if awaited := [
        host.name for host in hosts if host.before == "enabled" or host.awaits_monitoring
    ]:
        wait = partial(await_measurement, running, awaited, moving.limit_s)
        work.steps.append(Step(f"Wait until OpenNebula has measured {short_list(awaited)}", wait))
    if bring_back:
        # While the hosts are disabled, the scheduler does not give their room to others.
        moving = replace(moving, keeps_workers=True)
        moves, stuck = moving.step(running, cloud, partial(back_to, names))
        if late:
            moves = Step("Move the VMs back", moves.do)
            stuck = []
        work.steps.append(Step(moves.title, partial(_as_notes, moves, work), moves.details))
        work.notes += [f"it stays away: {line}" for line in stuck]
    work.steps.append(Step(f"Enable {short_list(names)}", partial(enable, running, names)))
    work.steps.append(
        Step("Check OpenNebula's view", partial(_check_used, running, names), looks=True)
    )
    return work


def _as_notes(moves: Step, work: Work) -> None:
    """Move machines back, and only note those that cannot: the host is enabled anyway."""
    lines = (f"it stays away: {line}" for line in moves.do() or ())
    work.notes += [line for line in lines if line not in work.notes]


def is_drained(running: RunningSite, name: str) -> bool:
    """Whether a hypervisor is drained."""
    with running.oned() as oned:
        return any(host.drained and host.name == name for host in read_hosts(oned).values())
