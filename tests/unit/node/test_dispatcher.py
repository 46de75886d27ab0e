"""The dispatcher's rounds against the oned mock, whose hosts have 8 CPUs and 16 GiB."""

from __future__ import annotations

import pytest

from b2ct.shared.node import client
from b2ct.shared.node.capacity import resources_of
from b2ct.shared.node.programs import dispatcher
from b2ct.shared.node.programs.dispatcher import backfill
from b2ct.shared.node.programs.dispatcher.backfill import ATTEMPT_TIMEOUT_S, MAX_HOSTS, Backfill
from b2ct.shared.node.programs.dispatcher.cloud import DispatcherClient
from b2ct.shared.node.user_text import read_xml
from b2ct.shared.node.vms import ACTIVE, DONE, FAILURES, HOLD, MAX_PENDING, PENDING, Vm
from tests.support.doubles.oned import VmBehaviour
from tests.support.opennebula.client import LOGIN, Client
from tests.support.opennebula.fixtures import make_oned
from tests.support.waiting import until

__all__ = ["make_oned"]  # for pytest

pytestmark = pytest.mark.integration

PASSWORD = "a-long-password"


class DispatcherSite(Client):
    """A cloud with the worker users ``fill`` and ``belle``, and the ordinary user ``ada``.

    Only the workers of ``fill`` are opportunistic: they fill free capacity, and may be preempted.
    ``now`` is the clock that the backfill logic sees.
    """

    def __init__(self, oned, monkeypatch) -> None:
        super().__init__(oned)
        names = ("fill", "belle", "ada")
        self.users = {
            name: self("one.user.allocate", name, PASSWORD, "core", [1]) for name in names
        }
        self.cloud = DispatcherClient()
        self.now = 0.0
        self.cloud.oned = client.Client(oned.endpoint, login=LOGIN)
        self.backfill = Backfill(self.cloud, ["fill"])
        adjust = self.backfill.adjust
        monkeypatch.setattr(self.backfill, "adjust", lambda *args: adjust(*args[:2], self.now))

    def add_hosts(self, count: int) -> None:
        for index in range(count):
            self("one.host.allocate", f"node{index}", "kvm", "kvm", -1)

    def start(
        self, user: str, cpu: int = 2, extra_template: str = "", *, hold: bool = False
    ) -> int:
        """Create a VM as the given user and return its ID."""
        user_client = Client(self.oned, f"{user}:{PASSWORD}")
        return user_client("one.vm.allocate", f"CPU={cpu}\nMEMORY=512\n{extra_template}", hold)

    def start_running(self, user: str, *cpu_counts: int) -> list[int]:
        """Start a VM per CPU count, each on the first host with capacity, and return the IDs."""
        vm_ids = []
        for cpu in cpu_counts:
            vm_ids.append(self.start(user, cpu))
            self.wait_for_state(vm_ids[-1], ACTIVE, 3)
        return vm_ids

    def stop_scheduler(self) -> None:
        """Make the mock leave new VMs pending."""
        self.oned.fate = lambda _: VmBehaviour(placed=None)

    def dispatch_once(self) -> None:
        dispatcher.dispatch(self.cloud, ["fill", "belle"], self.backfill)

    def vms_in_state(self, state: int) -> list[int]:
        return [vm["id"] for vm in self.oned.world.pool("vm").values() if vm["state"] == state]

    @property
    def removed(self) -> list[int]:
        """The IDs of the VMs that are DONE, or in EPILOG (11) or SHUTDOWN (12) on the way."""
        vms = self.oned.world.pool("vm").values()
        return [vm["id"] for vm in vms if vm["state"] == DONE or vm["lcm"] in (11, 12)]


@pytest.fixture
def site(make_oned, monkeypatch):
    with make_oned() as oned:
        yield DispatcherSite(oned, monkeypatch)


def test_only_unlocked_opportunistic_workers_are_preempted(site) -> None:
    """The 8-CPU host is full, and ada's second VM waits, but no VM may be preempted.

    Only the user ``fill`` has opportunistic workers, and the admin has locked its only one.
    """
    site.add_hosts(1)
    (locked,) = site.start_running("fill", 2)
    _ = site.start_running("belle", 2)
    # Neither its name nor an attribute makes a VM an opportunistic worker.
    lookalike = site.start("ada", 4, 'NAME="fill"\nB2CT_EPHEMERAL="YES"')
    site.wait_for_state(lookalike, ACTIVE, 3)
    site("one.vm.lock", locked, 3, False)
    site.start("ada", 2)
    site.dispatch_once()
    assert site.removed == []


