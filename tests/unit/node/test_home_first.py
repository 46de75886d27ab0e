"""The order of the clouds with Debian's Slurm, started from the files of the role ``batch``."""

from __future__ import annotations

import shlex
from types import SimpleNamespace

import pytest

from b2ct.node import slurm as commands
from b2ct.node.programs.overflow import ledger, scaler
from b2ct.node.programs.overflow.cloud import VM_RUNNING, ListedVm
from tests.support.ansible.templates import load
from tests.support.doubles.remote_clouds import control_node_variables, render_role_file
from tests.support.node.slurm import PHYS_ACCOUNT, ROLE, slurm  # noqa: F401 - a fixture
from tests.support.waiting import until

pytestmark = pytest.mark.slow


def start(queue, values):
    (task,) = (it for it in load(ROLE / "tasks/controller.yml") if "clouds" in it["name"])
    known = queue.run(f"{shlex.join(task['ansible.builtin.command']['argv'])} 2>&- || :").split()
    values = values | {task["register"]: {"stdout_lines": known}}
    queue.run(
        "cat >/etc/slurm/slurm.conf", render_role_file("batch", "etc/slurm/slurm.conf", values)
    )
    queue.run("slurmctld -L /var/lib/slurm/slurmctld/log")
    queue.wait("/usr/bin/scontrol ping", "UP")


@pytest.fixture
def queue(slurm, tmp_path, monkeypatch):  # noqa: F811
    values = control_node_variables(tmp_path)
    values["batch_settings"] = dict.fromkeys(("ResumeProgram", "SuspendProgram"), "/bin/true") | {
        "SuspendTimeout": 1,
        "SchedulerParameters": "sched_interval=1",
        "AuthInfo": "cred_expire=10",
    }
    slurm.values = values
    slurm.run(
        "cat >/etc/slurm/job_submit.lua",
        render_role_file("batch", "etc/slurm/job_submit.lua", values),
    )
    start(slurm, values)
    program = tmp_path / "scontrol"
    program.write_text(f'#!/bin/sh\nexec {shlex.join(slurm.nsenter)} /usr/bin/scontrol "$@"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(commands.syslog, "syslog", lambda *_: None)
    return slurm


def node_of(queue, job):
    command = f"squeue --noheader --jobs {job} --states CONFIGURING --format %N"
    queue.wait(command, "-")
    return queue.run(command)


def test_home_is_filled_first_and_then_each_cloud_in_its_order(queue):
    found = [node_of(queue, queue.submit(PHYS_ACCOUNT)).partition("-")[0] for _ in range(2)]
    homely = queue.submit(PHYS_ACCOUNT, "--constraint=home")
    found += [node_of(queue, queue.submit(PHYS_ACCOUNT)).partition("-")[0] for _ in range(4)]
    assert found == ["jobs"] * 2 + ["padova"] * 3 + ["rented"]
    assert queue.run(f"squeue --noheader --jobs {homely} --format %T") == "PENDING"


def test_the_job_of_a_full_cloud_goes_to_the_next_one(queue):
    def nodes(partition):
        return commands.nodes_with_prefix(commands.slurm_nodes(), partition)

    def give_up(partition):
        queue.wait(f"squeue --noheader --jobs {job} --format %N", partition)
        node = node_of(queue, job)
        until("it is woken", lambda: "POWERING_UP" in nodes(partition)[node], pause_s=0.3)
        commands.set_availability(nodes(partition), drain_reason="full")
        commands.set_node_state(node, "power_down_force", "full")
        until("it is off", lambda: nodes(partition)[node] & commands.UNUSED_STATES, pause_s=0.3)
        commands.set_availability(nodes(partition), drain_reason="full")

    job = queue.submit(PHYS_ACCOUNT)
    give_up("jobs")
    give_up("padova")
    queue.wait(f"squeue --noheader --jobs {job} --format %N", "rented-1")
    queue.wait("sinfo --noheader --partition jobs --format %T", "^drained~$")
    commands.set_availability(nodes("jobs"))
    assert node_of(queue, queue.submit(PHYS_ACCOUNT)).startswith("jobs-")


def test_a_worker_with_too_few_processors_is_removed_and_its_job_goes_elsewhere(
    queue, tmp_path, monkeypatch
):
    queue.run("/usr/bin/scontrol shutdown slurmctld; echo hosts: files >/etc/nsswitch.conf")
    queue.wait("pgrep -x slurmctld -r R,S,D", "^$")
    settings = {"ProctrackType": "proctrack/linuxproc", "TaskPlugin": "task/none"}
    queue.values["batch_settings"] |= settings
    padova = queue.values["batch_clouds"][0]
    padova["cpus"] = 512
    start(queue, queue.values)
    running = set()
    cloud = SimpleNamespace(
        list_vms=lambda: [ListedVm(token, token, VM_RUNNING) for token in running],
        start=lambda token, _: running.add(token),
        remove=running.remove,
        check=lambda: None,
    )
    tunnel = SimpleNamespace(new_peer=lambda _: ("a", "b", "10.99.0.2"), public_key=lambda: "c")
    (tmp_path / "padova.cloud-config").touch()
    monkeypatch.setattr(scaler, "FOLDER", str(tmp_path))
    monkeypatch.setattr(ledger, "LEDGER_FILE", str(tmp_path / "ledger.json"))
    monkeypatch.setitem(scaler.CLOUD_CLASSES, "opennebula", lambda _: cloud)
    books = ledger.Ledger()
    program = scaler.Scaler(
        books.state_of(padova), books, tunnel, {"lost_minutes": 15}, is_former=False
    )

    problems = []

    def adjust():
        problems[:] = program.adjust(commands.slurm_nodes())
        return problems

    job = queue.submit(PHYS_ACCOUNT, "--partition=padova,rented")
    node = node_of(queue, job)
    until("its VM is started", lambda: not adjust() and running, pause_s=0.5)
    queue.run(f"slurmd -b -N {node} -L /var/log/slurmd")
    until("it is reported", adjust, pause_s=0.5)
    assert problems[0].startswith("padova: Slurm refuses a worker: Low ") and not running
    queue.wait(f"squeue --noheader --jobs {job} --format %N", "rented-1")


def test_jobs_outlive_a_cloud_that_is_removed(queue):
    job = queue.submit(PHYS_ACCOUNT, "--hold")
    for clouds in (queue.values["batch_clouds"][:1], []):
        queue.run("/usr/bin/scontrol shutdown slurmctld")
        queue.wait("pgrep -x slurmctld -r R,S,D", "^$")
        start(queue, queue.values | {"batch_clouds": clouds})
    queue.run(f"/usr/bin/scontrol release {job}")
    assert node_of(queue, job) == "jobs-1"
    assert node_of(queue, queue.submit(PHYS_ACCOUNT, "--constraint=home")) == "jobs-2"
    assert queue.run("sinfo --noheader --Node --format=%R").split() == ["jobs"] * 2


@pytest.mark.parametrize("options", ["", "--constraint=home"])
def test_a_job_that_no_partition_can_ever_run_is_refused(queue, options):
    minutes = queue.values["batch_pools"][0]["lifetime_hours"] * 30
    with pytest.raises(AssertionError, match="time limit is invalid"):
        queue.submit(PHYS_ACCOUNT, f"{options} --time={minutes + 1}")
    # The partitions of the clouds take no job with two nodes.
    assert queue.submit(PHYS_ACCOUNT, f"{options} --time={minutes} --nodes=2").isdigit()
