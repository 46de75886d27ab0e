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
#: The Debian nodes, with the last octet of their addresses.
PAIR = {"control1": 11, "node2": 12}


def on(host: str, script: str, stdin: str = "") -> str:
    """Run a script in a container with `podman exec`, which works even without a network."""
    result = subprocess.run(
        ["podman", "exec", "--interactive", host, "sh", "-ec", script],
        input=stdin, capture_output=True, text=True, check=False, timeout=900,
    )  # fmt: skip
    assert result.returncode == 0, f"{host}: {script}: {result.stdout}{result.stderr}"
    return result.stdout.strip()


def wait_for(host: str, condition: str) -> None:
    """Wait up to three minutes until a shell condition is true in a container."""
    script = f"if {condition}; then echo met; fi"
    until(f"{host}: {condition}", lambda: on(host, script).endswith("met"), 180, pause_s=1)


def install(host: str, *packages: str) -> None:
    """Install Debian packages in a container, unless it has them already."""
    names = " ".join(packages)
    on(host, f"dpkg -s {names} || DEBIAN_FRONTEND=noninteractive apt-get install -qqy {names}")


def scenario_site() -> dict[str, Any]:
    return yaml.safe_load((SCENARIO / "inventory/site.yml").read_text())


def deploy(site: dict[str, Any], folder: Path, *arguments: str, exit_code: int = 0) -> str:
    """Apply ``site`` with plain Ansible, check the exit code, and return the output."""
    shutil.copytree(SCENARIO / "inventory", folder, dirs_exist_ok=True)
    (folder / "site.yml").write_text(yaml.safe_dump(site))
    command = ["ansible-playbook", "-i", folder, SCENARIO / "converge.yml", *arguments]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=900)
    assert result.returncode == exit_code, result.stdout[-4000:] + result.stderr[-1000:]
    return " ".join(result.stdout.split())
