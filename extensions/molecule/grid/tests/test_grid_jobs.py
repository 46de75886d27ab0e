"""Grid jobs through the real ARC and Slurm. The tests run in their order."""

import os
import signal
import subprocess
from pathlib import Path

import pytest

from b2ct.shared.node.client import Client
from b2ct.shared.node.vms import read_vms
from tests.containers.grid import GridJobs, Submitter, on, trust
from tests.support.waiting import until

INVENTORY = Path(__file__).parents[1] / "inventory"
CLOUD_FOLDER = Path(os.environ["B2CT_SESSION_FOLDER"]) / "cloud"


def oned():
    return Client(
        "http://10.89.0.1:2633/RPC2", login=(CLOUD_FOLDER / "one_auth").read_text().strip()
    )


@pytest.fixture(scope="module", autouse=True)
def trust_handover_ca():
    """Trust the CA certificate that `b2ct workers handover` prints."""
    text = subprocess.check_output(["b2ct", "workers", "handover", INVENTORY, "jobs"], text=True)
    trust(text[text.index("-----BEGIN") :])


class TestJobs(GridJobs):
    def workers(self):
        return list(read_vms(oned(), print, extended=False))

    def test_a_job_survives_its_worker_and_an_outage_of_the_front_end(self):
        """Terminate a job's worker VM, and submit a second job while oned is frozen.

        The first job sleeps in its first run, and prints "again" when it runs a second time.
        """
        pilot = Submitter()
        jobs = pilot.submit("test -e begun || { touch begun; sleep 3000; }; echo again")
        until("it runs", lambda: on("control1", "find /srv/batch/.grid -name begun"), pause_s=5)
        until("its VO's share counts it", lambda: pilot.load("jobs_belle") == 1, 900, pause_s=10)
        (worker,) = self.workers()
        oned().call("one.vm.action", "terminate-hard", worker.vm_id)
        oned_pid = int((CLOUD_FOLDER / "pid").read_text())
        os.kill(oned_pid, signal.SIGSTOP)
        try:
            jobs += pilot.submit("echo meanwhile")
            until("it is queued", lambda: on("control1", "squeue -h | wc -l") == "2", pause_s=5)
        finally:
            os.kill(oned_pid, signal.SIGCONT)
        assert sorted(pilot.outputs(jobs)) == ["again", "meanwhile"]


def test_a_token_gets_only_the_first_matching_account_and_its_partition():
    """The first token matches two accounts, and may not use the partition of the second.

    emmy's token matches only the account "theory". ``submit`` returns no jobs if it is refused.
    """
    assert Submitter(scope="theory.run").submit("true", '(queue="theory")') == []
    theorist = Submitter(**{"sub": "emmy", "scope": "openid theory.run", "wlcg.groups": []})
    assert theorist.submit("true", '(queue="jobs")') == []
    jobs = theorist.submit("echo $(id --name --user) $SLURM_JOB_PARTITION $SLURM_JOB_ACCOUNT")
    assert theorist.outputs(jobs) == ["grid-theory theory theory"]


def test_batch_user_cannot_access_grid_sockets_or_gate_key():
    """phys is an ordinary Slurm user. The gate is the service that checks the grid jobs' tokens."""
    paths = "/run/b2ct-grid-relay.socket /run/b2ct-grid-gate/socket /etc/b2ct/grid/gate.key"
    assert on("control1", f"cd /; runuser -u phys -- find {paths} -readable -o -writable") == ""


def test_arc_package_installs_no_test_ca():
    assert on("control1", "find /etc/grid-security/certificates /etc/arc.conf.d -mindepth 1") == ""
