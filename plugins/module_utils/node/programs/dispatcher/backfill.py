"""Backfill: opportunistic workers use free capacity, and are preempted for any other VM.

OpenNebula's scheduler places all VMs. This module only terminates workers, and decides how many may
be pending.
"""

from collections.abc import Iterator, Sequence
from xml.etree.ElementTree import Element

from ...capacity import HostCapacity, VmResources, add_measurements, resources_of
from ...pools import read_pool
from ...requirements import compile_requirement
from ...user_text import number_of, text_of
from ...vm_groups import Affinities
from ...vms import (
    ACTIVE,
    DRAINED,
    ENDING,
    FAILURES,
    PENDING,
    POWEROFF,
    RUNNING,
    UNKNOWN,
    Vm,
)
from .cloud import DispatcherClient

#: If a VM has had capacity on a host for ATTEMPT_TIMEOUT_S and still waits, another host is tried:
#: at most MAX_HOSTS hosts within ATTEMPT_WINDOW_S.
ATTEMPT_TIMEOUT_S = 300
MAX_HOSTS = 3
ATTEMPT_WINDOW_S = 3600
#: The scheduler places a VM within this many seconds once there is capacity for it.
PLACEMENT_DELAY_S = 60
#: ``STATE`` of the hosts that the scheduler uses.
_SCHEDULABLE_STATES = (1, 2)
_READY_SYSTEM_DATASTORE = "DATASTORE[TYPE='1'][STATE='0']"


class _PlacementAttempts:
    """The hosts that were tried for one waiting VM.

    Several may be needed: the scheduler can reject a host for reasons unknown here, such as NUMA.
    """

    def __init__(self) -> None:
        self._chosen_host: int | None = None  # novermin
        #: By host ID: since when the host has had capacity for the VM.
        self.fits_since: dict[int, float] = {}  # novermin
        #: By host ID: when workers were first preempted there for the VM.
        self.preempted_at: dict[int, float] = {}  # novermin

    def is_being_placed(self, now: float) -> bool:
        """Return whether the VM got capacity so recently that it is probably being placed.

        During that time, the scheduler may still choose another host for it.
        """
        return (
            self._chosen_host in self.fits_since
            and now - self.fits_since[self._chosen_host] < PLACEMENT_DELAY_S
        )

    def choose(self, costs: "dict[int, tuple[int, ...]]", now: float) -> "int | None":
        """Return the ID of the cheapest host to try for the VM, or None if no host is left.

        ``costs`` has a sort key for each host, starting with the number of active workers to
        preempt there. The previous choice is kept if it preempts no more of them.

        A host has failed if the VM still waits after having capacity there for
        ``ATTEMPT_TIMEOUT_S``. Within ``ATTEMPT_WINDOW_S``, at most ``MAX_HOSTS`` hosts may fail,
        and at most as many may lose workers.
        """
        self.fits_since = {
            host: since for host, since in self.fits_since.items() if now - since < ATTEMPT_WINDOW_S
        }
        failed = {
            host for host, since in self.fits_since.items() if now - since >= ATTEMPT_TIMEOUT_S
        }
        self.preempted_at = {
            host: since
            for host, since in self.preempted_at.items()
            if now - since < ATTEMPT_WINDOW_S
        }
        is_at_limit = len(self.preempted_at) >= MAX_HOSTS
        too_costly = {
            host for host in costs if is_at_limit and costs[host][0] and host != self._chosen_host
        }
        candidates = sorted(
            costs.keys() - failed - too_costly, key=lambda host: (costs[host], host)
        )
        cheapest = [host for host in candidates if costs[host][0] == costs[candidates[0]][0]]
        if len(failed) >= MAX_HOSTS:
            self._chosen_host = None
        elif self._chosen_host not in cheapest:
            self._chosen_host = next(iter(cheapest), None)
        return self._chosen_host


