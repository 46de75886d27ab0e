"""The program that starts and terminates the worker VMs of the Slurm batch queue.

A fake ``scontrol`` reports the states of Slurm's nodes, and oned is mocked.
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

from b2ct.shared.node.programs import batch
from tests.support.ansible import role_settings
from tests.support.doubles.oned import Fault, Oned
from tests.support.node.node_programs import install_program
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import make_oned
from tests.support.waiting import until

__all__ = ["make_oned"]  # for pytest

PASSWORD = "the-password-of-belle"
QUEUE_KEY = "the-key-of-the-queue"
WORKER_TEMPLATE = """NAME="belle"
CPU="1"
MEMORY="512"
DISK=[IMAGE="worker",IMAGE_UNAME="oneadmin"]
CONTEXT=[NETWORK="YES",SSH_PUBLIC_KEY="ssh-ed25519 AAAA \\"ada\\""]"""
FAKE_SCONTROL = """#!/bin/sh
cd {folder}
printf '%s\\n' "$*" >>calls
case $1 in --oneliner) cat nodes ;; esac
"""


class BatchQueue:
    """Test harness for the batch program: fake Slurm nodes and the VMs of the user ``belle``."""

    def __init__(self, oned: Oned, folder: Path, program: Any) -> None:
        """Create three hosts, the pool's user ``belle``, and its worker image and template.

        The ACL rule gives that user CREATE (8) on all templates, in oned's bit masks.
        """
        self.oned = oned
        self.folder = folder
        self.program = program
        self.nodes: dict[str, str] = {}
        self.admin = Client(oned)
        for object_id in range(3):
            self.admin("one.host.allocate", f"hyper{object_id}", "kvm", "kvm", -1)
        group_id = self.admin("one.group.allocate", "belle")
        self.user = self.admin("one.user.allocate", "belle", PASSWORD, "core", [group_id])
        self.create_public_image("worker")
        object_id = self.admin("one.template.allocate", WORKER_TEMPLATE)
        self.admin("one.template.chown", object_id, -1, group_id)
        self.admin("one.template.chmod", object_id, -1, -1, -1, 1, 0, 0, -1, -1, -1)
        # Starting a VM with a custom CONTEXT requires the right to create templates.
        acl_user = f"{0x100000000 + self.user:x}"
        acl_resource = f"{0x20000000000 | 0x400000000:x}"
        self.admin("one.acl.addrule", acl_user, acl_resource, "8")

    def create_public_image(self, name: str) -> int:
        """Create an image that everybody may use, and return its ID."""
        image_id: int = self.admin("one.image.allocate", f'NAME="{name}"\nSIZE=100', 1)
        self.admin("one.image.chmod", image_id, *[-1] * 6, 1, 0, 0)
        return image_id

    def run(self, **nodes: str) -> int:
        """Set these Slurm node states, run the program, and return its exit code.

        ``belle_1`` stands for the node ``belle-1``. Other nodes keep their earlier states.
        """
        self.nodes |= {name.replace("_", "-"): state for name, state in nodes.items()}
        lines = [
            f"NodeName={name} CPUTot=1 State={state} Tmp=0" for name, state in self.nodes.items()
        ]
        (self.folder / "nodes").write_text("\n".join(lines))
        (self.folder / "calls").write_text("")
        exit_code: int = self.program.adjust_all()
        return exit_code

    @property
    def slurm_updates(self) -> list[str]:
        """The arguments of the ``scontrol update`` calls of the last run."""
        lines = (self.folder / "calls").read_text().splitlines()
        return [line.removeprefix("update ") for line in lines if line.startswith("update ")]

    @property
    def vm_names(self) -> list[str]:
        return sorted(vm["name"] for vm in self.oned.world.live_vms())

    def wait_until_no_vms(self) -> None:
        until("the machines are gone", lambda: not self.vm_names)

    def wait_until_running(self) -> None:
        """Wait until every VM is in the LCM state RUNNING (3)."""
        until("they run", lambda: {vm["lcm"] for vm in self.oned.world.live_vms()} == {3})


@pytest.fixture
def queue(
    make_oned: Callable[..., Oned], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[BatchQueue]:
    """Yield the harness; afterwards assert that no secret reached syslog or ``scontrol``."""
    monkeypatch.setattr(batch, "FOLDER", str(tmp_path))
    logged: list[str] = []
    monkeypatch.setattr(batch.syslog, "syslog", lambda _, text: logged.append(text))
    (tmp_path / "calls").touch()
    monkeypatch.setattr("sys.argv", [str(tmp_path / "pools.json")])  # the file that is locked
    scontrol = tmp_path / "scontrol"
    scontrol.write_text(FAKE_SCONTROL.format(folder=tmp_path))
    scontrol.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    with make_oned() as oned:
        harness = BatchQueue(oned, tmp_path, batch)
        settings = role_settings.settings_text(
            "batch/pools",
            batch_endpoint=oned.endpoint,
            batch_pools=[{"name": "belle", "nodes": "belle", "lifetime_hours": 96}],
            batch_passwords={"belle": PASSWORD},
        )
        (tmp_path / "pools.json").write_text(settings)
        (tmp_path / "belle.cloud-config").write_text(f"#cloud-config\nkey: {QUEUE_KEY}\n")
        yield harness
    log_text = "\n".join(logged) + (tmp_path / "calls").read_text()
    assert PASSWORD not in log_text
    assert QUEUE_KEY not in log_text


def test_worker_vm_exists_only_while_slurm_needs_its_node(queue: BatchQueue) -> None:
    assert (
        queue.run(
            belle_1="ALLOCATED+CLOUD+NOT_RESPONDING+POWERING_UP", belle_2="IDLE+CLOUD+POWERED_DOWN"
        )
        == 0
    )
    assert queue.vm_names == ["belle-1"]
    queue.wait_until_running()
    assert queue.run() == 0
    assert queue.run(belle_1="ALLOCATED+CLOUD") == 0
    assert queue.vm_names == ["belle-1"]
    assert queue.run(belle_1="IDLE+CLOUD+POWERING_DOWN") == 0
    queue.wait_until_no_vms()
    assert queue.slurm_updates == []


def test_worker_gets_user_data_that_logs_and_other_users_cannot_see(queue: BatchQueue) -> None:
    """The user data holds the queue's key. The other user is in the workers' group (100)."""
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP")
    (vm,) = queue.oned.world.live_vms()
    context = dict(vm["machine"])["CONTEXT"]
    assert b64decode(context["USERDATA"]).decode() == f"#cloud-config\nkey: {QUEUE_KEY}\n"
    assert context["SET_HOSTNAME"] == "belle-1"
    assert context["SSH_PUBLIC_KEY"] == 'ssh-ed25519 AAAA "ada"', "the template's stay"
    # oned logs the first characters of each argument, so no secret may come first.
    (arguments,) = [
        call_arguments
        for name, call_arguments, _ in queue.oned.calls
        if name.endswith("instantiate")
    ]
    assert arguments[3][:20] == 'CONTEXT=[NETWORK="YE'
    other_user_id = queue.admin("one.user.allocate", "stranger", "password-of-mine", "core", [100])
    assert other_user_id
    response = Client(queue.oned, "stranger:password-of-mine")("one.vm.info", vm["id"])
    assert "Not authorized" in response


def test_workers_are_limited_by_the_vm_quota(queue: BatchQueue) -> None:
    """Slurm asks for five workers with a quota of two, so the program exits with 1."""
    queue.admin("one.user.quota", queue.user, "VM=[VMS=2]")
    states = {f"belle_{index}": "ALLOCATED+CLOUD+POWERING_UP" for index in range(1, 6)}
    assert queue.run(**states) == 1
    assert queue.vm_names == ["belle-1", "belle-2"]
    queue.wait_until_running()
    queue.nodes["belle-1"] = "IDLE+CLOUD+POWERING_DOWN"
    # Each run tries all nodes in turn, so the next worker depends on when belle-1 is gone.
    until(
        "another one starts",
        lambda: queue.run() == 1 and len(set(queue.vm_names) - {"belle-1"}) == 2,
    )
    assert "belle-2" in queue.vm_names


def test_worker_start_is_retried_after_an_oned_outage(queue: BatchQueue) -> None:
    for fault_kind in ("502", "garbage", "drop-before"):
        queue.oned.faults.append(Fault("one.templatepool.info", fault_kind, times=2))
        assert queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP") == 1
        assert queue.slurm_updates == []
        queue.oned.faults.clear()
    assert queue.run() == 0
    assert queue.vm_names == ["belle-1"]


@pytest.mark.parametrize("method", ["one.templatepool.info", "one.vmpool.info"])
def test_a_running_job_keeps_its_worker_through_a_failover(queue: BatchQueue, method: str) -> None:
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP")
    queue.wait_until_running()
    changes_before = queue.oned.changes()
    for fault_kind in ("drop-before", "502"):
        queue.oned.faults[:] = [Fault(method, fault_kind, times=100)]
        assert queue.run(belle_1="ALLOCATED+CLOUD") == 1
        assert queue.slurm_updates == []
    queue.oned.faults.clear()
    (worker,) = queue.oned.world.live_vms()
    worker["lcm"] = 16  # UNKNOWN, until its host reports to the new oned
    assert queue.run() == 0
    assert queue.slurm_updates == []
    assert queue.oned.changes() == changes_before


def test_lost_instantiate_response_does_not_start_a_second_vm(queue: BatchQueue) -> None:
    queue.oned.faults.append(Fault("one.template.instantiate", "drop-after"))
    exit_code = queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP")
    assert (queue.vm_names, exit_code) == (["belle-1"], 1)
    assert (queue.run(), queue.vm_names) == (0, ["belle-1"])


def test_duplicate_vm_for_a_slurm_node_is_terminated(queue: BatchQueue) -> None:
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP")
    duplicate_id = queue.admin("one.template.instantiate", 0, "belle-1")
    queue.admin("one.vm.chown", duplicate_id, queue.user, -1)
    assert queue.vm_names == ["belle-1"] * 2
    queue.wait_until_running()
    assert queue.run() == 0
    until("one is gone", lambda: queue.vm_names == ["belle-1"])


def test_no_vm_is_terminated_when_scontrol_lists_no_nodes(queue: BatchQueue) -> None:
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP")
    queue.wait_until_running()
    queue.nodes.clear()
    assert queue.run() == 1
    assert queue.vm_names == ["belle-1"]


def test_vm_that_never_joined_slurm_is_terminated_and_its_node_resumed(queue: BatchQueue) -> None:
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP")
    queue.wait_until_running()
    assert queue.run(belle_1="DOWN+CLOUD+POWERED_DOWN+NOT_RESPONDING") == 0
    assert queue.slurm_updates == ["nodename=belle-1 state=resume reason=usable again"]
    queue.wait_until_no_vms()


def test_nodes_with_a_replaced_image_power_down_after_their_jobs(queue: BatchQueue) -> None:
    """The template is changed to the image ``newer``, which new workers then boot.

    belle-2 is already draining, so only belle-1 needs an update in Slurm.
    """
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP", belle_2="ALLOCATED+CLOUD+POWERING_UP")
    queue.wait_until_running()
    new_image_id = queue.create_public_image("newer")
    new_template = re.sub(
        r'NAME="belle"\n|(?<=IMAGE=")worker',
        lambda match: "newer" * (match[0] == "worker"),
        WORKER_TEMPLATE,
    )
    queue.admin("one.template.update", 0, new_template, 1)
    assert queue.run(belle_1="ALLOCATED+CLOUD", belle_2="ALLOCATED+CLOUD+DRAIN+POWER_DOWN") == 0
    assert queue.slurm_updates == [
        "nodename=belle-1 state=power_down_asap reason=its image was replaced"
    ]
    assert queue.run(belle_3="ALLOCATED+CLOUD+POWERING_UP") == 0
    vm = queue.oned.world.named("vm", "belle-3")
    assert dict(vm["machine"])["DISK"]["IMAGE_ID"] == str(new_image_id)


def test_node_is_drained_when_its_vm_reaches_half_of_its_lifetime(queue: BatchQueue) -> None:
    """The lifetime is 96 hours, and draining starts a safety margin before half of it.

    The VM's age is set to 700 s short of 48 hours, and then to 500 s short, which is within the
    margin.
    """
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP")
    queue.wait_until_running()
    queue.oned.world.live_vms()[0]["created"] -= 48 * 3600 - 700
    assert queue.run(belle_1="ALLOCATED+CLOUD") == 0
    assert queue.slurm_updates == []
    queue.oned.world.live_vms()[0]["created"] -= 200
    assert queue.run() == 0
    assert queue.slurm_updates == [
        "nodename=belle-1 state=power_down_asap reason=half of its lifetime is over"
    ]


def test_vm_of_removed_slurm_node_is_terminated_but_unrelated_vm_stays(queue: BatchQueue) -> None:
    """``belle-9`` is named like a node that site.yml no longer has; ``belle-test`` is not."""
    belle_client = Client(queue.oned, f"belle:{PASSWORD}")
    for name in ("belle-test", "belle-9"):
        assert isinstance(belle_client("one.template.instantiate", 0, name, False, "", False), int)
    queue.wait_until_running()
    assert queue.run(belle_1="IDLE+CLOUD+POWERED_DOWN") == 0
    until("one is gone", lambda: queue.vm_names == ["belle-test"])


def test_check_mode_reports_a_missing_template_and_starts_no_vm(
    queue: BatchQueue, capsys: pytest.CaptureFixture[str]
) -> None:
    assert queue.program.adjust_all(only_check=True) == 0
    queue.admin("one.template.delete", 0)
    assert queue.program.adjust_all(only_check=True) == 1
    assert "belle may not use 'belle', or it does not exist" in capsys.readouterr().err
    assert queue.vm_names == []


def share_foreign_object(queue: BatchQueue, kind: str, template: str, *allocate_args: int) -> None:
    """Create an object that another user owns and that everybody may use.

    It gets its real name only after the change of owner, as the admin may have an object of that
    name.
    """
    owner_id = queue.admin("one.user.allocate", f"of-a-{kind}", "password-of-mine", "core")
    object_id = queue.admin(
        f"one.{kind}.allocate", template.replace('NAME="', 'NAME="_', 1), *allocate_args
    )
    queue.admin(f"one.{kind}.chown", object_id, owner_id, -1)
    queue.oned.world.get(kind, object_id)["name"] = template.split('"')[1]
    queue.admin(f"one.{kind}.chmod", object_id, *[-1] * 6, 1, 0, 0)


def test_other_users_template_of_the_same_name_is_never_instantiated(queue: BatchQueue) -> None:
    """A VM from the other user's template would receive the queue's key."""
    share_foreign_object(queue, "template", WORKER_TEMPLATE.replace("ada", "stranger"))
    assert queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP") == 0
    queue.admin("one.template.delete", 0)
    exit_code = queue.run(belle_2="ALLOCATED+CLOUD+POWERING_UP")
    assert [dict(vm["machine"])["TEMPLATE_ID"] for vm in queue.oned.world.live_vms()] == ["0"]
    assert exit_code == 1


@pytest.mark.parametrize(
    "owner_attribute", [",IMAGE_UID=0", ""], ids=["by ID", "the workers' user"]
)
def test_other_users_image_of_the_same_name_is_ignored(
    queue: BatchQueue, owner_attribute: str
) -> None:
    """The template must resolve to the original image, which has ID 0.

    It names the image's owner by ID, or not at all, which means the workers' user.
    """
    queue.admin("one.template.update", 0, f'DISK=[IMAGE="worker"{owner_attribute}]', 1)
    if not owner_attribute:
        queue.admin("one.image.chown", 0, queue.user, -1)
    share_foreign_object(queue, "image", 'NAME="worker"\nSIZE=100', 1)
    settings = json.loads((queue.folder / "pools.json").read_text())
    assert batch.WorkerPool(settings["endpoint"], settings["pools"][0]).template()[1] == "0"


def test_other_users_vm_is_neither_counted_nor_terminated(queue: BatchQueue) -> None:
    """The admin has two VMs that are named like Slurm nodes, and that anybody may manage.

    The program starts its own belle-1, and leaves both alone.
    """
    for name in ("belle-1", "belle-2"):
        vm_id = queue.admin("one.template.instantiate", 0, name)
        queue.admin("one.vm.chmod", vm_id, *[-1] * 6, 1, 1, 0)
    queue.wait_until_running()
    assert queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP") == 0
    queue.wait_until_running()
    assert queue.vm_names == ["belle-1", "belle-1", "belle-2"]


@pytest.mark.parametrize("kind", ["template", "image"])
def test_other_users_oversized_object_does_not_block_worker_start(
    queue: BatchQueue, monkeypatch, kind: str
) -> None:
    share_foreign_object(
        queue, kind, f'NAME="large"\nSIZE=1\nA={"x" * 50000}', *[1] * (kind == "image")
    )
    monkeypatch.setattr("b2ct.shared.node.client._MAX_REPLY_BYTES", 50000)
    assert queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP") == 0
    assert queue.vm_names == ["belle-1"]


def test_worker_start_waits_for_the_key_rotation_lock(queue: BatchQueue) -> None:
    """The test locks the entry point, as the role's key.sh does while it replaces the key."""
    queue.run(belle_1="IDLE+CLOUD+POWERED_DOWN")
    (queue.folder / "nodes").write_text("NodeName=belle-1 CPUTot=1 State=POWERING_UP")
    replacements = {'"/etc/b2ct/batch"': repr(str(queue.folder))}
    script = install_program("batch", queue.folder / "b2ct-batch", replacements)
    with script.open() as locked_file:
        fcntl.flock(locked_file, fcntl.LOCK_EX)
        process = subprocess.Popen([script, "belle-1"])
        waiter_pattern = rf"-> FLOCK +\w+ +WRITE {process.pid} "
        until("it waits", lambda: re.search(waiter_pattern, Path("/proc/locks").read_text()))
        assert queue.vm_names == []
    assert (process.wait(), queue.vm_names) == (0, ["belle-1"])


@pytest.mark.parametrize("state", ["ALLOCATED+CLOUD", "MIXED+CLOUD+DRAIN+POWER_DOWN"])
def test_node_of_a_preempted_vm_is_forced_down_to_requeue_its_jobs(
    queue: BatchQueue, state
) -> None:
    queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP", belle_2="IDLE+CLOUD+POWERED_DOWN")
    queue.wait_until_running()
    queue.admin("one.vm.action", "terminate-hard", 0)
    queue.wait_until_no_vms()
    assert queue.run(belle_1=state) == 0
    assert queue.slurm_updates == [
        "nodename=belle-1 state=power_down_force reason=its machine is gone"
    ]


def test_workers_of_a_paced_pool_are_created_on_hold(queue: BatchQueue) -> None:
    """In a paced pool the dispatcher releases the VMs, so they start in state HOLD (2)."""
    settings = json.loads((queue.folder / "pools.json").read_text())
    settings["pools"][0]["paced"] = True
    (queue.folder / "pools.json").write_text(json.dumps(settings))
    for _ in range(2):
        assert queue.run(belle_1="ALLOCATED+CLOUD+POWERING_UP") == 0
    assert [vm["state"] for vm in queue.oned.world.live_vms()] == [2]
