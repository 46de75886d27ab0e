"""`b2ct backup` with the real restic, tar and SQLite."""

from __future__ import annotations

import contextlib
import io
import os
import sqlite3
import subprocess
import tarfile

import pytest

from b2ct.maintain.backups import backup
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.site import role_script_command
from iso_builder.progress import silent
from tests.lab.runs import with_vault
from tests.support.doubles.oned import images
from tests.support.maintain import quick_restic
from tests.support.maintain.backup import FILES, PASSWORD, restic
from tests.support.maintain.fixtures import Killed, perform_successfully
from tests.support.sites.site_texts import BASE, problems_of

__all__ = ["restic"]  # for pytest


def read_part_with_restic(restic, part):
    """Return a part's files from the last complete backup, using restic as the manual says.

    A part is one tar archive of a backup, such as the database. The tag ``whole`` marks the
    snapshots of complete backups.
    """
    argv = ["restic", "-r", restic.repository, "dump", "--tag", "whole", "--path", f"/{part}.tar"]
    environment = os.environ | {"RESTIC_PASSWORD": PASSWORD}
    data = subprocess.check_output([*argv, "latest", f"/{part}.tar"], env=environment)
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        return {
            member.name: tar.extractfile(member).read().decode("latin-1")
            for member in tar
            if member.isfile()
        }


@pytest.mark.slow
def test_first_backup_needs_init_and_is_readable_with_restic(bench, restic, tmp_path, monkeypatch):
    """The vault's password is used, although RESTIC_PASSWORD is set for another repository."""
    images.image_allocate(bench.oned, bench.stage.admin, "NAME=os\nTYPE=DATABLOCK\nSIZE=1", 1)
    vm_id = bench.stage.add_vm("node1", state="undeployed")
    disks = {f"var/lib/one/datastores/{path}": path for path in ("1/x", f"0/{vm_id}/disk.0")}
    for file, text in disks.items():
        bench.put("control1", file, text)
    monkeypatch.setenv("RESTIC_PASSWORD", "that of another repository")
    with with_vault(bench.folder, tmp_path, f"vault_backup_password: {PASSWORD}\n"):
        assert "add --init" in bench.b2ct("backup", code=2).stderr
        assert not (tmp_path / "repository").exists()
        assert "no backup was made" in bench.b2ct("verify", "control1", "--only", "backup").stdout
        assert PASSWORD not in bench.b2ct("backup", "--init").output
        assert "authority, database, images, opennebula\n" in bench.b2ct("backup list").stdout
        assert "warning" not in bench.b2ct("verify", "control1", "--only", "backup").stdout
    monkeypatch.delenv("RESTIC_PASSWORD")
    saved_files = read_part_with_restic(restic, "authority") | read_part_with_restic(
        restic, "opennebula"
    )
    assert FILES.items() <= saved_files.items() and "var/lib/one/.one/one_auth" in saved_files
    assert sorted(read_part_with_restic(restic, "images").values()) == sorted(disks.values())
    assert "var/backups/a.sql.gz.sha256" in read_part_with_restic(restic, "database")


@pytest.mark.slow
def test_interrupted_backup_never_replaces_a_complete_one(bench, restic, monkeypatch):
    """The second of three backups is killed after restic has saved both of its parts.

    In the end only snapshots tagged ``whole`` remain: two parts and a marker for each of the two
    complete backups.
    """
    real_run = Restic.run
    quick_restic.create(restic)
    with bench.running() as running_site:
        monkeypatch.setattr(backup, "parts", lambda *_: [make_part("a"), make_part("database")])

        def make_part(name):
            return backup.BackupPart(name, "control1", name, f"echo /srv/{name}")

        def run_backup(content, kill_after=0):
            """Back up ``content``; simulate a kill after ``kill_after`` calls of restic backup."""
            backup_calls = []

            def counting_run(self, *args, **options):
                result = real_run(self, *args, **options)
                backup_calls.extend(args[:1] * (args[0] == "backup"))
                if backup_calls and len(backup_calls) == kill_after:
                    raise Killed
                return result

            bench.put("control1", "srv/a", content)
            backup_run = backup.backup(running_site, restic, silent, create=True)
            with pytest.MonkeyPatch.context() as patch, contextlib.suppress(Killed):
                patch.setattr(Restic, "run", counting_run)
                backup_run.perform()
            return backup_run

        bench.put("control1", "srv/database")
        assert run_backup("first").good
        status_file = bench.nodes / "control1/var/lib/b2ct/backup"
        status_file.unlink()
        run_backup("killed", kill_after=2)
        assert read_part_with_restic(restic, "a") == {"srv/a": "first"} and not status_file.exists()
        assert len(backup.complete_backups(restic, running_site.site.site.name)) == 1
        assert run_backup("second").good
    assert read_part_with_restic(restic, "a") == {"srv/a": "second"}
    assert ["whole" in snapshot["tags"] for snapshot in restic.snapshots()] == [True] * 6


