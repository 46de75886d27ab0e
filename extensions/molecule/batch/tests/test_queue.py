"""Jobs come in, machines start, jobs are done, and machines are gone."""

import os
import re
import shlex
import signal
import subprocess
import time
from pathlib import Path

import pytest

from b2ct.node.client import Client
from b2ct.node.vms import read_vms
from tests.support.waiting import until

testinfra_hosts = ["ssh://control1"]
#: What `number` of the site allows.
MOST = 3


class Queue:
    """The queue, as its user sees it on the controller, and the containers of its machines."""

    def __init__(self, host):
        self.host = host

    def submit(self, command, *options):
        told = self.host.check_output(
            "runuser --login phys --command %s",
            shlex.join(["sbatch", "--parsable", *options, "--wrap", command]),
        )
        return told.strip()

    def jobs(self):
        return self.host.check_output("squeue --noheader --array --format=%T").splitlines()

    def done(self):
        until("all jobs are done", lambda: not self.jobs(), pause_s=2)

    def gone(self):
        until("the machines are gone", lambda: not machines(), pause_s=2)


def machines():
    """Return the containers that are machines, by the names of their nodes."""
    command = ["podman", "ps", "--format", "{{.Names}}"]
    names = subprocess.run(command, check=True, capture_output=True, text=True).stdout.split()
    return [name for name in names if name.startswith("vm")]


@pytest.fixture
def queue(host):
    return Queue(host)


def test_a_job_starts_a_machine_that_leaves(queue, host):
    begun = time.monotonic()
    number = queue.submit("id --name --user; hostname")
    until("a machine starts", machines)
    queue.done()
    print(f"the job was done after {time.monotonic() - begun:.0f} s")
    output = host.file(f"/srv/batch/phys/slurm-{number}.out").content_string
    assert output.splitlines() == ["phys", "belle-1"]
    queue.gone()


def test_a_burst_of_jobs_stays_within_the_quota(queue, host):
    """While it lasts, the controller is restarted, and OpenNebula does not answer for a while."""
    queue.submit("echo done >burst-$SLURM_ARRAY_TASK_ID", "--array=1-200", "--output=/dev/null")
    assert len(queue.jobs()) == 200
    seen = set()
    oned = int((Path(os.environ["B2CT_SESSION_FOLDER"]) / "cloud/pid").read_text())

    def is_done():
        running = machines()
        assert len(running) <= MOST
        seen.update(running)
        return not queue.jobs()

    until("the machines work", lambda: is_done() or len(queue.jobs()) < 190, pause_s=1)
    os.kill(oned, signal.SIGSTOP)
    try:
        host.check_output("systemctl restart slurmctld")
        time.sleep(10)
    finally:
        os.kill(oned, signal.SIGCONT)
    until("all jobs are done", is_done, pause_s=1)
    assert len(seen) >= MOST
    assert host.check_output("ls /srv/batch/phys | grep --count ^burst-") == "200"
    queue.gone()


def test_a_drained_node_is_replaced(queue, host):
    number = queue.submit("sleep 1")
    queue.done()
    (machine,) = machines()
    job = host.check_output("scontrol --oneliner show job %s", number)
    name = re.search(r" NodeList=(\S+)", job)[1]
    host.check_output("scontrol update nodename=%s state=drain reason=broken", name)
    queue.gone()
    queue.submit("hostname")
    queue.done()
    assert machine not in machines()
    queue.gone()


def test_the_job_of_a_worker_that_gives_way_runs_again(queue, host):
    """The machine is removed as the dispatcher removes it."""
    number = queue.submit("test -e begun || { touch begun; sleep 3000; }; echo finished")
    until("it has begun", lambda: host.file("/srv/batch/phys/begun").exists, pause_s=1)
    login = (Path(os.environ["B2CT_SESSION_FOLDER"]) / "cloud/one_auth").read_text().strip()
    oned = Client("http://10.89.0.1:2633/RPC2", login=login)
    (machine,) = read_vms(oned, print, extended=False)
    oned.call("one.vm.action", "terminate-hard", machine.vm_id)
    queue.done()
    assert "finished" in host.file(f"/srv/batch/phys/slurm-{number}.out").content_string
    assert "its machine is gone" in host.check_output("journalctl -t b2ct-batch")
    queue.gone()


def test_secrets_stay_secret(host):
    """Neither in a log, nor readable by the users of the queue."""
    key = host.check_output("base64 --wrap=0 /etc/munge/munge.key")
    log = host.check_output("journalctl --output=cat")
    assert "its VM starts" in log
    assert key not in log
    assert "not-a-real-password" not in log.replace("content=not-a-real-password", "")
    assert host.run("runuser --user phys -- ls /etc/b2ct/batch").rc != 0
