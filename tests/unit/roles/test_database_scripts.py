"""The programs that dump and restore the database, and the how-to's script, on their worst days."""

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
PROGRAMS = {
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


def program(file: Path, text: str) -> None:
    file.write_text(text)
    file.chmod(0o755)


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name, text in PROGRAMS.items():
        program(tmp_path / name, f"#!/bin/sh\n{text}\n")
    jinja = Environment()
    jinja.filters |= {"comment": "# {}".format, "quote": shlex.quote}
    for file in (ROOT / "roles/mariadb/templates/usr/local/sbin").iterdir():
        text = jinja.from_string(file.read_text()).render(
            mariadb_database="opennebula",
            mariadb_backup_folder=str(tmp_path),
            mariadb_backup_keep=1,
            __mariadb_receipts=str(tmp_path / "receipts.json"),
        )
        program(tmp_path / file.stem, text.replace("/usr/local/sbin", str(tmp_path)))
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


def restore(*options: str) -> subprocess.CompletedProcess[str]:
    (daily,) = Path().glob("*-daily-*.gz")
    return run("b2ct-database-restore", "--replace-database", *options, daily.name)


#: As mariadb-dump writes it: older releases put the rows of a statement on one line.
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


def test_without_a_name_the_dumps_are_shown_and_none_is_taken(here: Path) -> None:
    whole = gzip.compress(DUMP.encode())
    (here / "opennebula-daily-20200101T013000.123Z.sql.gz").write_bytes(whole)
    (here / "opennebula-daily-20200102T013000.123Z.sql.gz").write_bytes(whole[:-30])
    done = run("b2ct-database-restore", "--replace-database")
    assert (done.returncode, "today" in (here / "data").read_text()) == (1, True)
    full, damaged, empty, demand = done.stderr.splitlines()
    assert full.startswith("2020-01-01 01:30 UTC  opennebula-daily-20200101T013000.123Z.sql.gz")
    assert "machines: 2, users: 3, images: 0" in full
    assert damaged.endswith("DAMAGED")
    assert "machines: 0, users: 0" in empty
    assert "no dump is named" in demand


def test_the_receipts_go_before_the_database_does(here: Path) -> None:
    """Those of all roles that call OpenNebula's modules."""
    tasks = (ROOT / "roles").glob("*/tasks/*.yml")
    module = re.compile(r"b2ct\.cloud\.opennebula_\w+:")
    roles = {f"opennebula/{file.parts[-3]}" for file in tasks if module.search(file.read_text())}
    assert roles
    kept = {"base/base": {"hash": "1", "files": {}}}
    on_host.write_json(here / "receipts.json", kept | dict.fromkeys(roles, kept["base/base"]))
    assert restore().returncode == 0
    assert json.loads((here / "at-drop").read_text()) == kept
    assert (
        f"receipts: {receipts.RECEIPTS_FILE}\n"
        in (ROOT / "roles/mariadb/vars/main.yml").read_text()
    )


def test_the_program_says_how_to_start_opennebula(here: Path) -> None:
    assert restore().stderr.endswith("start it: systemctl start opennebula\n")
    (here / "pacemaker").touch()
    (here / "damaged").touch()
    assert restore().stderr.endswith("--meta --delete-parameter target-role\n")


def test_a_restore_is_undone_although_only_one_dump_is_kept(here: Path) -> None:
    assert restore().returncode == 0
    assert "yesterday" in (here / "data").read_text()
    (before,) = here.glob("*-before-restore-*.gz")
    done = run("b2ct-database-restore", "--replace-database", before.name)
    assert done.returncode == 0, done.stderr
    assert "today" in (here / "data").read_text()
    assert before.exists()


def test_a_database_that_cannot_be_dumped_is_replaced_only_with_consent(here: Path) -> None:
    (here / "damaged").touch()
    refused = restore()
    assert (refused.returncode, "add --discard-current" in refused.stderr) == (1, True)
    assert "today" in (here / "data").read_text()
    assert restore("--discard-current").returncode == 0
    assert "yesterday" in (here / "data").read_text()
