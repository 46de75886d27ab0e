"""Cloud bursting: Slurm fills the local workers first, then the remote clouds in order.

The tests run Debian's Slurm, started from the files of the ``batch`` role.
"""

from __future__ import annotations

import shlex
from types import SimpleNamespace

import pytest

from b2ct.shared.node import slurm as commands
from b2ct.shared.node.programs.overflow import ledger, scaler
from b2ct.shared.node.programs.overflow.cloud import VM_RUNNING, ListedVm
from tests.support.ansible.templates import load
from tests.support.doubles.remote_clouds import control_node_variables, render_role_file
from tests.support.node.slurm import PHYS_ACCOUNT, ROLE, slurm  # noqa: F401 - a fixture
from tests.support.waiting import until

pytestmark = pytest.mark.slow


def start_slurmctld(queue, role_variables):
    """Render slurm.conf as the ``batch`` role does, start slurmctld, and wait until it is up.

    The template needs the registered output of the role's task about the clouds, so that task's
    command runs first.
    """
    (task,) = (
        candidate
        for candidate in load(ROLE / "tasks/controller.yml")
        if "clouds" in candidate["name"]
    )
    task_output = queue.run(
        f"{shlex.join(task['ansible.builtin.command']['argv'])} 2>&- || :"
    ).split()
    role_variables = role_variables | {task["register"]: {"stdout_lines": task_output}}
    queue.run(
        "cat >/etc/slurm/slurm.conf",
        render_role_file("batch", "etc/slurm/slurm.conf", role_variables),
    )
    queue.run("slurmctld -L /var/lib/slurm/slurmctld/log")
    queue.wait("/usr/bin/scontrol ping", "UP")


@pytest.fixture
def queue(slurm, tmp_path, monkeypatch):  # noqa: F811
    """Return a running Slurm with the local partition ``jobs``, then ``padova`` and ``rented``."""
    role_variables = control_node_variables(tmp_path)
    role_variables["batch_settings"] = dict.fromkeys(
        ("ResumeProgram", "SuspendProgram"), "/bin/true"
    ) | {
        "SuspendTimeout": 1,
        "SchedulerParameters": "sched_interval=1",
        "AuthInfo": "cred_expire=10",
    }
    slurm.values = role_variables
    slurm.run(
        "cat >/etc/slurm/job_submit.lua",
        render_role_file("batch", "etc/slurm/job_submit.lua", role_variables),
    )
    start_slurmctld(slurm, role_variables)
    scontrol_wrapper = tmp_path / "scontrol"
    scontrol_wrapper.write_text(
        f'#!/bin/sh\nexec {shlex.join(slurm.nsenter)} /usr/bin/scontrol "$@"\n'
    )
    scontrol_wrapper.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(commands.syslog, "syslog", lambda *_: None)
    return slurm


def wait_for_job_node(queue, job):
    """Wait until Slurm is powering up a node for the job, and return the node's name."""
    command = f"squeue --noheader --jobs {job} --states CONFIGURING --format %N"
    queue.wait(command, "-")
    return queue.run(command)


def test_jobs_fill_local_nodes_first_and_then_each_cloud_in_order(queue):
    """The local partition ``jobs`` has two nodes, and the first cloud, padova, has three.

    A job with ``--constraint=home`` may only run locally, so it waits.
    """
    partitions = [
        wait_for_job_node(queue, queue.submit(PHYS_ACCOUNT)).partition("-")[0] for _ in range(2)
    ]
    local_only_job = queue.submit(PHYS_ACCOUNT, "--constraint=home")
    partitions += [
        wait_for_job_node(queue, queue.submit(PHYS_ACCOUNT)).partition("-")[0] for _ in range(4)
    ]
    assert partitions == ["jobs"] * 2 + ["padova"] * 3 + ["rented"]
    assert queue.run(f"squeue --noheader --jobs {local_only_job} --format %T") == "PENDING"


def test_job_moves_to_the_next_cloud_when_its_cloud_is_full(queue):
    """The job moves from the local partition ``jobs`` to padova, and then to rented.

    Once the local nodes are available again, new jobs go there first.
    """

    def nodes(partition):
        return commands.nodes_with_prefix(commands.slurm_nodes(), partition)

    def report_partition_full(partition):
        queue.wait(f"squeue --noheader --jobs {job} --format %N", partition)
        node = wait_for_job_node(queue, job)
        until("it is woken", lambda: "POWERING_UP" in nodes(partition)[node], pause_s=0.3)
        commands.set_availability(nodes(partition), drain_reason="full")
        commands.set_node_state(node, "power_down_force", "full")
        until("it is off", lambda: nodes(partition)[node] & commands.UNUSED_STATES, pause_s=0.3)
        commands.set_availability(nodes(partition), drain_reason="full")

    job = queue.submit(PHYS_ACCOUNT)
    report_partition_full("jobs")
    report_partition_full("padova")
    queue.wait(f"squeue --noheader --jobs {job} --format %N", "rented-1")
    queue.wait("sinfo --noheader --partition jobs --format %T", "^drained~$")
    commands.set_availability(nodes("jobs"))
    assert wait_for_job_node(queue, queue.submit(PHYS_ACCOUNT)).startswith("jobs-")


