"""The program that starts and removes the machines of the batch queue: Slurm's nodes are told by a
stand-in for ``scontrol``, and oned is the double.
"""

from __future__ import annotations

import fcntl
import json
import re
import subprocess
from base64 import b64decode
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from b2ct.node.programs import batch
from tests.support.ansible import role_settings
from tests.support.doubles.oned import Fault, Oned
from tests.support.node.node_programs import install_program
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import make_oned
from tests.support.waiting import until

__all__ = ["make_oned"]  # for pytest

PASSWORD = "the-password-of-belle"
KEY = "the-key-of-the-queue"
TEMPLATE = """NAME="belle"
CPU="1"
MEMORY="512"
DISK=[IMAGE="worker",IMAGE_UNAME="oneadmin"]
CONTEXT=[NETWORK="YES",SSH_PUBLIC_KEY="ssh-ed25519 AAAA \\"ada\\""]"""
SCONTROL = """#!/bin/sh
cd {folder}
printf '%s\\n' "$*" >>calls
case $1 in --oneliner) cat nodes ;; esac
"""


class Queue:
    """Slurm's nodes, the machines of their user, and the program between them."""

    def __init__(self, oned: Oned, folder: Path, program: Any) -> None:
        self.oned = oned
        self.folder = folder
        self.program = program
        self.nodes: dict[str, str] = {}
        self.admin = Client(oned)
        for number in range(3):
            self.admin("one.host.allocate", f"hyper{number}", "kvm", "kvm", -1)
        group = self.admin("one.group.allocate", "belle")
        self.user = self.admin("one.user.allocate", "belle", PASSWORD, "core", [group])
        self.image("worker")
        number = self.admin("one.template.allocate", TEMPLATE)
        self.admin("one.template.chown", number, -1, group)
        self.admin("one.template.chmod", number, -1, -1, -1, 1, 0, 0, -1, -1, -1)
        # Who starts a machine with a context of his own needs the right to create templates.
        who = f"{0x100000000 + self.user:x}"
        what = f"{0x20000000000 | 0x400000000:x}"
        self.admin("one.acl.addrule", who, what, "8")

    def image(self, name: str) -> int:
        number: int = self.admin("one.image.allocate", f'NAME="{name}"\nSIZE=100', 1)
        self.admin("one.image.chmod", number, *[-1] * 6, 1, 0, 0)
        return number

    def run(self, **nodes: str) -> int:
        """Run the program while Slurm's nodes have these states."""
        self.nodes |= {name.replace("_", "-"): state for name, state in nodes.items()}
        lines = [f"NodeName={name} CPUTot=1 State={it} Tmp=0" for name, it in self.nodes.items()]
        (self.folder / "nodes").write_text("\n".join(lines))
        (self.folder / "calls").write_text("")
        code: int = self.program.adjust_all()
        return code

    @property
    def updates(self) -> list[str]:
        """What the last run changed in Slurm."""
        lines = (self.folder / "calls").read_text().splitlines()
        return [line.removeprefix("update ") for line in lines if line.startswith("update ")]

    @property
    def machines(self) -> list[str]:
        return sorted(one["name"] for one in self.oned.world.live_vms())

    def gone(self) -> None:
        until("the machines are gone", lambda: not self.machines)

    def running(self) -> None:
        until("they run", lambda: {one["lcm"] for one in self.oned.world.live_vms()} == {3})


@pytest.fixture
def queue(
    make_oned: Callable[..., Oned], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Queue]:
    monkeypatch.setattr(batch, "FOLDER", str(tmp_path))
    logged: list[str] = []
    monkeypatch.setattr(batch.syslog, "syslog", lambda _, text: logged.append(text))
    (tmp_path / "calls").touch()
    monkeypatch.setattr("sys.argv", [str(tmp_path / "pools.json")])  # the file that is locked
    scontrol = tmp_path / "scontrol"
    scontrol.write_text(SCONTROL.format(folder=tmp_path))
    scontrol.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    with make_oned() as oned:
        one = Queue(oned, tmp_path, batch)
        settings = role_settings.settings_text(
            "batch/pools",
            batch_endpoint=oned.endpoint,
            batch_pools=[{"name": "belle", "nodes": "belle", "lifetime_hours": 96}],
            batch_passwords={"belle": PASSWORD},
        )
        (tmp_path / "pools.json").write_text(settings)
        (tmp_path / "belle.cloud-config").write_text(f"#cloud-config\nkey: {KEY}\n")
        yield one
    told = "\n".join(logged) + (tmp_path / "calls").read_text()
    assert PASSWORD not in told
    assert KEY not in told