class Backfill:
    """Admits and preempts the workers of the opportunistic users."""

    def __init__(self, cloud: DispatcherClient, users: "list[str]") -> None:
        self._cloud = cloud
        self._users = users
        self._user_ids: dict[str, int] = {}  # novermin
        self._attempts: dict[int, _PlacementAttempts] = {}  # novermin
        #: By VM ID: when the worker was told to terminate.
        self._preempted_at: dict[int, float] = {}  # novermin

    def adjust(
        self, pending: "list[Vm]", queues: "dict[str, list[Vm]]", now: float
    ) -> "dict[str, list[Vm]]":
        """Preempt workers for waiting regular VMs; return the queued workers that now fit.

        Regular VMs are those of all users but the opportunistic ones. ``queues`` and the result
        have the workers by user. A unit is a set of VMs that must be placed on one host together.
        """
        if not self._users:
            return {}
        allowed: dict[str, list[Vm]] = {user: [] for user in self._users}  # novermin
        regular_vms = self._waiting_regular_vms(pending)
        self._attempts = {
            member.vm_id: self._attempts.get(member.vm_id, _PlacementAttempts())
            for member in regular_vms
        }
        if not regular_vms and not any(queues[user] for user in self._users):
            return allowed
        # Read the workers before the hosts, so that a worker that ends in between does not count as
        # using capacity.
        workers = self._preemptible_workers(now) if regular_vms else {}
        site = _SiteCapacity(self._cloud)
        is_preempting = is_placing = False
        planned_ids: set[int] = set()  # novermin
        for vm in regular_vms:
            if vm.vm_id in planned_ids:
                continue  # a unit is tracked under its first VM only
            unit = site.placement_unit(vm, regular_vms)
            planned_ids.update(member.vm_id for member in unit)
            # The scheduler may place an earlier VM elsewhere, which would leave capacity for this
            # VM.
            is_preempting |= self._free_capacity(site, unit, workers, now, is_placing)
            is_placing |= self._attempts[vm.vm_id].is_being_placed(now)
        if is_preempting or site.is_draining:
            return allowed  # new workers would take the capacity that is being freed
        # All workers of a user have the same template, so the first stands for all. Users take
        # turns.
        first_workers = self._cloud.with_details(
            vm for user in self._users for vm in queues[user][:1]
        )
        turns = [(vm.owner_name, site.reserve_slots(vm)) for vm in first_workers]
        while turns:
            user, slots = turns.pop(0)
            position = len(allowed.get(user, ()))
            if position < len(queues.get(user, ())) and next(slots, None):
                allowed[user].append(queues[user][position])
                turns.append((user, slots))
        return allowed

    def _waiting_regular_vms(self, pending: "list[Vm]") -> "list[Vm]":
        """Return the waiting VMs that may preempt workers: unlocked and not opportunistic.

        VMs that wait to be rescheduled away from a failed host come first, then the pending ones.
        """
        hosts = self._cloud.oned.info("one.hostpool.info")
        failed_hosts = [
            host for host in hosts if number_of(host, "STATE") not in _SCHEDULABLE_STATES
        ]
        active_vms = (
            self._cloud.list_vms(state=ACTIVE) if any(map(_vm_ids_on, failed_hosts)) else []
        )
        waiting = [
            *self._cloud.with_details(
                vm for vm in active_vms if text_of(vm.element, "RESCHED") == "1"
            )
        ]
        if any(vm.owner_name not in self._users for vm in pending):
            waiting += self._cloud.list_vms(state=PENDING, extended=True)
        return [vm for vm in waiting if vm.owner_name not in self._users and not vm.locked]

    def _preemptible_workers(self, now: float) -> "dict[int, Vm]":
        """Return the preemptible workers by ID: those already ending, then the youngest.

        Left out are workers that someone other than their owner has locked, and those that hang:
        they are neither running nor gone ``ATTEMPT_TIMEOUT_S`` after being told to terminate.
        """
        if self._user_ids.keys() != set(self._users):
            pool = read_pool(self._cloud.oned.info, "one.userpool.info", lambda *_: None)
            ids = {text_of(account, "NAME"): number_of(account, "ID") for account in pool}
            self._user_ids = {user: ids[user] for user in self._users if user in ids}
        workers = [
            vm
            for owner in self._user_ids.values()
            for vm in self._cloud.list_vms(owner=owner)
            if vm.state in (ACTIVE, POWEROFF) and vm.lcm != UNKNOWN
        ]
        worker_ids = {vm.vm_id for vm in workers}
        self._preempted_at = {
            vm_id: since for vm_id, since in self._preempted_at.items() if vm_id in worker_ids
        }
        # A lock by the workers' own user is no protection. A worker that hangs frees no capacity.
        locked = self._cloud.with_details(vm for vm in workers if vm.locked)
        self_locked_ids = {
            vm.vm_id for vm in locked if number_of(vm.element, "LOCK/OWNER") == vm.owner
        }
        workers = [
            vm
            for vm in workers
            if (vm.vm_id in self_locked_ids or not vm.locked)
            and (
                vm.lcm == RUNNING or now - self._preempted_at.get(vm.vm_id, now) < ATTEMPT_TIMEOUT_S
            )
        ]
        workers.sort(key=lambda vm: (_is_ending(vm), vm.vm_id), reverse=True)
        return {vm.vm_id: vm for vm in workers}

    def _free_capacity(
        self,
        site: "_SiteCapacity",
        unit: "Sequence[Vm]",
        workers: "dict[int, Vm]",
        now: float,
        defer: bool,
    ) -> bool:
        """Pick a host for a unit of VMs, and terminate the workers that are in its way.

        A unit is a set of VMs that must be placed on one host together. Return whether any workers
        must go. With ``defer``, none is terminated yet.
        """
        vm = unit[0]
        attempts = self._attempts[unit[0].vm_id]
        if vm.state == PENDING and any(
            vm.vm_id in candidate.vm_ids for candidate in site.capacities
        ):
            return False  # it was placed a moment ago
        try:
            placements = {
                capacity.host_id: (capacity, victims)
                for capacity, victims in site.placements(unit, workers)
            }
        except ValueError:
            self._cloud.warn(f"no worker gives way to {vm}: unreadable requirements")
            return False
        chosen_id = attempts.choose(
            {host_id: _preemption_cost(placements[host_id][1], workers) for host_id in placements},
            now,
        )
        if chosen_id is None:
            return False
        capacity, victims = placements[chosen_id]
        if not victims:
            attempts.fits_since.setdefault(chosen_id, now)
        elif defer:
            return True
        else:
            attempts.preempted_at.setdefault(chosen_id, now)
        capacity.reserve([*map(resources_of, unit)], victims, 0)
        for worker in (workers.pop(victim.number) for victim in victims):
            is_new = worker.vm_id not in self._preempted_at
            self._preempted_at.setdefault(worker.vm_id, now)
            # Terminate hard: after a guest shutdown, Slurm would count the jobs as failed. The
            # action is refused while the worker boots, and may fail; the next round tries again.
            if (is_new or worker.lcm not in ENDING) and self._cloud.act("terminate-hard", worker):
                self._preempted_at[worker.vm_id] = now
                print(f"{worker} gives way to {vm} on {text_of(capacity.element, 'NAME')}")
        return bool(victims)


