"""Machines that were off for long run within the window, and are put back."""

import pytest

from tests.support.doubles.oned import Fault
from tests.support.doubles.oned.things import HOST_CPU
from tests.support.node.idle import GIB, PROTECTING_CALLS

ON = ["RUNNING"]
OFF = ["POWEROFF"]
AWAY = ["UNDEPLOYED"]


@pytest.fixture(autouse=True)
def from_ten_to_two(site):
    site.settings["wake"] = {"window": [22 * 60, 240], "after_days": 2, "minutes": 90, "at_once": 1}


def test_they_take_turns_within_the_window(site):
    for action in ("poweroff", "undeploy", "poweroff"):
        site.add_vm(action=action)
    asleep = OFF + AWAY + OFF
    assert site.run(47) == site.run(22.9) == asleep
    assert site.run(0.2) == site.run(1.4) == ON + AWAY + OFF
    assert site.run(0.2) == asleep
    assert site.run() == OFF + ON + OFF
    assert site.run(1.6) == site.run() == asleep
    assert site.run(21) == OFF + AWAY + ON


@pytest.mark.parametrize("action", ["poweroff", "undeploy"])
@pytest.mark.parametrize("hold", PROTECTING_CALLS)
def test_what_is_held_stays_off(site, hold, action):
    site.add_vm(action=action)
    site.call(*PROTECTING_CALLS[hold])
    assert site.states == site.run(71)


def test_a_suspended_one_stays(site):
    site.add_vm(action="suspend")
    assert site.run(71) == ["SUSPENDED"]


def test_a_backup_does_not_count_as_running(site):
    site.add_vm(action="poweroff")
    site.run(47)
    site.oned.world.get("vm", 0)["history"][-1]["RETIME"] = site.now
    assert site.run(24) == ON


def test_it_is_not_woken_into_a_full_cloud(site):
    site.add_vm(action="undeploy")
    site.oned.world.get("vm", site.add_vm())["cpu"] = HOST_CPU / 100
    assert site.run(71) == AWAY + ON
    assert "no host has room" in site.report()["machines"][0]["detail"]


def test_the_room_of_opportunistic_workers_counts_as_free(site):
    site.add_vm(action="undeploy")
    worker = site.oned.world.get("vm", site.add_vm('B2CT_EPHEMERAL="YES"'))
    worker |= {"cpu": HOST_CPU / 100, "uid": site.call("one.user.allocate", "fill", "pw", "core")}
    site.settings["opportunistic_workers"] = ["fill"]
    site.run(71)
    assert site.oned.world.get("vm", 0)["state"] == 1, "it is pending, for the dispatcher"


@pytest.mark.parametrize("how", ["exempts", "restarts"])
def test_the_owner_can_take_over(site, how):
    site.add_vm(action="poweroff")
    site.run(71)
    if how == "exempts":
        site.call(*PROTECTING_CALLS["exempt"])
    else:
        site.vm_action("poweroff")
        site.vm_action("resume")
    assert site.run(2) == site.run(2) == ON


@pytest.mark.parametrize("why", ["banned", "switched_off"])
def test_it_is_put_back_early(site, why):
    site.add_vm(action="poweroff")
    assert site.run(71) == ON
    if why == "banned":
        site.call(*PROTECTING_CALLS[why])
    else:
        site.settings["wake"] = {}
    assert site.run() == OFF


def test_without_room_it_is_off_until_there_is_some(site):
    site.add_vm(action="undeploy")
    site.run(71)
    site.disk.free = 25 * GIB
    assert site.run(2) == site.run() == OFF
    site.disk.free = 30 * GIB
    assert site.run() == AWAY


def test_a_run_that_ends_after_the_start_still_puts_it_back(site):
    site.add_vm(action="poweroff")
    site.oned.faults.append(Fault("one.vm.action", "drop-after"))
    assert site.run(71, code=1) == ON
    assert site.run(12) == OFF


def test_a_run_that_ends_before_the_start_does_not_stop_the_owners_work(site):
    site.add_vm(action="poweroff")
    site.oned.faults.append(Fault("one.vm.action", "drop-before"))
    assert site.run(71, code=1) == OFF
    site.wait(1)
    site.vm_action("resume")
    assert site.run(2) == site.run(2) == ON
