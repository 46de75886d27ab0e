"""The HA pair of the scenario ``pacemaker``."""

from __future__ import annotations

import subprocess

import testinfra

from tests.containers.places import SCENARIOS

SCENARIO = SCENARIOS / "pacemaker"
NODES = ("control1", "control2")


def run(node: str, command: str) -> str:
    return testinfra.get_host(f"podman://{node}").check_output(command)


def on_both(command: str) -> list[str]:
    return [run(node, command) for node in NODES]


def play(playbook: str, *arguments: str) -> None:
    """Run one of the scenario's playbooks, which must succeed."""
    argv = ["ansible-playbook", "-i", SCENARIO / "inventory", SCENARIO / playbook, *arguments]
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


def deploy(*arguments: str) -> None:
    """Run the role pair_pacemaker, as each of the stages ha, database and opennebula does."""
    play("services.yml", *arguments)
    settle()


def settle() -> None:
    """Wait until Pacemaker has no pending actions."""
    run("control1", "crm_resource --wait --timeout=300")


def install(*units: str) -> None:
    """Install dummy systemd services with these names on both nodes; they only sleep."""
    text = r"[Service]\nExecStart=/bin/sleep infinity\n"
    for unit in units:
        on_both(f"printf '{text}' >/usr/lib/systemd/system/{unit}.service")
    on_both("systemctl daemon-reload")


def nodes_with(unit: str) -> list[str]:
    """Return the nodes on which a unit runs."""
    return [node for node in NODES if run(node, f"systemctl is-active {unit} || :") == "active"]
