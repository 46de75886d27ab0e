"""Run the checks of a site's hosts, several hosts at a time, each in a process of its own."""

from __future__ import annotations

import multiprocessing
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from datetime import UTC, datetime
from multiprocessing.connection import Connection, wait
from multiprocessing.context import ForkProcess
from pathlib import Path
from typing import Final

from testinfra.host import Host

from b2ct import __version__
from b2ct.errors import B2ctError
from b2ct.model import Site
from b2ct.remote.connection import NodeBackend, SessionBackend, socket_folder
from b2ct.remote.fleet import Fleet, Target
from b2ct.remote.hosts import MAX_CONNECTIONS
from b2ct.system.process import contained, lead_group
from b2ct.verify import plain, reach, worker
from b2ct.verify.areas import BUILTIN_CHECKS, SITE_CHECKS, Area, areas, select_areas
from b2ct.verify.job import Job
from b2ct.verify.model import CONNECTION, Check, HostResult, Outcome, Report
from iso_builder.progress import Progress, silent

#: Time limits for a single command and for a whole host, in seconds.
COMMAND_LIMIT_S: Final = 60.0
HOST_LIMIT_S: Final = 1800.0
_POLL_INTERVAL_S: Final = 0.5


@dataclass(frozen=True)
class Limits:
    """Options of a verification: hosts checked in parallel, and timeouts in seconds.

    Set ``narrow`` when only some check files (areas) are selected: hosts that they do not apply to
    are then left out. Otherwise a host without checks is a failure. Without ``explain``, a failed
    assertion does not show its values, and the checks start sooner. ``advice`` also runs the slow
    checks that only warn.
    """

    workers: int = 8
    narrow: bool = False
    explain: bool = True
    command_s: float = COMMAND_LIMIT_S
    host_s: float = HOST_LIMIT_S
    advice: bool = True


def find_areas(site_folder: Path, names: Iterable[str]) -> tuple[Area, ...]:
    """Return the named check files (areas), or all, from b2ct's and the site's own checks.

    :raises B2ctError: a file names no groups, or a name is unknown.
    """
    site_checks = (site_folder / SITE_CHECKS).resolve()  # pytest names files by absolute paths
    selected = select_areas(areas((BUILTIN_CHECKS, site_checks)), names)
    if not selected:
        raise B2ctError("no checks were found, so nothing would be verified")
    return selected


def verify(
    site: Site,
    fleet: Fleet,
    available: tuple[Area, ...],
    limits: Limits | None = None,
    progress: Progress = silent,
    *,
    shared: Path | None = None,
) -> Report:
    """Run the ``available`` check files on each host they apply to; return the report.

    :param shared: the folder of the caller's ssh connections, which are used and stay open.
    :raises B2ctError: nothing would be checked at all.
    """
    limits = limits or Limits()
    plan = [
        (target, tuple(area for area in available if area.concerns(target.groups)))
        for target in fleet.targets
    ]
    if not plain.has_site(site) and not limits.narrow:
        plan = [
            (target, tuple(area for area in host_areas if plain.is_used(area, target)))
            for target, host_areas in plan
        ]
    if not any(host_areas for _, host_areas in plan):
        names = ", ".join(area.name for area in available)
        raise B2ctError(f"these checks do not apply to any of the hosts: {names}")
    if limits.narrow:
        plan = [(target, host_areas) for target, host_areas in plan if host_areas]
    started_at = datetime.now(UTC)
    epoch = time.time()
    hosts = run_areas(site, fleet, plan, limits, progress, shared=shared)
    has_reach = plain.has_site(site) and any(area.name == reach.AREA for area in available)
    return Report(
        site=site.site.name,
        started_at=started_at,
        seconds=time.time() - epoch,
        version=__version__,
        hosts=hosts,
        reach=reach.reaches(site, hosts) if has_reach else (),
    )


