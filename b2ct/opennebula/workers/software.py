"""Check that new workers get their CVMFS software through the site's caches.

Two workers are started, one after the other. Each reads from its repositories, with DIRAC's
settings if DIRAC starts such workers. The caches' logs must show hits for the second worker.
"""

from __future__ import annotations

import json
import shlex
import time
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from typing import Any, Final

from b2ct.derived.cloud_resolved import nat_network
from b2ct.derived.wiring import wirings
from b2ct.inventory.roles.cache import cache_addresses, proxies
from b2ct.model import Role, Site
from b2ct.model.services.workers import StartedBy, Workers
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.trial.report import VmReport
from b2ct.opennebula.trial.vm import try_vm
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node.packing import script
from b2ct.shared.node.user_text import printable
from b2ct.text.console import human_count
from iso_builder.progress import Progress

#: What DIRAC writes to /etc/cvmfs/default.local (Resources/Computing/cloudinit.template, 9.1.22).
DIRAC_SETTINGS: Final = """\
CVMFS_CACHE_BASE=/mnt/cvmfs
CVMFS_HTTP_PROXY="auto;DIRECT"
CVMFS_PAC_URLS="http://grid-wpad/wpad.dat;http://wpad/wpad.dat;\
http://cernvm-wpad.cern.ch/wpad.dat;http://cernvm-wpad.fnal.gov/wpad.dat"
"""
_NO_CLIENT_MESSAGE: Final = (
    "its image has no CVMFS client:"
    " see docs/optional/run-workers-and-batch-jobs.md, Build a worker image"
)


@dataclass(frozen=True)
class WorkerUse:
    """One test worker (``machine`` is its VM ID), and its CVMFS requests in the caches' logs."""

    machine: int
    address: str
    requests: int
    hits: int
    problems: tuple[str, ...]


@dataclass(frozen=True)
class SoftwareChecks:
    """The test workers' results, by the name of their entry in ``workers``."""

    found: dict[str, tuple[WorkerUse, ...]]

    @property
    def good(self) -> bool:
        """Whether all test workers read their repositories, and none bypassed the caches."""
        return not any(
            worker.problems for test_workers in self.found.values() for worker in test_workers
        )

    def as_json(self) -> dict[str, Any]:
        """Return the results for ``--json``."""
        workers = [
            {"name": name, "machines": list(map(asdict, test_workers))}
            for name, test_workers in self.found.items()
        ]
        return {"good": self.good, "workers": workers}

    def as_text(self) -> str:
        """Return a line for each worker, and its problems."""
        lines = []
        for name, test_workers in self.found.items():
            if not test_workers:
                lines.append(f"{name}: has no repositories, so nothing was tried")
            for worker in test_workers:
                request_text = f"{human_count(worker.requests, 'request')} to the caches"
                lines.append(
                    f"{name}: VM {worker.machine}: {request_text}, {worker.hits} of them hits"
                )
                lines += [f"problem: {problem}" for problem in worker.problems]
        return "\n".join(lines) + "\n"


def worker_script(site: Site, workers: Workers) -> str:
    """Return the shell script that tests CVMFS as root on a new worker; it prints JSON lines."""
    no_client_json = shlex.quote(json.dumps({"problems": [_NO_CLIENT_MESSAGE], "failovers": {}}))
    lines = ["set -e", f"command -v cvmfs_config >/dev/null || {{ echo {no_client_json}; exit; }}"]
    if workers.started_by is StartedBy.DIRAC:
        lines.append(f"printf %s {shlex.quote(DIRAC_SETTINGS)} >/etc/cvmfs/default.local")
    proxy_urls = ",".join(f"http://{proxy}" for proxy in proxies(site))
    for subcommand in ("mounts", "servers"):
        program = ["python3", "-Ic", script("cvmfs_use"), subcommand, proxy_urls]
        lines.append(shlex.join([*program, *workers.needed_repositories]))
    return "\n".join(lines) + "\n"


