"""Kills `b2ct deploy` in a scenario, and compares the containers with those of a whole run."""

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
#: What runs, what the firewall lets in, and what is configured. Keys, salts and times differ in
#: each run, and so do the services that D-Bus or a socket starts, and the temporary file
#: of a killed task.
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

Result = tuple[str, str, str]


def state(hosts: Sequence[str]) -> set[str]:
    """Return the state of some containers, as lines."""
    lines = set()
    for host in hosts:
        argv = ["podman", "exec", "--interactive", host, "sh", "-e"]
        said = subprocess.run(argv, input=STATE, capture_output=True, text=True, check=True).stdout
        lines |= {f"{host}: {line.strip()}" for line in said.splitlines()}
    return lines


def deploy(site: Path, *words: str, kill: tuple[Result, float] | None = None) -> list[Result]:
    """Deploy, and return host, task and status of each result.

    :param kill: after which task of which host, and how many seconds more, b2ct gets SIGKILL.
    """
    results: list[Result] = []
    output = ""
    expected = -signal.SIGKILL if kill else 0
    with subprocess.Popen(
        [B2CT, "deploy", site, "--json", *words],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env={name: value for name, value in os.environ.items() if name != "ANSIBLE_STRATEGY"},
    ) as running:
        for line in running.stdout:
            row = json.loads(line) if line.startswith("{") else {}
            if row.get("event") != "result":
                output += line
                continue
            results.append((row["host"], row["task"], row["status"]))
            if kill and results[-1][:2] == kill[0][:2]:
                time.sleep(kill[1])
                os.kill(running.pid, signal.SIGKILL)
                print(f"killed {kill[1]:.1f} s after {row['host']}: {row['task']}", flush=True)
                kill = None
    assert running.returncode == expected, output
    return results


def changes(results: Sequence[Result]) -> list[Result]:
    """Return the results that changed something."""
    return [result for result in results if result[2] == "changed"]


def reloads(results: Sequence[Result]) -> set[Result]:
    """Return the handlers that did something."""
    return {result for result in changes(results) if result[1] in HANDLERS}


def change_with_kills(
    sites: tuple[Path, Path], hosts: Sequence[str], words: Sequence[str], count: int
) -> None:
    """Go back and forth between two versions of a deployed site, with one kill each time."""
    deploy(sites[0], *words)
    first = state(hosts)
    whole = deploy(sites[1], *words)
    states = (first, state(hosts))
    assert states[0] != states[1]
    assert reloads(whole)
    chance = random.Random(count)
    points = chance.sample(sorted(set(changes(whole)) - reloads(whole)), count)
    for number, point in enumerate(points):
        site = sites[number % 2]
        killed = deploy(site, *words, kill=(point, chance.random() / 2))
        after = deploy(site, *words)
        lost = reloads(whole) - reloads(killed + after)
        assert not lost, lost
        differences = state(hosts) ^ states[number % 2]
        assert not differences, sorted(differences)
