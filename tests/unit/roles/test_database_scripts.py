"""Tests of the database dump and restore programs, including their failure cases."""

from __future__ import annotations

import gzip
import json
import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest
from jinja2 import Environment

from b2ct.deploy import on_host, receipts
from tests.support.node.node_programs import install_program

ROOT = Path(__file__).parents[3]
#: The database is the file ``data``; it cannot be dumped while there is a file ``damaged``.
FAKE_PROGRAMS = {
    "systemctl": "exit 3",
    "crm_resource": '[ -e "$HERE/pacemaker" ]',
    "mariadb-dump": '[ ! -e "$HERE/damaged" ] && cat "$HERE/data" && echo "-- Dump completed"',
    "mariadb": """case $* in
        *SHOW*) echo opennebula ;;
        *DROP*) : >"$HERE/data"; cp "$HERE/receipts.json" "$HERE/at-drop" || : ;;
        *COUNT*) grep -c '^CREATE TABLE' "$HERE/data" ;;
        *) grep -v '^--' >"$HERE/data" ;;
    esac""",
}


def write_program(file: Path, text: str) -> None:
    file.write_text(text)
    file.chmod(0o755)


@pytest.fixture
def workdir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Install the programs, dump a database "yesterday", and then change it to "today"."""
    for name, text in FAKE_PROGRAMS.items():
        write_program(tmp_path / name, f"#!/bin/sh\n{text}\n")
    jinja = Environment()
    jinja.filters |= {"comment": "# {}".format, "quote": shlex.quote}
    for file in (ROOT / "roles/mariadb/templates/usr/local/sbin").iterdir():
        text = jinja.from_string(file.read_text()).render(
            mariadb_database="opennebula",
            mariadb_backup_folder=str(tmp_path),
            mariadb_backup_keep=1,
            __mariadb_receipts=str(tmp_path / "receipts.json"),
        )
        write_program(tmp_path / file.stem, text.replace("/usr/local/sbin", str(tmp_path)))
    for name in ("dumps", "receipts"):
        install_program(f"database_{name}", tmp_path / f"b2ct-database-{name}")
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("HERE", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    (tmp_path / "data").write_text("CREATE TABLE yesterday\n")
    assert run("b2ct-database-backup").returncode == 0
    (tmp_path / "data").write_text("CREATE TABLE today\n")
    return tmp_path


def run(*argv: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(argv, capture_output=True, text=True, check=False)


def restore_daily_dump(*options: str) -> subprocess.CompletedProcess[str]:
    (daily,) = Path().glob("*-daily-*.gz")
    return run("b2ct-database-restore", "--replace-database", *options, daily.name)


#: A dump as mariadb-dump writes it. Older releases put all rows of a statement on one line.
DUMP = r"""CREATE TABLE `vm_pool` (
  `oid` int(11) NOT NULL,
  `body` mediumtext DEFAULT NULL,
  `state` int(11) DEFAULT NULL,
  PRIMARY KEY (`oid`)
) ENGINE=InnoDB;
INSERT INTO `vm_pool` VALUES
(0,'it\'s (1,2),(3',3),
(1,'\\',6),
(6,NULL,8);
INSERT INTO `user_pool` VALUES (0,'a'),(1,'),(');
INSERT INTO `user_pool` VALUES (2,'c');
INSERT INTO `history` VALUES (0,'a');
-- Dump completed on 2026-01-01  2:30:00
"""


def test_restore_without_dump_name_lists_dumps_and_restores_nothing(workdir: Path) -> None:
    """The list has an intact dump, a truncated one, and the fixture's dump without rows.

    The intact dump has three VMs, of which the one in state 6 (DONE) is not counted.
    """
    intact_dump = gzip.compress(DUMP.encode())
    (workdir / "opennebula-daily-20200101T013000.123Z.sql.gz").write_bytes(intact_dump)
    (workdir / "opennebula-daily-20200102T013000.123Z.sql.gz").write_bytes(intact_dump[:-30])
    result = run("b2ct-database-restore", "--replace-database")
    assert (result.returncode, "today" in (workdir / "data").read_text()) == (1, True)
    intact_line, damaged_line, empty_line, error_line = result.stderr.splitlines()
    assert intact_line.startswith(
        "2020-01-01 01:30 UTC  opennebula-daily-20200101T013000.123Z.sql.gz"
    )
    assert "machines: 2, users: 3, images: 0" in intact_line
    assert damaged_line.endswith("DAMAGED")
    assert "machines: 0, users: 0" in empty_line
    assert "no dump is named" in error_line


def test_opennebula_receipts_are_removed_before_database_is_dropped(workdir: Path) -> None:
    """A receipt lets a deployment skip an unchanged role, which is wrong after a restore.

    This applies to every role that calls an OpenNebula module. The fake mariadb copies the receipts
    to ``at-drop`` when the database is dropped.
    """
    task_files = (ROOT / "roles").glob("*/tasks/*.yml")
    module_pattern = re.compile(r"b2ct\.cloud\.opennebula_\w+:")
    roles = {
        f"opennebula/{file.parts[-3]}"
        for file in task_files
        if module_pattern.search(file.read_text())
    }
    assert roles
    kept_receipts = {"base/base": {"hash": "1", "files": {}}}
    on_host.write_json(
        workdir / "receipts.json", kept_receipts | dict.fromkeys(roles, kept_receipts["base/base"])
    )
    assert restore_daily_dump().returncode == 0
    assert json.loads((workdir / "at-drop").read_text()) == kept_receipts
    assert (
        f"receipts: {receipts.RECEIPTS_FILE}\n"
        in (ROOT / "roles/mariadb/vars/main.yml").read_text()
    )


def test_restore_prints_start_command_for_systemd_or_pacemaker(workdir: Path) -> None:
    """The file ``pacemaker`` simulates Pacemaker, and ``damaged`` makes the second run fail."""
    assert restore_daily_dump().stderr.endswith("start it: systemctl start opennebula\n")
    (workdir / "pacemaker").touch()
    (workdir / "damaged").touch()
    assert restore_daily_dump().stderr.endswith("--meta --delete-parameter target-role\n")


def test_restore_can_be_undone_even_when_only_one_dump_is_kept(workdir: Path) -> None:
    """A restore first dumps the current database. Rotation must not delete that safety dump."""
    assert restore_daily_dump().returncode == 0
    assert "yesterday" in (workdir / "data").read_text()
    (safety_dump,) = workdir.glob("*-before-restore-*.gz")
    result = run("b2ct-database-restore", "--replace-database", safety_dump.name)
    assert result.returncode == 0, result.stderr
    assert "today" in (workdir / "data").read_text()
    assert safety_dump.exists()


def test_a_database_that_cannot_be_dumped_is_replaced_only_with_consent(workdir: Path) -> None:
    """The file ``damaged`` makes the fake mariadb-dump fail."""
    (workdir / "damaged").touch()
    refused = restore_daily_dump()
    assert (refused.returncode, "add --discard-current" in refused.stderr) == (1, True)
    assert "today" in (workdir / "data").read_text()
    assert restore_daily_dump("--discard-current").returncode == 0
    assert "yesterday" in (workdir / "data").read_text()
