"""Submitted Slurm jobs start worker VMs, which are removed when the jobs are done."""

import os
import re
import shlex
import signal
import subprocess
import time
from pathlib import Path

import pytest

from b2ct.shared.node.client import Client
from b2ct.shared.node.vms import read_vms
from tests.support.waiting import until

testinfra_hosts = ["ssh://control1"]
#: The limit that the site's setting `number` imposes.
MAX_WORKERS = 3


class SlurmQueue:
    """The Slurm queue, as the user phys sees it on the controller."""

    def __init__(self, host):
        self.host = host

    def submit(self, command, *options):
        """Submit a shell command as a batch job, and return the job ID."""
        output = self.host.check_output(
            "runuser --login phys --command %s",
            shlex.join(["sbatch", "--parsable", *options, "--wrap", command]),
        )
        return output.strip()

    def job_states(self):
        return self.host.check_output("squeue --noheader --array --format=%T").splitlines()

    def wait_for_jobs(self):
        until("all jobs are done", lambda: not self.job_states(), pause_s=2)

    def wait_for_no_workers(self):
        until("the machines are gone", lambda: not worker_containers(), pause_s=2)


def worker_containers():
    """Return the names of the running containers that stand in for worker VMs."""
    command = ["podman", "ps", "--format", "{{.Names}}"]
    names = subprocess.run(command, check=True, capture_output=True, text=True).stdout.split()
    return [name for name in names if name.startswith("vm")]


@pytest.fixture
def queue(host):
    return SlurmQueue(host)


def test_job_starts_worker_that_is_removed_afterwards(queue, host):
    """The job prints its user and its host: phys, and the first worker, belle-1."""
    started_at = time.monotonic()
    job_id = queue.submit("id --name --user; hostname")
    until("a machine starts", worker_containers)
    queue.wait_for_jobs()
    print(f"the job was done after {time.monotonic() - started_at:.0f} s")
    output = host.file(f"/srv/batch/phys/slurm-{job_id}.out").content_string
    assert output.splitlines() == ["phys", "belle-1"]
    queue.wait_for_no_workers()


def test_burst_of_200_jobs_stays_within_worker_limit(queue, host):
    """All jobs finish although slurmctld restarts and oned is frozen for ten seconds."""
    queue.submit("echo done >burst-$SLURM_ARRAY_TASK_ID", "--array=1-200", "--output=/dev/null")
    assert len(queue.job_states()) == 200
    workers_seen = set()
    oned_pid = int((Path(os.environ["B2CT_SESSION_FOLDER"]) / "cloud/pid").read_text())

    def is_done():
        running = worker_containers()
        assert len(running) <= MAX_WORKERS
        workers_seen.update(running)
        return not queue.job_states()

    until("the machines work", lambda: is_done() or len(queue.job_states()) < 190, pause_s=1)
    os.kill(oned_pid, signal.SIGSTOP)
    try:
        host.check_output("systemctl restart slurmctld")
        time.sleep(10)
    finally:
        os.kill(oned_pid, signal.SIGCONT)
    until("all jobs are done", is_done, pause_s=1)
    assert len(workers_seen) >= MAX_WORKERS
    assert host.check_output("ls /srv/batch/phys | grep --count ^burst-") == "200"
    queue.wait_for_no_workers()


def test_drained_worker_is_removed_and_replaced(queue, host):
    """Drain the worker of a first job in Slurm. The next job must get a new worker."""
    job_id = queue.submit("sleep 1")
    queue.wait_for_jobs()
    (drained_worker,) = worker_containers()
    job = host.check_output("scontrol --oneliner show job %s", job_id)
    node_name = re.search(r" NodeList=(\S+)", job)[1]
    host.check_output("scontrol update nodename=%s state=drain reason=broken", node_name)
    queue.wait_for_no_workers()
    queue.submit("hostname")
    queue.wait_for_jobs()
    assert drained_worker not in worker_containers()
    queue.wait_for_no_workers()


def test_job_of_preempted_worker_runs_again(queue, host):
    """Terminate the worker VM in the middle of a job, as the dispatcher does to preempt it.

    The job's first run creates the file "begun" and sleeps. The second finds the file and ends.
    """
    job_id = queue.submit("test -e begun || { touch begun; sleep 3000; }; echo finished")
    until("it has begun", lambda: host.file("/srv/batch/phys/begun").exists, pause_s=1)
    login = (Path(os.environ["B2CT_SESSION_FOLDER"]) / "cloud/one_auth").read_text().strip()
    oned = Client("http://10.89.0.1:2633/RPC2", login=login)
    (vm,) = read_vms(oned, print, extended=False)
    oned.call("one.vm.action", "terminate-hard", vm.vm_id)
    queue.wait_for_jobs()
    assert "finished" in host.file(f"/srv/batch/phys/slurm-{job_id}.out").content_string
    assert "its machine is gone" in host.check_output("journalctl -t b2ct-batch")
    queue.wait_for_no_workers()


def test_secrets_are_not_logged_or_readable_by_users(host):
    """The secrets are the munge key and the OpenNebula password "not-a-real-password".

    phys is an ordinary user of the queue. The message "its VM starts" proves that the journal has
    the batch service's log.
    """
    munge_key = host.check_output("base64 --wrap=0 /etc/munge/munge.key")
    log = host.check_output("journalctl --output=cat")
    assert "its VM starts" in log
    assert munge_key not in log
    assert "not-a-real-password" not in log.replace("content=not-a-real-password", "")
    assert host.run("runuser --user phys -- ls /etc/b2ct/batch").rc != 0
