"""Measure whether the time of `b2ct deploy` grows with the change, and not with the site.

    .venv/bin/python benchmarks/deploy_targets.py [--row ROW]… [--against COMMIT]

    one-user    adding the 301st user, against adding the 2nd
    many-users  creating 300 users with quotas, against the commit
    full        the time until the first stage of --full, and its first result, against the commit
    site        the first deployment and an unchanged site, against the commit

The hosts are the containers of benchmarks/deploy.py. Both commits use the installed libraries. The
exit code is 1 if a ratio of wall times misses its target. On a busy host, read the CPU ratio.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import yaml
from deploy import Site, site, which

from tests.containers import usage

USER_COUNT = 300
#: The largest ratio that still counts as "no slower", to allow for noise.
NO_SLOWER_RATIO = 1.1


class Cost(NamedTuple):
    """Wall time, and the CPU time of controller and hosts together."""

    wall_s: float
    cpu_s: float


@dataclass(frozen=True)
class Comparison:
    """A row of the table, which compares two measurements.

    ``cost`` and ``baseline`` are the names of the measurements. ``target`` is the highest allowed
    ratio of their wall times, if there is one.
    """

    title: str
    cost: str
    baseline: str
    target: float | None


ROWS = {
    "one-user": [Comparison("the 301st user, against the 2nd", "last user", "second user", 1.3)],
    "many-users": [Comparison("300 users with quotas", "users", "former users", 0.25)],
    "full": [
        Comparison("`--full`, until its first stage", "stage", "former stage", 0.6),
        Comparison("`--full`, until its first task ends", "result", "former result", None),
    ],
    "site": [
        Comparison("first deployment", "first", "former first", NO_SLOWER_RATIO),
        Comparison("unchanged site", "unchanged", "former unchanged", NO_SLOWER_RATIO),
    ],
}


def median(costs: Sequence[Cost]) -> Cost:
    """Return the median of each figure."""
    return Cost(*map(statistics.median, zip(*costs, strict=True)))


def measure_deployment(hosts: Site, *, changes: bool = True) -> Cost:
    """Deploy once and return the cost. ``changes`` says whether changes are expected."""
    measured = hosts.measure("deploy", changes=changes)
    return Cost(measured.wall_s, measured.cpu_s)


def deploy_with_users(hosts: Site, count: int) -> Cost:
    """Measure a deployment with ``count`` users, each with a password and a quota."""
    names = [f"user{index}" for index in range(count)]
    settings = yaml.safe_load(hosts.file.read_text())
    settings["opennebula"]["users"] = {name: {"quota": {"vm": {"VMS": 10}}} for name in names}
    hosts.file.write_text(yaml.safe_dump(settings, sort_keys=False))
    file = hosts.file.parent / "group_vars/all.yml"
    variables = yaml.safe_load(file.read_text())
    variables["vault_opennebula_user_passwords"] = {name: f"{name}-horse-battery" for name in names}
    file.write_text(yaml.safe_dump(variables))
    return measure_deployment(hosts)


def measure_full_startup(hosts: Site) -> dict[str, Cost]:
    """Time `deploy --full` until its first `stage` and `result` events, then interrupt it."""
    session = hosts.session
    # Restore the default SIGINT handler: a background job would inherit an ignored SIGINT.
    argv = ["env", "--default-signal=INT", "b2ct", "deploy", str(hosts.file), "--full", "--json"]
    costs: dict[str, Cost] = {}
    cpu_before = sum(usage.cpu_seconds(session))
    start = time.monotonic()
    with subprocess.Popen(
        session.command(argv),
        env=session.environment() | hosts.environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        start_new_session=True,
    ) as process:
        for line in process.stdout:
            cost = Cost(time.monotonic() - start, sum(usage.cpu_seconds(session)) - cpu_before)
            costs.setdefault(json.loads(line)["event"], cost)
            if "result" in costs:
                os.killpg(process.pid, signal.SIGINT)
                process.communicate()
                return costs
    raise SystemExit("b2ct deploy --full ended before its first task")


def compare_full_startups(hosts: Site, former: Site, rounds: int) -> dict[str, Cost]:
    """Return the median start-up costs of `deploy --full` for both commits, by event name.

    ``former`` is the same site with the earlier commit, and its names have the prefix "former ".
    The commits alternate, so that other load affects both.
    """
    samples: dict[str, list[Cost]] = {}
    for _ in range(rounds):
        for prefix, version in (("", hosts), ("former ", former)):
            for event, cost in measure_full_startup(version).items():
                samples.setdefault(prefix + event, []).append(cost)
    return {name: median(costs) for name, costs in samples.items()}


def measure_new_site(hosts: Site, rows: Collection[str], rounds: int) -> dict[str, Cost]:
    """Measure the first deployment and, if the row `site` is selected, an unchanged site."""
    costs = {"first": measure_deployment(hosts)}
    if "site" in rows:
        costs["unchanged"] = median(
            [measure_deployment(hosts, changes=False) for _ in range(rounds)]
        )
    return costs


def user_costs(hosts: Site) -> dict[str, Cost]:
    """Measure adding the second user to a site, then 300 users at once, then one more."""
    deploy_with_users(hosts, 1)
    costs = {"second user": deploy_with_users(hosts, 2)}
    # Add exactly USER_COUNT new users. The last user is thus the 303rd, although its row says
    # 301st.
    costs["users"] = deploy_with_users(hosts, 2 + USER_COUNT)
    costs["last user"] = deploy_with_users(hosts, 3 + USER_COUNT)
    return costs


def measure(rows: Collection[str], commit: str, hypervisors: int, rounds: int) -> dict[str, Cost]:
    """Run the measurements that the selected table rows need, and return them by name.

    Names with the prefix "former " belong to ``commit``, the earlier version to compare with.
    """
    with site(hypervisors) as hosts, hosts.without("cache1"):
        costs = measure_new_site(hosts, rows, rounds)
        if "full" in rows:
            costs |= compare_full_startups(hosts, hosts.at(commit), rounds)
        if "one-user" in rows or "many-users" in rows:
            costs |= user_costs(hosts)
    for name, cost in costs.items():  # print now, in case the other commit fails
        print(f"{name}: {cost.wall_s:.1f} s, {cost.cpu_s:.1f} CPU s", file=sys.stderr)
    if "site" in rows or "many-users" in rows:
        with site(hypervisors) as hosts, hosts.without("cache1"):
            former = hosts.at(commit)
            costs |= {
                f"former {key}": cost
                for key, cost in measure_new_site(former, rows, rounds).items()
            }
            if "many-users" in rows:
                costs["former users"] = deploy_with_users(former, USER_COUNT)
    return costs


def report(rows: Collection[str], costs: dict[str, Cost]) -> bool:
    """Print the table; return whether all targets are met."""
    print("| deploy | s | against, s | ratio | CPU s | against, CPU s | CPU ratio | target |")
    print("|---|---|---|---|---|---|---|---|")
    all_met = True
    for comparison in (comparison for row in rows for comparison in ROWS[row]):
        cost = costs[comparison.cost]
        baseline = costs[comparison.baseline]
        pairs = zip(cost, baseline, strict=True)
        cells = " | ".join(
            f"{value:.1f} | {baseline_value:.1f} | {value / baseline_value:.2f}"
            for value, baseline_value in pairs
        )
        print(f"| {comparison.title} | {cells} | {comparison.target or ''} |")
        all_met &= comparison.target is None or cost.wall_s <= comparison.target * baseline.wall_s
    return all_met


def main() -> int:
    """Measure the selected rows."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--row", action="append", choices=ROWS, help="default: all")
    parser.add_argument("--against", default="09e8e9a", metavar="COMMIT")
    parser.add_argument("--hypervisors", type=int, default=2)
    parser.add_argument("--rounds", type=int, default=3, help="of the runs that change nothing")
    options = parser.parse_args()
    rows = options.row or list(ROWS)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # an installed b2ct is compiled
    print(
        f"{os.cpu_count()} cores; load {os.getloadavg()[0]:.1f}\n{which.report_header()}\n",
        flush=True,
    )
    costs = measure(rows, options.against, options.hypervisors, options.rounds)
    return int(not report(rows, costs))


if __name__ == "__main__":
    sys.exit(main())
