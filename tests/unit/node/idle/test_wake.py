"""Long-stopped VMs are started within the wake window, then returned to their previous state."""

import pytest

from tests.support.doubles.oned import Fault
from tests.support.doubles.oned.things import HOST_CPU
from tests.support.node.idle import GIB, PROTECTING_CALLS

RUNNING = ["RUNNING"]
POWEROFF = ["POWEROFF"]
UNDEPLOYED = ["UNDEPLOYED"]


@pytest.fixture(autouse=True)
def nightly_wake_window(site):
    """Wake VMs that were off for two days: one at a time, for 90 minutes, 22:00 to 02:00."""
    site.settings["wake"] = {"window": [22 * 60, 240], "after_days": 2, "minutes": 90, "at_once": 1}


def test_stopped_vms_are_woken_one_at_a_time_within_the_window(site):
    """VMs that were off for two days run for 90 minutes each, between 22:00 and 02:00.

    ``site.run`` advances by hours from midnight, and returns the VMs' states. The third VM no
    longer fits into the first night.
    """
    for action in ("poweroff", "undeploy", "poweroff"):
        site.add_vm(action=action)
    all_stopped = POWEROFF + UNDEPLOYED + POWEROFF
    assert site.run(47) == site.run(22.9) == all_stopped
    assert site.run(0.2) == site.run(1.4) == RUNNING + UNDEPLOYED + POWEROFF
    assert site.run(0.2) == all_stopped
    assert site.run() == POWEROFF + RUNNING + POWEROFF
    assert site.run(1.6) == site.run() == all_stopped
    assert site.run(21) == POWEROFF + UNDEPLOYED + RUNNING


@pytest.mark.parametrize("action", ["poweroff", "undeploy"])
@pytest.mark.parametrize("hold", PROTECTING_CALLS)
def test_exempt_locked_or_otherwise_protected_vm_is_not_woken(site, hold, action):
    """``hold`` names a protecting oned call. After 71 hours, the VM would be due to wake."""
    site.add_vm(action=action)
    site.call(*PROTECTING_CALLS[hold])
    assert site.states == site.run(71)


def test_suspended_vm_is_not_woken(site):
    """After 71 hours it is 23:00, inside the wake window."""
    site.add_vm(action="suspend")
    assert site.run(71) == ["SUSPENDED"]


def test_backup_of_a_stopped_vm_does_not_postpone_its_wake_up(site):
    """A backup updates ``RETIME`` in the history, as if the VM had just been running."""
    site.add_vm(action="poweroff")
    site.run(47)
    site.oned.world.get("vm", 0)["history"][-1]["RETIME"] = site.now
    assert site.run(24) == RUNNING


def test_undeployed_vm_is_not_woken_if_no_host_has_capacity(site):
    """VM 1 takes all CPUs of the only host. After 71 hours, VM 0 is due to wake."""
    site.add_vm(action="undeploy")
    site.oned.world.get("vm", site.add_vm())["cpu"] = HOST_CPU / 100
    assert site.run(71) == UNDEPLOYED + RUNNING
    assert "no host has room" in site.report()["machines"][0]["detail"]


def test_capacity_used_by_opportunistic_workers_counts_as_free(site):
    """A preemptible worker fills the only host. After 71 hours, VM 0 is due to wake."""
    site.add_vm(action="undeploy")
    worker = site.oned.world.get("vm", site.add_vm('B2CT_EPHEMERAL="YES"'))
    worker |= {"cpu": HOST_CPU / 100, "uid": site.call("one.user.allocate", "fill", "pw", "core")}
    site.settings["opportunistic_workers"] = ["fill"]
    site.run(71)
    assert site.oned.world.get("vm", 0)["state"] == 1, "it is pending, for the dispatcher"


@pytest.mark.parametrize("owner_action", ["exempts", "restarts"])
def test_woken_vm_keeps_running_if_its_owner_exempts_or_restarts_it(site, owner_action):
    """The VM is woken after 71 hours off, and would be stopped 90 minutes later."""
    site.add_vm(action="poweroff")
    site.run(71)
    if owner_action == "exempts":
        site.call(*PROTECTING_CALLS["exempt"])
    else:
        site.vm_action("poweroff")
        site.vm_action("resume")
    assert site.run(2) == site.run(2) == RUNNING


@pytest.mark.parametrize("reason", ["banned", "switched_off"])
def test_woken_vm_is_stopped_early_if_owner_is_banned_or_wake_disabled(site, reason):
    """The VM is woken for 90 minutes after 71 hours off. The next run is 6 minutes later."""
    site.add_vm(action="poweroff")
    assert site.run(71) == RUNNING
    if reason == "banned":
        site.call(*PROTECTING_CALLS[reason])
    else:
        site.settings["wake"] = {}
    assert site.run() == POWEROFF


def test_woken_vm_stays_powered_off_until_there_is_space_to_undeploy(site):
    """The VM is woken after 71 hours, and is due to be undeployed again two hours later.

    That needs 10 GiB on the front-end, where 20 GiB must stay free.
    """
    site.add_vm(action="undeploy")
    site.run(71)
    site.disk.free = 25 * GIB
    assert site.run(2) == site.run() == POWEROFF
    site.disk.free = 30 * GIB
    assert site.run() == UNDEPLOYED


def test_vm_woken_by_an_interrupted_run_is_powered_off_later(site):
    """After 71 hours off, oned resumes the VM, but its reply to the program is lost."""
    site.add_vm(action="poweroff")
    site.oned.faults.append(Fault("one.vm.action", "drop-after"))
    assert site.run(71, code=1) == RUNNING
    assert site.run(12) == POWEROFF


def test_vm_resumed_by_its_owner_after_a_failed_wake_keeps_running(site):
    """The program's resume, after 71 hours off, never reaches oned.

    The owner's own resume an hour later must not be taken for it, or the VM would be stopped after
    90 minutes.
    """
    site.add_vm(action="poweroff")
    site.oned.faults.append(Fault("one.vm.action", "drop-before"))
    assert site.run(71, code=1) == POWEROFF
    site.wait(1)
    site.vm_action("resume")
    assert site.run(2) == site.run(2) == RUNNING