@pytest.mark.parametrize(
    ("cpu", "extra_template"),
    [
        (9, ""),
        (2, 'SCHED_REQUIREMENTS="NAME = elsewhere"'),
        (2, 'SCHED_REQUIREMENTS="((("'),
        (2, 'PCI=[VENDOR="10de"]'),
        (2, 'SCHED_DS_REQUIREMENTS="ID = 77"'),
        (2, 'SCHED_REQUIREMENTS="NAME = \\"node[9-1]\\""'),
    ],
)
def test_unschedulable_vm_neither_preempts_nor_blocks_workers(site, cpu, extra_template):
    """Preemptible workers of ``fill`` use 6 of the host's 8 CPUs.

    ada's VM needs more than the free 2, but could not run on the empty host either. So the held
    worker is released.
    """
    site.add_hosts(1)
    site.start_running("fill", 2, 2, 2)
    site.stop_scheduler()
    site.start("ada", cpu + 2, extra_template)
    held_worker = site.start("fill", hold=True)
    site.dispatch_once()
    assert site.removed == []
    assert held_worker in site.vms_in_state(PENDING)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("worker_cpus", "needed_cpus", "expected_removed"),
    [
        ((2, 2, 2, 2, 2, 2, 2, 2), 3, [6, 7]),
        ((4, 4, 2, 2, 2, 2), 4, [1]),  # one old worker, rather than two young ones
        ((2, 1, 4, 1, 8), 4, [4]),
        ((2, 1, 4, 1), 4, [2]),  # the youngest frees too little alone, and need not be preempted
    ],
)
def test_fewest_possible_workers_are_preempted_youngest_first(
    site, worker_cpus, needed_cpus, expected_removed
) -> None:
    """Preemptible workers of ``worker_cpus`` fill hosts of 8 CPUs, in the order of their IDs.

    ``expected_removed`` has the IDs of those that make way for ada's VM.
    """
    site.add_hosts(sum(worker_cpus) // 8)
    site.start_running("fill", *worker_cpus)
    vm_id = site.start("ada", needed_cpus)
    site.dispatch_once()
    site.wait_for_state(vm_id, ACTIVE, 3)
    site.dispatch_once()
    assert site.removed == expected_removed


@pytest.mark.parametrize("step", ["copy", "boot"])
def test_failed_worker_is_preempted_first(site, step) -> None:
    """Two 4-CPU workers fill the host. The older has failed, and goes before the younger."""
    site.add_hosts(1)
    site.oned.fate = lambda _: VmBehaviour(fails=step)
    failed = site.start("fill", 4)
    until("it has failed", lambda: {vm.lcm for vm in site.cloud.list_vms()} & FAILURES)
    site.oned.fate = lambda _: VmBehaviour()
    site.start_running("fill", 4)
    vm_id = site.start("ada", 4)
    site.dispatch_once()
    site.wait_for_state(vm_id, ACTIVE, 3)
    assert site.removed == [failed]


def test_termination_is_retried_if_a_preempted_worker_fails_to_boot(site) -> None:
    """The younger worker is preempted while in BOOT (2), and its boot then fails."""
    site.add_hosts(1)
    site.start_running("fill", 4)
    site.oned.fate = lambda _: VmBehaviour(booted=None, fails="boot")
    young = site.start("fill", 4)
    site.wait_for_state(young, ACTIVE, 2)
    site.stop_scheduler()
    site.start("ada", 4)
    site.dispatch_once()
    site.oned.world.get("vm", young)["due"] = 0.0
    until("it has failed", lambda: {vm.lcm for vm in site.cloud.list_vms()} & FAILURES)
    site.dispatch_once()
    site.wait_for_state(young, DONE, 0)
    assert site.removed == [young]


@pytest.mark.slow
def test_no_worker_is_preempted_or_started_while_others_shut_down(site) -> None:
    """Seven 2-CPU workers run on two 8-CPU hosts, and ada's VM needs 6 CPUs.

    Workers 5 and 6 are preempted for it, but their shutdown hangs.
    """
    site.add_hosts(2)
    site.oned.fate = lambda _: VmBehaviour(shutdown=None)
    site.start_running("fill", *[2] * 7)
    site.stop_scheduler()
    waiting_workers = [site.start("fill"), site.start("fill", hold=True)]
    site.start("ada", 6)
    real_act = site.cloud.act
    site.cloud.act = lambda action, vm: real_act(action.removesuffix("-hard"), vm)  # slow shutdown
    for _ in range(3):
        site.dispatch_once()
        site.now += ATTEMPT_TIMEOUT_S / 3
    assert (site.removed, site.vms_in_state(HOLD)) == ([5, 6], waiting_workers)
    # The shutdowns have timed out, so the dispatcher preempts workers on another host.
    site.dispatch_once()
    assert site.removed == [1, 2, 3, 5, 6]


def test_no_preemption_if_planned_host_fills_but_another_has_capacity(site) -> None:
    """Each host has 2 CPUs free, and ada's first VM is pending for one of them.

    Her second VM takes that place, but the first still fits on the other host.
    """
    site.add_hosts(2)
    site.start_running("fill", 6, 6)
    site.stop_scheduler()
    site.start("ada", 2)
    site.dispatch_once()
    site.oned.fate = lambda _: VmBehaviour()
    site.start_running("ada", 2)
    site.dispatch_once()
    assert site.removed == []


def test_lock_by_the_workers_own_user_does_not_prevent_preemption(site) -> None:
    site.add_hosts(1)
    (worker,) = site.start_running("fill", 8)
    Client(site.oned, f"fill:{PASSWORD}")("one.vm.lock", worker, 1, False)
    site.start("ada")
    site.dispatch_once()
    assert site.removed == [worker]


def test_worker_users_share_free_capacity_and_a_banned_user_gets_none(site) -> None:
    """Three users hold four 2-CPU workers each for one 8-CPU host, and ``fill`` is banned."""
    site.add_hosts(1)
    site.stop_scheduler()
    names = ["fill", "belle", "ada"]
    held_by_user = {name: [site.start(name, hold=True) for _ in range(4)] for name in names}
    site("one.user.enable", site.users["fill"], False)
    dispatcher.dispatch(site.cloud, names, Backfill(site.cloud, names))
    assert site.vms_in_state(PENDING) == held_by_user["belle"][:2] + held_by_user["ada"][:2]


def test_worker_on_hold_for_too_long_is_terminated_instead_of_started(site) -> None:
    """``belle`` owns workers. ada's equally old VM is no worker, and stays on hold."""
    site.stop_scheduler()
    old_worker, young_worker, ordinary_vm = (
        site.start(name, hold=True) for name in ("belle", "belle", "ada")
    )
    for vm_id in (old_worker, ordinary_vm):
        site.oned.world.get("vm", vm_id)["created"] -= dispatcher.MAX_HOLD_S + 1
    site.dispatch_once()
    assert (site.removed, site.vms_in_state(PENDING), site.vms_in_state(HOLD)) == (
        [old_worker],
        [young_worker],
        [ordinary_vm],
    )


def test_workers_fill_free_capacity_and_the_rest_wait_on_hold(site) -> None:
    """Each of the two hosts has 3 CPUs free, which is enough for one 2-CPU worker."""
    site.add_hosts(2)
    site.start_running("ada", 5, 5)
    site.stop_scheduler()
    on_hold = [site.start("fill", hold=True) for _ in range(2)]
    pending = [site.start("fill") for _ in range(3)]
    site.dispatch_once()
    assert (site.vms_in_state(PENDING), site.vms_in_state(HOLD)) == (
        pending[:2],
        [*on_hold, pending[2]],
    )
    # Capacity that a pending ordinary VM needs is not available to workers.
    vm_id = site.start("ada", 3)
    site.dispatch_once()
    assert (site.vms_in_state(PENDING), site.removed) == ([pending[0], vm_id], [])


@pytest.mark.slow
def test_vm_that_is_never_scheduled_preempts_on_a_limited_number_of_hosts(site) -> None:
    """One preemptible worker fills each host, and ada's VM stays pending on freed hosts."""
    site.add_hosts(MAX_HOSTS + 2)
    site.start_running("fill", *[8] * (MAX_HOSTS + 2))
    site.stop_scheduler()
    site.start("ada", 8)
    for _ in range(3 * (MAX_HOSTS + 2)):
        site.dispatch_once()
        until("they are gone", lambda: site.removed == site.vms_in_state(DONE))
        site.now += ATTEMPT_TIMEOUT_S / 2
    assert len(site.removed) == MAX_HOSTS


def test_workers_stay_on_hold_while_a_host_is_being_drained(site) -> None:
    """Host 0 is marked as drained and disabled. The drain ends when its VM is gone."""
    site.add_hosts(2)
    (vm_id,) = site.start_running("ada", 2)
    site("one.host.update", 0, f'B2CT_DRAINED="enabled {vm_id}"', 1)
    site("one.host.status", 0, 1)
    held_worker = site.start("fill", hold=True)
    site.dispatch_once()
    assert site.vms_in_state(HOLD) == [held_worker]
    site("one.vm.action", "terminate-hard", vm_id)
    site.wait_for_state(vm_id, DONE)
    site.dispatch_once()
    site.wait_for_state(held_worker, ACTIVE, 3)


def test_pending_workers_are_capped_and_other_vms_are_left_alone(site) -> None:
    """The three workers of ``belle`` above the limit are put on hold.

    When a pending one ends, the first held worker that is not locked takes its place. ada's VMs are
    no workers.
    """
    site.stop_scheduler()
    pending_limit = MAX_PENDING // 2
    ordinary_vms = [site.start("ada"), site.start("ada", hold=True)]
    workers = [site.start("belle") for _ in range(pending_limit + 3)]
    site.dispatch_once()
    assert site.vms_in_state(HOLD) == [ordinary_vms[1], *workers[pending_limit:]]
    site("one.vm.lock", workers[pending_limit], 3, False)
    site("one.vm.action", "terminate", workers[0])
    site.dispatch_once()
    assert site.vms_in_state(HOLD) == [ordinary_vms[1], workers[pending_limit], workers[-1]]


def test_the_workers_of_a_banned_user_stay_on_hold(site) -> None:
    site.add_hosts(1)
    held_workers = [site.start("belle", hold=True), site.start("fill", hold=True)]
    site("one.user.enable", site.users["belle"], False)
    site.dispatch_once()
    assert site.vms_in_state(HOLD) == held_workers[:1]


def test_no_preemption_for_a_vm_whose_disk_would_still_not_fit(site, monkeypatch) -> None:
    """The datastore has 100 MiB free. A disk of 130 MiB does not fit, one of 100 does.

    The 40 MiB of the preemptible worker do not count as free.
    """
    monkeypatch.setattr(backfill, "_free_disk", lambda *_: 100)
    disk_template = "DISK=[TYPE=fs,SIZE={},FORMAT=qcow2]".format
    site.add_hosts(1)
    site.wait_for_state(worker := site.start("fill", 8, disk_template(40)), ACTIVE, 3)
    site.stop_scheduler()
    site.start("ada", 8, disk_template(130))
    site.dispatch_once()
    assert site.removed == []
    site.start("ada", 8, disk_template(100))
    site.dispatch_once()
    assert site.removed == [worker]


def test_linked_image_does_not_count_towards_required_disk_space() -> None:
    disks = "".join(
        f"<DISK><CLONE>{clone}</CLONE><CLONE_TARGET>SYSTEM</CLONE_TARGET>"
        f"<LN_TARGET>NONE</LN_TARGET><SIZE>{size}</SIZE></DISK>"
        for clone, size in (("NO", 9000), ("YES", 7))
    )
    assert resources_of(Vm(read_xml(f"<VM><TEMPLATE>{disks}</TEMPLATE></VM>"))).disk == 7


def start_affined_vms(site, monkeypatch, count: int, cpu: int) -> None:
    """Create VMs that an affinity rule requires to run on the same host."""
    vm_ids = ",".join(str(site.start("ada", cpu)) for _ in range(count))
    role = f"<ROLE><POLICY>AFFINED</POLICY><VMS>{vm_ids}</VMS></ROLE>"
    rules = backfill.Affinities([read_xml(f"<VM_GROUP><ROLES>{role}</ROLES></VM_GROUP>")])
    monkeypatch.setattr(backfill, "Affinities", lambda _: rules)


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 2])
def test_preemption_is_limited_if_others_keep_taking_the_freed_capacity(
    site, monkeypatch, count
) -> None:
    """ada's VMs need a whole host, but ``belle`` fills each host as soon as it is freed.

    Each of the five hosts starts with one preemptible worker of ``fill``.
    """
    site.add_hosts(5)
    site.start_running("fill", *[8] * 5)
    site.stop_scheduler()
    start_affined_vms(site, monkeypatch, count, 8 // count)
    for _ in range(5):
        removed_before = len(site.removed)
        site.dispatch_once()
        until("they are gone", lambda: site.removed == site.vms_in_state(DONE))
        site.oned.fate = lambda _: VmBehaviour()
        site.start_running("belle", *[8] * (len(site.removed) - removed_before))
    assert len(site.removed) == MAX_HOSTS


@pytest.mark.parametrize(("count", "expected_removed"), [(2, [2, 3]), (3, [])])
def test_affined_vms_preempt_on_one_host_or_not_at_all(
    site, monkeypatch, count, expected_removed
) -> None:
    """Two 4-CPU VMs that must share a host fit on one of 8 CPUs, but three do not."""
    site.add_hosts(2)
    site.start_running("fill", 4, 4, 4, 4)
    site.stop_scheduler()
    start_affined_vms(site, monkeypatch, count, 4)
    site.dispatch_once()
    assert site.removed == expected_removed


def test_preemption_waits_until_the_scheduler_has_had_time_to_place_vms(site) -> None:
    """Preemptible workers leave 4 CPUs free on one host, and 2 on the other."""
    site.add_hosts(2)
    site.start_running("fill", 4, 6)
    site.stop_scheduler()
    # Both VMs fit, unless the first is placed on the host with more free CPUs.
    site.start("ada", 2), site.start("ada", 4)
    site.dispatch_once()
    assert site.removed == []
    site.now += backfill.PLACEMENT_DELAY_S
    site.dispatch_once()
    assert len(site.removed) == 1
