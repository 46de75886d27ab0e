"""Helpers of the scenario network_ha."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from typing import Any

import yaml

from tests.containers.places import SCENARIOS
from tests.support.waiting import until

SCENARIO = SCENARIOS / "network_ha"
#: The Debian nodes, with the last number of their addresses.
PAIR = {"control1": 11, "node2": 12}


def on(host: str, script: str, stdin: str = "") -> str:
    """Run a script in a container, without its network."""
    done = subprocess.run(
        ["podman", "exec", "--interactive", host, "sh", "-ec", script],
        input=stdin, capture_output=True, text=True, check=False, timeout=900,
    )  # fmt: skip
    assert done.returncode == 0, f"{host}: {script}: {done.stdout}{done.stderr}"
    return done.stdout.strip()


def wait_for(host: str, condition: str) -> None:
    script = f"if {condition}; then echo met; fi"
    until(f"{host}: {condition}", lambda: on(host, script).endswith("met"), 180, pause_s=1)


def install(host: str, *packages: str) -> None:
    names = " ".join(packages)
    on(host, f"dpkg -s {names} || DEBIAN_FRONTEND=noninteractive apt-get install -qqy {names}")


def scenario_site() -> dict[str, Any]:
    return yaml.safe_load((SCENARIO / "inventory/site.yml").read_text())


def deploy(site: dict[str, Any], folder: Path, *arguments: str, exit_code: int = 0) -> str:
    """Run the role with plain Ansible, and return the output."""
    shutil.copytree(SCENARIO / "inventory", folder, dirs_exist_ok=True)
    (folder / "site.yml").write_text(yaml.safe_dump(site))
    command = ["ansible-playbook", "-i", folder, SCENARIO / "converge.yml", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=900)
    assert done.returncode == exit_code, done.stdout[-4000:] + done.stderr[-1000:]
    return " ".join(done.stdout.split())
