"""Galera loses no commit when a server dies; a stopped cluster is bootstrapped only on request."""

from __future__ import annotations

import subprocess
import threading

import pytest

from tests.containers.galera import await_size, node, sql, status
from tests.containers.places import SCENARIOS
from tests.support.waiting import until

SCENARIO = SCENARIOS / "galera"
SERVERS = ("control1", "node1", "node2")


def converge(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["ansible-playbook", "--inventory", str(SCENARIO / "inventory"), *arguments,
         str(SCENARIO / "converge.yml")],
        capture_output=True, text=True, check=False,
    )  # fmt: skip


@pytest.mark.parametrize("name", SERVERS)
def test_each_server_is_in_primary_cluster_of_three(name: str) -> None:
    await_size(name, 3)
    assert status(name, "wsrep_cluster_status") == "Primary"


@pytest.mark.parametrize("name", SERVERS)
def test_commit_on_one_server_replicates_to_all(name: str) -> None:
    sql(name, f"CREATE OR REPLACE TABLE opennebula.from_{name} (a INT PRIMARY KEY)")
    sql(name, f"INSERT INTO opennebula.from_{name} VALUES (42)")
    for other in SERVERS:
        assert sql(other, f"SELECT a FROM opennebula.from_{name}") == "42"


def test_oneadmin_account_exists_on_every_server() -> None:
    """MariaDB has two rows for the account: one for localhost, and one for 127.0.0.1."""
    for name in SERVERS:
        assert sql(name, "SELECT COUNT(*) FROM mysql.global_priv WHERE User = 'oneadmin'") == "2"


def test_nothing_committed_is_lost_when_a_server_is_killed() -> None:
    """Kill node2 with SIGKILL while it and control1 take writes.

    control1 writes IDs from 1,000,000, and node2 from 2,000,000. Every acknowledged ID must
    survive.
    """
    sql("control1", "CREATE OR REPLACE TABLE opennebula.ledger (a INT PRIMARY KEY)")
    acknowledged: list[int] = []

    def write(name: str, first_id: int) -> None:
        """Insert rows on a server until it fails or /tmp/stop exists, and record their IDs."""
        # Like oned, the client waits for each commit. It prints only the IDs of acknowledged
        # commits.
        script = (
            f'i={first_id}; while mariadb -e "INSERT INTO opennebula.ledger VALUES ($i)"'
            f" 2>/dev/null;"
            " do echo $i; i=$((i + 1)); [ ! -e /tmp/stop ] || exit 0; done"
        )
        result = node(name).run("rm -f /tmp/stop; timeout 900 sh -c %s", script)
        acknowledged.extend(map(int, result.stdout.split()))

    writers = [
        threading.Thread(target=write, args=("control1", 1_000_000)),
        threading.Thread(target=write, args=("node2", 2_000_000)),
    ]
    for writer in writers:
        writer.start()
    enough_rows_query = (
        "SELECT LEAST(SUM(a < 2000000), SUM(a >= 2000000)) > 12 FROM opennebula.ledger"
    )
    try:
        until(
            "both servers have taken writes",
            lambda: sql("node1", enough_rows_query) == "1",
            pause_s=1,
        )
        # Prevent an automatic restart: a dead server does not come back by itself.
        node("node2").check_output("pkill -9 -x mariadbd; systemctl stop mariadb")
        await_size("control1", 2)
    finally:
        for name in ("control1", "node2"):
            node(name).check_output("touch /tmp/stop")
        for writer in writers:
            writer.join()
    ids_of_killed = [row_id for row_id in acknowledged if row_id >= 2_000_000]
    ids_of_survivor = [row_id for row_id in acknowledged if row_id < 2_000_000]
    assert len(ids_of_killed) > 10, "too few writes to prove anything"
    assert len(ids_of_survivor) > 10, "too few writes to prove anything"
    for name in ("control1", "node1"):
        stored_ids = set(map(int, sql(name, "SELECT a FROM opennebula.ledger").split()))
        assert set(acknowledged) <= stored_ids, f"lost: {sorted(set(acknowledged) - stored_ids)}"
    # The killed server rejoins and has all acknowledged rows.
    node("node2").check_output("systemctl start mariadb")
    await_size("node2", 3)
    stored_ids = set(map(int, sql("node2", "SELECT a FROM opennebula.ledger").split()))
    assert set(acknowledged) <= stored_ids


def test_role_restarts_stopped_server() -> None:
    node("node1").check_output("systemctl stop mariadb")
    result = converge()
    assert result.returncode == 0, result.stdout
    await_size("node1", 3)


def test_stopped_cluster_starts_only_with_explicit_bootstrap_host() -> None:
    """With all servers stopped, the role must ask from which one to bootstrap.

    It also refuses a run with ``--limit``, because an omitted server may have newer data.
    """
    sql("control1", "CREATE OR REPLACE TABLE opennebula.last (a INT PRIMARY KEY)")
    for name in ("node2", "node1", "control1"):
        node(name).check_output("systemctl stop mariadb")
    result = converge()
    assert result.returncode != 0
    output = " ".join(result.stdout.split())
    assert "mariadb_galera_bootstrap_from=HOST" in output
    limited_result = converge("--limit=control1")
    assert limited_result.returncode != 0
    assert "which may have newer data, is not part of this run" in " ".join(
        limited_result.stdout.split()
    )
    result = converge("--extra-vars=mariadb_galera_bootstrap_from=control1")
    assert result.returncode == 0, result.stdout
    for name in SERVERS:
        await_size(name, 3)
        assert sql(name, "SHOW TABLES IN opennebula LIKE 'last'") == "last"
