"""Plan the target hosts of VM migrations. This module changes nothing.

OpenNebula's migration checks a host's capacity, but not the VM's requirements, its VM groups, or
whether the host is disabled. The scheduler checks those, but does not migrate VMs live.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from b2ct.check.report import short_list
from b2ct.opennebula.vms.state import AT_REST, CloudSnapshot, Host, PlacedVm, VmState, is_moving
from b2ct.shared.node.capacity import HostCapacity
from b2ct.shared.node.requirements import compile_requirement
from b2ct.shared.node.user_text import printable
from b2ct.shared.node.vm_groups import Affinities

#: For each VM ID, the IDs of the hosts to which the VM may move.
Goal = Mapping[int, Collection[int]]
DEAD_HOST_HELP = "see docs/guides/replace-and-remove-nodes.md, Recover the VMs of a dead host"


class MoveKind(StrEnum):
    """How a move affects the VM."""

    LIVE = "live"
    OFF = "off"
    PAUSED = "paused"
    RESTARTED = "restarted"
    REMOVED = "removed"


@dataclass(frozen=True)
class Consents:
    """The disruptions that the admin has allowed for moving VMs.

    ``interrupt`` allows pausing or restarting a VM, and ``remove_workers`` terminating worker VMs.
    Once a plan has been shown, only the workers whose IDs are in ``named`` may be removed.
    ``fenced`` has the IDs of hosts known to be off. Workers of the ``opportunistic`` users need no
    consent, because their dispatcher backfills free capacity at any time.
    """

    interrupt: bool = False
    remove_workers: bool = False
    fenced: Collection[int] = ()
    named: Collection[int] | None = None
    opportunistic: Collection[str] = ()

    def may_preempt(self, vm: PlacedVm) -> bool:
        """Return whether a VM is an opportunistic worker, which needs no consent to be removed."""
        return vm.is_worker and vm.owner in self.opportunistic

    def may_remove(self, vm: PlacedVm) -> bool:
        """Return whether a VM is a worker that may be terminated."""
        is_named = self.named is None or vm.number in self.named
        return self.may_preempt(vm) or (self.remove_workers and vm.is_worker and is_named)


@dataclass(frozen=True)
class Move:
    """A VM's planned move from one host to another. A worker that is removed has no target."""

    machine: PlacedVm
    source: Host
    target: Host | None
    kind: MoveKind
    #: Workers on the target host that are terminated first.
    displaces: tuple[PlacedVm, ...] = ()

    @property
    def removed(self) -> tuple[PlacedVm, ...]:
        """The workers that this move terminates."""
        return self.displaces if self.target else (self.machine,)

    def __str__(self) -> str:
        if self.target is None:
            return f"{self.machine}: a worker that fits nowhere is removed from {self.source.name}"
        kind_text = "while it does not run" if self.kind is MoveKind.OFF else self.kind.value
        worker_ids = ", ".join(str(worker.number) for worker in self.displaces)
        removal_note = f"; these workers are removed there: {worker_ids}" if worker_ids else ""
        return (
            f"{self.machine}: {self.source.name} -> {self.target.name}, {kind_text}{removal_note}"
        )

    def as_json(self) -> dict[str, object]:
        """Return the move for ``--json``."""
        return {
            "machine": self.machine.number,
            "name": self.machine.name,
            "from": self.source.name,
            "to": self.target and self.target.name,
            "how": self.kind.value,
            "removes": [worker.number for worker in self.displaces],
        }


@dataclass
class MigrationPlan:
    """The moves in order, the reason why each stuck VM stays, and the busy VMs to wait for."""

    moves: list[Move] = field(default_factory=list)
    stuck: dict[int, str] = field(default_factory=dict)
    busy: list[PlacedVm] = field(default_factory=list)


