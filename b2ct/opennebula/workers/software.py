"""Whether fresh workers get their software through the site's caches.

Two workers are started, one after the other. Each gets DIRAC's settings if DIRAC starts such
workers, and reads from its repositories. The caches' logs must show hits for the second one.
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
from b2ct.node.packing import script
from b2ct.node.user_text import printable
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.trial.report import MachineReport
from b2ct.opennebula.trial.vm import try_machine
from b2ct.remote.hosts import RemoteHosts
from b2ct.text.console import human_count
from iso_builder.progress import Progress

#: What DIRAC writes to /etc/cvmfs/default.local (Resources/Computing/cloudinit.template, 9.1.22).
DIRAC_SETTINGS: Final = """\
CVMFS_CACHE_BASE=/mnt/cvmfs
CVMFS_HTTP_PROXY="auto;DIRECT"
CVMFS_PAC_URLS="http://grid-wpad/wpad.dat;http://wpad/wpad.dat;\
http://cernvm-wpad.cern.ch/wpad.dat;http://cernvm-wpad.fnal.gov/wpad.dat"
"""
_NO_CLIENT: Final = (
    "its image has no CVMFS client:"
    " see docs/optional/run-workers-and-batch-jobs.md, Build a worker image"
)


@dataclass(frozen=True)
class WorkerUse:
    """One worker, and what the caches logged of its requests for CVMFS."""

    machine: int
    address: str
    requests: int
    hits: int
    problems: tuple[str, ...]


@dataclass(frozen=True)
class SoftwareChecks:
    """The workers that were tried, by the name of their kind."""

    found: dict[str, tuple[WorkerUse, ...]]

    @property
    def good(self) -> bool:
        """Whether all of them read their repositories, and none went past the caches."""
        return not any(one.problems for tried in self.found.values() for one in tried)

    def as_json(self) -> dict[str, Any]:
        """Return them as JSON's types."""
        workers = [
            {"name": name, "machines": list(map(asdict, tried))}
            for name, tried in self.found.items()
        ]
        return {"good": self.good, "workers": workers}

    def as_text(self) -> str:
        """Return a line for each worker, and its problems."""
        lines = []
        for name, tried in self.found.items():
            if not tried:
                lines.append(f"{name}: has no repositories, so nothing was tried")
            for one in tried:
                asked = f"{human_count(one.requests, 'request')} to the caches"
                lines.append(f"{name}: VM {one.machine}: {asked}, {one.hits} of them hits")
                lines += [f"problem: {problem}" for problem in one.problems]
        return "\n".join(lines) + "\n"


def worker_script(site: Site, workers: Workers) -> str:
    """Return the shell script for root on a fresh worker; it prints lines of JSON."""
    lacking = shlex.quote(json.dumps({"problems": [_NO_CLIENT], "failovers": {}}))
    lines = ["set -e", f"command -v cvmfs_config >/dev/null || {{ echo {lacking}; exit; }}"]
    if workers.started_by is StartedBy.DIRAC:
        lines.append(f"printf %s {shlex.quote(DIRAC_SETTINGS)} >/etc/cvmfs/default.local")
    urls = ",".join(f"http://{proxy}" for proxy in proxies(site))
    for what in ("mounts", "servers"):
        program = ["python3", "-Ic", script("cvmfs_use"), what, urls]
        lines.append(shlex.join([*program, *workers.needed_repositories]))
    return "\n".join(lines) + "\n"


def worker_problems(output: str) -> list[str]:
    """Return the problems in the output of :func:`worker_script`."""
    try:
        answers = [json.loads(line) for line in output.splitlines() or [""]]
        problems: list[str] = []
        for record in answers:
            problems += map(str, record["problems"])
        for record in answers:
            for repository, count in record["failovers"].items():
                times = human_count(int(count), "time")
                problems.append(f"{repository} has left its proxy {times}")
    except (ValueError, LookupError, TypeError, AttributeError):
        problems = [f"the check did not run on it: {' '.join(output.split())[-300:]}"]
    return list(map(printable, problems))


def cache_problems(logs: dict[str, dict[str, Any]], *, warm: bool) -> Iterator[str]:
    """Judge what the program ``cache_log`` says of one worker, on each cache.

    :param warm: another worker has read the same before.
    """
    for name, log in logs.items():
        if "error" in log:
            yield f"the log of {name} is unknown: {log['error']}"
        elif log["cvmfs"]["refusals"]:
            yield f"{name} has refused it {', '.join(log['refused'])}"
    if warm and logs and not _total(logs, "hits"):
        yield "no cache has logged a hit for it, although another worker has read the same"


def _total(logs: dict[str, dict[str, Any]], key: str) -> int:
    return sum(log["cvmfs"][key] for log in logs.values() if "error" not in log)


def read_logs(
    hosts: RemoteHosts, seconds: float, addresses: Sequence[str] = ()
) -> dict[str, dict[str, Any]]:
    """Return the summary of each cache's log, for some clients or all; or its ``error``."""
    command = shlex.join(["python3", "-Ic", script("cache_log"), f"{seconds:.0f}", *addresses])
    answers = hosts.run_each(dict.fromkeys(cache_addresses(hosts.site), command))
    return {
        name: json.loads(answer.text) if answer.code == 0 else {"error": answer.reason}
        for name, answer in answers.items()
    }


def _senders(site: Site, workers: Workers, report: MachineReport) -> list[str]:
    """Return the addresses under which the caches may see a worker."""
    wiring = wirings(site).get(workers.network)
    site_network = None if wiring is None else wiring.below
    behind_nat = site_network is not None and site_network == nat_network(site)
    gateways = site.with_role(Role.CONTROL) if behind_nat else ()
    return [report.address, *(site.resolved[name].address for name in gateways)]


def check_workers(
    hosts: RemoteHosts, frontend: Frontend, name: str, limit_s: float, progress: Progress
) -> tuple[WorkerUse, ...]:
    """Try two workers of a kind; the second only if the first has no problem, and a cache exists.

    :raises B2ctError: OpenNebula does not answer, or refuses to make a machine.
    """
    site = hosts.site
    workers = hosts.site.workers[name]
    if not workers.needed_repositories:
        return ()
    tried = []
    text = worker_script(site, workers)
    for warm in (False, True) if cache_addresses(site) else (False,):
        begun = time.monotonic()
        report = try_machine(hosts, frontend, name, limit_s=limit_s, progress=progress, script=text)
        logs: dict[str, dict[str, Any]] = {}
        problems = [f"{report.problem}. {report.hint}"]
        if report.good:
            logs = read_logs(hosts, time.monotonic() - begun, _senders(site, workers, report))
            problems = [*worker_problems(report.output), *cache_problems(logs, warm=warm)]
        requests = _total(logs, "requests")
        hits = _total(logs, "hits")
        tried.append(WorkerUse(report.number, report.address, requests, hits, tuple(problems)))
        if problems:
            break
    return tuple(tried)
