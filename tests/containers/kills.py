"""Kill `b2ct deploy` in a scenario, and compare the outcome with that of an uninterrupted run."""

from __future__ import annotations

import json
import os
import random
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

import yaml

from tests.containers.places import ROOT

B2CT = Path(sys.executable).parent / "b2ct"
HANDLERS = {
    handler["name"]
    for file in ROOT.glob("roles/*/handlers/main.yml")
    for handler in yaml.safe_load(file.read_text())
}
#: Prints the running units, the firewall rules and the configuration files. It leaves out what
#: differs in each run: keys, salts, times, services activated by D-Bus or a socket, and the
#: temporary file of a killed task.
STATE = r"""
enabled=$(systemctl --root=/ list-unit-files --state=enabled --no-legend)  # asks no busy systemd
echo "$enabled" | cut -d' ' -f1 | sed 's/^/enabled /'
for unit in $(systemctl list-units --type=service,timer --state=active,failed --plain --no-legend \
    | grep -v '^b2ct-guard.service *loaded *active' \
    | cut -d' ' -f1 | grep -vE '^(user|polkit|systemd-(hostname|timedate)d|.*-dispatcher)'); do
  echo "$unit" $(systemctl show -p ActiveState -p NeedDaemonReload "$unit")
done
ss -Htln | awk '{print "listens", $4}' | grep -vE ':[3-6][0-9]{4}$'
if systemctl -q is-active firewalld; then firewall-cmd --list-all; else nft -s list ruleset; fi
find /etc /usr/local -name '*~' -o -name '.ansible_tmp*' -o -printf '%p %m %u %g\n'
grep -rlZ --exclude='*-web.yml' 'Ansible managed' /etc /usr/local | xargs -0r sha256sum
"""

TaskResult = tuple[str, str, str]


def state(hosts: Sequence[str]) -> set[str]:
    """Return the containers' units, ports, firewall rules and config files, as a set of lines."""
    lines = set()
    for host in hosts:
        argv = ["podman", "exec", "--interactive", host, "sh", "-e"]
        output = subprocess.run(
            argv, input=STATE, capture_output=True, text=True, check=True
        ).stdout
        lines |= {f"{host}: {line.strip()}" for line in output.splitlines()}
    return lines


def deploy(
    site: Path, *args: str, kill: tuple[TaskResult, float] | None = None
) -> list[TaskResult]:
    """Run `b2ct deploy`, and return (host, task, status) for each task result.

    ``kill`` is (task result, delay in seconds): b2ct gets SIGKILL that long after that host has
    finished that task. Without ``kill``, the deployment must succeed.
    """
    results: list[TaskResult] = []
    output = ""
    expected_code = -signal.SIGKILL if kill else 0
    with subprocess.Popen(
        [B2CT, "deploy", site, "--json", *args],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env={name: value for name, value in os.environ.items() if name != "ANSIBLE_STRATEGY"},
    ) as process:
        for line in process.stdout:
            event = json.loads(line) if line.startswith("{") else {}
            if event.get("event") != "result":
                output += line
                continue
            results.append((event["host"], event["task"], event["status"]))
            if kill and results[-1][:2] == kill[0][:2]:
                time.sleep(kill[1])
                os.kill(process.pid, signal.SIGKILL)
                print(f"killed {kill[1]:.1f} s after {event['host']}: {event['task']}", flush=True)
                kill = None
    assert process.returncode == expected_code, output
    return results


def changes(results: Sequence[TaskResult]) -> list[TaskResult]:
    """Return the results that changed something."""
    return [result for result in results if result[2] == "changed"]


def reloads(results: Sequence[TaskResult]) -> set[TaskResult]:
    """Return the results of handlers that changed something."""
    return {result for result in changes(results) if result[1] in HANDLERS}


def change_with_kills(
    sites: tuple[Path, Path], hosts: Sequence[str], args: Sequence[str], count: int
) -> None:
    """Alternate ``count`` times between two versions of a site, killing each deployment once.

    After each kill, a second deployment must run all pending handlers and reach the same state as
    an uninterrupted one.
    """
    deploy(sites[0], *args)
    first_state = state(hosts)
    uninterrupted = deploy(sites[1], *args)
    states = (first_state, state(hosts))
    assert states[0] != states[1]
    assert reloads(uninterrupted)
    rng = random.Random(count)
    kill_points = rng.sample(sorted(set(changes(uninterrupted)) - reloads(uninterrupted)), count)
    for index, kill_point in enumerate(kill_points):
        site = sites[index % 2]
        killed = deploy(site, *args, kill=(kill_point, rng.random() / 2))
        resumed = deploy(site, *args)
        missed_handlers = reloads(uninterrupted) - reloads(killed + resumed)
        assert not missed_handlers, missed_handlers
        differences = state(hosts) ^ states[index % 2]
        assert not differences, sorted(differences)
