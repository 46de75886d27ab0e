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


def opened(restic, part):
    """Read the last whole backup of a part as the manual says, without b2ct."""
    argv = ["restic", "-r", restic.repository, "dump", "--tag", "whole", "--path", f"/{part}.tar"]
    environment = os.environ | {"RESTIC_PASSWORD": PASSWORD}
    data = subprocess.check_output([*argv, "latest", f"/{part}.tar"], env=environment)
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        return {
            one.name: tar.extractfile(one).read().decode("latin-1") for one in tar if one.isfile()
        }


@pytest.mark.slow
def test_from_the_first_backup_to_its_files(bench, restic, tmp_path, monkeypatch):
    images.image_allocate(bench.oned, bench.stage.admin, "NAME=os\nTYPE=DATABLOCK\nSIZE=1", 1)
    number = bench.stage.add_vm("node1", state="undeployed")
    disks = {f"var/lib/one/datastores/{one}": one for one in ("1/x", f"0/{number}/disk.0")}
    for file, text in disks.items():
        bench.put("control1", file, text)
    monkeypatch.setenv("RESTIC_PASSWORD", "that of another repository")
    with with_vault(bench.folder, tmp_path, f"vault_backup_password: {PASSWORD}\n"):
        assert "add --init" in bench.b2ct("backup", code=2).stderr
        assert not (tmp_path / "repository").exists()
        assert "no backup was made" in bench.b2ct("verify", "control1", "--only", "backup").stdout
        assert PASSWORD not in bench.b2ct("backup", "--init").output
        assert "authority, database, images, opennebula\n" in bench.b2ct("backups").stdout
        assert "warning" not in bench.b2ct("verify", "control1", "--only", "backup").stdout
    monkeypatch.delenv("RESTIC_PASSWORD")
    saved = opened(restic, "authority") | opened(restic, "opennebula")
    assert FILES.items() <= saved.items() and "var/lib/one/.one/one_auth" in saved
    assert sorted(opened(restic, "images").values()) == sorted(disks.values())
    assert "var/backups/a.sql.gz.sha256" in opened(restic, "database")


@pytest.mark.slow
def test_a_backup_that_was_cut_off_never_replaces_a_whole_one(bench, restic, monkeypatch):
    real = Restic.run
    quick_restic.create(restic)
    with bench.running() as running:
        monkeypatch.setattr(backup, "parts", lambda *_: [part("a"), part("database")])

        def part(name):
            return backup.BackupPart(name, "control1", name, f"echo /srv/{name}")

        def run(text, kill_after=0):
            done = []

            def counted(self, *args, **options):
                answer = real(self, *args, **options)
                done.extend(args[:1] * (args[0] == "backup"))
                if done and len(done) == kill_after:
                    raise Killed
                return answer

            bench.put("control1", "srv/a", text)
            work = backup.backup(running, restic, silent, create=True)
            with pytest.MonkeyPatch.context() as patch, contextlib.suppress(Killed):
                patch.setattr(Restic, "run", counted)
                work.perform()
            return work

        bench.put("control1", "srv/database")
        assert run("first").good
        note = bench.nodes / "control1/var/lib/b2ct/backup"
        note.unlink()
        run("killed", kill_after=2)
        assert opened(restic, "a") == {"srv/a": "first"} and not note.exists()
        assert len(backup.complete_backups(restic, running.site.site.name)) == 1
        assert run("second").good
    assert opened(restic, "a") == {"srv/a": "second"}
    assert ["whole" in one["tags"] for one in restic.snapshots()] == [True] * 6


@pytest.mark.slow
def test_a_damaged_repository_fails_the_backup(bench, restic, tmp_path, monkeypatch):
    """restic does not save again what the repository has: only reading shows the damage."""
    only = backup.BackupPart("a", "control1", "a", "echo /etc/one")
    monkeypatch.setattr(backup, "parts", lambda *_: [only])
    with bench.running() as running:
        perform_successfully(backup.backup(running, restic, silent, create=True))
        for pack in (tmp_path / "repository/data").glob("*/*"):
            pack.write_bytes(b"x" * 40 + pack.read_bytes()[40:])
        work = backup.backup(running, restic, silent, create=False)
        work.perform()
    assert work.problems[0].startswith("restic ") and work.done == 0


def test_sqlite_is_dumped_while_oned_writes(bench):
    bench.program(bench.nodes / "bin/runuser", '#!/bin/sh\nshift 3; exec "$@"\n')
    file = bench.nodes / "control1/var/lib/one/one.db"
    with contextlib.closing(sqlite3.connect(file)) as database:
        database.executescript("CREATE TABLE vm_pool (body); INSERT INTO vm_pool VALUES ('ü');")
        database.execute("INSERT INTO vm_pool VALUES ('not committed')")
        script = role_script_command("opennebula_frontend", "sqlite.sh", "dump")
        name = subprocess.check_output(["ssh", "control1", script], text=True).strip()
    dump = (bench.nodes / f"control1{name}").read_text()
    with contextlib.closing(sqlite3.connect(":memory:")) as restored:
        restored.executescript(dump)
        assert restored.execute("SELECT * FROM vm_pool").fetchall() == [("ü",)]


@pytest.mark.parametrize(
    ("address", "words"),
    [
        ("sftp:ada@node1:/srv", "is on node1, and would be lost with it"),
        ("sftp://10.20.0.11:22//srv", "is on control1"),
        ("rest:https://node1.example.org:8000/", "is on node1"),
        ("rest:https://ada:secret@backup.example.org/", "the address holds a password"),
        ("backups", "an absolute path on the workstation"),
    ],
)
def test_a_repository_on_a_node_or_with_a_password_is_refused(tmp_path, address, words):
    (problem,) = problems_of(tmp_path, f'{BASE}backup: {{repository: "{address}"}}\n')
    assert words in problem and "secret" not in problem


@pytest.mark.slow
def test_the_counted_usage_is_saved(bench, restic):
    bench.data["usage"] = {}
    bench.save()
    store = bench.put("control1", "var/lib/one/b2ct/usage.db")
    with contextlib.closing(sqlite3.connect(store)) as db:
        db.execute("CREATE TABLE span(vm)")
    with bench.running() as running:
        perform_successfully(backup.backup(running, restic, silent, create=True))
    saved = opened(restic, "usage")["var/backups/b2ct/usage/usage.db"]
    assert saved.encode("latin-1") == store.read_bytes()