def test_worker_with_too_few_cpus_is_removed_and_its_job_goes_elsewhere(
    queue, tmp_path, monkeypatch
):
    """slurm.conf promises 512 CPUs for padova's workers, so Slurm refuses the real slurmd."""
    queue.run("/usr/bin/scontrol shutdown slurmctld; echo hosts: files >/etc/nsswitch.conf")
    queue.wait("pgrep -x slurmctld -r R,S,D", "^$")
    settings = {"ProctrackType": "proctrack/linuxproc", "TaskPlugin": "task/none"}
    queue.values["batch_settings"] |= settings
    padova = queue.values["batch_clouds"][0]
    padova["cpus"] = 512
    start_slurmctld(queue, queue.values)
    running_tokens = set()
    cloud = SimpleNamespace(
        list_vms=lambda: [ListedVm(token, token, VM_RUNNING) for token in running_tokens],
        start=lambda token, _: running_tokens.add(token),
        remove=running_tokens.remove,
        check=lambda: None,
    )
    tunnel = SimpleNamespace(new_peer=lambda _: ("a", "b", "10.99.0.2"), public_key=lambda: "c")
    (tmp_path / "padova.cloud-config").touch()
    monkeypatch.setattr(scaler, "FOLDER", str(tmp_path))
    monkeypatch.setattr(ledger, "LEDGER_FILE", str(tmp_path / "ledger.json"))
    monkeypatch.setitem(scaler.CLOUD_CLASSES, "opennebula", lambda _: cloud)
    cloud_ledger = ledger.Ledger()
    program = scaler.Scaler(
        cloud_ledger.state_of(padova), cloud_ledger, tunnel, {"lost_minutes": 15}, is_former=False
    )

    problems = []

    def adjust():
        problems[:] = program.adjust(commands.slurm_nodes())
        return problems

    job = queue.submit(PHYS_ACCOUNT, "--partition=padova,rented")
    node = wait_for_job_node(queue, job)
    until("its VM is started", lambda: not adjust() and running_tokens, pause_s=0.5)
    queue.run(f"slurmd -b -N {node} -L /var/log/slurmd")
    until("it is reported", adjust, pause_s=0.5)
    assert problems[0].startswith("padova: Slurm refuses a worker: Low ") and not running_tokens
    queue.wait(f"squeue --noheader --jobs {job} --format %N", "rented-1")


def test_queued_jobs_survive_the_removal_of_remote_clouds(queue):
    """Slurm restarts with one cloud and then with none, while a job is on hold.

    Afterwards only the two local nodes remain, and ``--constraint=home`` (local only) still works.
    """
    job = queue.submit(PHYS_ACCOUNT, "--hold")
    for clouds in (queue.values["batch_clouds"][:1], []):
        queue.run("/usr/bin/scontrol shutdown slurmctld")
        queue.wait("pgrep -x slurmctld -r R,S,D", "^$")
        start_slurmctld(queue, queue.values | {"batch_clouds": clouds})
    queue.run(f"/usr/bin/scontrol release {job}")
    assert wait_for_job_node(queue, job) == "jobs-1"
    assert wait_for_job_node(queue, queue.submit(PHYS_ACCOUNT, "--constraint=home")) == "jobs-2"
    assert queue.run("sinfo --noheader --Node --format=%R").split() == ["jobs"] * 2


@pytest.mark.parametrize("options", ["", "--constraint=home"])
def test_a_job_that_no_partition_can_ever_run_is_refused(queue, options):
    """A job may run for at most half of a worker's lifetime."""
    max_minutes = queue.values["batch_pools"][0]["lifetime_hours"] * 30
    with pytest.raises(AssertionError, match="time limit is invalid"):
        queue.submit(PHYS_ACCOUNT, f"{options} --time={max_minutes + 1}")
    # The remote partitions refuse two-node jobs, but the local partition accepts them.
    assert queue.submit(PHYS_ACCOUNT, f"{options} --time={max_minutes} --nodes=2").isdigit()
