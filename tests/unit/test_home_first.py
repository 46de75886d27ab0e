"""The order of the clouds with Debian's Slurm, started from the files of the role ``batch``."""

from __future__ import annotations

import shlex

import pytest

from b2ct.node import slurm as commands
from tests.abroad import rendered, variables
from tests.unit.test_fair_share import PHYS, slurm  # noqa: F401 - a fixture

pytestmark = pytest.mark.slow


@pytest.fixture
def queue(slurm, tmp_path, monkeypatch):  # noqa: F811
    values = variables(tmp_path)
    values["batch_settings"] = dict.fromkeys(("ResumeProgram", "SuspendProgram"), "/bin/true") | {
        "SuspendTimeout": 1,
        "SchedulerParameters": "sched_interval=1,requeue_delay=1",
        "AuthInfo": "cred_expire=5",
    }
    for name in ("slurm.conf", "job_submit.lua"):
        slurm.run(f"cat >/etc/slurm/{name}", rendered("batch", f"etc/slurm/{name}", values))
    slurm.run("slurmctld -L /var/lib/slurm/slurmctld/log")
    slurm.wait("scontrol ping", "UP")
    program = tmp_path / "scontrol"
    program.write_text(f'#!/bin/sh\nexec {shlex.join(slurm.enter)} /usr/bin/scontrol "$@"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(commands.syslog, "syslog", lambda *_: None)
    return slurm


def node_of(queue, job):
    command = f"squeue --noheader --jobs {job} --states CONFIGURING --format %N"
    queue.wait(command, "-")
    return queue.run(command)


def test_home_is_filled_first_and_then_each_cloud_in_its_order(queue):
    found = [node_of(queue, queue.submit(PHYS)).partition("-")[0] for _ in range(2)]
    homely = queue.submit(PHYS, "--constraint=home")
    found += [node_of(queue, queue.submit(PHYS)).partition("-")[0] for _ in range(4)]
    assert found == ["jobs"] * 2 + ["padova"] * 3 + ["rented"]
    assert queue.run(f"squeue --noheader --jobs {homely} --format %T") == "PENDING"


def test_the_job_of_a_full_cloud_goes_to_the_next_one(queue):
    job = queue.submit(PHYS)
    for full in ("jobs", "padova"):
        queue.wait(f"squeue --noheader --jobs {job} --format %N", full)
        node = node_of(queue, job)
        nodes = commands.of_partition(commands.slurm_nodes(), full)
        commands.update(node, "power_down_force", "full")
        commands.offer(nodes, unless="full")
        queue.wait(f"scontrol show node {node}", "POWER(ING|ED)_DOWN")
        commands.offer(commands.of_partition(commands.slurm_nodes(), full), unless="full")
    queue.wait(f"squeue --noheader --jobs {job} --format %N", "rented-1")
    queue.wait("sinfo --noheader --partition jobs --format %T", "^drained~$")
    commands.offer(commands.of_partition(commands.slurm_nodes(), "jobs"))
    assert node_of(queue, queue.submit(PHYS)).startswith("jobs-")
