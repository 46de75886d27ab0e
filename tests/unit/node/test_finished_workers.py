"""The hook that terminates finished workers, run by the oned mock as OpenNebula would run it."""

from __future__ import annotations

import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.doubles.oned import Fault, Oned, VmBehaviour
from tests.support.node.node_programs import install_program, oned_replacements
from tests.support.node.odd_values import corrupt_info_xml
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import make_oned
from tests.support.waiting import until

__all__ = ["make_oned"]  # for pytest

pytestmark = pytest.mark.integration

TEMPLATE = 'NAME="{}"\nCPU=1\nMEMORY=512\n{}'


class HookCloud(Client):
    """The oned mock with the hook installed; template 0 is for workers, 1 for ordinary VMs."""

    def __init__(self, oned: Oned, folder: Path) -> None:
        super().__init__(oned)
        self.hook = install_program(
            "finished_workers",
            folder / "b2ct/finished_workers",
            oned_replacements(oned.endpoint, folder / "one_auth"),
        )
        for index in range(3):
            self("one.host.allocate", f"hyper{index}", "kvm", "kvm", -1)
        self("one.template.allocate", TEMPLATE.format("worker", 'B2CT_EPHEMERAL="YES"'))
        self("one.template.allocate", TEMPLATE.format("login", ""))

    def register_hook(self) -> None:
        """Register the hook, so that oned calls it whenever a VM powers off."""
        hook_template = 'NAME="w"\nTYPE="state"\nRESOURCE="VM"\nON="CUSTOM"\nSTATE="POWEROFF"\n'
        hook_template += 'LCM_STATE="LCM_INIT"\nCOMMAND="b2ct/finished_workers"'
        self("one.hook.allocate", hook_template)

    def run(self) -> subprocess.CompletedProcess[str]:
        """Run the hook as its timer does."""
        return subprocess.run([str(self.hook)], capture_output=True, text=True, check=False)

    def state(self, vm_id: int) -> str:
        return self.vm(vm_id).findtext("STATE") or ""


@pytest.fixture
def cloud(make_oned: Callable[..., Oned], tmp_path: Path) -> Iterator[HookCloud]:
    """Yield a cloud whose VMs power themselves off right after they boot."""
    with make_oned(hooks=tmp_path) as oned:
        oned.fate = lambda vm: VmBehaviour(off=0.0)
        yield HookCloud(oned, tmp_path)


def test_hook_terminates_a_powered_off_worker_but_no_ordinary_vm(cloud: HookCloud) -> None:
    """Template 0 marks its VMs as workers, and 1 does not. State 8 is POWEROFF, 6 is DONE."""
    cloud.register_hook()
    worker = cloud("one.template.instantiate", 0, "VMDIRAC3_1")
    login_vm = cloud("one.template.instantiate", 1, "VMDIRAC3_2")
    cloud.wait_for_state(login_vm, 8)
    cloud.wait_for_state(worker, 6)
    until("the hook has run for both", lambda: len(cloud.oned.hook_runs) == 2)
    assert cloud.state(login_vm) == "8", "the attribute counts, not the name"
    assert [code for _, _, code, _ in cloud.oned.hook_runs] == [0, 0]
    output = "".join(text for *_, text in cloud.oned.hook_runs)
    assert output == f"worker {worker} (VMDIRAC3_1) has finished and is removed\n"


@pytest.mark.slow
def test_hook_terminates_twenty_workers_that_finish_together(cloud: HookCloud) -> None:
    """VM state 6 is DONE."""
    cloud.register_hook()
    vm_ids = [cloud("one.template.instantiate", 0, "") for _ in range(20)]
    for vm_id in vm_ids:
        cloud.wait_for_state(vm_id, 6)
    until("all hooks have ended", lambda: len(cloud.oned.hook_runs) == 20)
    assert {code for _, _, code, _ in cloud.oned.hook_runs} == {0}


def test_timer_run_terminates_workers_whose_hook_call_was_missed(cloud: HookCloud) -> None:
    """The VMs reach POWEROFF (8) unnoticed, as during a front-end restart; 6 is DONE."""
    vm_ids = [cloud("one.template.instantiate", 0, "") for _ in range(2)]
    for vm_id in vm_ids:
        cloud.wait_for_state(vm_id, 8)
    assert cloud.run().returncode == 0
    for vm_id in vm_ids:
        cloud.wait_for_state(vm_id, 6)
    assert cloud.run().stdout == "", "and there is nothing left to do"


def test_locked_worker_is_kept_until_it_is_unlocked(cloud: HookCloud) -> None:
    """VM state 8 is POWEROFF, and 6 is DONE. Lock level 0 unlocks the VM."""
    vm_id = cloud("one.template.instantiate", 0, "")
    cloud.wait_for_state(vm_id, 8)
    cloud("one.vm.lock", vm_id, 3)
    assert cloud.run().returncode == 0
    assert cloud.state(vm_id) == "8"
    cloud("one.vm.lock", vm_id, 0)
    assert cloud.run().returncode == 0
    cloud.wait_for_state(vm_id, 6)


