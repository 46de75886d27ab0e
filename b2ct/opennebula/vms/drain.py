"""Drain hosts by migrating their VMs away, and return the hosts to service.

All state is kept in OpenNebula: a drained host has an attribute with its former status and its VM
IDs. So after an interruption, any admin can continue from any workstation.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from typing import Final

from b2ct.errors import B2ctError
from b2ct.opennebula.accounts import is_suspend_forbidden
from b2ct.opennebula.oned import Oned, RefusedError
from b2ct.opennebula.vms.guests import DuplicateVmCheck
from b2ct.opennebula.vms.placement import (
    Consents,
    Goal,
    MigrationPlan,
    Move,
    MoveKind,
    plan_migrations,
)
from b2ct.opennebula.vms.state import (
    DRAINED,
    CloudSnapshot,
    Host,
    PlacedVm,
    VmState,
    hosts_named,
    is_moving,
    read_cloud,
    read_hosts,
    read_vms,
)
from b2ct.text.console import human_time, say

PAUSE_S: float = 2.0
#: Arguments of one.host.status, one.*.update and one.vm.recover.
_STATUS_CODES: Final = {"enabled": 0, "disabled": 1, "offline": 2}
_MERGE: Final = 1
_RETRY: Final = 2
#: A VM stays on its host after this many failed moves, each to a different target.
_MAX_MOVE_ATTEMPTS: Final = 2


def evacuation_goal(names: Collection[str], cloud: CloudSnapshot) -> Goal:
    """Return the goal that empties the named hosts: the possible targets of each of their VMs.

    A powered-off VM leaves its host's VM list before its disks are copied. So the goal also
    includes the hosts' former VMs while they are moving, or if the move has failed.
    """
    source_hosts = [host for host in cloud.hosts.values() if host.name in names]
    target_ids = {host.number for host in cloud.hosts.values() if host.state == "on"}
    target_ids -= {host.number for host in source_hosts}
    current_vm_ids = {vm_id for host in source_hosts for vm_id in host.vm_ids}
    former_vm_ids = {vm_id for host in source_hosts if host.drained for vm_id in host.former_vm_ids}
    return {
        vm_id: target_ids
        for vm_id, vm in cloud.vms.items()
        if (vm_id in current_vm_ids and vm.state is not VmState.GONE)
        or (vm_id in former_vm_ids and vm.state in {VmState.BUSY, VmState.FAILED})
    }


def return_goal(names: Collection[str], cloud: CloudSnapshot) -> Goal:
    """Return the goal that moves the former VMs of the named drained hosts back to them."""
    goal = {}
    for host in cloud.hosts.values():
        if host.name not in names:
            continue
        for vm_id in host.former_vm_ids & cloud.vms.keys():
            vm = cloud.vms[vm_id]
            if vm.state is VmState.GONE:
                continue
            if vm.host != host.number or is_moving(vm, cloud.hosts.values()):
                goal[vm_id] = {host.number}
    return goal


def disable_hosts(oned: Oned, names: Collection[str]) -> None:
    """Disable the named hosts, so that the scheduler places no more VMs on them.

    A host's status and VMs are first saved in its drain record, to be restored later. A host that
    is already disabled or offline keeps that status.
    """
    for host in hosts_named(oned, names):
        if not host.drained:
            former_status = host.state if host.state in _STATUS_CODES else "enabled"
            _write_drain_record(oned, host, former_status, host.vm_ids)
        if host.state not in _STATUS_CODES:
            oned.call("one.host.status", host.number, _STATUS_CODES["disabled"])


def resume_monitoring(oned: Oned, names: Collection[str]) -> None:
    """Change drained hosts from offline to disabled, so that OpenNebula monitors them again.

    This applies only to hosts that were set offline during the drain, not to those that were
    offline before it.
    """
    for host in hosts_named(oned, names):
        if host.awaits_monitoring and host.state == "offline":
            oned.call("one.host.status", host.number, _STATUS_CODES["disabled"])


def restore_host_status(oned: Oned, names: Collection[str]) -> None:
    """Restore the former status of the named drained hosts, and clear their drain record."""
    for host in hosts_named(oned, names):
        if host.former_status:
            if host.drained and host.former_status == "enabled":
                oned.call("one.host.status", host.number, _STATUS_CODES["enabled"])
            _write_drain_record(oned, host, "", ())


def _write_drain_record(oned: Oned, host: Host, former_status: str, vm_ids: Iterable[int]) -> None:
    """Store a drained host's former status and VM IDs in its ``DRAINED`` attribute.

    A later run reads this record to return the host to service. Empty values clear it.
    """
    record = " ".join([former_status, *map(str, sorted(vm_ids))])
    oned.call("one.host.update", host.number, f'{DRAINED}="{record}"', _MERGE)


@dataclass
class VmMigrator:
    """Migrates VMs, ``jobs`` at a time. It replans each round, because users keep working.

    ``goal`` returns, for the current state of the cloud, the IDs of the hosts to which each VM may
    move. ``limit_s`` is how long to wait while no VM makes progress. A VM that cannot move is not
    reported if ``may_stay`` accepts it.
    """

    oned: Oned
    goal: Callable[[CloudSnapshot], Goal]
    consents: Consents
    jobs: int
    limit_s: float
    duplicate_check: DuplicateVmCheck
    may_stay: Callable[[PlacedVm], bool] = lambda _: False
    #: For each VM that may run where OpenNebula does not expect it: its state then, and the reason.
    _duplicate_risks: dict[int, tuple[VmState, str]] = field(default_factory=dict)
    _active_moves: dict[int, Move] = field(default_factory=dict)
    #: The reason for each failed move, by VM ID and target host ID.
    _failures: dict[int, dict[int, str]] = field(default_factory=lambda: defaultdict(dict))
    _retried_ids: set[int] = field(default_factory=set)

    def run(self) -> list[str]:
        """Migrate every VM that can move, and return a message for each VM that stays.

        At the start, and again before each cold migration, the hypervisors are asked whether a move
        could make a VM run twice. If so, that VM stays and the moves are replanned.

        :raises B2ctError: the timeout expires, oned does not answer, or a VM runs on a host where
        it should not.
        """
        was_idle = False
        cloud = read_cloud(self.oned)
        self._check_duplicate_risk(cloud, self.goal(cloud))
        while True:
            cloud = read_cloud(self.oned)
            self._handle_ended_moves(cloud)
            current_plan = plan_migrations(cloud, self._remaining_goal(cloud), self.consents)
            next_moves = current_plan.moves[: self.jobs - len(self._active_moves)]
            cold_ids = [
                move.machine.number for move in next_moves if move.kind is not MoveKind.LIVE
            ]
            if self._check_duplicate_risk(cloud, cold_ids):
                continue
            for move in next_moves:
                self._start_move(move)
            if awaited_ids := {*self._active_moves, *(vm.number for vm in current_plan.busy)}:
                self._wait_for_any(awaited_ids, is_moving)
            elif not current_plan.moves:
                # Hosts and VMs are not read atomically, so confirm with a second idle round.
                if was_idle:
                    return self._report_stuck(cloud, current_plan)
                time.sleep(PAUSE_S)
            was_idle = not (awaited_ids or current_plan.moves)

    def _remaining_goal(self, cloud: CloudSnapshot) -> Goal:
        """Return the VMs that still have to move, each with the hosts that are left to try.

        VMs that are already moving, or that could end up running twice, are left out. A VM whose
        moves have failed too often gets no hosts.
        """
        remaining: dict[int, Collection[int]] = {}
        for vm_id, target_ids in self.goal(cloud).items():
            if vm_id in self._active_moves or self._duplicate_risk(cloud.vms[vm_id]):
                continue
            failed_targets = self._failures[vm_id].keys()
            if len(failed_targets) < _MAX_MOVE_ATTEMPTS:
                remaining[vm_id] = set(target_ids) - failed_targets
            else:
                remaining[vm_id] = ()
        return remaining

    def _check_duplicate_risk(self, cloud: CloudSnapshot, vm_ids: Collection[int]) -> bool:
        """Return whether moving any of these VMs could make it run twice.

        The hypervisors are asked which guests they really run. Each risk found is recorded, which
        keeps that VM out of later plans.
        """
        failed_ids = [vm_id for vm_id in vm_ids if self._failures[vm_id]]
        risks = self.duplicate_check.duplicate_risks(cloud, vm_ids, failed_ids)
        self._duplicate_risks |= {
            vm_id: (cloud.vms[vm_id].state, reason) for vm_id, reason in risks.items()
        }
        return bool(risks)

    def _duplicate_risk(self, vm: PlacedVm) -> str:
        """Return the recorded reason why moving a VM could duplicate it; empty if there is none."""
        # The owner may have started the VM while the hypervisors were being queried.
        state, reason = self._duplicate_risks.get(vm.number, (VmState.GONE, ""))
        has_started_since = state is not VmState.RUNNING and vm.state is VmState.RUNNING
        return "" if has_started_since else reason

    def _report_stuck(self, cloud: CloudSnapshot, current_plan: MigrationPlan) -> list[str]:
        """Return a message for each VM that could not be moved, unless ``may_stay`` accepts it.

        :raises B2ctError: one of the VMs runs on a host where OpenNebula does not expect it.
        """
        risks = {
            vm_id: reason
            for vm_id in self.goal(cloud)
            if (reason := self._duplicate_risk(cloud.vms[vm_id]))
        }
        stuck = {
            vm_id: "; ".join(self._failures[vm_id].values()) or reason
            for vm_id, reason in current_plan.stuck.items()
        }
        lines = [
            f"{cloud.vms[vm_id]}: {reason}"
            for vm_id, reason in (risks | stuck).items()
            if vm_id in self.duplicate_check.misplaced_ids or not self.may_stay(cloud.vms[vm_id])
        ]
        if self.duplicate_check.misplaced_ids & risks.keys():
            raise B2ctError("; ".join(lines))
        return lines

    def _start_move(self, move: Move) -> None:
        """Start a planned move: terminate the worker VMs that it displaces, then migrate the VM.

        A move without a target only terminates its VM, a worker that fits nowhere. If the source
        host is drained, the VM is added to its drain record, so that it can return later. A refused
        migration is recorded as a failure, not raised.
        """
        vm_id = move.machine.number
        source = read_hosts(self.oned)[move.source.number]
        # The scheduler may have placed the VM just before the host was disabled.
        if source.drained and vm_id not in source.former_vm_ids:
            _write_drain_record(
                self.oned, source, source.former_status, {vm_id, *source.former_vm_ids}
            )
        say(f"  {move}")
        if move.target is None:
            self._terminate_workers([move.machine])
            return
        self._terminate_workers(move.displaces)
        live = move.kind is MoveKind.LIVE
        needs_poweroff = move.machine.devices or move.machine.has_folders
        migration_type = 1 if needs_poweroff else 0  # 1 powers the VM off, 0 saves its memory
        if move.kind is MoveKind.PAUSED and is_suspend_forbidden(self.oned, move.machine.owner):
            self._record_failure(
                move,
                "it may have secrets in its memory, which would be written to a disk;"
                " let its owner switch it off",
            )
            return
        try:
            self.oned.call(
                "one.vm.migrate", vm_id, move.target.number, live, True, -1, migration_type
            )
        except RefusedError as error:
            self._record_failure(move, error.message)
        else:
            self._active_moves[vm_id] = move

    def _terminate_workers(self, workers: Collection[PlacedVm]) -> None:
        """Hard-terminate the worker VMs, and wait until each is gone or has failed."""
        for worker in workers:
            self._wait_for_any([worker.number], is_moving)
            # Read the VM again: it may have been terminated meanwhile.
            for current in read_vms(self.oned, [worker.number]):
                self.oned.call("one.vm.action", "terminate-hard", current.number)
        for worker in workers:
            self._wait_for_any([worker.number], lambda vm, _: vm.state is not VmState.FAILED)

    def _record_failure(self, move: Move, reason: str) -> None:
        """Print why a move failed, and remember not to try that target again for the VM."""
        assert move.target is not None
        reason = f"its move to {move.target.name} has failed: {reason}"
        self._failures[move.machine.number][move.target.number] = reason
        say(f"  {move.machine}: {reason}")

    def _handle_ended_moves(self, cloud: CloudSnapshot) -> None:
        """Process the moves that have ended: retry a failed VM once, and record failures.

        After a failed live migration, oned lists the VM on its former host. But the driver can also
        fail after the guest has arrived on the target (vmm_mad/remotes/kvm/migrate), so the
        hypervisors are asked where it runs.
        """
        for vm_id, move in list(self._active_moves.items()):
            vm = cloud.vms.get(vm_id)
            if vm and is_moving(vm, cloud.hosts.values()):
                continue
            should_retry = vm and vm.state is VmState.FAILED and vm_id not in self._retried_ids
            if vm and should_retry and not self._check_duplicate_risk(cloud, [vm_id]):
                self._retried_ids.add(vm_id)
                say(f"  {vm} has failed ({vm.error}); it is tried again")
                self.oned.call("one.vm.recover", vm_id, _RETRY)
                continue
            del self._active_moves[vm_id]
            if vm and vm.live_risk and move.kind is MoveKind.LIVE:
                continue  # refused by the storage guard; the next plan migrates it cold
            if vm and vm.state is not VmState.GONE and vm.host == move.source.number:
                new_error = vm.error if vm.error != move.machine.error else ""
                self._record_failure(
                    move, new_error or f"see /var/log/one/{vm_id}.log on the front-end"
                )
                self._check_duplicate_risk(cloud, [vm_id])

    def _wait_for_any(
        self, vm_ids: Collection[int], is_busy: Callable[[PlacedVm, Iterable[Host]], bool]
    ) -> None:
        """Wait until at least one of these VMs is terminated or no longer busy."""
        deadline = time.monotonic() + self.limit_s
        while True:
            hosts = read_hosts(self.oned).values()
            vms = (vm for vm_id in vm_ids for vm in read_vms(self.oned, [vm_id]))
            busy_vms = [vm for vm in vms if is_busy(vm, hosts)]
            if len(busy_vms) < len(vm_ids):
                return
            if time.monotonic() > deadline:
                raise B2ctError(
                    f"{busy_vms[0]} is still busy after {human_time(self.limit_s)}",
                    f"look at: onevm show {busy_vms[0].number}",
                )
            time.sleep(PAUSE_S)
