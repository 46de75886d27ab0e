"""LVS on real kernels: requests to a VIP succeed while a server, service or director fails.

The tests depend on each other and run in order: each leaves a healthy site for the next.
"""

from __future__ import annotations

import re
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from b2ct.lab.inventory import write_inventory
from b2ct.lab.lab import Lab
from tests.lab.runs import FIREWALL_PLAYBOOK, ROOT, SITES, b2ct, play_checked, running_lab

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-lvs")]

SITE = SITES / "lvs4"
LOAD_SCRIPT = Path(__file__).with_name("load.py")
DIRECTORS = ("lvs1", "lvs2")
SERVERS = ("real1", "real2")
#: Virtual IPs: one for the servers behind the directors, and one that the directors serve
#: themselves.
WEB_VIP = "10.77.0.6"
DIRECTOR_VIP = "10.77.0.7"
PORT = 8080
REQUESTS_PER_S = 100
#: The requirement: less than one failure in this many requests.
REQUESTS_PER_FAILURE = 1000
#: Time from a fault to the last request that may fail. It is the check interval + 2 tries of 2 s +
#: 1 s between them (docs/optional/use-galera-and-lvs.md, Load balancing with LVS and keepalived),
#: or three VRRP advertisements for a director. Both are doubled for emulation.
HEALTH_CHECK_S = 14.0
TAKEOVER_S = 8.0
TIMEOUT_S = 600.0
#: Responds with the host name. It also listens with TLS, for the HTTPS health check.
NGINX_CONF = """\
server {
    listen 8080;
    listen 8443 ssl;
    ssl_certificate /etc/nginx/own.pem;
    ssl_certificate_key /etc/nginx/own.key;
    access_log off;
    location / { return 200 "$hostname\\n"; }
}
"""
NGINX_SETUP_SCRIPT = """\
set -e
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=lab -days 30 \\
    -keyout /etc/nginx/own.key -out /etc/nginx/own.pem 2> /dev/null
rm -f /etc/nginx/sites-enabled/default
cat > /etc/nginx/conf.d/lab.conf
systemctl enable --now nginx
systemctl reload nginx
"""


@dataclass(frozen=True)
class RequestResult:
    """A request's start (on the client's clock), duration, and responding host or ``!error``."""

    started_at: float
    duration_s: float
    responder: str

    @property
    def failed(self) -> bool:
        return self.responder.startswith("!")


@dataclass(frozen=True)
class LoadResult:
    """The results of requests sent at a steady rate while a fault was injected."""

    requests: tuple[RequestResult, ...]
    #: The time of the injected fault, on the client's clock.
    fault_at: float

    @property
    def failures(self) -> list[RequestResult]:
        return [request for request in self.requests if request.failed]

    def after_fault(self, seconds: float) -> list[RequestResult]:
        """Return the requests that started more than ``seconds`` after the fault."""
        return [
            request for request in self.requests if request.started_at > self.fault_at + seconds
        ]

    def print_summary(self, scenario: str) -> None:
        durations = sorted(request.duration_s for request in self.requests if not request.failed)
        rate = len(self.requests) / max(
            1.0, self.requests[-1].started_at - self.requests[0].started_at
        )
        failure_times = [round(failure.started_at - self.fault_at, 2) for failure in self.failures]
        sys.stderr.write(
            f"\nlvs: {scenario}: {len(self.requests)} requests at {rate:.0f}/s,"
            f" {len(failure_times)} failed"
            f" {Counter(failure.responder for failure in self.failures)} at {failure_times} s;"
            " answered by"
            f" {Counter(success.responder for success in self.requests if not success.failed)};"
            f" half within {durations[len(durations) // 2] * 1000:.0f} ms,"
            f" the slowest {durations[-1]:.1f} s\n"
        )

    def assert_few_failures(self, scenario: str, within_s: float) -> None:
        """Assert that few requests failed, and none later than ``within_s`` after the fault."""
        self.print_summary(scenario)
        assert len(self.failures) * REQUESTS_PER_FAILURE < len(self.requests), self.failures
        late = [
            failure for failure in self.failures if failure.started_at > self.fault_at + within_s
        ]
        assert late == [], f"failed after {within_s} s: {late}"


