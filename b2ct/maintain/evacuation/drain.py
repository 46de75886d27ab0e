"""Drain hypervisors of their VMs, and put them back into service."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial

from b2ct.check.report import short_list
from b2ct.derived.starts import opportunistic_workers
from b2ct.errors import B2ctError
from b2ct.maintain.site import RunningSite, wait_until_ok
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.opennebula.oned import Oned
from b2ct.opennebula.vms.drain import (
    VmMigrator,
    disable_hosts,
    evacuation_goal,
    restore_host_status,
    resume_monitoring,
    return_goal,
)
from b2ct.opennebula.vms.guests import DuplicateVmCheck, list_guests
from b2ct.opennebula.vms.measured import MONITORING_TIMEOUT_S, MonitoringWatch
from b2ct.opennebula.vms.placement import Consents, Goal, Move, plan_migrations
from b2ct.opennebula.vms.state import CloudSnapshot, PlacedVm, hosts_named, read_cloud
from b2ct.remote import liveness
from b2ct.remote.record import Job
from b2ct.text.console import human_count

#: The record entries of these commands have the fact ``hosts``.
_HOST_COMMANDS = ("node drain", "node resume", "evacuate")
_WORKERS_IN_THE_WAY = "workers are in the way, which --remove-workers terminates"


@dataclass(frozen=True)
class MovePlan:
    """The step that migrates VMs, and a reason for each VM that would stay."""

    step: Step
    stuck: list[str]
    #: Whether one of these VMs could move if workers were removed.
    is_blocked_by_workers: bool


@dataclass(frozen=True)
class MigrationOptions:
    """How VMs are migrated: ``jobs`` at a time, waiting at most ``limit_s`` for each.

    ``consents`` are the disruptions that the admin has allowed. ``may_stay`` tells which VMs may
    remain on their host without that being a problem.
    """

    consents: Consents
    jobs: int
    limit_s: float
    may_stay: Callable[[PlacedVm], bool] = lambda _: False
    #: Never remove a worker, not even an opportunistic one; used to move VMs back after a drain.
    keeps_workers: bool = False

    def site_consents(self, running: RunningSite) -> Consents:
        """Return the consents, plus site.yml's permission to remove opportunistic workers.

        Workers are disposable batch VMs. Opportunistic ones only backfill free capacity, so they
        can be terminated without the admin's consent.
        """
        if self.keeps_workers:
            return replace(self.consents, remove_workers=False)
        return replace(self.consents, opportunistic=opportunistic_workers(running.site))

    def _blocked_by_workers(self, cloud: CloudSnapshot, goal: Goal, consents: Consents) -> set[int]:
        """Return the IDs of the VMs that are stuck only because workers may not be removed.

        Workers are disposable batch VMs. The migration is planned twice, with and without
        terminating them, and the results are compared.
        """
        if self.keeps_workers or not any(vm.is_worker for vm in cloud.vms.values()):
            return set()
        with_removal = replace(consents, remove_workers=True, named=None)
        stuck_ids = plan_migrations(cloud, goal, consents).stuck.keys()
        stuck_anyway = plan_migrations(cloud, goal, with_removal).stuck.keys()
        return stuck_ids - stuck_anyway

    def move(
        self,
        running: RunningSite,
        goal: Callable[[CloudSnapshot], Goal],
        announced: Iterable[Move | str] = (),
    ) -> list[str]:
        """Migrate VMs to reach a goal; return a reason for each VM that stays.

        ``announced`` are the details of the plan that the admin saw. A worker (a disposable batch
        VM) that they do not name is removed only if it is opportunistic.
        """
        moves = [detail for detail in announced if isinstance(detail, Move)]
        announced_workers = {worker.number for move in moves for worker in move.removed}
        consents = replace(self.site_consents(running), named=announced_workers)
        with running.oned() as oned:
            duplicate_check = DuplicateVmCheck(running.hosts, oned, consents.fenced)
            mover = VmMigrator(
                oned, goal, consents, self.jobs, self.limit_s, duplicate_check, self.may_stay
            )
            if stuck := mover.run():
                cloud = read_cloud(oned)
                if self._blocked_by_workers(cloud, goal(cloud), consents):
                    stuck.append(_WORKERS_IN_THE_WAY)
            return stuck

    def plan(
        self, running: RunningSite, cloud: CloudSnapshot, goal: Callable[[CloudSnapshot], Goal]
    ) -> MovePlan:
        """Plan the migrations that reach a goal.

        ``goal`` returns the permitted target hosts of each VM that must move. A VM that might end
        up running twice is not moved.
        """
        targets_by_vm = goal(cloud)
        with running.oned() as oned:
            duplicate_check = DuplicateVmCheck(running.hosts, oned, self.consents.fenced)
            duplicate_risks = duplicate_check.duplicate_risks(cloud, targets_by_vm)
        safe_targets = {
            vm_id: targets_by_vm[vm_id] for vm_id in targets_by_vm.keys() - duplicate_risks
        }
        consents = self.site_consents(running)
        planned = plan_migrations(cloud, safe_targets, consents)
        blocked_ids: set[int] = set()
        if planned.stuck:
            blocked_ids = self._blocked_by_workers(cloud, safe_targets, consents)
        for vm_id in blocked_ids:
            planned.stuck[vm_id] += f"; {_WORKERS_IN_THE_WAY}"
        waiting = [f"{vm}: is busy, and moves when that has ended" for vm in planned.busy]
        title = f"Move {human_count(len(planned.moves) + len(waiting), 'VM')}"
        stuck = {
            vm_id: f"{cloud.vms[vm_id]}: {reason}"
            for vm_id, reason in (duplicate_risks | planned.stuck).items()
            if vm_id in duplicate_check.misplaced_ids or not self.may_stay(cloud.vms[vm_id])
        }
        move = partial(self.move, running, goal, planned.moves)
        step = Step(title, move, [*planned.moves, *waiting])
        return MovePlan(step, list(stuck.values()), not blocked_ids.isdisjoint(stuck))


def read_cloud_state(running: RunningSite) -> CloudSnapshot:
    """Return the current hosts and VMs from oned."""
    with running.oned() as oned:
        return read_cloud(oned)


def require_hypervisors(running: RunningSite, names: Sequence[str]) -> tuple[str, ...]:
    """Return the named nodes in site.yml order; raise if one is not a hypervisor."""
    for name in running.ordered_nodes(names):
        if name not in running.site.with_role(Role.HYPERVISOR):
            raise B2ctError(f"{name} is not a hypervisor", "only hypervisors have VMs")
    return running.ordered_nodes(names)


def attach_job(running: RunningSite, job: Job, names: Sequence[str], work: Work) -> Work:
    """Attach a job to a work plan for some hosts, and return the plan.

    The first step that changes something also removes the hosts from earlier, unfinished jobs. If
    the plan changes nothing, a step is added for that where needed.
    """
    job = replace(job, known={"hosts": " ".join(names)})
    first_change = next((step for step in work.steps if not step.read_only), None)
    if first_change is not None:

        def release_then_run() -> Iterable[str] | None:
            release_from_jobs(running, names, keep_job=job)
            return first_change.do()

        work.steps[work.steps.index(first_change)] = replace(first_change, do=release_then_run)
    elif any(
        set(names) & set(entry.facts.get("hosts", "").split())
        for entry in running.record.entries.values()
    ):
        release = partial(release_from_jobs, running, names)
        work.steps.append(Step("Note that earlier work on these hosts has ended", release))
    work.job = job
    return work


def release_from_jobs(
    running: RunningSite, names: Sequence[str], keep_job: Job | None = None
) -> None:
    """Remove hosts from unfinished drains, resumes and evacuations, except ``keep_job``.

    A job without any other host ends. Otherwise the hosts are dropped from its list of hosts, and
    from the arguments (``words``) of the command that would finish it.
    """
    for entry in list(running.record.entries.values()):
        job = running.job(entry.command, entry.subject)
        hosts = entry.facts.get("hosts", "").split()
        released = set(hosts) & set(names)
        if released and entry.command in _HOST_COMMANDS and job != keep_job:
            if released == set(hosts):
                job.end()
            else:
                entry.words = [word for word in entry.words if word not in released]
                job.note(hosts=" ".join(name for name in hosts if name not in released))


def disable(running: RunningSite, names: Sequence[str]) -> None:
    """Disable hosts in OpenNebula, all before any migration, so no VM moves among them.

    An update job with the note ``resume`` would enable the host at its end, so that note is
    removed.
    """
    with running.oned() as oned:
        disable_hosts(oned, names)
    # Keep an unfinished update from re-enabling a host that the admin has drained since.
    for name in names:
        update_job = running.job("update", name)
        if "resume" in update_job.facts:
            update_job.note(resume=None)


def enable(running: RunningSite, names: Sequence[str]) -> None:
    """Restore the status that drained hosts had before."""
    with running.oned() as oned:
        restore_host_status(oned, names)


def check_empty(running: RunningSite, names: Sequence[str]) -> list[str]:
    """Return a problem for each host that still runs a guest, or cannot be queried.

    This asks libvirt, which also sees the VMs that OpenNebula has lost or never known.
    """
    problems = []
    for name, result in list_guests(running.hosts, names).items():
        if result.code != 0:
            problems.append(liveness.query_failure_message(name, result))
        elif result.text:
            guests = short_list(result.text.split())
            problems.append(f"{name} still runs {guests}; see: onehost show {name}")
    return problems


def wait_for_monitoring(running: RunningSite, names: Sequence[str], limit_s: float) -> list[str]:
    """Wait until OpenNebula has monitored some hosts again; return a problem for the rest."""
    with running.oned() as oned:
        resume_monitoring(oned, names)
        return await_measurements(oned, names, min(limit_s, MONITORING_TIMEOUT_S))


def await_measurements(oned: Oned, names: Collection[str], limit_s: float) -> list[str]:
    """Wait for new monitoring data of the named hosts that are not offline; return problems."""
    measurements = MonitoringWatch()

    def unmonitored_hosts() -> list[str]:
        hosts = [host for host in hosts_named(oned, names) if host.state != "offline"]
        return list(measurements.missing(oned, hosts).values())

    return wait_until_ok(unmonitored_hosts, limit_s)


def _hosts_in_error(running: RunningSite, names: Sequence[str]) -> list[str]:
    """Return a problem for each of the named hosts that is in OpenNebula's error state."""
    with running.oned() as oned:
        hosts = hosts_named(oned, names)
    return [f"OpenNebula cannot use {host.name}" for host in hosts if host.state == "error"]


