"""The dispatcher's rounds against the double of oned, whose hosts have 8 processors and 16 GiB."""

from __future__ import annotations

import pytest

from b2ct.node import client
from b2ct.node.capacity import resources_of
from b2ct.node.programs import dispatcher
from b2ct.node.programs.dispatcher import backfill
from b2ct.node.programs.dispatcher.backfill import ATTEMPT_TIMEOUT_S, MAX_HOSTS, Backfill
from b2ct.node.programs.dispatcher.cloud import DispatcherClient
from b2ct.node.user_text import read_xml
from b2ct.node.vms import ACTIVE, DONE, FAILURES, HOLD, MAX_PENDING, PENDING, Vm
from tests.support.doubles.oned import VmBehaviour
from tests.support.opennebula.client import LOGIN, Client
from tests.support.opennebula.fixtures import make_oned
from tests.support.waiting import until

__all__ = ["make_oned"]  # for pytest

pytestmark = pytest.mark.integration

SECRET = "a-long-password"


class Site(Client):
    """The workers of `fill` are opportunistic, those of `belle` are not."""

    def __init__(self, oned, monkeypatch) -> None:
        super().__init__(oned)
        names = ("fill", "belle", "ada")
        self.users = {name: self("one.user.allocate", name, SECRET, "core", [1]) for name in names}
        self.cloud = DispatcherClient()
        self.now = 0.0
        self.cloud.oned = client.Client(oned.endpoint, login=LOGIN)
        self.backfill = Backfill(self.cloud, ["fill"])
        adjust = self.backfill.adjust
        monkeypatch.setattr(self.backfill, "adjust", lambda *it: adjust(*it[:2], self.now))

    def hosts(self, count: int) -> None:
        for number in range(count):
            self("one.host.allocate", f"node{number}", "kvm", "kvm", -1)

    def start(self, user: str, cpu: int = 2, more: str = "", *, hold: bool = False) -> int:
        own = Client(self.oned, f"{user}:{SECRET}")
        return own("one.vm.allocate", f"CPU={cpu}\nMEMORY=512\n{more}", hold)

    def fill(self, user: str, *sizes: int) -> list[int]:
        """Start machines, each on the first host with room."""
        numbers = []
        for size in sizes:
            numbers.append(self.start(user, size))
            self.wait_for_state(numbers[-1], ACTIVE, 3)
        return numbers

    def stop_scheduler(self) -> None:
        self.oned.fate = lambda _: VmBehaviour(placed=None)

    def round(self) -> None:
        dispatcher.dispatch(self.cloud, ["fill", "belle"], self.backfill)

    def having(self, state: int) -> list[int]:
        return [one["id"] for one in self.oned.world.pool("vm").values() if one["state"] == state]

    @property
    def removed(self) -> list[int]:
        machines = self.oned.world.pool("vm").values()
        return [one["id"] for one in machines if one["state"] == DONE or one["lcm"] in (11, 12)]


@pytest.fixture
def site(make_oned, monkeypatch):
    with make_oned() as oned:
        yield Site(oned, monkeypatch)


def test_only_opportunistic_workers_that_are_not_locked_ever_go(site) -> None:
    site.hosts(1)
    (locked,) = site.fill("fill", 2)
    _ = site.fill("belle", 2)
    # Neither a name nor an attribute makes a machine such a worker.
    lookalike = site.start("ada", 4, 'NAME="fill"\nB2CT_EPHEMERAL="YES"')
    site.wait_for_state(lookalike, ACTIVE, 3)
    site("one.vm.lock", locked, 3, False)
    site.start("ada", 2)
    site.round()
    assert site.removed == []