class _SiteCapacity:
    """The capacity of the hosts that the scheduler uses."""

    def __init__(self, cloud: DispatcherClient) -> None:
        """Read the hosts, VM groups and system datastores from oned.

        ``is_draining`` is whether a host that is being drained still has VMs.
        """
        query_oned = cloud.oned.info
        hosts = list(query_oned("one.hostpool.info"))
        schedulable = [host for host in hosts if number_of(host, "STATE") in _SCHEDULABLE_STATES]
        add_measurements(schedulable, query_oned)
        self.capacities = [HostCapacity(host, _vm_ids_on(host)) for host in schedulable]
        self.is_draining = any(
            host not in schedulable and text_of(host, f"TEMPLATE/{DRAINED}") and _vm_ids_on(host)
            for host in hosts
        )
        groups = read_pool(
            query_oned, "one.vmgrouppool.info", lambda _, message: cloud.warn(message)
        )
        self._affinities = Affinities(groups)
        self._datastores = query_oned("one.datastorepool.info").findall(_READY_SYSTEM_DATASTORE)

    def _affine_vm_ids(self, vm: Vm) -> "frozenset[int]":
        """Return the IDs of the other VMs that must run on the same host as this VM."""
        return self._affinities.together.get(vm.vm_id, frozenset()) - {vm.vm_id}

    def placement_unit(self, vm: Vm, waiting: "Sequence[Vm]") -> "list[Vm]":
        """Return a VM and the waiting VMs of its VM group that must be placed with it.

        Affine VMs are placed together or not at all. But once one of them is on a host, each of the
        others is placed alone.
        """
        affine_ids = self._affine_vm_ids(vm)
        if not affine_ids or any(affine_ids & capacity.vm_ids for capacity in self.capacities):
            return [vm]
        return [vm, *(other for other in waiting if other.vm_id in affine_ids)]

    def placements(
        self, unit: "Sequence[Vm]", workers: "dict[int, Vm]"
    ) -> "Iterator[tuple[HostCapacity, list[VmResources]]]":
        """Yield each host that can take all VMs of ``unit``, with the workers to preempt there.

        If a host already has a VM to which they are affine, only such hosts are considered.

        :raises ValueError: the VM's scheduling requirements cannot be parsed.
        """
        vm = unit[0]
        needs = [*map(resources_of, unit)]
        datastores = self._datastores
        automatic = text_of(vm.element, "TEMPLATE/AUTOMATIC_DS_REQUIREMENTS")
        for expression in (automatic, vm.attribute("SCHED_DS_REQUIREMENTS")):
            datastores = [
                datastore
                for datastore in datastores
                if compile_requirement(expression)(datastore, ())
            ]
        affine_ids = self._affine_vm_ids(vm)
        for capacity in [
            candidate for candidate in self.capacities if affine_ids & candidate.vm_ids
        ] or self.capacities:
            local_workers = (
                resources_of(worker)
                for vm_id, worker in workers.items()
                if vm_id in capacity.vm_ids
            )
            victims = capacity.workers_to_preempt(needs, local_workers)
            if capacity.shortage(needs, victims) or any(
                any(capacity.rejections(need, self._affinities)) for need in needs
            ):
                continue
            # Preemption is not counted as freeing disk space: a worker's disk is sparse, and freed
            # space is measured minutes later.
            disk_mib = sum(need.disk for need in needs)
            if any(_free_disk(datastore, capacity, vm) >= disk_mib for datastore in datastores):
                yield capacity, victims

    def reserve_slots(self, worker: Vm) -> "Iterator[bool]":
        """Yield True for each further VM like ``worker`` that fits into the free capacity.

        Each iteration reserves that capacity.
        """
        try:
            capacities = [capacity for capacity, _ in self.placements([worker], {})]
        except ValueError:
            capacities = self.capacities  # the scheduler may be able to read their requirements
        unit = [resources_of(worker)]
        for capacity in capacities:
            while not capacity.shortage(unit):
                capacity.reserve(unit, [], 0)
                yield True


