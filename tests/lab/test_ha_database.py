"""The HA pair with a real database: MariaDB on the replicated volume, with commits under load.

The tests depend on each other and run in order. The roles install MariaDB from the mirror that the
lab's image was built from.
"""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from b2ct.clusters import drill as drills
from tests.lab.pairs import TIMEOUT_S, LabPair, open_lab_pair
from tests.lab.runs import (
    ROOT,
    SITES,
    b2ct,
    changes_by_host,
    play,
    play_checked,
    running_lab,
    until,
    with_vault,
)

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-ha-database")]

NODES = ("control1", "control2")
DATA_DIR = "/var/lib/mysql"
PASSWORD = "of-the-database-12"
PURGE_MARIADB = (
    "DEBIAN_FRONTEND=noninteractive apt-get -qq purge mariadb-server mariadb-server-core"
)
#: Commits ten numbered rows per second, and prints each number after its commit.
WRITER_SCRIPT = """\
n={first}
while :; do
    echo "INSERT INTO drill VALUES ($n); SELECT $n;"
    n=$((n+1))
    sleep 0.1
done | mariadb --batch --skip-column-names --unbuffered opennebula
"""


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LabPair]:
    """Return an undeployed pair in a fresh lab, with the database password in its vault."""
    vault_text = f"vault_opennebula_db_password: {PASSWORD}\n"
    with (
        running_lab(SITES / "ha2db", tmp_path_factory.mktemp("pair")) as lab,
        open_lab_pair(lab) as lab_pair,
        with_vault(lab_pair.inventory, tmp_path_factory.mktemp("vault"), vault_text),
    ):
        yield lab_pair


def output_of(pair: LabPair, node: str, command: str) -> str:
    """Run a command on a node, assert that it succeeds, and return its output."""
    result = pair.lab.run(node, command, limit_s=600)
    assert result.returncode == 0, f"{node}: {command}: {result.stdout}{result.stderr}"
    return result.stdout.strip()


def stored_rows(pair: LabPair) -> set[int]:
    """Return the row numbers in the active node's database."""
    command = "mariadb --batch --skip-column-names --execute 'SELECT n FROM drill' opennebula"
    return {int(line) for line in output_of(pair, pair.active(), command).split()}


def mariadb_nodes(pair: LabPair) -> list[str]:
    """Return the nodes on which MariaDB runs."""
    command = "systemctl is-active mariadb || true"
    return [node for node in NODES if output_of(pair, node, command) == "active"]


@contextmanager
def committing_rows(pair: LabPair, first_row: int, folder: Path) -> Iterator[Path]:
    """Commit rows on the active node during the block; yield the file that logs them."""
    commit_log = folder / f"commits-{first_row}"
    argv = [*pair.lab.ssh_argv(pair.active()), "sudo -n sh"]
    with commit_log.open("w") as stream:
        process = subprocess.Popen(
            argv, stdin=subprocess.PIPE, stdout=stream, stderr=subprocess.DEVNULL, text=True
        )
        assert process.stdin is not None
        process.stdin.write(WRITER_SCRIPT.format(first=first_row))
        process.stdin.close()
        try:
            until("rows are committed", lambda: len(committed_rows(commit_log)) > 20, TIMEOUT_S)
            yield commit_log
        finally:
            process.kill()
            process.wait()


def committed_rows(commit_log: Path) -> set[int]:
    """Return the row numbers in the commit log, ignoring an incomplete last line."""
    return {int(line) for line in commit_log.read_text().split("\n")[:-1] if line.isdigit()}


def drill_under_load(
    pair: LabPair, kind: str, disrupt: drills.Disruption, first_row: int, folder: Path
) -> None:
    """Run a failover drill while rows are committed, and assert that no commit is lost.

    ``disrupt`` causes the failover, and ``kind`` names it in the report. Rows are numbered from
    ``first_row``, which must differ for each drill.
    """
    with committing_rows(pair, first_row, folder) as commit_log:
        report = drills.run_drill(pair.nodes, kind, disrupt, lambda *_: None, limit_s=TIMEOUT_S)
    print(report.as_text())
    assert report.good, report
    assert mariadb_nodes(pair) == [report.target] == [pair.active()]
    stored = stored_rows(pair)
    lost = committed_rows(commit_log) - stored
    print(f"{kind}: {len(committed_rows(commit_log))} rows committed, {len(lost)} lost")
    assert not lost
    # The database on the new active node accepts writes.
    insert = f"INSERT INTO drill VALUES ({first_row - 1})"
    output_of(pair, pair.active(), f"mariadb --execute '{insert}' opennebula")
    assert stored_rows(pair) == stored | {first_row - 1}