def test_a_machine_for_as_long_as_slurm_needs_its_node(queue: Queue) -> None:
    assert (
        queue.run(
            belle_1="ALLOCATED+CLOUD+NOT_RESPONDING+POWERING_UP", belle_2="IDLE+CLOUD+POWERED_DOWN"
        )
        == 0
    )
    assert queue.machines == ["belle-1"]
    queue.running()
    assert queue.run() == 0
    assert queue.run(belle_1="ALLOCATED+CLOUD") == 0
    assert queue.machines == ["belle-1"]
    assert queue.run(belle_1="IDLE+CLOUD+POWERING_DOWN") == 0
    queue.gone()
    assert queue.updates == []


def test_a_worker_gets_its_settings_and_nobody_else(queue: Queue) -> None:
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP")
    (machine,) = queue.oned.world.live_vms()
    context = dict(machine["machine"])["CONTEXT"]
    assert b64decode(context["USERDATA"]).decode() == f"#cloud-config\nkey: {KEY}\n"
    assert context["SET_HOSTNAME"] == "belle-1"
    assert context["SSH_PUBLIC_KEY"] == 'ssh-ed25519 AAAA "ada"', "the template's stay"
    # oned logs the beginning of each argument.
    (arguments,) = [found for name, found, _ in queue.oned.calls if name.endswith("instantiate")]
    assert arguments[3][:20] == 'CONTEXT=[NETWORK="YE'
    stranger = queue.admin("one.user.allocate", "stranger", "password-of-mine", "core", [100])
    assert stranger
    seen = Client(queue.oned, "stranger:password-of-mine")("one.vm.info", machine["id"])
    assert "Not authorized" in seen


def test_no_more_machines_than_the_quota_allows(queue: Queue) -> None:
    queue.admin("one.user.quota", queue.user, "VM=[VMS=2]")
    states = {f"belle_{number}": "ALLOCATED+CLOUD+POWERING_UP" for number in range(1, 6)}
    assert queue.run(**states) == 1
    assert queue.machines == ["belle-1", "belle-2"]
    queue.running()
    queue.nodes["belle-1"] = "IDLE+CLOUD+POWERING_DOWN"
    # Which one is next depends on when belle-1 is gone: a run tries all nodes in turn.
    until(
        "another one starts",
        lambda: queue.run() == 1 and len(set(queue.machines) - {"belle-1"}) == 2,
    )
    assert "belle-2" in queue.machines


def test_what_fails_while_oned_is_down_is_done_later(queue: Queue) -> None:
    for kind in ("502", "garbage", "drop-before"):
        queue.oned.faults.append(Fault("one.templatepool.info", kind, times=2))
        assert queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP") == 1
        assert queue.updates == []
        queue.oned.faults.clear()
    assert queue.run() == 0
    assert queue.machines == ["belle-1"]


@pytest.mark.parametrize("method", ["one.templatepool.info", "one.vmpool.info"])
def test_a_running_job_keeps_its_worker_through_a_failover(queue: Queue, method: str) -> None:
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP")
    queue.running()
    changes = queue.oned.changes()
    for kind in ("drop-before", "502"):
        queue.oned.faults[:] = [Fault(method, kind, times=100)]
        assert queue.run(belle_1="ALLOCATED+CLOUD") == 1
        assert queue.updates == []
    queue.oned.faults.clear()
    (worker,) = queue.oned.world.live_vms()
    worker["lcm"] = 16  # UNKNOWN, until its host reports to the new oned
    assert queue.run() == 0
    assert queue.updates == []
    assert queue.oned.changes() == changes


