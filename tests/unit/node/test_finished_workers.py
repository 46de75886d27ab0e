"""The hook that removes finished workers, run by the double of oned as OpenNebula runs it."""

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


class Cloud(Client):
    """A double with a template of workers, one of other machines, and the hook."""

    def __init__(self, oned: Oned, folder: Path) -> None:
        super().__init__(oned)
        self.hook = install_program(
            "finished_workers",
            folder / "b2ct/finished_workers",
            oned_replacements(oned.endpoint, folder / "one_auth"),
        )
        for number in range(3):
            self("one.host.allocate", f"hyper{number}", "kvm", "kvm", -1)
        self("one.template.allocate", TEMPLATE.format("worker", 'B2CT_EPHEMERAL="YES"'))
        self("one.template.allocate", TEMPLATE.format("login", ""))

    def switch_on(self) -> None:
        """Let oned call the hook."""
        text = 'NAME="w"\nTYPE="state"\nRESOURCE="VM"\nON="CUSTOM"\nSTATE="POWEROFF"\n'
        text += 'LCM_STATE="LCM_INIT"\nCOMMAND="b2ct/finished_workers"'
        self("one.hook.allocate", text)

    def run(self) -> subprocess.CompletedProcess[str]:
        """Run the hook as its timer does."""
        return subprocess.run([str(self.hook)], capture_output=True, text=True, check=False)

    def state(self, number: int) -> str:
        return self.vm(number).findtext("STATE") or ""


@pytest.fixture
def cloud(make_oned: Callable[..., Oned], tmp_path: Path) -> Iterator[Cloud]:
    with make_oned(hooks=tmp_path) as oned:
        oned.fate = lambda machine: VmBehaviour(off=0.0)
        yield Cloud(oned, tmp_path)


def test_a_finished_worker_gives_its_room_back(cloud: Cloud) -> None:
    cloud.switch_on()
    worker = cloud("one.template.instantiate", 0, "VMDIRAC3_1")
    login = cloud("one.template.instantiate", 1, "VMDIRAC3_2")
    cloud.wait_for_state(login, 8)
    cloud.wait_for_state(worker, 6)
    until("the hook has run for both", lambda: len(cloud.oned.hook_runs) == 2)
    assert cloud.state(login) == "8", "the attribute counts, not the name"
    assert [code for _, _, code, _ in cloud.oned.hook_runs] == [0, 0]
    output = "".join(text for *_, text in cloud.oned.hook_runs)
    assert output == f"worker {worker} (VMDIRAC3_1) has finished and is removed\n"


@pytest.mark.slow
def test_many_at_the_same_time(cloud: Cloud) -> None:
    cloud.switch_on()
    numbers = [cloud("one.template.instantiate", 0, "") for _ in range(20)]
    for number in numbers:
        cloud.wait_for_state(number, 6)
    until("all hooks have ended", lambda: len(cloud.oned.hook_runs) == 20)
    assert {code for _, _, code, _ in cloud.oned.hook_runs} == {0}


def test_a_call_that_was_lost_is_made_up_for(cloud: Cloud) -> None:
    """Nothing called the hook, as while the front-end restarts: its timer finds them."""
    numbers = [cloud("one.template.instantiate", 0, "") for _ in range(2)]
    for number in numbers:
        cloud.wait_for_state(number, 8)
    assert cloud.run().returncode == 0
    for number in numbers:
        cloud.wait_for_state(number, 6)
    assert cloud.run().stdout == "", "and there is nothing left to do"


def test_a_locked_machine_is_kept(cloud: Cloud) -> None:
    number = cloud("one.template.instantiate", 0, "")
    cloud.wait_for_state(number, 8)
    cloud("one.vm.lock", number, 3)
    assert cloud.run().returncode == 0
    assert cloud.state(number) == "8"
    cloud("one.vm.lock", number, 0)
    assert cloud.run().returncode == 0
    cloud.wait_for_state(number, 6)


def test_a_machine_that_runs_again_is_left_alone(cloud: Cloud) -> None:
    """Somebody starts it after the pool was read."""
    number = cloud("one.template.instantiate", 0, "")
    cloud.wait_for_state(number, 8)
    cloud.oned.faults = [Fault("one.vm.info", "silence", seconds=1.0)]
    running = threading.Thread(target=cloud.run)
    running.start()
    until("the pool was read", lambda: not cloud.oned.faults[0].times)
    cloud.oned.world.get("vm", number)["fate"]["off"] = None
    cloud("one.vm.action", "resume", number)
    running.join()
    assert cloud.state(number) == "3"


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["502", "drop-before", "drop-after"])
@pytest.mark.parametrize("method", ["one.vmpool.info", "one.vm.action"])
def test_oned_is_busy(cloud: Cloud, kind: str, method: str) -> None:
    number = cloud("one.template.instantiate", 0, "")
    cloud.wait_for_state(number, 8)
    cloud.oned.faults = [Fault(method, kind, times=2)]
    done = cloud.run()
    assert done.returncode == 0, done.stdout + done.stderr
    cloud.wait_for_state(number, 6)


def test_one_that_cannot_be_removed_stops_no_other(cloud: Cloud) -> None:
    numbers = [cloud("one.template.instantiate", 0, "") for _ in range(2)]
    for number in numbers:
        cloud.wait_for_state(number, 8)
    cloud.oned.faults = [Fault("one.vm.action", "refuse", words="the driver is gone")]
    done = cloud.run()
    assert done.returncode == 1
    assert f"worker {numbers[0]} could not be removed: [one.vm.action] the driver" in done.stdout
    cloud.wait_for_state(numbers[1], 6)
    assert cloud.state(numbers[0]) == "8"


def test_without_oned_it_ends(tmp_path: Path, make_oned: Callable[..., Oned]) -> None:
    with make_oned() as oned:
        replace = oned_replacements(oned.endpoint, tmp_path / "one_auth") | {
            "1, 2, 5, 10, 20": "0.1, 0.1"
        }
    hook = install_program("finished_workers", tmp_path / "hook", replace)
    done = subprocess.run([str(hook)], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "finished workers could not be removed: " in done.stdout
    assert "Traceback" not in done.stderr


@pytest.mark.parametrize("trouble", ["vanishes", "ANY", "LABELS"])
def test_one_that_cannot_be_read_stops_no_other(cloud: Cloud, tmp_path: Path, trouble: str) -> None:
    numbers = [cloud("one.template.instantiate", 0, "") for _ in range(2)]
    for number in numbers:
        cloud.wait_for_state(number, 8)
    if trouble == "vanishes":
        cloud.oned.faults = [Fault("one.vm.info", "refuse", code=0x400)]
    else:
        cloud("one.vm.update", numbers[0], f"{trouble}={'x' * 50000}", 1)
    replace = oned_replacements(cloud.oned.endpoint, tmp_path / "one_auth")
    install_program(
        "finished_workers", cloud.hook, replace | {"256 << 20": "50000", "1, 2, 5, 10, 20": "0,"}
    )
    done = cloud.run()
    assert f"machine {numbers[0]} is left out" in done.stdout
    assert done.returncode == 0
    cloud.wait_for_state(numbers[1], 6)


def test_an_ill_formed_one_stops_no_other(cloud: Cloud, monkeypatch: pytest.MonkeyPatch) -> None:
    numbers = [cloud("one.template.instantiate", 0, "") for _ in range(2)]
    for number in numbers:
        cloud.wait_for_state(number, 8)
    corrupt_info_xml(monkeypatch, "vm", numbers[0])
    assert f"machine {numbers[0]} is left out" in cloud.run().stdout
    cloud.wait_for_state(numbers[1], 6)
