"""Evidence that the Squid cache is used: its log, client probes and ``b2ct workers check``.

tests/cvmfs/real_client.py runs the same programs with the real CVMFS client and Squid.
"""

from __future__ import annotations

import contextlib
import json
import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.load import load_site
from b2ct.opennebula import frontend
from b2ct.opennebula.workers import software
from b2ct.shared.node.programs import cache_log, metrics
from tests.support.node.cache_log import DESY_URL, log_line
from tests.support.node.monitoring import _metrics_settings

EXAMPLE = Path(__file__).parents[3] / "inventories/example"
HEALTHY_OUTPUT = '{"problems": [], "failovers": {}}\n'


@pytest.fixture
def access_log(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(cache_log, "LOG", tmp_path / "access.log")
    return cache_log.LOG


def test_summary_counts_requests_hits_and_refusals_of_the_last_hour(access_log: Path) -> None:
    """The six requests are one miss in the rotated log, one hit and four refusals.

    The summary skips the two-hour-old line, requests for b2ct.invalid and for Squid's own counters,
    and the damaged line.
    """
    access_log.with_name("access.log.1").write_text(
        log_line("TCP_DENIED/403", "http://old.example/", age_s=7200) + log_line("TCP_MISS/200")
    )
    access_log.write_text(
        log_line("TCP_MEM_HIT/200", client="10.30.1.2")
        + log_line("TCP_DENIED/403", DESY_URL)
        + log_line("TCP_DENIED/403", "other.example:443") * 2
        + log_line("TCP_DENIED/403", 'http://a"\x1b[2J/')
        + log_line("TCP_DENIED/403", "http://b2ct.invalid/")
        + log_line("TCP_MISS/200", "http://cache1:3128/squid-internal-mgr/counters")
        + "damaged\n"
    )
    summary = cache_log.summary(3600)
    assert (summary["requests"], summary["hits"], summary["refusals"]) == (6, 1, 4)
    assert list(summary["refused"].items()) == [
        ("grid-cvmfs-one.desy.de", 1), ("other.example", 2), ("(no valid name)", 1),
    ]  # fmt: skip
    client_summary = cache_log.summary(3600, ["10.30.1.2"])
    assert client_summary["cvmfs"] == {"requests": 1, "hits": 1, "refusals": 0}


def test_credentials_in_a_url_are_not_mistaken_for_the_server_name(access_log: Path) -> None:
    # Squid 5.7 strips credentials from HTTP URLs, but not from FTP URLs.
    access_log.write_text(log_line("TCP_DENIED/403", "ftp://ann:se@cret@b.example/x@y"))
    assert cache_log.summary(3600)["refused"] == {"b.example": 1}


def test_metrics_name_at_most_five_refused_servers_including_cvmfs(
    access_log: Path, tmp_path: Path
) -> None:
    """A CVMFS server, refused once, ranks above 50 other hosts, refused three times each."""
    other_refusals = (
        log_line("TCP_DENIED/403", f"http://h{index}.example/") * 3 for index in range(50)
    )
    access_log.write_text("".join(other_refusals) + log_line("TCP_DENIED/403", DESY_URL))
    options = _metrics_settings(tmp_path, squid_port=3128)
    text = metrics.format_samples(metrics.COLLECTORS["squid_log"](options))
    assert 'b2ct_squid_refusals{server="grid-cvmfs-one.desy.de"} 1' in text
    assert text.count("{server=") == 5
    _, message = metrics.nagios_status(options, f"{text}b2ct_metrics_time_seconds 1\n", 2)
    assert "squid refuses grid-cvmfs-one.desy.de" in message
    access_log.unlink()
    with pytest.raises(metrics.MetricsError, match=r"access\.log"):
        list(metrics.COLLECTORS["squid_log"](options))


@pytest.fixture
def check_workers(access_log: Path, monkeypatch: pytest.MonkeyPatch):
    """Return a function that runs ``b2ct workers check`` and returns each worker's problems.

    Each positional argument is a worker's output and the result code that Squid logs for its
    request.
    """
    monkeypatch.setenv("B2CT_SQUID_LOG", str(access_log))

    def run_each(commands: dict[str, str]) -> dict:
        return {
            name: SimpleNamespace(code=0, text=subprocess.getoutput(command))
            for name, command in commands.items()
        }

    hosts = SimpleNamespace(site=load_site(EXAMPLE), run_each=run_each)
    monkeypatch.setattr(frontend, "open_cloud", lambda *_: contextlib.nullcontext((hosts, None)))

    def run(*workers: tuple[str, str], code: int) -> list[list[str]]:
        remaining_workers = list(enumerate(workers, 1))

        def fake_trial(_hosts, _frontend, _template, **_):
            vm_id, (output, squid_result) = remaining_workers.pop(0)
            address = f"10.30.1.{vm_id}"
            access_log.write_text(
                log_line(squid_result, DESY_URL, address, -2)
                + log_line("TCP_HIT/200", client="10.30.9.9")
            )
            return SimpleNamespace(
                good=True, number=vm_id, address=address, output=output, problem="", hint=""
            )

        monkeypatch.setattr(software, "try_vm", fake_trial)
        invocation = CliRunner().invoke(main, ["workers", "check", str(EXAMPLE), "belle", "--json"])
        assert invocation.exit_code == code, invocation.output
        (worker_kind,) = json.loads(invocation.stdout)["workers"]
        return [vm["problems"] for vm in worker_kind["machines"]]

    return run


def test_workers_check_fails_if_the_second_worker_has_no_cache_hit(check_workers) -> None:
    """Each tuple is a test worker's output and Squid's result. Both read the same file."""
    assert check_workers(
        (HEALTHY_OUTPUT, "TCP_MISS/200"), (HEALTHY_OUTPUT, "TCP_HIT/200"), code=0
    ) == [[], []]
    assert check_workers((HEALTHY_OUTPUT, "TCP_MISS/200"), (HEALTHY_OUTPUT, "TCP_MISS/200"),
                         code=1) == [
        [], ["no cache has logged a hit for it, although another worker has read the same"],
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("output", "squid_result", "problem"),
    [
        (HEALTHY_OUTPUT, "TCP_DENIED/403", "cache1 has refused it grid-cvmfs-one.desy.de"),
        (
            HEALTHY_OUTPUT.replace("{}", '{"a.b": 2}'),
            "TCP_HIT/200",
            "a.b has left its proxy 2 times",
        ),
        ("exit code 1: sudo", "TCP_HIT/200", "the check did not run on it: exit code 1: sudo"),
        ("", "TCP_HIT/200", "the check did not run on it: "),
    ],
)
def test_workers_check_reports_refusal_failover_or_failed_probe(
    check_workers, output: str, squid_result: str, problem: str
) -> None:
    assert check_workers((output, squid_result), code=1) == [[problem]]


def test_worker_script_reports_a_missing_cvmfs_client(tmp_path: Path) -> None:
    site = load_site(EXAMPLE)
    script = software.worker_script(site, site.workers["belle"])
    result = subprocess.run(
        [shutil.which("sh")], input=script, env={"PATH": str(tmp_path)},
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    (problem,) = software.worker_problems(result.stdout)
    assert problem.startswith("its image has no CVMFS client")