def test_a_lost_answer_starts_no_second_machine(queue: Queue) -> None:
    queue.oned.faults.append(Fault("one.template.instantiate", "drop-after"))
    code = queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP")
    assert (queue.machines, code) == (["belle-1"], 1)
    assert (queue.run(), queue.machines) == (0, ["belle-1"])


def test_of_two_machines_for_a_node_one_goes(queue: Queue) -> None:
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP")
    second = queue.admin("one.template.instantiate", 0, "belle-1")
    queue.admin("one.vm.chown", second, queue.user, -1)
    assert queue.machines == ["belle-1"] * 2
    queue.running()
    assert queue.run() == 0
    until("one is gone", lambda: queue.machines == ["belle-1"])


def test_without_an_answer_of_slurm_nothing_is_removed(queue: Queue) -> None:
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP")
    queue.running()
    queue.nodes.clear()
    assert queue.run() == 1
    assert queue.machines == ["belle-1"]


def test_a_machine_that_never_joined_is_replaced(queue: Queue) -> None:
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP")
    queue.running()
    assert queue.run(belle_1="DOWN+CLOUD+POWERED_DOWN+NOT_RESPONDING") == 0
    assert queue.updates == ["nodename=belle-1 state=resume reason=usable again"]
    queue.gone()


def test_nodes_with_an_old_image_leave_after_their_jobs(queue: Queue) -> None:
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP", belle_2="ALLOCATED+CLOUD+POWERING_UP")
    queue.running()
    number = queue.image("newer")
    changed = re.sub(
        r'NAME="belle"\n|(?<=IMAGE=")worker', lambda m: "newer" * (m[0] == "worker"), TEMPLATE
    )
    queue.admin("one.template.update", 0, changed, 1)
    assert queue.run(belle_1="ALLOCATED+CLOUD", belle_2="ALLOCATED+CLOUD+DRAIN+POWER_DOWN") == 0
    assert queue.updates == ["nodename=belle-1 state=power_down_asap reason=its image was replaced"]
    assert queue.run(belle_3="ALLOCATED+CLOUD+POWERING_UP") == 0
    machine = queue.oned.world.named("vm", "belle-3")
    assert dict(machine["machine"])["DISK"]["IMAGE_ID"] == str(number)


def test_an_old_machine_leaves_before_its_lifetime_ends(queue: Queue) -> None:
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP")
    queue.running()
    queue.oned.world.live_vms()[0]["created"] -= 48 * 3600 - 700
    assert queue.run(belle_1="ALLOCATED+CLOUD") == 0
    assert queue.updates == []
    queue.oned.world.live_vms()[0]["created"] -= 200
    assert queue.run() == 0
    assert queue.updates == [
        "nodename=belle-1 state=power_down_asap reason=half of its lifetime is over"
    ]


def test_other_machines_of_the_user_stay(queue: Queue) -> None:
    """But not one of a node that is no longer in site.yml."""
    mine = Client(queue.oned, f"belle:{PASSWORD}")
    for name in ("belle-test", "belle-9"):
        assert isinstance(mine("one.template.instantiate", 0, name, False, "", False), int)
    queue.running()
    assert queue.run(belle_1="IDLE+CLOUD+POWERED_DOWN") == 0
    until("one is gone", lambda: queue.machines == ["belle-test"])


def test_a_check_says_what_is_missing(queue: Queue, capsys: pytest.CaptureFixture[str]) -> None:
    assert queue.program.adjust_all(only_check=True) == 0
    queue.admin("one.template.delete", 0)
    assert queue.program.adjust_all(only_check=True) == 1
    assert "belle may not use 'belle', or it does not exist" in capsys.readouterr().err
    assert queue.machines == []


def share(queue: Queue, kind: str, text: str, *more: int) -> None:
    """Give a stranger an object that everybody may use."""
    owner = queue.admin("one.user.allocate", f"of-a-{kind}", "password-of-mine", "core")
    number = queue.admin(f"one.{kind}.allocate", text.replace('NAME="', 'NAME="_', 1), *more)
    queue.admin(f"one.{kind}.chown", number, owner, -1)
    queue.oned.world.get(kind, number)["name"] = text.split('"')[1]
    queue.admin(f"one.{kind}.chmod", number, *[-1] * 6, 1, 0, 0)


