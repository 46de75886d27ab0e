"""The programs that dump and restore the database, and the how-to's script, on their worst days."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest
from jinja2 import Environment

ROOT = Path(__file__).parents[2]
#: The database is the file ``data``; it cannot be dumped while there is a file ``damaged``.
PROGRAMS = {
    "systemctl": "exit 3",
    "mariadb-dump": '[ ! -e "$HERE/damaged" ] && cat "$HERE/data" && echo "-- Dump completed"',
    "mariadb": """case $* in
        *SHOW*) echo opennebula ;;
        *DROP*) : >"$HERE/data" ;;
        *COUNT*) grep -c '^CREATE TABLE' "$HERE/data" ;;
        *) grep -v '^--' >"$HERE/data" ;;
    esac""",
    "ssh": """case $* in
        *tar*) echo key >"$HERE/ca"; tar -C "$HERE" -cz ca; exit "$SSH_CODE" ;;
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
        )
        program(tmp_path / file.stem, text.replace("/usr/local/sbin", str(tmp_path)))
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("HERE", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    (tmp_path / "data").write_text("CREATE TABLE yesterday\n")
    assert run("b2ct-database-backup").returncode == 0
    (tmp_path / "data").write_text("CREATE TABLE today\n")
    return tmp_path


def run(*argv: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(argv, capture_output=True, text=True, check=False)


def test_a_restore_is_undone_although_only_one_dump_is_kept(here: Path) -> None:
    assert run("b2ct-database-restore", "--replace-database").returncode == 0
    assert "yesterday" in (here / "data").read_text()
    (before,) = here.glob("*-before-restore-*.gz")
    done = run("b2ct-database-restore", "--replace-database", before.name)
    assert done.returncode == 0, done.stderr
    assert "today" in (here / "data").read_text()
    assert before.exists()


def test_a_database_that_cannot_be_dumped_is_replaced_only_with_consent(here: Path) -> None:
    (here / "damaged").touch()
    refused = run("b2ct-database-restore", "--replace-database")
    assert (refused.returncode, "add --discard-current" in refused.stderr) == (1, True)
    assert "today" in (here / "data").read_text()
    assert run("b2ct-database-restore", "--replace-database", "--discard-current").returncode == 0
    assert "yesterday" in (here / "data").read_text()


@pytest.mark.parametrize("kind", ["file", "program", "failing ssh", "failing program"])
def test_the_script_of_the_how_to(kind: str, here: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    page = (ROOT / "docs/how-to/back-up-and-restore.md").read_text()
    program(here / "backup", re.search(r"(?s)```sh\n(#!/bin/bash.*?)```", page)[1])
    if "program" in kind:
        program(here / "password", f"#!/bin/sh\n{'echo made-up' if kind == 'program' else 'false'}")
    else:
        (here / "password").write_text("made-up\n")
    monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", "password")
    monkeypatch.setenv("SSH_CODE", "255" if kind == "failing ssh" else "0")
    monkeypatch.setenv("GNUPGHOME", str(here))
    try:
        done, archives = run("backup"), list(here.glob("*.gpg"))
        if kind.startswith("failing"):
            assert (done.returncode != 0, archives) == (True, [])
        else:
            assert done.returncode == 0, done.stderr
            gpg = ("gpg", "--batch", "--passphrase=made-up", "-o", os.devnull, "-d")
            assert run(*gpg, str(archives[0])).returncode == 0
    finally:
        run("gpgconf", "--kill", "gpg-agent")