@pytest.mark.parametrize(
    ("cpu", "more"),
    [
        (9, ""),
        (2, 'SCHED_REQUIREMENTS="NAME = elsewhere"'),
        (2, 'SCHED_REQUIREMENTS="((("'),
        (2, 'PCI=[VENDOR="10de"]'),
        (2, 'SCHED_DS_REQUIREMENTS="ID = 77"'),
        (2, 'SCHED_REQUIREMENTS="NAME = \\"node[9-1]\\""'),
    ],
)
def test_a_machine_that_no_host_can_take_costs_no_worker_and_holds_none_back(site, cpu, more):
    site.hosts(1)
    site.fill("fill", 2, 2, 2)
    site.stop_scheduler()
    site.start("ada", cpu + 2, more)
    waiting = site.start("fill", hold=True)
    site.round()
    assert site.removed == []
    assert waiting in site.having(PENDING)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sizes", "needed", "gone"),
    [
        ((2, 2, 2, 2, 2, 2, 2, 2), 3, [6, 7]),
        ((4, 4, 2, 2, 2, 2), 4, [1]),  # one old worker, rather than two young ones
        ((2, 1, 4, 1, 8), 4, [4]),
        ((2, 1, 4, 1), 4, [2]),  # the youngest alone would not do, and is not needed
    ],
)
def test_as_few_as_needed_go_the_youngest_first(site, sizes, needed, gone) -> None:
    site.hosts(sum(sizes) // 8)
    site.fill("fill", *sizes)
    machine = site.start("ada", needed)
    site.round()
    site.wait_for_state(machine, ACTIVE, 3)
    site.round()
    assert site.removed == gone


@pytest.mark.parametrize("step", ["copy", "boot"])
def test_a_worker_that_has_failed_goes_first(site, step) -> None:
    site.hosts(1)
    site.oned.fate = lambda _: VmBehaviour(fails=step)
    failed = site.start("fill", 4)
    until("it has failed", lambda: {one.lcm for one in site.cloud.list_vms()} & FAILURES)
    site.oned.fate = lambda _: VmBehaviour()
    site.fill("fill", 4)
    machine = site.start("ada", 4)
    site.round()
    site.wait_for_state(machine, ACTIVE, 3)
    assert site.removed == [failed]


def test_a_worker_that_fails_after_it_was_asked_is_asked_again(site) -> None:
    site.hosts(1)
    site.fill("fill", 4)
    site.oned.fate = lambda _: VmBehaviour(booted=None, fails="boot")
    young = site.start("fill", 4)
    site.wait_for_state(young, ACTIVE, 2)
    site.stop_scheduler()
    site.start("ada", 4)
    site.round()
    site.oned.world.get("vm", young)["due"] = 0.0
    until("it has failed", lambda: {one.lcm for one in site.cloud.list_vms()} & FAILURES)
    site.round()
    site.wait_for_state(young, DONE, 0)
    assert site.removed == [young]


@pytest.mark.slow
def test_no_more_go_and_none_starts_while_they_end(site) -> None:
    site.hosts(2)
    site.oned.fate = lambda _: VmBehaviour(shutdown=None)
    site.fill("fill", *[2] * 7)
    site.stop_scheduler()
    waiting = [site.start("fill"), site.start("fill", hold=True)]
    site.start("ada", 6)
    act = site.cloud.act
    site.cloud.act = lambda word, one: act(word.removesuffix("-hard"), one)  # it takes long
    for _ in range(3):
        site.round()
        site.now += ATTEMPT_TIMEOUT_S / 3
    assert (site.removed, site.having(HOLD)) == ([5, 6], waiting)
    # They hang, so another host must do.
    site.round()
    assert site.removed == [1, 2, 3, 5, 6]


def test_no_worker_goes_if_the_planned_room_is_taken_and_other_room_is_free(site) -> None:
    site.hosts(2)
    site.fill("fill", 6, 6)
    site.stop_scheduler()
    site.start("ada", 2)
    site.round()
    site.oned.fate = lambda _: VmBehaviour()
    site.fill("ada", 2)
    site.round()
    assert site.removed == []


def test_the_lock_of_the_workers_own_user_keeps_none(site) -> None:
    site.hosts(1)
    (worker,) = site.fill("fill", 8)
    Client(site.oned, f"fill:{SECRET}")("one.vm.lock", worker, 1, False)
    site.start("ada")
    site.round()
    assert site.removed == [worker]


def test_kinds_take_turns_and_a_banned_one_has_none(site) -> None:
    site.hosts(1)
    site.stop_scheduler()
    names = ["fill", "belle", "ada"]
    held = {name: [site.start(name, hold=True) for _ in range(4)] for name in names}
    site("one.user.enable", site.users["fill"], False)
    dispatcher.dispatch(site.cloud, names, Backfill(site.cloud, names))
    assert site.having(PENDING) == held["belle"][:2] + held["ada"][:2]


def test_a_worker_that_has_waited_for_hours_is_not_started(site) -> None:
    site.stop_scheduler()
    old, young, other = (site.start(name, hold=True) for name in ("belle", "belle", "ada"))
    for number in (old, other):
        site.oned.world.get("vm", number)["created"] -= dispatcher.MAX_HOLD_S + 1
    site.round()
    assert (site.removed, site.having(PENDING), site.having(HOLD)) == ([old], [young], [other])


def test_workers_fill_the_free_room_and_the_rest_waits_on_hold(site) -> None:
    site.hosts(2)
    site.fill("ada", 5, 5)
    site.stop_scheduler()
    held = [site.start("fill", hold=True) for _ in range(2)]
    pending = [site.start("fill") for _ in range(3)]
    site.round()
    assert (site.having(PENDING), site.having(HOLD)) == (pending[:2], [*held, pending[2]])
    # The room that another machine waits for is not free.
    machine = site.start("ada", 3)
    site.round()
    assert (site.having(PENDING), site.removed) == ([pending[0], machine], [])


@pytest.mark.slow
def test_a_machine_that_the_scheduler_refuses_costs_a_few_workers_at_most(site) -> None:
    site.hosts(MAX_HOSTS + 2)
    site.fill("fill", *[8] * (MAX_HOSTS + 2))
    site.stop_scheduler()
    site.start("ada", 8)
    for _ in range(3 * (MAX_HOSTS + 2)):
        site.round()
        until("they are gone", lambda: site.removed == site.having(DONE))
        site.now += ATTEMPT_TIMEOUT_S / 2
    assert len(site.removed) == MAX_HOSTS


def test_no_worker_takes_the_room_that_a_drain_makes(site) -> None:
    site.hosts(2)
    (machine,) = site.fill("ada", 2)
    site("one.host.update", 0, f'B2CT_DRAINED="enabled {machine}"', 1)
    site("one.host.status", 0, 1)
    waiting = site.start("fill", hold=True)
    site.round()
    assert site.having(HOLD) == [waiting]
    site("one.vm.action", "terminate-hard", machine)
    site.wait_for_state(machine, DONE)
    site.round()
    site.wait_for_state(waiting, ACTIVE, 3)


def test_only_a_share_of_the_workers_is_pending_and_other_machines_stay_as_they_are(site) -> None:
    site.stop_scheduler()
    share = MAX_PENDING // 2
    own = [site.start("ada"), site.start("ada", hold=True)]
    workers = [site.start("belle") for _ in range(share + 3)]
    site.round()
    assert site.having(HOLD) == [own[1], *workers[share:]]
    site("one.vm.lock", workers[share], 3, False)
    site("one.vm.action", "terminate", workers[0])
    site.round()
    assert site.having(HOLD) == [own[1], workers[share], workers[-1]]


def test_the_workers_of_a_banned_user_stay_on_hold(site) -> None:
    site.hosts(1)
    waiting = [site.start("belle", hold=True), site.start("fill", hold=True)]
    site("one.user.enable", site.users["belle"], False)
    site.round()
    assert site.having(HOLD) == waiting[:1]


def test_no_worker_goes_for_a_disk_that_is_not_free(site, monkeypatch) -> None:
    monkeypatch.setattr(backfill, "_free_disk", lambda *_: 100)
    disk = "DISK=[TYPE=fs,SIZE={},FORMAT=qcow2]".format
    site.hosts(1)
    site.wait_for_state(worker := site.start("fill", 8, disk(40)), ACTIVE, 3)
    site.stop_scheduler()
    site.start("ada", 8, disk(130))
    site.round()
    assert site.removed == []
    site.start("ada", 8, disk(100))
    site.round()
    assert site.removed == [worker]


def test_an_image_that_is_only_linked_needs_no_disk() -> None:
    disks = "".join(
        f"<DISK><CLONE>{clone}</CLONE><CLONE_TARGET>SYSTEM</CLONE_TARGET>"
        f"<LN_TARGET>NONE</LN_TARGET><SIZE>{size}</SIZE></DISK>"
        for clone, size in (("NO", 9000), ("YES", 7))
    )
    assert resources_of(Vm(read_xml(f"<VM><TEMPLATE>{disks}</TEMPLATE></VM>"))).disk == 7


def start_together(site, monkeypatch, count: int, cpu: int) -> None:
    numbers = ",".join(str(site.start("ada", cpu)) for _ in range(count))
    role = f"<ROLE><POLICY>AFFINED</POLICY><VMS>{numbers}</VMS></ROLE>"
    rules = backfill.Affinities([read_xml(f"<VM_GROUP><ROLES>{role}</ROLES></VM_GROUP>")])
    monkeypatch.setattr(backfill, "Affinities", lambda _: rules)


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 2])
def test_machines_whose_room_is_always_taken_cost_a_few_hosts(site, monkeypatch, count) -> None:
    site.hosts(5)
    site.fill("fill", *[8] * 5)
    site.stop_scheduler()
    start_together(site, monkeypatch, count, 8 // count)
    for _ in range(5):
        before = len(site.removed)
        site.round()
        until("they are gone", lambda: site.removed == site.having(DONE))
        site.oned.fate = lambda _: VmBehaviour()
        site.fill("belle", *[8] * (len(site.removed) - before))
    assert len(site.removed) == MAX_HOSTS


@pytest.mark.parametrize(("count", "gone"), [(2, [2, 3]), (3, [])])
def test_machines_that_must_share_a_host_get_one_or_none(site, monkeypatch, count, gone) -> None:
    site.hosts(2)
    site.fill("fill", 4, 4, 4, 4)
    site.stop_scheduler()
    start_together(site, monkeypatch, count, 4)
    site.round()
    assert site.removed == gone


def test_no_worker_goes_before_the_scheduler_has_had_its_turn(site) -> None:
    site.hosts(2)
    site.fill("fill", 4, 6)
    site.stop_scheduler()
    # Both fit, but not if the first takes the larger gap.
    site.start("ada", 2), site.start("ada", 4)
    site.round()
    assert site.removed == []
    site.now += backfill.PLACEMENT_DELAY_S
    site.round()
    assert len(site.removed) == 1