def plan_migrations(cloud: CloudSnapshot, goal: Goal, consents: Consents) -> MigrationPlan:
    """Plan the moves that reach a goal, spreading the VMs over the hosts.

    If that leaves VMs stuck or removes workers, also try packing the hosts one by one, and return
    the better plan.
    """
    spread_plan = _Planner(cloud, goal, consents, pack=False).plan()
    if not _count_losses(spread_plan):
        return spread_plan
    packed_plan = _Planner(cloud, goal, consents, pack=True).plan()
    return min(
        spread_plan,
        packed_plan,
        key=lambda candidate: (len(candidate.stuck), _count_losses(candidate)),
    )


def _count_losses(candidate: MigrationPlan) -> int:
    """Return how many VMs a plan leaves stuck or terminates."""
    return len(candidate.stuck) + sum(len(move.removed) for move in candidate.moves)


class _TargetCapacity(HostCapacity):
    """The free capacity of a host, and its removable workers in order of removal."""

    def __init__(self, host: Host, vms: Collection[PlacedVm]) -> None:
        super().__init__(host.element, (vm.number for vm in vms))
        self.host = host
        healthy_vms = (vm for vm in vms if vm.state not in {VmState.FAILED, VmState.UNKNOWN})
        workers = (vm for vm in healthy_vms if vm.is_worker and not vm.locked)
        # First the workers that may be ending anyway, then the youngest, which lose the least work.
        self.workers = sorted(workers, key=lambda vm: (vm.state is VmState.RUNNING, -vm.number))


