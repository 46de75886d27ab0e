"""Tests shared by the scenarios grid and grid_cloud, which submit jobs with the ARC client."""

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
#: By fault: the claims that make a token invalid, and the reason that the gate logs.
INVALID_TOKENS = {
    "issuer": ({"iss": f"{IAM}/other"}, "the issuer is unknown"),
    "signature": ({"signer": "other"}, "Signature verification failed"),
    "algorithm": ({"algorithm": "HS256"}, "alg value is not allowed"),
    "audience": ({"aud": "https://ce.example.org:9443"}, "no account matches"),
    "group": ({"wlcg.groups": ["/belle"]}, "no account matches"),
    "expired": ({"exp": int(time.time()) - 600}, "has expired"),
    "banned": ({"sub": "mallory"}, "mallory is banned"),
    "listed": ({"sub": "Trudy"}, "Trudy is banned"),
}


def attempt(node: str, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Run a shell script in a container, with stderr merged into stdout; do not check it."""
    argv = ["podman", "exec", "-i", node, "sh", "-ec", f"exec 2>&1; cd /var/tmp; {script}"]
    return subprocess.run(argv, input=stdin, capture_output=True, text=True, check=False)


def on(node: str, script: str, stdin: str = "") -> str:
    """Run a shell script that must succeed in a container, and return its output."""
    result = attempt(node, script, stdin)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout.strip()


def trust(ca_pem: str, node: str = "organisation") -> None:
    """Add a CA certificate to a container's trust store."""
    script = "cat >/usr/local/share/ca-certificates/site.crt; update-ca-certificates"
    on(node, script, ca_pem)


class Submitter:
    """A grid user with a bearer token. The token is valid unless ``claims`` override it."""

    def __init__(self, **claims: object) -> None:
        valid_claims = {
            "iss": f"{IAM}/belle",
            "aud": CE,
            "sub": "pilot",
            "exp": int(time.time()) + 86400,
        }
        valid_claims["wlcg.groups"] = ["/belle", "/belle/pilots"]
        self.token = on("organisation", "issuer token", json.dumps(valid_claims | claims))

    def run(self, command: str) -> str:
        """Run an ARC client command with this user's token, and return its output."""
        prefix = "read -r BEARER_TOKEN; export BEARER_TOKEN X509_CERT_POLICY=system"
        return attempt("organisation", f"{prefix}; {command}", f"{self.token}\n").stdout

    def submit(self, script: str, xrsl: str = "", count: int = 1) -> list[str]:
        """Submit a shell script ``count`` times, and return the URLs of the accepted jobs."""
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
        """Wait until all jobs have ended, and return their final states."""
        assert jobs

        def final_states() -> list[str]:
            report = self.run(f"arcstat {' '.join(jobs)}")
            return re.findall(r"State: (Finished|Failed|Killed)", report)

        until("the jobs end", lambda: len(final_states()) == len(jobs), SLOW_S, pause_s=20)
        return final_states()

    def outputs(self, jobs: list[str]) -> list[str]:
        """Wait until the jobs have finished successfully, and return the lines they printed."""
        assert self.wait(jobs) == ["Finished"] * len(jobs)
        print(self.run(f"rm -rf results; arcget -t 300 -D results {' '.join(jobs)}"))
        return on("organisation", "cat results/*/out").splitlines()

    def load(self, share: str) -> int:
        """Return the number of running and waiting jobs in a share, DIRAC's QUEUE_VO."""
        curl = f"curl -sS -H @- -H 'Accept: application/xml' '{CE}/arex/rest/1.1/info?schema=glue2'"
        text = on("organisation", curl, f"Authorization: Bearer {self.token}")
        shares = ElementTree.fromstring(text).iterfind(".//{*}ComputingShare")
        (share_element,) = (
            entry for entry in shares if entry.findtext("{*}ID", "").endswith(share)
        )
        return sum(
            int(share_element.findtext(f"{{*}}{state}Jobs", "0"))
            for state in ("Running", "Waiting")
        )

    def status(self, path: str = "jobs", options: str = "") -> str:
        """Send a request to ARC's REST API with this token, and return the HTTP status."""
        url = f"{CE}/arex/rest/1.1/{path}"
        curl = f"curl -sS -o /dev/null -w '%{{http_code}}' -H @- {options} '{url}'"
        return on("organisation", curl, f"Authorization: Bearer {self.token}")


class GridJobs:
    """Shared grid job tests. A subclass defines ``workers()``, which returns running workers."""

    def test_a_job_starts_a_worker_and_returns_its_output(self):
        """The job prints its user and its host: the account grid-belle, and the worker jobs-1."""
        assert not self.workers()
        pilot = Submitter()
        jobs = pilot.submit("id --name --user; hostname")
        until("a worker starts", self.workers, pause_s=10)
        assert pilot.outputs(jobs) == ["grid-belle", "jobs-1"]

    @pytest.mark.parametrize("fault", INVALID_TOKENS)
    def test_invalid_token_is_refused_and_reason_is_logged(self, fault):
        """The gate, which checks tokens for nginx, must refuse jobs and REST requests alike."""
        claims, reason = INVALID_TOKENS[fault]
        submitter = Submitter(**claims)
        assert submitter.submit("true") == []
        assert submitter.status("jobs/1/session/out") == "403"
        assert submitter.status("jobs/1/session", "-X PROPFIND") == "403"
        assert submitter.status() == "403"
        assert reason in on("control1", "journalctl -u b2ct-grid-gate -n 1")

    def test_grid_job_cannot_read_world_readable_home_directory(self):
        on("control1", "runuser -l phys -c 'echo draft >thesis; chmod 755 . thesis'")
        read_command = "cat /srv/batch/phys/thesis"
        assert on("control1", f"runuser -u nobody {read_command}") == "draft"
        pilot = Submitter()
        (line,) = pilot.outputs(pilot.submit(f"{read_command} || true"))
        assert line.endswith("Permission denied")

    def test_ce_does_not_download_input_files_from_urls(self):
        """The web server's log must show the gate's request for keys, but not the job's URL."""
        pilot = Submitter()
        jobs = pilot.submit("true", f'(inputfiles=("keys" "{IAM}/other/keys?staged"))')
        assert pilot.wait(jobs) == ["Failed"]
        requests = on("organisation", "journalctl -u issuer")
        assert "/belle/keys" in requests and "staged" not in requests

    def test_gate_passes_requests_without_content_length(self):
        """Try a POST without a body, and a chunked upload of 20 MB into a running job."""
        pilot = Submitter(aud=["https://ce.example.org", CE])
        assert pilot.status("delegations?action=new", "-X POST") == "201"
        (job,) = pilot.submit("until test -s big; do sleep 2; done; sleep 20; wc -c <big")
        on("organisation", "head -c 20000000 /dev/zero >big")
        path = f"jobs/{job.rpartition('/')[2]}/session/big"
        assert pilot.status(path, "-T big -H 'Transfer-Encoding: chunked'") == "200"
        assert pilot.outputs([job]) == ["20000000"]

    def test_arc_recovers_after_request_during_its_downtime(self):
        on("control1", "systemctl stop arc-arex-ws")
        status = Submitter().status()
        on("control1", "systemctl start arc-arex-ws")
        assert status == "502"
        until("it answers", lambda: Submitter().status() == "200", pause_s=3)

    def test_valid_token_is_refused_while_gate_is_down(self):
        """The gate checks tokens for nginx. Without it, no request may reach ARC."""
        on("control1", "systemctl stop b2ct-grid-gate")
        status = Submitter().status()
        on("control1", "systemctl start b2ct-grid-gate")
        assert status == "500"