def drain(
    running: RunningSite, names: Sequence[str], migration: MigrationOptions, *, partly: bool
) -> Work:
    """Plan to drain hypervisors. Unless ``partly``, a VM that cannot move is an obstacle."""
    cloud = read_cloud_state(running)
    plan = migration.plan(running, cloud, partial(evacuation_goal, names))
    work = Work([Step(f"Disable {short_list(names)}", partial(disable, running, names)), plan.step])
    work.steps.append(Step("Check that no VM is left", partial(check_empty, running, names)))
    # A host that OpenNebula knows by another name would not be disabled, and would still get VMs.
    unknown = sorted(set(names) - {host.name for host in cloud.hosts.values()})
    work.obstacles = [f"OpenNebula has no host {name}" for name in unknown]
    if partly:
        work.notes = [f"it stays: {line}" for line in plan.stuck]
    elif plan.stuck:
        work.obstacles += plan.stuck
        first_remedy = "add --remove-workers" if plan.is_blocked_by_workers else "remove the causes"
        work.remedy = f"{first_remedy}; or add --partly, to move the other VMs now"
    return work


def resume(
    running: RunningSite,
    names: Sequence[str],
    migration: MigrationOptions,
    *,
    bring_back: bool,
    checked: bool,
) -> Work:
    """Plan to put drained hypervisors back into service.

    With ``checked``, the hosts' checks must pass first. With ``bring_back``, the VMs that the drain
    moved away return. A host that was offline has no capacity data yet (``awaits_monitoring``), so
    the moves back to it cannot be shown in the plan.
    """
    cloud = read_cloud_state(running)
    work = Work()
    hosts = [host for host in cloud.hosts.values() if host.name in names]
    work.notes = [
        f"{host.name} is {host.state}, but b2ct has not drained it"
        for host in hosts
        if not host.former_status and host.state != "on"
    ]
    work.notes += [
        f"{host.name} stays {host.former_status}, as it was before the drain"
        for host in hosts
        if host.drained and host.former_status != "enabled"
    ]
    names = [host.name for host in hosts if host.former_status]
    if not names:
        return work
    if checked:
        # OpenNebula shows no error for a disabled host.
        check = partial(running.check, names)
        work.steps.append(Step(f"Check {short_list(names)}", check, read_only=True))
    awaits_monitoring = any(host.awaits_monitoring for host in hosts)
    if awaited_hosts := [
        host.name for host in hosts if host.former_status == "enabled" or host.awaits_monitoring
    ]:
        wait = partial(wait_for_monitoring, running, awaited_hosts, migration.limit_s)
        work.steps.append(
            Step(f"Wait until OpenNebula has measured {short_list(awaited_hosts)}", wait)
        )
    if bring_back:
        # While the hosts are disabled, the scheduler cannot give their capacity to other VMs.
        migration = replace(migration, keeps_workers=True)
        plan = migration.plan(running, cloud, partial(return_goal, names))
        move_back = partial(_move_back_or_note, plan.step, work)
        if awaits_monitoring:
            work.steps.append(Step("Move the VMs back", move_back))
        else:
            work.steps.append(Step(plan.step.title, move_back, plan.step.details))
            work.notes += [f"it stays away: {line}" for line in plan.stuck]
    work.steps.append(Step(f"Enable {short_list(names)}", partial(enable, running, names)))
    work.steps.append(
        Step("Check OpenNebula's view", partial(_hosts_in_error, running, names), read_only=True)
    )
    return work


def _move_back_or_note(move_step: Step, work: Work) -> None:
    """Move VMs back; report failures only as notes, because the host is enabled anyway."""
    lines = (f"it stays away: {line}" for line in move_step.do() or ())
    work.notes += [line for line in lines if line not in work.notes]


def is_drained(running: RunningSite, name: str) -> bool:
    """Whether a hypervisor is drained."""
    with running.oned() as oned:
        return any(host.drained for host in hosts_named(oned, [name]))