def test_a_stranger_s_template_never_gets_the_key(queue: Queue) -> None:
    share(queue, "template", TEMPLATE.replace("ada", "stranger"))
    assert queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP") == 0
    queue.admin("one.template.delete", 0)
    code = queue.run(belle_2="ALLOCATED+CLOUD+POWERING_UP")
    assert [dict(one["machine"])["TEMPLATE_ID"] for one in queue.oned.world.live_vms()] == ["0"]
    assert code == 1


@pytest.mark.parametrize("owner", [",IMAGE_UID=0", ""], ids=["by ID", "the workers' user"])
def test_a_stranger_s_image_retires_no_node(queue: Queue, owner: str) -> None:
    queue.admin("one.template.update", 0, f'DISK=[IMAGE="worker"{owner}]', 1)
    if not owner:
        queue.admin("one.image.chown", 0, queue.user, -1)
    share(queue, "image", 'NAME="worker"\nSIZE=100', 1)
    settings = json.loads((queue.folder / "pools.json").read_text())
    assert batch.WorkerPool(settings["endpoint"], settings["pools"][0]).template()[1] == "0"


def test_a_stranger_s_machine_is_neither_counted_nor_removed(queue: Queue) -> None:
    for name in ("belle-1", "belle-2"):
        number = queue.admin("one.template.instantiate", 0, name)
        queue.admin("one.vm.chmod", number, *[-1] * 6, 1, 1, 0)
    queue.running()
    assert queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP") == 0
    queue.running()
    assert queue.machines == ["belle-1", "belle-1", "belle-2"]


@pytest.mark.parametrize("kind", ["template", "image"])
def test_a_stranger_s_large_object_stops_no_worker(queue: Queue, monkeypatch, kind: str) -> None:
    share(queue, kind, f'NAME="large"\nSIZE=1\nA={"x" * 50000}', *[1] * (kind == "image"))
    monkeypatch.setattr("b2ct.node.client._MAX_REPLY_BYTES", 50000)
    assert queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP") == 0
    assert queue.machines == ["belle-1"]


def test_no_worker_starts_while_the_key_is_replaced(queue: Queue) -> None:
    """The role's key.sh holds a lock on the entry point."""
    queue.run(belle_1="IDLE+CLOUD+POWERED_DOWN")
    (queue.folder / "nodes").write_text("NodeName=belle-1 CPUTot=1 State=POWERING_UP")
    folder = {'"/etc/b2ct/batch"': repr(str(queue.folder))}
    script = install_program("batch", queue.folder / "b2ct-batch", folder)
    with script.open() as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        run = subprocess.Popen([script, "belle-1"])
        waits = rf"-> FLOCK +\w+ +WRITE {run.pid} "
        until("it waits", lambda: re.search(waits, Path("/proc/locks").read_text()))
        assert queue.machines == []
    assert (run.wait(), queue.machines) == (0, ["belle-1"])


@pytest.mark.parametrize("state", ["ALLOCATED+CLOUD", "MIXED+CLOUD+DRAIN+POWER_DOWN"])
def test_the_jobs_of_a_machine_that_has_given_way_are_queued_again(queue: Queue, state) -> None:
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP", belle_2="IDLE+CLOUD+POWERED_DOWN")
    queue.running()
    queue.admin("one.vm.action", "terminate-hard", 0)
    queue.gone()
    assert queue.run(belle_1=state) == 0
    assert queue.updates == ["nodename=belle-1 state=power_down_force reason=its machine is gone"]


def test_paced_machines_start_on_hold(queue: Queue) -> None:
    settings = json.loads((queue.folder / "pools.json").read_text())
    settings["pools"][0]["paced"] = True
    (queue.folder / "pools.json").write_text(json.dumps(settings))
    for _ in range(2):
        assert queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP") == 0
    assert [one["state"] for one in queue.oned.world.live_vms()] == [2]
