"""A site for tests of successive nightly backups."""

from __future__ import annotations

import io
import subprocess
import tarfile

import pytest

from b2ct.maintain.backups import backup
from tests.support.doubles.oned import images
from tests.support.maintain import quick_restic

DATASTORES = "var/lib/one/datastores"
ONE_KEY_FILE = "var/lib/one/.one/one_key"
VERSION_FILE = "var/lib/one/remotes/VERSION"


class BackupSite:
    """A test bench with an initialised restic repository."""

    def __init__(self, bench, repository, monkeypatch):
        self.bench = bench
        self.restic = repository
        self.control = bench.nodes / "control1"
        bench.put("control1", ONE_KEY_FILE, "the first cloud\n")
        bench.put("control1", VERSION_FILE, "7.4.0\n")
        monkeypatch.setattr("b2ct.maintain.backups.restic.open_restic", lambda *_: repository)
        quick_restic.create(repository)

    def configure(self, **settings):
        self.bench.data["backup"] |= settings
        self.bench.save()

    def add_image(self, name):
        """Create an image in oned with its file on control1, and return its ID."""
        template = (
            f"NAME={name}\nTYPE=DATABLOCK\nSIZE=1\nFORMAT=raw\nSOURCE=/{DATASTORES}//1/{name}"
        )
        self.bench.put("control1", f"{DATASTORES}/1/{name}", f"data of {name}")
        return images.image_allocate(self.bench.oned, self.bench.stage.admin, template, 1)

    def backup(self, *arguments, code=0):
        return self.bench.b2ct("backup", *arguments, code=code).output

    def complete_backups(self):
        return backup.complete_backups(self.restic, self.bench.data["site"]["name"])

    def saved_files(self, part, chosen_backup=None):
        """Return the files in one archive (``part``) of a backup, as ``{path: text}``.

        The default is the latest complete backup. Paths in a datastore are relative to the
        datastores folder. GNU tar must accept the archive, and no file may be in it twice.
        """
        snapshot = (chosen_backup or self.complete_backups()[-1]).snapshots[part]
        data = b"".join(self.restic.read(snapshot, f"/{part}.tar"))
        subprocess.run(["/usr/bin/tar", "-t"], input=data, check=True, capture_output=True)
        with tarfile.open(fileobj=io.BytesIO(data)) as tar:
            files = [
                (member.name, tar.extractfile(member).read()) for member in tar if member.isfile()
            ]
        assert len(files) == len(dict(files))
        return {name.removeprefix(f"{DATASTORES}/"): content.decode() for name, content in files}

    def save_legacy_backup(self, name, parts, day="2020-01-01"):
        """Save a backup in the format of older b2ct releases, which has no metadata.

        ``parts`` maps each archive's name to its paths on control1, and ``name`` is the backup's
        run ID.
        """
        for part, paths in parts.items():
            data = subprocess.check_output(["/usr/bin/tar", "-cS", *paths], cwd=self.control)
            tags = f"--tag=b2ct,whole,run-{name}", f"--time={day} 01:30:00"
            source_options = (
                "--host",
                self.bench.data["site"]["name"],
                f"--stdin-filename=/{part}.tar",
            )
            self.restic.run("backup", "--stdin", *tags, *source_options, given=[data])

    def before_tar(self, script):
        """Run a script on the node, right before tar reads the images for the first time.

        A wrapper around tar runs it once, when tar's list of files first names a datastore. This
        simulates a change while a backup is in progress.
        """
        run_once = f"[ -e /run/once ] || {{ : >/run/once; {script}; }}"
        wrapper = f"cat >/run/names; ! grep -q datastores /run/names || {run_once}"
        self.bench.program(
            self.bench.nodes / "bin/tar",
            f'#!/bin/sh\n{wrapper}\nexec /usr/bin/tar "$@" </run/names\n',
        )


@pytest.fixture
def backup_site(bench, restic, monkeypatch):
    return BackupSite(bench, restic, monkeypatch)
