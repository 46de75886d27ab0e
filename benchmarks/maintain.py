"""Compare drain planning, a backup and `b2ct status` with their lower bounds.

    .venv/bin/python benchmarks/maintain.py [drain] [backup] [status] [--gb 5]

`drain` queries the simulated oned, in a separate process. `backup` saves a local file of random
bytes. `status` first deploys the scenario `site`, with four hosts, in containers.
"""

from __future__ import annotations

import argparse
import multiprocessing
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from b2ct.load import VaultOptions, read_site  # noqa: E402 - needs the path
from b2ct.maintain.backups.backup import BackupPart, BackupRun  # noqa: E402 - needs the path
from b2ct.maintain.backups.restic import Restic  # noqa: E402 - needs the path
from b2ct.maintain.site import RunningSite  # noqa: E402 - needs the path
from b2ct.opennebula.frontend import Frontend  # noqa: E402 - needs the path
from b2ct.opennebula.oned import open_oned  # noqa: E402 - needs the path
from b2ct.opennebula.vms.drain import evacuation_goal  # noqa: E402 - needs the path
from b2ct.opennebula.vms.placement import Consents, plan_migrations  # noqa: E402 - needs the path
from b2ct.opennebula.vms.state import read_cloud  # noqa: E402 - needs the path
from b2ct.remote.connection import Connection  # noqa: E402 - needs the path
from b2ct.remote.fleet import Fleet  # noqa: E402 - needs the path
from b2ct.remote.hosts import RemoteHosts  # noqa: E402 - needs the path
from iso_builder.progress import silent  # noqa: E402 - needs the path
from tests.support.doubles.oned import Oned  # noqa: E402 - needs the path
from tests.support.doubles.oned.stage import OnedStage  # noqa: E402 - needs the path

LOCAL_CONNECTION = Connection("localhost", local=True, become=False)
POOL_CALLS = (("one.hostpool.info",), ("one.vmpool.infoextended", -2, -1, -1, -1))
_STATUS_TIMES = ROOT / "benchmarks/programs/status_times.py"


def median_seconds(work: Callable[[], object], rounds: int = 3) -> float:
    """Call ``work`` ``rounds`` times, and return the median duration."""
    durations = []
    for _ in range(rounds):
        started_at = time.monotonic()
        work()
        durations.append(time.monotonic() - started_at)
    return statistics.median(durations)


def peak_mb() -> float:
    """Return the peak resident memory of this process in MB."""
    return int(Path("/proc/self/status").read_text().split("VmHWM:")[1].split()[0]) / 1000


