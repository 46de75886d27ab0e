"""Update and restart the nodes, one after the other, while the others do their work."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from b2ct.check.report import short_list
from b2ct.clusters import pair
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.errors import B2ctError
from b2ct.maintain.evacuation import drain
from b2ct.maintain.evacuation.evacuate import leave_pair
from b2ct.maintain.site import BOOT_ID, RunningSite, is_this_machine, step_of, until_none
from b2ct.maintain.spare import can_spare
from b2ct.maintain.switching.power import BELOW_MACHINES, HELD, Power
from b2ct.maintain.updates.staying import Staying, can_restart
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.opennebula.vms.drain import away_from, back_to, take_out
from b2ct.opennebula.vms.placement import Consents, Move
from b2ct.remote.hosts import in_sections, sections
from b2ct.remote.liveness import not_asked
from b2ct.remote.record import Job
from b2ct.text.console import human_count, say

_PACKAGES_S: Final = 3600.0


@dataclass(frozen=True)
class _Node:
    """What a node needs. It is ``held`` while it stays out of its clusters.

    The facts of its job are ``boot``, the start of the system that it had; ``resume``, if it gets
    its machines back; and ``installing``, from the first package on.
    """

    name: str
    packages: Sequence[str]
    restart: bool
    held: bool
    boot: str
    job: Job

    @property
    def has_restarted(self) -> bool:
        return (self.job.facts.get("boot") or self.boot) != self.boot


def update(running: RunningSite, names: Sequence[str], moving: drain.Moving) -> Work:
    """Plan to update some nodes. This refreshes their lists of packages."""
    site = running.site
    work = Work()
    nodes = _ask(running, tuple(site.nodes), names, work)
    unfinished = [node.name for node in nodes if node.job.is_begun]
    due = [node for node in nodes if node.name in names and (node.packages or node.restart)]
    due += [node for node in nodes if node.name in unfinished and node not in due]
    if not due:
        return work
    active = pair.query_pair_status(running.seen_as(PairNodes)).active if site.ha else None
    last = {active.name} if active else set(site.with_role(Role.CONTROL))
    # Unfinished updates come first, and the front-end last; otherwise HA nodes go ahead.
    due.sort(key=lambda it: (not it.job.is_begun, it.name in last, it.name not in site.ha_nodes))
    work.obstacles += [
        f"{one.name} is this workstation" for one in due if is_this_machine(one.boot)
    ]
    hypervisors = [node.name for node in due if node.name in site.with_role(Role.HYPERVISOR)]
    removals: list[Move] = []
    checks: set[tuple[str, ...]] = set()
    staying = _plan_machines(running, hypervisors, moving, work, removals)
    # Redundancy must be whole before a node is taken out. One that is out would fail the checks.
    for node in due:
        if not node.job.is_begun:
            checked = tuple(site.nodes)
        elif node.held or node.has_restarted:
            checked = ()
        else:
            checked = tuple(name for name in site.nodes if name != node.name)
        if checked and checked not in checks:
            checks.add(checked)
            check = partial(_check_site, running, node, checked)
            work.steps.append(Step("Check the site", check, looks=True))
        stays = staying.get(node.name, Staying(node.name))
        work.steps += _Update(running, node, moving, work, removals, stays).steps()
    if not site.ha and (alone := last & {node.name for node in due}):
        work.notes.append(f"while {min(alone)} restarts, nobody can start or stop VMs")
    return work


def _check_site(running: RunningSite, node: _Node, names: Sequence[str]) -> list[str]:
    """A half-installed package may have stopped a service, which then the others miss."""
    if "installing" in node.job.facts and running.check([node.name]):
        return []
    return running.check(names)


def _plan_machines(
    running: RunningSite,
    names: Sequence[str],
    moving: drain.Moving,
    work: Work,
    removals: list[Move],
) -> dict[str, Staying]:
    """Add obstacles and removals for some hypervisors, and return what stays on each."""
    fresh = [name for name in names if not running.job("update", name).is_begun]
    consents = moving.consents_at(running)
    staying = {}
    planned = names if consents.remove_workers or consents.interrupt else fresh
    if planned:
        cloud = drain.look(running)
        for name in planned:
            staying[name] = Staying.on(name, cloud, consents)
            own = replace(moving, may_stay=staying[name].allows)
            moves, stuck = own.step(running, cloud, partial(away_from, [name]))
            removals += [one for one in moves.details if isinstance(one, Move) and one.removed]
            if name in fresh:
                work.obstacles += stuck
            left = (cloud.machines[number] for number in away_from([name], cloud))
            if stuck and not consents.interrupt and any(map(can_restart, left)):
                work.remedy = "remove the causes; or add --interrupt, to restart what cannot move"
    return staying


def give_up(running: RunningSite, job: Job) -> Work:
    """Plan to put a node back into service without its updates."""
    work = Work()
    name = job.subject
    if name not in running.record.answering:
        return Work(notes=[f"{name} does not answer; it stays out of service"])
    for node in _ask(running, [name], (), work):
        if "installing" in job.facts and not node.has_restarted:
            work.obstacles.append(f"the packages of {name} may be half installed")
        options = drain.Moving(Consents(), jobs=2, limit_s=_PACKAGES_S)
        one = _Update(running, node, options, work, removals=(), staying=Staying(name))
        work.steps += one.coming_back(checked=False)
    return work


def _ask(
    running: RunningSite, asked: Sequence[str], names: Sequence[str], work: Work
) -> list[_Node]:
    """Ask some nodes, none of which may be down; those with ``names`` also for updates."""
    say("Looking for updates.")
    updates = partial(step_of, "base", "updates.sh")
    questions = {
        "held": HELD,
        "boot": f"cat {BOOT_ID}",
    }
    of_packages = {
        "packages": f"{updates('refresh')} >&2 && {updates('list')} || exit",
        "restart": updates("restart-needed"),
    }
    scripts = {
        name: in_sections(questions | (of_packages if name in names else {})) for name in asked
    }
    nodes = []
    for name, answer in running.hosts.run_each(scripts, _PACKAGES_S).items():
        if answer.code != 0:
            work.obstacles.append(not_asked(name, answer))
            continue
        said = {"packages": "", "restart": ""} | sections(answer.text)
        packages = said["packages"].split()
        restart = bool(said["restart"])
        job = running.job("update", name)
        nodes.append(_Node(name, packages, restart, bool(said["held"]), said["boot"], job))
    return nodes


@dataclass(frozen=True)
class _Update:
    running: RunningSite
    node: _Node
    moving: drain.Moving
    work: Work
    #: The moves of the whole plan that remove workers.
    removals: Sequence[Move]
    staying: Staying

    @property
    def _is_hypervisor(self) -> bool:
        return self.node.name in self.running.site.with_role(Role.HYPERVISOR)

    @property
    def _power(self) -> Power:
        return Power(self.running, [self.node.name], self.moving.limit_s, alone=True)

    def steps(self) -> Iterator[Step]:
        # After its restart, a node may lack what the steps before that need.
        leaving = () if self.node.has_restarted else self._leaving()
        if self.node.has_restarted and (self.node.packages or self.node.restart):
            further = f"{self.node.name} has further updates; run the command again for them"
            self.work.notes.append(further)
        return (replace(one, job=self.node.job) for one in (*leaving, *self.coming_back()))

    def _leaving(self) -> Iterator[Step]:
        name = self.node.name
        may_stop = self._may_stop
        if name in self.running.site.ha_nodes:
            yield Step(f"{name}: stand by", self._stand_by)
        if self._is_hypervisor:
            own = [one for one in self.removals if one.source.name == name]
            yield Step(f"{name}: move its VMs away", self._drain, [*own, *self.staying.lines])
            if self.staying.running:
                count = human_count(len(self.staying.running), "VM")
                shut_down = partial(self.staying.shut_down, self._power)
                yield Step(
                    f"{name}: shut down {count}",
                    shut_down,
                    only_if=partial(can_spare, self.running, name),
                )
        # Before the packages, whose scripts restart the cluster's daemons.
        yield from (replace(it, only_if=may_stop) for it in self._power.stopping(BELOW_MACHINES))
        count = human_count(len(self.node.packages), "package")
        listed = [short_list(self.node.packages)] if self.node.packages else []
        yield Step(f"{name}: update {count}", self._install, listed, only_if=may_stop)
        yield Step(f"{name}: restart", self._restart, only_if=may_stop)

    def coming_back(self, *, checked: bool = True) -> Iterator[Step]:
        yield from self._power.starting(BELOW_MACHINES)
        if checked:
            yield Step(f"{self.node.name}: wait until its checks pass", self._verify, looks=True)
        resume = partial(self._resume, insist=checked)
        yield Step(f"{self.node.name}: back into service", resume)

    def _stand_by(self) -> None:
        running = self.running
        name = self.node.name
        if self.node.held and not pair.query_pair_status(running.seen_as(PairNodes)).active:
            # After a restart, the other node does not start the services without this one.
            why = f"no node has the services of the HA pair, and {name} is held out of it"
            raise B2ctError(why, f"first run: {running.command('startup')}")
        running.wait_for_transfers([name], self.moving.limit_s)
        leave_pair(running, [name])

    def _drain(self) -> list[str]:
        name = self.node.name
        job = self.node.job
        if not drain.is_drained(self.running, name):
            job.note(resume="yes")
        with self.running.oned() as oned:
            take_out(oned, [name])
        moving = replace(self.moving, may_stay=self.staying.allows)
        return moving.move(self.running, partial(away_from, [name]), self.removals)

    def _may_stop(self) -> list[str]:
        name = self.node.name
        site = self.running.site
        serves_oned = name in site.database_nodes and name not in site.ha_nodes
        affected = site.with_role(Role.CONTROL) if serves_oned else [name]
        self.running.wait_for_transfers(affected, self.moving.limit_s)
        guests = drain.check_empty(self.running, [name] if self._is_hypervisor else [])
        return guests or can_spare(self.running, name)

    def _install(self) -> None:
        self.node.job.note(installing="yes", boot=self.node.boot)
        # As a unit it goes on if the connection breaks, and a second run waits for it.
        unit = "systemd-run --quiet --wait --collect --property=SyslogIdentifier=b2ct-updates"
        install = step_of("base", "updates.sh", "install").replace("$", "$$")
        said = "journalctl --identifier=b2ct-updates --lines=200 --since=@$begun --output=cat"
        failed = f"{{ {said}; exit 1; }}"
        script = f"begun=$(date +%s); {unit} flock /run/b2ct-updates {install} || {failed}"
        self.running.run(self.node.name, "install the updates", script, _PACKAGES_S)
        question = step_of("base", "updates.sh", "skipped-kernel")
        if skipped := self.running.run(self.node.name, "be asked", question):
            self.work.notes.append(
                f"{self.node.name} boots an older kernel, because {', '.join(skipped.splitlines())}"
            )

    def _restart(self) -> list[str]:
        name = self.node.name
        # It may have restarted by itself since the plan was made.
        boot = self.running.run(name, "be asked", f"cat {BOOT_ID}")
        done = self.running.hosts.run(name, "systemctl reboot")
        if done.code != 0 and not done.error:
            raise B2ctError(f"{name}: cannot restart: {done.reason}")

        def not_back() -> list[str]:
            answer = self.running.hosts.run(name, f"cat {BOOT_ID}")
            is_back = answer.code == 0 and answer.text != boot
            return [] if is_back else [f"{name} is not back: {answer.error or 'it still runs'}"]

        return until_none(not_back, self.moving.limit_s)

    def _verify(self) -> list[str]:
        return until_none(partial(self.running.check, [self.node.name]), self.moving.limit_s)

    def _resume(self, *, insist: bool) -> list[str]:
        names = [self.node.name]
        resumes = "resume" in self.node.job.facts
        if not self._is_hypervisor:
            return []
        if resumes and (late := drain.await_measurement(self.running, names, self.moving.limit_s)):
            return late
        # Before others take their room. One that fails does not keep the host out of service.
        failed = self.staying.start(self._power)
        if resumes:
            return_options = replace(self.moving, keeps_workers=True)
            away = return_options.move(self.running, partial(back_to, names))
            self.work.notes += [f"it stays away: {line}" for line in away]
            drain.enable(self.running, names)
        if insist:
            return failed
        self.work.notes += failed
        return []
