"""The tests that the scenarios grid and grid_cloud share: an organisation uses the ARC client."""

from __future__ import annotations

import json
import re
import subprocess
import time
from xml.etree import ElementTree

import pytest

from tests.support.waiting import until

IAM = "https://iam.scenario.example.org"
CE = "https://ce.scenario.example.org:9443"
#: Seconds that jobs may take on an emulated worker.
SLOW_S = 3600
#: The claims of a token, and what the gate logs.
REFUSED = {
    "issuer": ({"iss": f"{IAM}/other"}, "the issuer is unknown"),
    "signature": ({"signer": "other"}, "Signature verification failed"),
    "algorithm": ({"algorithm": "HS256"}, "alg value is not allowed"),
    "audience": ({"aud": "https://ce.example.org:9443"}, "no account matches"),
    "group": ({"wlcg.groups": ["/belle"]}, "no account matches"),
    "expired": ({"exp": int(time.time()) - 600}, "has expired"),
    "banned": ({"sub": "mallory"}, "mallory is banned"),
    "listed": ({"sub": "Trudy"}, "Trudy is banned"),
}


def attempt(node: str, script: str, feed: str = "") -> subprocess.CompletedProcess[str]:
    argv = ["podman", "exec", "-i", node, "sh", "-ec", f"exec 2>&1; cd /var/tmp; {script}"]
    return subprocess.run(argv, input=feed, capture_output=True, text=True, check=False)


def on(node: str, script: str, feed: str = "") -> str:
    done = attempt(node, script, feed)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.strip()


def trust(authority: str, node: str = "organisation") -> None:
    script = "cat >/usr/local/share/ca-certificates/site.crt; update-ca-certificates"
    on(node, script, authority)


class Submitter:
    """The holder of a token, by default of a valid one."""

    def __init__(self, **claims: object) -> None:
        valid = {"iss": f"{IAM}/belle", "aud": CE, "sub": "pilot", "exp": int(time.time()) + 86400}
        valid["wlcg.groups"] = ["/belle", "/belle/pilots"]
        self.token = on("organisation", "issuer token", json.dumps(valid | claims))

    def run(self, command: str) -> str:
        prefix = "read -r BEARER_TOKEN; export BEARER_TOKEN X509_CERT_POLICY=system"
        return attempt("organisation", f"{prefix}; {command}", f"{self.token}\n").stdout

    def submit(self, script: str, xrsl: str = "", count: int = 1) -> list[str]:
        """Return the URLs of the accepted jobs."""
        on("organisation", "cat >job.sh", f"#!/bin/sh\n{script}\n")
        on(
            "organisation",
            "cat >job.xrsl",
            f'&(executable="job.sh")(stdout="out")(join="yes"){xrsl}',
        )
        arcsub = f"arcsub -t 300 -C {CE}/arex -Q NONE -T arcrest job.xrsl"
        output = self.run(f"for _ in $(seq {count}); do {arcsub}; done")
        print(output)
        return re.findall(r"Job submitted with jobid: (\S+)", output)

    def wait(self, jobs: list[str]) -> list[str]:
        """Return the final states."""
        assert jobs

        def ended() -> list[str]:
            report = self.run(f"arcstat {' '.join(jobs)}")
            return re.findall(r"State: (Finished|Failed|Killed)", report)

        until("the jobs end", lambda: len(ended()) == len(jobs), SLOW_S, pause_s=20)
        return ended()

    def outputs(self, jobs: list[str]) -> list[str]:
        """Return the lines that the jobs have printed."""
        assert self.wait(jobs) == ["Finished"] * len(jobs)
        print(self.run(f"rm -rf results; arcget -t 300 -D results {' '.join(jobs)}"))
        return on("organisation", "cat results/*/out").splitlines()

    def load(self, share: str) -> int:
        """Return the running and waiting jobs of a share, which DIRAC asks for as QUEUE_VO."""
        curl = f"curl -sS -H @- -H 'Accept: application/xml' '{CE}/arex/rest/1.1/info?schema=glue2'"
        text = on("organisation", curl, f"Authorization: Bearer {self.token}")
        shares = ElementTree.fromstring(text).iterfind(".//{*}ComputingShare")
        (found,) = (entry for entry in shares if entry.findtext("{*}ID", "").endswith(share))
        return sum(
            int(found.findtext(f"{{*}}{state}Jobs", "0")) for state in ("Running", "Waiting")
        )

    def status(self, path: str = "jobs", options: str = "") -> str:
        """Return the HTTP status of a request."""
        url = f"{CE}/arex/rest/1.1/{path}"
        curl = f"curl -sS -o /dev/null -w '%{{http_code}}' -H @- {options} '{url}'"
        return on("organisation", curl, f"Authorization: Bearer {self.token}")


class GridJobs:
    """A subclass has ``workers()``, which returns the running workers."""

    def test_a_job_starts_a_worker_and_returns_its_output(self):
        assert not self.workers()
        pilot = Submitter()
        jobs = pilot.submit("id --name --user; hostname")
        until("a worker starts", self.workers, pause_s=10)
        assert pilot.outputs(jobs) == ["grid-belle", "jobs-1"]

    @pytest.mark.parametrize("fault", REFUSED)
    def test_a_token_is_refused(self, fault):
        claims, reason = REFUSED[fault]
        stranger = Submitter(**claims)
        assert stranger.submit("true") == []
        assert stranger.status("jobs/1/session/out") == "403"
        assert stranger.status("jobs/1/session", "-X PROPFIND") == "403"
        assert stranger.status() == "403"
        assert reason in on("control1", "journalctl -u b2ct-grid-gate -n 1")

    def test_jobs_cannot_read_a_home_that_its_owner_has_opened(self):
        on("control1", "runuser -l phys -c 'echo draft >thesis; chmod 755 . thesis'")
        read = "cat /srv/batch/phys/thesis"
        assert on("control1", f"runuser -u nobody {read}") == "draft"
        pilot = Submitter()
        (line,) = pilot.outputs(pilot.submit(f"{read} || true"))
        assert line.endswith("Permission denied")

    def test_the_ce_fetches_no_url_for_a_job(self):
        pilot = Submitter()
        jobs = pilot.submit("true", f'(inputfiles=("keys" "{IAM}/other/keys?staged"))')
        assert pilot.wait(jobs) == ["Failed"]
        requests = on("organisation", "journalctl -u issuer")
        assert "/belle/keys" in requests and "staged" not in requests

    def test_requests_without_a_length_pass_the_gate(self):
        pilot = Submitter(aud=["https://ce.example.org", CE])
        assert pilot.status("delegations?action=new", "-X POST") == "201"
        (job,) = pilot.submit("until test -s big; do sleep 2; done; sleep 20; wc -c <big")
        on("organisation", "head -c 20000000 /dev/zero >big")
        path = f"jobs/{job.rpartition('/')[2]}/session/big"
        assert pilot.status(path, "-T big -H 'Transfer-Encoding: chunked'") == "200"
        assert pilot.outputs([job]) == ["20000000"]

    def test_arc_returns_after_a_request_while_it_was_down(self):
        on("control1", "systemctl stop arc-arex-ws")
        status = Submitter().status()
        on("control1", "systemctl start arc-arex-ws")
        assert status == "502"
        until("it answers", lambda: Submitter().status() == "200", pause_s=3)

    def test_nobody_gets_past_the_gate_while_it_is_down(self):
        on("control1", "systemctl stop b2ct-grid-gate")
        status = Submitter().status()
        on("control1", "systemctl start b2ct-grid-gate")
        assert status == "500"