@dataclass(frozen=True)
class LabLvs:
    """A lab with LVS directors, real servers and a client."""

    lab: Lab
    inventory: Path

    def play(self, playbook: Path, *arguments: str) -> str:
        return play_checked(self.inventory, playbook, *arguments)

    def output_of(self, node: str, command: str) -> str:
        """Run a command on a node, assert that it succeeds, and return its output."""
        result = self.lab.run(node, command)
        assert result.returncode == 0, f"{node}: {command}: {result.stderr}"
        return result.stdout.strip()

    def vip_holders(self, address: str = WEB_VIP) -> list[str]:
        """Return the running directors that have this virtual IP on their NIC."""
        show_address = f"ip -oneline -4 address show dev lan0 to {address}"
        return [
            name
            for name in DIRECTORS
            if self.lab.power(name, "status") == "on" and self.output_of(name, show_address)
        ]

    def is_healthy(self) -> bool:
        """Return whether one director has both VIPs, and both directors see all real servers.

        Three virtual services with two real servers each give six entries.
        """
        holders = self.vip_holders()
        if len(holders) != 1 or holders != self.vip_holders(DIRECTOR_VIP):
            return False
        return all(
            len(re.findall(r"^-a .* -w 1$", self.output_of(name, "ipvsadm -S -n"), re.M)) == 6
            for name in DIRECTORS
        )

    def wait_healthy(self) -> str:
        """Wait until LVS is healthy; return the name of the active director."""
        started_at = time.monotonic()
        while not self.is_healthy():
            assert time.monotonic() - started_at < TIMEOUT_S, [
                self.lab.run(name, "ip -br address; ipvsadm -Ln").stdout for name in DIRECTORS
            ]
            time.sleep(2)
        return self.vip_holders()[0]

    def client_clock_offset(self) -> float:
        """Return how many seconds the client's clock is ahead of the host's.

        Of four samples, the one with the shortest round trip counts.
        """
        fastest_sample = (1e9, 0.0)
        for _ in range(4):
            sent_at = time.time()
            client_time = float(self.output_of("client", "date +%s.%N"))
            round_trip_s = time.time() - sent_at
            fastest_sample = min(
                fastest_sample, (round_trip_s, client_time - sent_at - round_trip_s / 2)
            )
        return fastest_sample[1]

    @contextmanager
    def power_fault(self, name: str) -> Iterator[Callable[[], object]]:
        """Yield a function that powers a node off; power the node on again after the block."""
        try:
            yield lambda: self.lab.power(name, "off")
        finally:
            self.lab.power(name, "on")
            self.lab.await_ssh(self.lab.running.guest(name), TIMEOUT_S)

    def run_load(
        self,
        seconds: int,
        inject_fault: Callable[[], object],
        *,
        address: str = WEB_VIP,
        rate: int = REQUESTS_PER_S,
    ) -> LoadResult:
        """Send requests for ``seconds``, and call ``inject_fault`` after a third of that time."""
        clock_offset = self.client_clock_offset()
        client = subprocess.Popen(
            [*self.lab.ssh_argv("client"), "--",
             f"sudo -n python3 - {address} {PORT} {rate} {seconds}"],
            stdin=LOAD_SCRIPT.open(), stdout=subprocess.PIPE, text=True,
        )  # fmt: skip
        time.sleep(seconds / 3)
        fault_at = time.time() + clock_offset
        inject_fault()
        output, _ = client.communicate(timeout=TIMEOUT_S)
        start_line, *result_lines = output.splitlines()
        start = float(start_line)
        rows = [line.split(" ") for line in result_lines]
        results = [RequestResult(start + float(row[0]), float(row[1]), row[2]) for row in rows]
        assert len(results) == seconds * rate
        return LoadResult(tuple(sorted(results, key=lambda request: request.started_at)), fault_at)


@pytest.fixture(scope="module")
def lvs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LabLvs]:
    with running_lab(SITE, tmp_path_factory.mktemp("lvs")) as lab:
        inventory = write_inventory(lab.folder, lab.running)
        for name in (*DIRECTORS, *SERVERS):
            result = lab.run(name, NGINX_SETUP_SCRIPT, stdin=NGINX_CONF)
            assert result.returncode == 0, result.stderr
        yield LabLvs(lab, inventory)


def test_lvs_stage_sets_up_healthy_directors_and_servers(lvs: LabLvs) -> None:
    lvs.play(ROOT / "playbooks" / "lvs.yml")
    lvs.play(FIREWALL_PLAYBOOK, "--extra-vars=firewalled=lvs")
    lvs.wait_healthy()


def test_second_run_changes_nothing_with_or_without_check_mode(lvs: LabLvs) -> None:
    for arguments in (("--check", "--diff"), ()):
        output = lvs.play(ROOT / "playbooks" / "lvs.yml", *arguments)
        assert re.findall(r"changed=(\d+)", output) == ["0"] * 4, output[-6000:]


def test_only_the_active_director_answers_arp_for_the_vips(lvs: LabLvs) -> None:
    """The real servers have the VIP on lo, but must not answer ARP requests for it."""
    active = lvs.wait_healthy()
    director_mac = lvs.output_of(active, "cat /sys/class/net/lan0/address")
    for address in (WEB_VIP, DIRECTOR_VIP):
        lvs.output_of("client", f"ip neighbour flush to {address}; ping -c 1 -W 5 {address}")
        assert director_mac in lvs.output_of("client", f"ip neighbour show to {address}")