class _Planner:
    """Builds one plan. With ``pack`` it prefers the fullest host, otherwise the emptiest."""

    def __init__(self, cloud: CloudSnapshot, goal: Goal, consents: Consents, *, pack: bool) -> None:
        self.cloud = cloud
        self.goal = goal
        self.consents = consents
        self.pack = pack
        self.affinities = Affinities(cloud.groups)
        self.result = MigrationPlan()
        vms_by_host = defaultdict(list)
        for vm in cloud.vms.values():
            if vm.state is not VmState.GONE:
                vms_by_host[vm.host].append(vm)
        self.capacities = {
            host_id: _TargetCapacity(host, vms_by_host[host_id])
            for host_id, host in cloud.hosts.items()
        }

    def plan(self) -> MigrationPlan:
        """Sort the goal's VMs into busy, stuck and movable ones, and place the movable ones."""
        vm_sets = defaultdict(list)
        for vm in (self.cloud.vms[vm_id] for vm_id in sorted(self.goal)):
            if vm.too_large:
                self.result.stuck[vm.number] = "its description is too large; see onevm migrate"
            elif is_moving(vm, self.cloud.hosts.values()):
                self.result.busy.append(vm)
            elif vm.datastore not in self.cloud.datastores:
                self.result.stuck[vm.number] = f"its datastore {vm.datastore} does not exist"
            elif reason := self._why_immovable(vm):
                self._remove_or_mark_stuck([vm], reason)
            else:
                # The VMs that an affinity rule keeps together are placed as one set.
                set_ids = self.affinities.together.get(vm.number) or frozenset({vm.number})
                vm_sets[set_ids].append(vm)
        for vms in sorted(vm_sets.values(), key=self._placement_order):
            self._place(vms)
        return self.result

    def _placement_order(self, vms: Sequence[PlacedVm]) -> tuple[float, ...]:
        """Return the sort key that decides which set of VMs is placed first.

        Sets with only worker VMs come last. Otherwise the order is highest priority, then fewest
        possible hosts, then most memory.
        """
        possible_hosts = [
            capacity
            for capacity in self._allowed_targets(vms)
            if not self._rejection(vms, capacity)
        ]
        priority = max(vm.priority for vm in vms)
        memory = sum(vm.memory for vm in vms)
        only_workers = all(vm.is_worker for vm in vms)
        return only_workers, -priority, len(possible_hosts), -memory

    def _allowed_targets(self, vms: Sequence[PlacedVm]) -> list[_TargetCapacity]:
        """Return the capacity of each host that the goal allows for all of these VMs."""
        allowed_ids = set.intersection(*(set(self.goal[vm.number]) for vm in vms))
        return [self.capacities[host_id] for host_id in sorted(allowed_ids)]

    def _remove_or_mark_stuck(self, vms: Sequence[PlacedVm], reason: str) -> None:
        """Handle VMs that cannot move: remove workers where allowed, and mark the rest stuck."""
        for vm in vms:
            is_protected = self._why_untouchable(vm) or vm.host in self.consents.fenced
            if self.consents.may_remove(vm) and not is_protected:
                self.result.moves.append(
                    Move(vm, self.cloud.hosts[vm.host], None, MoveKind.REMOVED)
                )
            else:
                self.result.stuck[vm.number] = reason

    def _why_untouchable(self, vm: PlacedVm) -> str:
        """Return why a VM may be neither moved nor removed; empty if it may."""
        if vm.locked:
            return f"it is locked; unlock it with: onevm unlock {vm.number}"
        if vm.state is VmState.FAILED:
            return (
                f"it has failed ({vm.error or 'no reason is given'}); fix the cause, and run:"
                f" onevm recover --retry {vm.number}"
                " (terminate, recover --recreate and recover --delete erase its disks)"
            )
        if vm.state is VmState.UNKNOWN and vm.host not in self.consents.fenced:
            return "OpenNebula does not know whether it runs, and a move could start it twice"
        return ""

    def _why_immovable(self, vm: PlacedVm) -> str:
        """Return why a VM cannot move, whatever capacity is free; empty if it can."""
        if reason := self._why_untouchable(vm):
            return reason
        if vm.host in self.consents.fenced:
            if reason := self._why_needs_dead_host(vm):
                return reason
        elif (
            _move_kind(vm) in {MoveKind.PAUSED, MoveKind.RESTARTED} and not self.consents.interrupt
        ):
            cause = "a PCI device" if vm.devices else vm.live_risk
            cause = cause or "pinned processors or a shared folder"
            return f"it has {cause}, and would be {_move_kind(vm)}; allow that with --interrupt"
        try:
            for expression in vm.requirements:
                compile_requirement(expression)
        except ValueError:
            printable_expression = printable(expression, 200)
            return (
                f"b2ct cannot read its requirements: {printable_expression!r}; move it with"
                " onevm migrate"
            )
        return ""

    def _why_needs_dead_host(self, vm: PlacedVm) -> str:
        """Return why a VM cannot leave its powered-off host; empty if it can.

        All its disks must be on shared storage. It must also be in the state UNKNOWN, or be powered
        off or suspended with drivers that can move it without the host.
        """
        if not self.cloud.is_shared(vm):
            return f"its disks are on its host, which is off; {DEAD_HOST_HELP}"
        if vm.local_disks:
            return f"its disk {vm.local_disks[0]} is on its host, which is off; {DEAD_HOST_HELP}"
        if vm.state is VmState.UNKNOWN or (vm.state in AT_REST and vm.moves_without_host):
            return ""
        return (
            f"OpenNebula takes it for {vm.state}, and its host is off; its disks are intact, so do"
            f" not delete it; {DEAD_HOST_HELP}"
        )

    def _vm_rejections(self, vm: PlacedVm, capacity: _TargetCapacity) -> Iterator[str]:
        """Yield the reasons why a host cannot take a VM. The caller appends the host's name."""
        host = capacity.host
        datastore = self.cloud.datastores[vm.datastore]
        source = self.cloud.hosts[vm.host]
        if host.element.findtext("VM_MAD") != source.element.findtext("VM_MAD"):
            yield "another kind of hypervisor on"
        if str(host.cluster) not in (cluster.text for cluster in datastore.findall("CLUSTERS/ID")):
            yield "its system datastore is not in the cluster of"
        yield from capacity.rejections(vm, self.affinities)

    def _rejection(self, vms: Sequence[PlacedVm], capacity: _TargetCapacity) -> str:
        """Return why a host cannot take these VMs, whatever its free CPU and memory; else "".

        Such a host is ruled out even if its worker VMs may be terminated. The caller appends the
        host's name to the text.
        """
        partner_ids = self.affinities.together.get(vms[0].number, frozenset())
        partner_ids -= {vm.number for vm in vms}
        partners = (self.cloud.vms[vm_id] for vm_id in partner_ids & self.cloud.vms.keys())
        partner_host_ids = {
            vm.host for vm in partners if vm.state in {VmState.RUNNING, VmState.BUSY}
        }
        if partner_host_ids and capacity.host.number not in partner_host_ids:
            return "its VM group excludes"
        for vm in vms:
            if first_reason := next(self._vm_rejections(vm, capacity), ""):
                return first_reason
        if capacity.devices_after(vms) is None:
            return "no free PCI device of its kind on"
        if self._local_disk_size(vms) > capacity.free_disk(vms[0].datastore):
            return "too little disk on"
        return ""

    def _local_disk_size(self, vms: Sequence[PlacedVm]) -> int:
        """Return the disk space that these VMs need in an unshared system datastore."""
        return sum(vm.disk for vm in vms if not self.cloud.is_shared(vm))

    def _workers_to_displace(
        self, vms: Sequence[PlacedVm], capacity: _TargetCapacity
    ) -> list[PlacedVm]:
        """Return the worker VMs to terminate on a host so that ``vms`` fit there.

        Workers that need no consent go first. If ``vms`` cannot fit at all, all removable workers
        are returned. Workers never displace other workers.
        """
        if all(vm.is_worker for vm in vms):
            return []
        workers = filter(self.consents.may_remove, capacity.workers)
        return capacity.workers_to_preempt(
            vms, sorted(workers, key=lambda vm: not self.consents.may_preempt(vm))
        )

    def _place(self, vms: Sequence[PlacedVm]) -> None:
        """Plan the move of a set of VMs to the best host, or record why no host fits.

        The best host is the one on which the fewest workers must be terminated, counting first
        those that need the admin's consent. Ties go to a host in the same cluster, then to the
        emptiest host, or with ``pack`` the fullest.
        """
        candidates = []
        hosts_by_reason = defaultdict(list)
        for capacity in self._allowed_targets(vms):
            displaced = self._workers_to_displace(vms, capacity)
            if reason := self._rejection(vms, capacity) or capacity.shortage(vms, displaced):
                hosts_by_reason[reason].append(capacity.host.name)
            else:
                is_other_cluster = capacity.host.cluster != self.cloud.hosts[vms[0].host].cluster
                memory_rank = capacity.memory if self.pack else -capacity.memory
                regular_workers = [
                    worker for worker in displaced if not self.consents.may_preempt(worker)
                ]
                cost = (len(regular_workers), len(displaced), is_other_cluster, memory_rank)
                candidates.append((cost, capacity, displaced))
        if not candidates:
            reason = "; ".join(
                f"{reason} {short_list(names)}" for reason, names in hosts_by_reason.items()
            )
            group_note = f"its VM group keeps {len(vms)} VMs together: " if len(vms) > 1 else ""
            self._remove_or_mark_stuck(
                vms, group_note + (reason or "no other host is enabled and monitored")
            )
            return
        # The first item of a candidate is its cost.
        _, capacity, displaced = min(candidates, key=lambda candidate: candidate[0])
        capacity.reserve(vms, displaced, self._local_disk_size(vms))
        capacity.workers = [worker for worker in capacity.workers if worker not in displaced]
        for vm in vms:
            source = self.cloud.hosts[vm.host]
            displaces = tuple(displaced) if vm is vms[0] else ()
            self.result.moves.append(Move(vm, source, capacity.host, _move_kind(vm), displaces))


def _move_kind(vm: PlacedVm) -> MoveKind:
    """Return how a VM has to be migrated, given its state and its devices.

    PCI devices, shared folders or an unknown state force a restart. Pinned CPUs, or disks that a
    live migration would damage, force a pause.
    """
    if vm.state in AT_REST:
        return MoveKind.OFF
    if vm.devices or vm.has_folders or vm.state is VmState.UNKNOWN:
        return MoveKind.RESTARTED
    return MoveKind.PAUSED if vm.pinned or vm.live_risk else MoveKind.LIVE
