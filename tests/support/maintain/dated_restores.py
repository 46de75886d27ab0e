"""Take and restore the backups of given days."""

from __future__ import annotations

import json

import pytest

from tests.support.maintain.restore import InMemoryBackup


@pytest.fixture
def take_backup(restore_site, monkeypatch):
    """A function that takes a named in-memory backup and makes the commands use it.

    Its attribute ``use`` switches the commands to a backup that was taken earlier.
    """

    def use_backup(backup):
        monkeypatch.setattr("b2ct.maintain.backups.restic.open_restic", lambda *_: backup)
        return backup

    def save(name="1"):
        """Dump the fake oned's database anew, back up the site, and use that backup."""
        restore_site.file.unlink(missing_ok=True)
        restore_site.save()
        with restore_site.bench.running() as running:
            backup = InMemoryBackup(running)
        backup.name = name
        return use_backup(backup)

    save.use = use_backup
    return save


def run_restore(restore_site, *arguments, code=0):
    """Run ``b2ct restore``; return its obstacles, problems and notes as a single text.

    ``code`` is the expected exit status. Obstacles are the reasons why the restore does not start,
    and problems are failures while it runs.
    """
    restore_site.events.clear()
    report = json.loads(restore_site.bench.b2ct("restore", "--json", *arguments, code=code).stdout)
    return "\n".join([*report["obstacles"], *report["problems"], *report["notes"]])
