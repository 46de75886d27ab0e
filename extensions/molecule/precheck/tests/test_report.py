"""The precheck reports all problems of all nodes in one run, and changes nothing."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator

import pytest

from tests.containers.places import SCENARIOS

SCENARIO = SCENARIOS / "precheck"
NODES = {"control1": "Debian GNU/Linux 12", "node1": "AlmaLinux 9"}
UNMET_REQUIREMENTS = {
    "precheck_family": "el",
    "precheck_major": 8,
    "precheck_names": ["nowhere.invalid"],
    "precheck_repositories": ["http://127.0.0.1:9/packages"],
    "precheck_mounts": ["/nowhere"],
    "precheck_devices": ["/dev/b2ct/none"],
    "precheck_ports": [{"port": 22, "programs": ["nginx"]}],
    "precheck_memory_mb": 10**9,
    "precheck_free_mb": {"/": 10**9},
}
EXPECTED_MESSAGES = (
    "it runs ",
    "the name nowhere.invalid does not resolve",
    "the repository http://127.0.0.1:9/packages cannot be reached",
    "nothing is mounted on /nowhere",
    "the volume /dev/b2ct/none does not exist",
    "port tcp/22 is taken by sshd",
    "MiB of memory, 1000000000 MiB are needed",
    "MiB are free for /, 1000000000 MiB are needed",
)


def podman(*args: str) -> str:
    result = subprocess.run(["podman", *args], capture_output=True, text=True, check=True)
    return result.stdout


def converge(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["ansible-playbook", "--inventory", str(SCENARIO / "inventory"), *arguments,
         str(SCENARIO / "converge.yml")],
        capture_output=True, text=True, check=False,
    )  # fmt: skip


def failure_lines(result: subprocess.CompletedProcess[str]) -> list[str]:
    """Assert that the run failed without changes, and return the lines of its report."""
    assert result.returncode != 0, result.stdout
    assert "changed=0" in result.stdout
    assert "changed=1" not in result.stdout
    return [line.strip() for line in result.stdout.splitlines() if ": " in line]


def test_precheck_passes_on_healthy_nodes() -> None:
    result = converge()
    assert result.returncode == 0, result.stdout
    assert "no problem on 2 nodes" in converge("-v").stdout


@pytest.mark.parametrize("mode", [(), ("--check", "--diff")], ids=["run", "check mode"])
def test_one_run_reports_every_problem_of_every_node(mode: tuple[str, ...]) -> None:
    """The extra variables set eight requirements that neither of the two nodes meets."""
    result = converge(*mode, "--extra-vars", json.dumps(UNMET_REQUIREMENTS))
    lines = failure_lines(result)
    assert any(
        f"{len(EXPECTED_MESSAGES) * 2} problems on 2 nodes; nothing was changed." in line
        for line in lines
    ), result.stdout
    for node, system in NODES.items():
        node_lines = [line for line in lines if line.startswith(f"{node}: ")]
        for message in EXPECTED_MESSAGES:
            assert any(message in line for line in node_lines), (
                f"{node}: {message}: {result.stdout}"
            )
        assert any(f"it runs {system.split()[0]}" in line for line in node_lines)


@pytest.fixture
def port_443_in_use() -> Iterator[None]:
    """Run an unrelated web server on port 443 of control1, which the cloud needs."""
    podman(
        "exec", "control1", "systemd-run", "--unit=stranger", "python3", "-m", "http.server", "443"
    )
    podman("exec", "control1", "sh", "-c", "until ss -Hltn | grep -q :443; do sleep 0.2; done")
    yield
    podman("exec", "control1", "systemctl", "stop", "stranger")


@pytest.mark.usefixtures("port_443_in_use")
def test_occupied_port_and_unreachable_node_are_reported_together(
    request: pytest.FixtureRequest,
) -> None:
    """Use the site's own requirements, without overrides, while node1 is stopped."""
    podman("stop", "--time=0", "node1")
    request.addfinalizer(lambda: podman("start", "node1"))
    result = converge("--extra-vars", "ansible_timeout=5")
    lines = failure_lines(result)
    assert any("2 problems on 2 nodes" in line for line in lines), result.stdout
    assert any(line.startswith("control1: port tcp/443 is taken by python3") for line in lines), (
        result.stdout
    )
    assert any(line.startswith("node1: ") for line in lines), result.stdout