def run_in_new_process(work: Callable[..., str], *arguments: Any) -> str:
    """Call ``work`` in a new process, so that its peak memory is measured separately."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        return pool.submit(work, *arguments).result()


def _local_site(folder: Path) -> RunningSite:
    """Return the example site with a single local connection instead of ssh."""
    loaded = read_site(ROOT / "inventories/example")
    hosts = RemoteHosts(loaded.site, {"here": LOCAL_CONNECTION}, folder)
    return RunningSite(loaded, Fleet((), {}, lambda _: LOCAL_CONNECTION), hosts, VaultOptions())


def _measure_drain_plan(endpoint: str, login: Path) -> str:
    """Return table cells: seconds to plan a drain and to read the pools, their ratio, and MB.

    Reading oned's host and VM pools is the lower bound for planning. The drained host has 20 VMs.
    ``login`` is the file with oned's credentials.
    """
    with open_oned(_local_site(login).hosts, Frontend("here", endpoint, str(login), "")) as oned:

        def plan_drain() -> None:
            cloud = read_cloud(oned)
            assert (
                len(plan_migrations(cloud, evacuation_goal(["node0"], cloud), Consents()).moves)
                == 20
            )

        planning_s = median_seconds(plan_drain)
        memory = peak_mb()
        reading_s = median_seconds(lambda: [oned.info(*call) for call in POOL_CALLS])
    return f"{planning_s:.2f} | {reading_s:.2f} | {planning_s / reading_s:.2f} | {memory:.0f}"


def drain(folder: Path, _options: argparse.Namespace) -> None:
    """Print the time to plan the drain of a host, for two sizes of a site."""
    (login := folder / "login").write_text("oneadmin:password\n")
    print("| hosts, machines | plan s | reading the pools s | ratio | MB |\n|---|---|---|---|---|")
    for host_count in (5, 50):
        with Oned(login) as oned:
            stage = OnedStage(oned, *(f"node{index}" for index in range(host_count)))
            for index in range(host_count * 20):
                stage.add_vm(f"node{index % host_count}", 0.5, 'SCHED_REQUIREMENTS="ID > -1"')
            print(
                f"| {host_count}, {host_count * 20:,} |"
                f" {run_in_new_process(_measure_drain_plan, oned.endpoint, login)} |"
            )


def _measure_backup(folder: Path, file: Path) -> str:
    """Return table cells: backup seconds of b2ct and of tar with restic, their ratio, and MB.

    Both save ``file`` to a new repository and read it back. The plain pipeline is the lower bound,
    and runs first.
    """
    restic = Restic(str(folder / "repository"), "password")
    environment = os.environ | {
        "RESTIC_REPOSITORY": restic.repository,
        "RESTIC_PASSWORD": "password",
    }
    pipeline = f"tar -cS {file} 2>/dev/null | restic backup -q --stdin && restic dump latest /stdin"
    times = []
    for work in (
        partial(subprocess.check_call, f"{pipeline} | wc -c >&2", shell=True, env=environment),
        partial(
            BackupRun(_local_site(folder), restic, silent).save,
            BackupPart("a", "here", "", f"echo {file}"),
        ),
    ):
        restic.run("init")
        times.append(median_seconds(work, 1))
        shutil.rmtree(restic.repository)
    return f"{times[1]:.0f} | {times[0]:.0f} | {times[1] / times[0]:.2f} | {peak_mb():.0f}"


def backup(folder: Path, options: argparse.Namespace) -> None:
    """Print the time to save a file and read it back, for two sizes."""
    os.environ["XDG_CACHE_HOME"] = str(folder / "cache")
    print("| GB | b2ct s | tar and restic s | ratio | MB of b2ct |\n|---|---|---|---|---|")
    for size in (options.gb / 10, options.gb):
        with (folder / "image").open("wb") as file:
            file.writelines(os.urandom(10**6) for _ in range(int(size * 1000)))
        print(f"| {size:g} | {run_in_new_process(_measure_backup, folder, folder / 'image')} |")


def status(_folder: Path, _options: argparse.Namespace) -> None:
    """Deploy four containers, and compare `b2ct status` with a trivial command on all of them."""
    from benchmarks.deploy import site

    with site() as hosts:
        first = hosts.measure("deploy", changes=True)
        print(f"The first deployment took {first.cpu_s:.0f} CPU s.", file=sys.stderr)
        # Accept exit code 1 too: the local disk may be full.
        run_status = partial(hosts.run, "sh", "-c", 'b2ct status "$0"; test $? -le 1', hosts.file)
        print(run_status(), file=sys.stderr)
        times = [float(line) for line in hosts.run("python", _STATUS_TIMES, hosts.file).split()]
    command_s = statistics.median(times[::2])
    status_s = statistics.median(times[1::2])
    print("| status s | one command on all s | ratio |\n|---|---|---|")
    print(f"| {status_s:.2f} | {command_s:.2f} | {status_s / command_s:.1f} |")


def main() -> None:
    """Print the tables."""
    benchmarks = {benchmark.__name__: benchmark for benchmark in (drain, backup, status)}
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("parts", nargs="*", choices=[[], *benchmarks], metavar="PART")
    parser.add_argument("--gb", type=float, default=5)
    options = parser.parse_args()
    for name in options.parts or benchmarks:
        with tempfile.TemporaryDirectory(prefix="b2ct-bench-") as folder:
            benchmarks[name](Path(folder), options)
        print(f"\nload: {os.getloadavg()[0]:.1f}\n", flush=True)


if __name__ == "__main__":
    main()