def _free_disk(datastore: Element, capacity: HostCapacity, vm: Vm) -> float:
    """Return the free MiB for a VM in a system datastore; -1 if it is in another cluster."""
    if text_of(capacity.element, "CLUSTER_ID") not in (
        cluster.text for cluster in datastore.findall("CLUSTERS/ID")
    ):
        return -1
    if text_of(datastore, "TEMPLATE/SHARED").upper() != "YES":
        return capacity.free_disk(number_of(datastore, "ID"))
    # A VM that has run before already has its disks in the shared datastore.
    return float("inf") if number_of(vm.last, "HID") >= 0 else number_of(datastore, "FREE_MB")


def _vm_ids_on(host: Element) -> "set[int]":
    return {number_of(id_element, ".") for id_element in host.findall("VMS/ID")}


def _is_ending(worker: Vm) -> bool:
    """Return whether a worker does no more work: it is terminating, failed or powered off."""
    return worker.lcm in ENDING | FAILURES or worker.state == POWEROFF


def _preemption_cost(victims: "list[VmResources]", workers: "dict[int, Vm]") -> "tuple[int, ...]":
    """Return a sort key that prefers preempting the fewest, then youngest, active workers.

    The key is (number of active victims, negated ID of the oldest of them, number of all victims).
    """
    working_ids = [victim.number for victim in victims if not _is_ending(workers[victim.number])]
    return len(working_ids), -min(working_ids, default=0), len(victims)
