"""Grid jobs through the real ARC and Slurm. The tests run in their order."""

import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest
import yaml

from b2ct.node.client import Client
from b2ct.node.machines import read_machines
from tests.containers.grid import CE, GridJobs, Submitter, on, trust
from tests.waiting import until

INVENTORY = Path(__file__).parents[1] / "inventory"
CLOUD = Path(os.environ["B2CT_SESSION_FOLDER"]) / "cloud"


def b2ct(*arguments):
    done = subprocess.run(["b2ct", *arguments], capture_output=True, text=True, check=False)
    print(done.stdout, done.stderr)
    return done.stdout


def oned():
    return Client("http://10.89.0.1:2633/RPC2", login=(CLOUD / "one_auth").read_text().strip())


@pytest.fixture(scope="module", autouse=True)
def handed_over():
    text = b2ct("workers", "handover", INVENTORY, "jobs")
    trust(text[text.index("-----BEGIN") :])


class TestJobs(GridJobs):
    def workers(self):
        return list(read_machines(oned(), print, extended=False))

    def test_a_job_survives_its_worker_and_an_outage_of_the_front_end(self):
        pilot = Submitter()
        jobs = pilot.submit("test -e begun || { touch begun; sleep 3000; }; echo again")
        until("it runs", lambda: on("control1", "find /srv/batch/.grid -name begun"), pause_s=5)
        (worker,) = self.workers()
        oned().call("one.vm.action", "terminate-hard", worker.number)
        process = int((CLOUD / "pid").read_text())
        os.kill(process, signal.SIGSTOP)
        try:
            jobs += pilot.submit("echo meanwhile")
            until("it is queued", lambda: on("control1", "squeue -h | wc -l") == "2", pause_s=5)
        finally:
            os.kill(process, signal.SIGCONT)
        assert sorted(pilot.outputs(jobs)) == ["again", "meanwhile"]


def test_a_token_gets_only_the_first_matching_account_and_its_partition():
    assert Submitter(scope="theory.run").submit("true", '(queue="theory")') == []
    theorist = Submitter(**{"sub": "emmy", "scope": "openid theory.run", "wlcg.groups": []})
    assert theorist.submit("true", '(queue="jobs")') == []
    jobs = theorist.submit("echo $(id --name --user) $SLURM_JOB_PARTITION $SLURM_JOB_ACCOUNT")
    assert theorist.outputs(jobs) == ["grid-theory theory theory"]


def test_a_batch_user_reaches_neither_arc_nor_the_gate_nor_its_key():
    paths = "/run/b2ct-grid-relay.socket /run/b2ct-grid-gate/socket /etc/b2ct/grid/gate.key"
    assert on("control1", f"cd /; runuser -u phys -- find {paths} -readable -o -writable") == ""


def test_requests_without_a_length_pass_the_gate():
    pilot = Submitter(aud=["https://ce.example.org", CE])
    assert pilot.status("delegations?action=new", "-X POST") == "201"
    (job,) = pilot.submit("until test -s big; do sleep 2; done; sleep 20; wc -c <big")
    on("organisation", "head -c 20000000 /dev/zero >big")
    path = f"jobs/{job.rpartition('/')[2]}/session/big"
    assert pilot.status(path, "-T big -H 'Transfer-Encoding: chunked'") == "200"
    assert pilot.outputs([job]) == ["20000000"]


def test_arc_returns_after_a_request_while_it_was_down():
    on("control1", "systemctl stop arc-arex-ws")
    status = Submitter().status()
    on("control1", "systemctl start arc-arex-ws")
    assert status == "502"
    until("it answers", lambda: Submitter().status() == "200", pause_s=3)


def test_nobody_gets_past_the_gate_while_it_is_down():
    on("control1", "systemctl stop b2ct-grid-gate")
    status = Submitter().status()
    on("control1", "systemctl start b2ct-grid-gate")
    assert status == "500"


def test_the_package_has_made_no_test_ca():
    assert on("control1", "find /etc/grid-security/certificates /etc/arc.conf.d -mindepth 1") == ""


def test_prune_removes_the_ce_and_leaves_the_queue(tmp_path):
    folder = shutil.copytree(INVENTORY, tmp_path / "inventory")
    site = yaml.safe_load((folder / "site.yml").read_text())
    del site["grid"]
    (folder / "site.yml").write_text(yaml.safe_dump(site))
    b2ct("prune", folder, "--consent")
    folders = "/etc/b2ct /etc/nginx /etc/systemd/system /usr/local/sbin"
    left = on("control1", f"find {folders} ! -type d ! -path '/etc/b2ct/ca/*'; ps -e")
    assert not [line for line in left.splitlines() if "grid" in line or "arc-" in line]
    assert "arched" not in left and "slurmctld" in left
    assert on("control1", "ls /srv/batch/.grid")
