"""What shows that the cache is used: its log, the questions to a client, `b2ct workers check`.

tests/cvmfs/real_client.py runs the same programs with the real client and squid.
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
from b2ct.node.programs import cache_log, metrics
from b2ct.opennebula import frontend
from b2ct.opennebula.workers import software
from tests.support.node.cache_log import DESY_URL, log_line
from tests.support.node.monitoring import _metrics_settings

EXAMPLE = Path(__file__).parents[3] / "inventories/example"
GOOD = '{"problems": [], "failovers": {}}\n'


@pytest.fixture
def log(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(cache_log, "LOG", tmp_path / "access.log")
    return cache_log.LOG


def test_the_log_of_the_last_hour(log: Path) -> None:
    log.with_name("access.log.1").write_text(
        log_line("TCP_DENIED/403", "http://old.example/", age_s=7200) + log_line("TCP_MISS/200")
    )
    log.write_text(
        log_line("TCP_MEM_HIT/200", client="10.30.1.2")
        + log_line("TCP_DENIED/403", DESY_URL)
        + log_line("TCP_DENIED/403", "other.example:443") * 2
        + log_line("TCP_DENIED/403", 'http://a"\x1b[2J/')
        + log_line("TCP_DENIED/403", "http://b2ct.invalid/")
        + log_line("TCP_MISS/200", "http://cache1:3128/squid-internal-mgr/counters")
        + "damaged\n"
    )
    found = cache_log.summary(3600)
    assert (found["requests"], found["hits"], found["refusals"]) == (6, 1, 4)
    assert list(found["refused"].items()) == [
        ("grid-cvmfs-one.desy.de", 1), ("other.example", 2), ("(no valid name)", 1),
    ]  # fmt: skip
    one = cache_log.summary(3600, ["10.30.1.2"])
    assert one["cvmfs"] == {"requests": 1, "hits": 1, "refusals": 0}


def test_a_login_in_a_url_is_not_taken_for_the_server(log: Path) -> None:
    # Squid 5.7 drops it from a URL of HTTP, but not from one of FTP.
    log.write_text(log_line("TCP_DENIED/403", "ftp://ann:se@cret@b.example/x@y"))
    assert cache_log.summary(3600)["refused"] == {"b.example": 1}


def test_the_monitoring_names_a_few_refused_servers(log: Path, tmp_path: Path) -> None:
    others = (log_line("TCP_DENIED/403", f"http://h{number}.example/") * 3 for number in range(50))
    log.write_text("".join(others) + log_line("TCP_DENIED/403", DESY_URL))
    wishes = _metrics_settings(tmp_path, squid_port=3128)
    text = metrics.format_samples(metrics.COLLECTORS["squid_log"](wishes))
    assert 'b2ct_squid_refusals{server="grid-cvmfs-one.desy.de"} 1' in text
    assert text.count("{server=") == 5
    _, said = metrics.nagios_status(wishes, f"{text}b2ct_metrics_time_seconds 1\n", 2)
    assert "squid refuses grid-cvmfs-one.desy.de" in said
    log.unlink()
    with pytest.raises(metrics.MetricsError, match=r"access\.log"):
        list(metrics.COLLECTORS["squid_log"](wishes))


@pytest.fixture
def check(log: Path, monkeypatch: pytest.MonkeyPatch):
    """Run the command; each argument is a worker's output and what the cache logs of it."""
    monkeypatch.setenv("B2CT_SQUID_LOG", str(log))

    def run_each(commands: dict[str, str]) -> dict:
        return {
            name: SimpleNamespace(code=0, text=subprocess.getoutput(command))
            for name, command in commands.items()
        }

    hosts = SimpleNamespace(site=load_site(EXAMPLE), run_each=run_each)
    monkeypatch.setattr(frontend, "open_cloud", lambda *_: contextlib.nullcontext((hosts, None)))

    def run(*workers: tuple[str, str], code: int) -> list[list[str]]:
        waiting = list(enumerate(workers, 1))

        def try_machine(_hosts, _frontend, _template, **_):
            number, (output, result) = waiting.pop(0)
            address = f"10.30.1.{number}"
            log.write_text(
                log_line(result, DESY_URL, address, -2)
                + log_line("TCP_HIT/200", client="10.30.9.9")
            )
            return SimpleNamespace(
                good=True, number=number, address=address, output=output, problem="", hint=""
            )

        monkeypatch.setattr(software, "try_vm", try_machine)
        done = CliRunner().invoke(main, ["workers", "check", str(EXAMPLE), "belle", "--json"])
        assert done.exit_code == code, done.output
        (kind,) = json.loads(done.stdout)["workers"]
        return [one["problems"] for one in kind["machines"]]

    return run


def test_the_second_worker_must_have_hits(check) -> None:
    assert check((GOOD, "TCP_MISS/200"), (GOOD, "TCP_HIT/200"), code=0) == [[], []]
    assert check((GOOD, "TCP_MISS/200"), (GOOD, "TCP_MISS/200"), code=1) == [
        [], ["no cache has logged a hit for it, although another worker has read the same"],
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("output", "result", "problem"),
    [
        (GOOD, "TCP_DENIED/403", "cache1 has refused it grid-cvmfs-one.desy.de"),
        (GOOD.replace("{}", '{"a.b": 2}'), "TCP_HIT/200", "a.b has left its proxy 2 times"),
        ("exit code 1: sudo", "TCP_HIT/200", "the check did not run on it: exit code 1: sudo"),
        ("", "TCP_HIT/200", "the check did not run on it: "),
    ],
)
def test_a_worker_with_a_problem(check, output: str, result: str, problem: str) -> None:
    assert check((output, result), code=1) == [[problem]]


def test_a_worker_without_the_client(tmp_path: Path) -> None:
    site = load_site(EXAMPLE)
    script = software.worker_script(site, site.workers["belle"])
    done = subprocess.run(
        [shutil.which("sh")], input=script, env={"PATH": str(tmp_path)},
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    (problem,) = software.worker_problems(done.stdout)
    assert problem.startswith("its image has no CVMFS client")
