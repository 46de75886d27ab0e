"""After one of three servers becomes an arbitrator, the cluster survives a server's death."""

from __future__ import annotations

import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.containers.galera import await_size, node, sql, status
from tests.containers.places import SCENARIOS

SCENARIO = SCENARIOS / "galera"
B2CT = Path(sys.executable).parent / "b2ct"


@pytest.fixture(scope="module")
def arbitrator_site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Deploy a site in which node1 is the Galera arbitrator, and return its inventory folder."""
    folder = tmp_path_factory.mktemp("voter") / "inventory"
    shutil.copytree(SCENARIO / "inventory", folder)
    file = folder / "site.yml"
    text = file.read_text()
    file.write_text(
        text.replace(
            "nodes: [control1, node1, node2]", "nodes: [control1, node2]\n  arbitrator: node1"
        )
    )
    assert file.read_text() != text
    # The server must leave the cluster first: see docs/optional/use-galera-and-lvs.md, Galera.
    node("node1").check_output("systemctl disable --now mariadb")
    result = subprocess.run(
        ["ansible-playbook", "--inventory", str(folder), str(SCENARIO / "converge.yml")],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stdout
    return folder


def test_the_arbitrator_is_the_third_member(arbitrator_site: Path) -> None:
    for name in ("control1", "node2"):
        await_size(name, 3)
    result = subprocess.run(
        [B2CT, "verify", str(arbitrator_site), "--only", "mariadb"],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stdout
    assert "The arbitrator runs" in result.stdout


@pytest.mark.usefixtures("arbitrator_site")
def test_arbitrator_keeps_quorum_when_a_server_dies() -> None:
    """The cluster consists of the servers control1 and node2, and the arbitrator on node1."""
    sql("control1", "CREATE OR REPLACE TABLE opennebula.voted (a INT PRIMARY KEY)")
    node("node2").check_output("pkill -9 -x mariadbd; systemctl stop mariadb")
    await_size("control1", 2)
    assert status("control1", "wsrep_cluster_status") == "Primary"
    sql("control1", "INSERT INTO opennebula.voted VALUES (1)")
    node("node2").check_output("systemctl start mariadb")
    await_size("node2", 3)
    assert sql("node2", "SELECT a FROM opennebula.voted") == "1"


@pytest.mark.usefixtures("arbitrator_site")
def test_lone_server_without_arbitrator_refuses_writes() -> None:
    """Without the arbitrator's vote, a lone server cannot know that the other one is dead."""
    node("node1").check_output("pkill -9 -x garbd; systemctl stop garb")
    await_size("control1", 2)
    node("node2").check_output("pkill -9 -x mariadbd; systemctl stop mariadb")
    for _ in range(60):
        if status("control1", "wsrep_cluster_status") == "non-Primary":
            break
        time.sleep(1)
    result = node("control1").run("mariadb -e 'INSERT INTO opennebula.voted VALUES (2)'")
    assert result.rc != 0
    assert "WSREP has not yet prepared node" in result.stderr
    # When both return, the cluster works again, without the refused row.
    node("node1").check_output("systemctl start garb")
    node("node2").check_output("systemctl start mariadb")
    for name in ("control1", "node2"):
        await_size(name, 3)
    assert sql("control1", "SELECT COUNT(*) FROM opennebula.voted") == "1"


@pytest.mark.usefixtures("arbitrator_site")
def test_systemd_restarts_killed_arbitrator() -> None:
    node("node1").check_output("pkill -9 -x garbd")
    node("node1").check_output(
        "for _ in $(seq 120); do [ $(systemctl show -P NRestarts garb) = 0 ] || exit 0; sleep 1;"
        " done; exit 1"
    )
    await_size("control1", 3)