@pytest.mark.slow
def test_a_damaged_repository_fails_the_backup(bench, restic, tmp_path, monkeypatch):
    """restic does not rewrite data that it already has, so only reading reveals the damage."""
    part = backup.BackupPart("a", "control1", "a", "echo /etc/one")
    monkeypatch.setattr(backup, "parts", lambda *_: [part])
    with bench.running() as running_site:
        perform_successfully(backup.backup(running_site, restic, silent, create=True))
        for pack in (tmp_path / "repository/data").glob("*/*"):
            pack.write_bytes(b"x" * 40 + pack.read_bytes()[40:])
        backup_run = backup.backup(running_site, restic, silent, create=False)
        backup_run.perform()
    assert backup_run.problems[0].startswith("restic ") and backup_run.done == 0


def test_sqlite_is_dumped_while_oned_writes(bench):
    """An open transaction plays oned; the dump on the fake node has only the committed row."""
    bench.program(bench.nodes / "bin/runuser", '#!/bin/sh\nshift 3; exec "$@"\n')
    db_file = bench.nodes / "control1/var/lib/one/one.db"
    with contextlib.closing(sqlite3.connect(db_file)) as database:
        database.executescript("CREATE TABLE vm_pool (body); INSERT INTO vm_pool VALUES ('ü');")
        database.execute("INSERT INTO vm_pool VALUES ('not committed')")
        script = role_script_command("opennebula_frontend", "sqlite.sh", "dump")
        dump_path = subprocess.check_output(["ssh", "control1", script], text=True).strip()
    dump = (bench.nodes / f"control1{dump_path}").read_text()
    with contextlib.closing(sqlite3.connect(":memory:")) as restored:
        restored.executescript(dump)
        assert restored.execute("SELECT * FROM vm_pool").fetchall() == [("ü",)]


@pytest.mark.parametrize(
    ("address", "message"),
    [
        ("sftp:ada@node1:/srv", "is on node1, and would be lost with it"),
        ("sftp://10.20.0.11:22//srv", "is on control1"),
        ("rest:https://node1.example.org:8000/", "is on node1"),
        ("rest:https://ada:secret@backup.example.org/", "the address holds a password"),
        ("backup list", "an absolute path on the workstation"),
    ],
)
def test_a_repository_on_a_node_or_with_a_password_is_refused(tmp_path, address, message):
    (problem,) = problems_of(tmp_path, f'{BASE}backup: {{repository: "{address}"}}\n')
    assert message in problem and "secret" not in problem


@pytest.mark.slow
def test_usage_database_is_backed_up(bench, restic):
    """With ``usage:`` in site.yml, the backup has a copy of control1's accounting database."""
    bench.data["usage"] = {}
    bench.save()
    db_file = bench.put("control1", "var/lib/one/b2ct/usage.db")
    with contextlib.closing(sqlite3.connect(db_file)) as db:
        db.execute("CREATE TABLE span(vm)")
    with bench.running() as running_site:
        perform_successfully(backup.backup(running_site, restic, silent, create=True))
    saved = read_part_with_restic(restic, "usage")["var/backups/b2ct/usage/usage.db"]
    assert saved.encode("latin-1") == db_file.read_bytes()