def test_requests_are_balanced_across_all_servers(lvs: LabLvs) -> None:
    """In 20 seconds of load without a fault, each of the two servers answers over a third."""
    fault_free = lvs.run_load(20, lambda: None)
    fault_free.assert_few_failures("nothing happens", 0)
    counts = Counter(request.responder for request in fault_free.requests)
    assert set(counts) == set(SERVERS)
    assert min(counts.values()) > len(fault_free.requests) / 3, counts


def test_requests_avoid_a_dead_server_until_it_returns(lvs: LabLvs) -> None:
    """real1 loses power under load. Once the health check has noticed, only real2 answers."""
    lvs.wait_healthy()
    with lvs.power_fault("real1") as inject_fault:
        with_fault = lvs.run_load(60, inject_fault)
        with_fault.assert_few_failures("a server's plug is pulled", HEALTH_CHECK_S)
        assert {request.responder for request in with_fault.after_fault(HEALTH_CHECK_S)} == {
            "real2"
        }
    lvs.wait_healthy()
    after_return = lvs.run_load(20, lambda: None)
    after_return.assert_few_failures("it is back", 0)
    assert {request.responder for request in after_return.requests} == set(SERVERS)


def test_requests_avoid_a_server_whose_service_was_killed(lvs: LabLvs) -> None:
    """The server's kernel sends no reset at the VIP, so clients retry and get an answer."""
    lvs.wait_healthy()
    with_fault = lvs.run_load(60, lambda: lvs.output_of("real2", "systemctl kill -s KILL nginx"))
    with_fault.assert_few_failures("a service is killed", HEALTH_CHECK_S)
    assert {request.responder for request in with_fault.after_fault(HEALTH_CHECK_S)} == {"real1"}
    lvs.output_of("real2", "systemctl restart nginx")
    lvs.wait_healthy()


def test_standby_director_takes_over_when_the_active_one_dies(lvs: LabLvs) -> None:
    active = lvs.wait_healthy()
    standby = next(name for name in DIRECTORS if name != active)
    with lvs.power_fault(active) as inject_fault:
        with_fault = lvs.run_load(60, inject_fault)
        with_fault.assert_few_failures("the active director's plug is pulled", TAKEOVER_S)
        assert lvs.vip_holders() == [standby]
    assert lvs.wait_healthy() == standby, "nothing moves back by itself"


def test_open_connection_survives_a_director_failover(lvs: LabLvs) -> None:
    """A slow client opens its connection before the failover, and finishes it afterwards."""
    active = lvs.wait_healthy()
    slow_client_script = (
        "import socket,time\n"
        f"s=socket.create_connection(('{WEB_VIP}',{PORT}),30); s.settimeout(60)\n"
        "for part in ('GET / HTTP/1.1\\r\\n','Host: x\\r\\n','A: b\\r\\n','C: d\\r\\n'):\n"
        "    s.send(part.encode()); time.sleep(1.5)\n"
        "print('open', flush=True); time.sleep(25)\n"
        "s.send(b'Connection: close\\r\\n\\r\\n'); print(s.recv(9999).decode().split()[-1])\n"
    )
    client = subprocess.Popen(
        [*lvs.lab.ssh_argv("client"), "--", "python3 -u -"],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
    )  # fmt: skip
    assert client.stdin is not None
    assert client.stdout is not None
    client.stdin.write(slow_client_script)
    client.stdin.close()
    assert client.stdout.readline() == "open\n"
    with lvs.power_fault(active) as inject_fault:
        inject_fault()
        assert client.stdout.readline().strip() in SERVERS
        client.wait(60)
    lvs.wait_healthy()


def test_directors_as_real_servers_share_load_and_survive_a_failure(lvs: LabLvs) -> None:
    """For ``DIRECTOR_VIP``, the two directors are also the real servers.

    Connections forwarded to the standby must not loop back, and a single director must be enough.
    """
    active = lvs.wait_healthy()
    standby = next(name for name in DIRECTORS if name != active)
    fault_free = lvs.run_load(20, lambda: None, address=DIRECTOR_VIP)
    fault_free.assert_few_failures("directors answer", 0)
    counts = Counter(request.responder for request in fault_free.requests)
    assert set(counts) == set(DIRECTORS)
    assert min(counts.values()) > len(fault_free.requests) / 3, counts
    with lvs.power_fault(active) as inject_fault:
        with_fault = lvs.run_load(60, inject_fault, address=DIRECTOR_VIP)
        with_fault.assert_few_failures("a director that answers dies", HEALTH_CHECK_S)
        assert {request.responder for request in with_fault.after_fault(HEALTH_CHECK_S)} == {
            standby
        }
    lvs.wait_healthy()


def test_verify_passes_the_lvs_checks(lvs: LabLvs) -> None:
    result = b2ct("verify", str(lvs.inventory), "--only", "lvs")
    assert result.returncode == 0, result.stdout + result.stderr