def worker_problems(output: str) -> list[str]:
    """Return the CVMFS problems in the JSON lines that :func:`worker_script` printed.

    A failover to another proxy counts as a problem. Empty or malformed output means that the check
    did not run, and its end is quoted.
    """
    try:
        records = [json.loads(line) for line in output.splitlines() or [""]]
        problems: list[str] = []
        for record in records:
            problems += map(str, record["problems"])
        for record in records:
            for repository, count in record["failovers"].items():
                times = human_count(int(count), "time")
                problems.append(f"{repository} has left its proxy {times}")
    except (ValueError, LookupError, TypeError, AttributeError):
        problems = [f"the check did not run on it: {' '.join(output.split())[-300:]}"]
    return list(map(printable, problems))


def cache_problems(logs: dict[str, dict[str, Any]], *, warm: bool) -> Iterator[str]:
    """Yield the problems that each cache's ``cache_log`` summary shows for one worker.

    :param warm: another worker has already read the same files, so hits are expected.
    """
    for name, log in logs.items():
        if "error" in log:
            yield f"the log of {name} is unknown: {log['error']}"
        elif log["cvmfs"]["refusals"]:
            yield f"{name} has refused it {', '.join(log['refused'])}"
    if warm and logs and not _sum_counter(logs, "hits"):
        yield "no cache has logged a hit for it, although another worker has read the same"


def _sum_counter(logs: dict[str, dict[str, Any]], key: str) -> int:
    """Return the sum of a CVMFS counter over all readable cache logs."""
    return sum(log["cvmfs"][key] for log in logs.values() if "error" not in log)


def read_logs(
    hosts: RemoteHosts, seconds: float, addresses: Sequence[str] = ()
) -> dict[str, dict[str, Any]]:
    """Return a summary of the last ``seconds`` of each Squid cache's log, by node name.

    Only the clients in ``addresses`` are counted, or all if none is given. For a cache whose log
    cannot be read, the summary is ``{"error": reason}``.
    """
    command = shlex.join(["python3", "-Ic", script("cache_log"), f"{seconds:.0f}", *addresses])
    results = hosts.run_each(dict.fromkeys(cache_addresses(hosts.site), command))
    return {
        name: json.loads(result.text) if result.code == 0 else {"error": result.reason}
        for name, result in results.items()
    }


def _client_addresses(site: Site, workers: Workers, report: VmReport) -> list[str]:
    """Return the addresses under which the caches may see a worker: its own, or a NAT gateway's."""
    wiring = wirings(site).get(workers.network)
    site_network = None if wiring is None else wiring.below
    behind_nat = site_network is not None and site_network == nat_network(site)
    gateways = site.with_role(Role.CONTROL) if behind_nat else ()
    return [report.address, *(site.resolved[name].address for name in gateways)]


def check_workers(
    hosts: RemoteHosts, frontend: Frontend, name: str, limit_s: float, progress: Progress
) -> tuple[WorkerUse, ...]:
    """Start test workers for an entry of ``workers``, and check that CVMFS works on them.

    If the first passes and the site has a cache, a second one reads the same files and must get
    cache hits.

    :raises B2ctError: OpenNebula does not answer, or refuses to create a VM.
    """
    site = hosts.site
    workers = hosts.site.workers[name]
    if not workers.needed_repositories:
        return ()
    results = []
    test_script = worker_script(site, workers)
    for warm in (False, True) if cache_addresses(site) else (False,):
        started_at = time.monotonic()
        report = try_vm(
            hosts, frontend, name, limit_s=limit_s, progress=progress, script=test_script
        )
        logs: dict[str, dict[str, Any]] = {}
        problems = [f"{report.problem}. {report.hint}"]
        if report.good:
            logs = read_logs(
                hosts, time.monotonic() - started_at, _client_addresses(site, workers, report)
            )
            problems = [*worker_problems(report.output), *cache_problems(logs, warm=warm)]
        requests = _sum_counter(logs, "requests")
        hits = _sum_counter(logs, "hits")
        results.append(WorkerUse(report.number, report.address, requests, hits, tuple(problems)))
        if problems:
            break
    return tuple(results)