def test_ha_stage_refuses_to_mount_volume_over_existing_database(pair: LabPair) -> None:
    """MariaDB is already installed on the nodes, as on a previously used server."""
    files_before = output_of(pair, "control1", f"ls -A {DATA_DIR}")
    assert "ibdata1" in files_before
    result = play(pair.inventory, ROOT / "playbooks" / "ha.yml")
    assert result.returncode == 2, result.stdout
    for message in (f"{DATA_DIR} holds ", "which the new volume database would hide"):
        assert result.stdout.count(message) >= len(NODES), result.stdout[-6000:]
    assert output_of(pair, "control1", f"ls -A {DATA_DIR}") == files_before
    signatures = output_of(pair, "control1", "wipefs --noheadings --output TYPE /dev/b2ct/database")
    assert signatures == "", "nothing was written on the volume"


def test_deployed_pair_runs_mariadb_only_on_the_active_node(pair: LabPair) -> None:
    for node in NODES:
        # Remove the existing MariaDB, as the docs describe.
        output_of(
            pair,
            node,
            f"{PURGE_MARIADB} >&2 && mv {DATA_DIR} {DATA_DIR}.before && apt-get -qq update >&2",
        )
    pair.play()
    play_checked(pair.inventory, ROOT / "playbooks" / "database.yml")
    pair.wait_healthy()
    assert pair.active() == "control1"
    assert mariadb_nodes(pair) == ["control1"]
    create = "CREATE TABLE drill (n INT PRIMARY KEY) ENGINE=InnoDB"
    output_of(pair, "control1", f"mariadb --execute '{create}' opennebula")


def test_second_run_changes_nothing_with_or_without_check_mode(pair: LabPair) -> None:
    for name in ("ha", "database"):
        for arguments in (("--check", "--diff"), ()):
            output = play_checked(pair.inventory, ROOT / "playbooks" / f"{name}.yml", *arguments)
            assert changes_by_host(output) == dict.fromkeys(NODES, 0), output[-6000:]
    assert mariadb_nodes(pair) == ["control1"]


def test_a_planned_switch_and_back_keeps_every_commit(pair: LabPair, tmp_path: Path) -> None:
    for first_row, target in ((1000, "control2"), (2000, "control1")):
        drill_under_load(pair, "switch", drills.DISRUPTIONS["switch"], first_row, tmp_path)
        assert pair.active() == target


def test_killing_or_crashing_the_active_node_loses_no_commit(pair: LabPair, tmp_path: Path) -> None:
    drill_under_load(pair, "kill -9", pair.kill_active, 3000, tmp_path)
    drill_under_load(pair, "crash", drills.DISRUPTIONS["crash"], 4000, tmp_path)


def test_database_dump_is_restored_on_the_active_node(pair: LabPair) -> None:
    active = pair.active()
    rows_before = stored_rows(pair)
    output_of(pair, active, "systemctl start b2ct-database-backup.service")
    dump = output_of(
        pair, active, "ls -1 /var/backups/b2ct/database/*-daily-*.gz | tail -n 1"
    ).strip()
    output_of(pair, active, "mariadb --execute 'DELETE FROM drill' opennebula")
    assert stored_rows(pair) == set()
    output = play_checked(
        pair.inventory,
        ROOT / "playbooks" / "database_restore.yml",
        *("-e", "mariadb_restore_consent=true", "-e", f"mariadb_restore_file={dump}"),
    )
    assert stored_rows(pair) == rows_before
    assert re.search(r"restored \d+ tables of opennebula", output)
    assert pair.active() == active


def test_verify_passes_the_ha_and_mariadb_checks(pair: LabPair) -> None:
    result = b2ct("verify", str(pair.inventory), "--only", "ha", "--only", "mariadb")
    assert result.returncode == 0, result.stdout + result.stderr
    print(result.stdout)