def run_areas(
    site: Site,
    fleet: Fleet,
    plan: Sequence[tuple[Target, tuple[Area, ...]]],
    limits: Limits,
    progress: Progress = silent,
    *,
    shared: Path | None = None,
) -> tuple[HostResult, ...]:
    """Run each (host, check files) entry of a plan, and return one result per entry.

    A plan may name a host more than once. Identical entries split their checks between them.
    ``shared`` is the socket folder of the caller's ssh connections. They are reused and stay open,
    unless the fleet has more than ``MAX_CONNECTIONS`` hosts.
    """
    epoch = time.time()
    worker.preload(area for _, host_areas in plan for area in host_areas)
    # With shared connections, the caller ends leftover processes: it may have started other
    # programs.
    process_cleanup = nullcontext() if shared else contained()
    shared = shared if len(fleet.targets) <= MAX_CONNECTIONS else None
    with nullcontext(shared) if shared else socket_folder() as sockets:
        runs = []
        entries_per_host = Counter(target.name for target, _ in plan)
        keys = [(target.name, host_areas) for target, host_areas in plan]
        for index, (target, host_areas) in enumerate(plan):
            shard_index = keys[:index].count(keys[index])
            shard_count = keys.count(keys[index])
            timeout_s = limits.command_s * target.timeout_factor
            host = Host(SessionBackend(target.connection, sockets, timeout_s))
            job = Job(
                site,
                target,
                host_areas,
                fleet,
                host,
                epoch,
                explain=limits.explain,
                advice=limits.advice,
                share=(shard_index, shard_count),
            )
            runs.append(
                _HostRun(job, limits, log_out=not shared and entries_per_host[target.name] == 1)
            )
        with process_cleanup:
            _run_all(runs, limits, progress)
    return tuple(run.result() for run in runs)


class _HostRun:
    """The process that checks one host, and the results that it has sent."""

    def __init__(self, job: Job, limits: Limits, *, log_out: bool) -> None:
        self.target = job.target
        self._log_out = log_out
        self._job = job
        self._limits = limits
        self._checks: list[Check] = []
        self._process: ForkProcess | None = None
        self._deadline = 0.0
        self.pipe: Connection | None = None

    def start(self) -> None:
        """Fork the worker process, and open the pipe through which it sends results."""
        context = multiprocessing.get_context("fork")
        self.pipe, child_pipe = context.Pipe(duplex=False)
        self._deadline = time.monotonic() + self._limits.host_s
        self._process = context.Process(
            target=_worker_main, args=(self._job, child_pipe), daemon=True
        )
        self._process.start()
        child_pipe.close()

    def read_results(self) -> bool:
        """Read the results that have arrived; return whether the host is done.

        The end of the pipe means that the worker has exited. A worker that crashed, or that is
        killed here for passing its deadline, is recorded as a failed check.
        """
        assert self.pipe is not None
        assert self._process is not None
        try:
            while self.pipe.poll():
                self._checks.append(self.pipe.recv())
        except (EOFError, OSError):
            self._process.join()
            if self._process.exitcode:
                self._record_failure(f"the checks ended with code {self._process.exitcode}")
            return True
        if time.monotonic() > self._deadline:
            self.kill()
            self._record_failure(f"the checks did not end within {self._limits.host_s:.0f} s")
            return True
        return False

    def kill(self) -> None:
        """Terminate the worker process; kill it if it is still alive after five seconds."""
        if self._process is not None and self._process.is_alive():
            self._process.terminate()
            self._process.join(5)
            if self._process.is_alive():
                self._process.kill()

    def _record_failure(self, reason: str) -> None:
        """Add a failed check that says why the worker process did not finish."""
        elapsed_s = time.time() - self._job.epoch
        title = "The checks run to their end"
        self._checks.append(
            Check(
                self.target.name, CONNECTION, "ended", title, Outcome.FAILED, elapsed_s, 0.0, reason
            )
        )

    def close(self) -> None:
        """Close the host's ssh connection, unless the caller or another run shares it."""
        backend = self._job.host.backend
        assert isinstance(backend, NodeBackend)
        if self._log_out:
            backend.close()

    def result(self) -> HostResult:
        """Return the host's result."""
        target = self.target
        checks = tuple(self._checks)
        return HostResult(target.name, target.groups, target.connection.address, checks)


def _worker_main(job: Job, pipe: Connection) -> None:
    """Run a host's checks in the forked process, and send each result through the pipe."""
    lead_group()
    worker.run(job, pipe.send)
    pipe.close()


def _run_all(runs: list[_HostRun], limits: Limits, progress: Progress) -> None:
    """Run the hosts' worker processes to their end, at most ``limits.workers`` at a time."""
    waiting = list(runs)
    finished_count = 0
    running: list[_HostRun] = []
    try:
        while waiting or running:
            while waiting and len(running) < max(limits.workers, 1):
                run = waiting.pop(0)
                run.start()
                running.append(run)
            wait([run.pipe for run in running if run.pipe is not None], _POLL_INTERVAL_S)
            for run in list(running):
                if run.read_results():
                    running.remove(run)
                    run.close()
                    finished_count += 1
            progress("verify", finished_count, len(runs))
    finally:
        for run in running:
            run.kill()
            run.close()