def test_worker_resumed_during_the_hook_run_is_left_alone(cloud: HookCloud) -> None:
    """The VM goes from POWEROFF (8) to ACTIVE (3) after the hook has read the VM pool."""
    vm_id = cloud("one.template.instantiate", 0, "")
    cloud.wait_for_state(vm_id, 8)
    cloud.oned.faults = [Fault("one.vm.info", "silence", seconds=1.0)]
    hook_thread = threading.Thread(target=cloud.run)
    hook_thread.start()
    until("the pool was read", lambda: not cloud.oned.faults[0].times)
    cloud.oned.world.get("vm", vm_id)["fate"]["off"] = None
    cloud("one.vm.action", "resume", vm_id)
    hook_thread.join()
    assert cloud.state(vm_id) == "3"


@pytest.mark.slow
@pytest.mark.parametrize("fault_kind", ["502", "drop-before", "drop-after"])
@pytest.mark.parametrize("method", ["one.vmpool.info", "one.vm.action"])
def test_hook_retries_after_transient_oned_errors(
    cloud: HookCloud, fault_kind: str, method: str
) -> None:
    """VM state 8 is POWEROFF, and 6 is DONE."""
    vm_id = cloud("one.template.instantiate", 0, "")
    cloud.wait_for_state(vm_id, 8)
    cloud.oned.faults = [Fault(method, fault_kind, times=2)]
    result = cloud.run()
    assert result.returncode == 0, result.stdout + result.stderr
    cloud.wait_for_state(vm_id, 6)


def test_failure_to_terminate_one_worker_does_not_block_the_others(cloud: HookCloud) -> None:
    """VM state 8 is POWEROFF, and 6 is DONE."""
    vm_ids = [cloud("one.template.instantiate", 0, "") for _ in range(2)]
    for vm_id in vm_ids:
        cloud.wait_for_state(vm_id, 8)
    cloud.oned.faults = [Fault("one.vm.action", "refuse", words="the driver is gone")]
    result = cloud.run()
    assert result.returncode == 1
    assert f"worker {vm_ids[0]} could not be removed: [one.vm.action] the driver" in result.stdout
    cloud.wait_for_state(vm_ids[1], 6)
    assert cloud.state(vm_ids[0]) == "8"


def test_hook_fails_without_a_traceback_when_oned_is_down(
    tmp_path: Path, make_oned: Callable[..., Oned]
) -> None:
    """oned has stopped before the hook runs. The hook's retry pauses are shortened."""
    with make_oned() as oned:
        replacements = oned_replacements(oned.endpoint, tmp_path / "one_auth") | {
            "1, 2, 5, 10, 20": "0.1, 0.1"
        }
    hook = install_program("finished_workers", tmp_path / "hook", replacements)
    result = subprocess.run([str(hook)], capture_output=True, text=True, check=False)
    assert result.returncode == 1
    assert "finished workers could not be removed: " in result.stdout
    assert "Traceback" not in result.stderr


@pytest.mark.parametrize("trouble", ["vanishes", "ANY", "LABELS"])
def test_vanished_or_oversized_vm_is_skipped_and_others_are_terminated(
    cloud: HookCloud, tmp_path: Path, trouble: str
) -> None:
    """The first VM vanishes (error 0x400), or the attribute ``trouble`` makes it too large.

    The hook is installed with a reply limit of 50000 bytes and no retry pauses. VM state 8 is
    POWEROFF, and 6 is DONE.
    """
    vm_ids = [cloud("one.template.instantiate", 0, "") for _ in range(2)]
    for vm_id in vm_ids:
        cloud.wait_for_state(vm_id, 8)
    if trouble == "vanishes":
        cloud.oned.faults = [Fault("one.vm.info", "refuse", code=0x400)]
    else:
        cloud("one.vm.update", vm_ids[0], f"{trouble}={'x' * 50000}", 1)
    replacements = oned_replacements(cloud.oned.endpoint, tmp_path / "one_auth")
    install_program(
        "finished_workers",
        cloud.hook,
        replacements | {"256 << 20": "50000", "1, 2, 5, 10, 20": "0,"},
    )
    result = cloud.run()
    assert f"machine {vm_ids[0]} is left out" in result.stdout
    assert result.returncode == 0
    cloud.wait_for_state(vm_ids[1], 6)


def test_vm_with_malformed_xml_is_skipped_and_others_are_terminated(
    cloud: HookCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    """VM state 8 is POWEROFF, and 6 is DONE."""
    vm_ids = [cloud("one.template.instantiate", 0, "") for _ in range(2)]
    for vm_id in vm_ids:
        cloud.wait_for_state(vm_id, 8)
    corrupt_info_xml(monkeypatch, "vm", vm_ids[0])
    assert f"machine {vm_ids[0]} is left out" in cloud.run().stdout
    cloud.wait_for_state(vm_ids[1], 6)
