"""Backups of several nights."""

from __future__ import annotations

import io
import subprocess
import tarfile

import pytest

from b2ct.maintain.backups import backup
from tests.support.doubles.oned import images
from tests.support.maintain import quick_restic

STORES = "var/lib/one/datastores"
KEY = "var/lib/one/.one/one_key"
VERSION = "var/lib/one/remotes/VERSION"


class Nights:
    """A site with a repository."""

    def __init__(self, bench, repository, monkeypatch):
        self.bench = bench
        self.restic = repository
        self.control = bench.nodes / "control1"
        bench.put("control1", KEY, "the first cloud\n")
        bench.put("control1", VERSION, "7.4.0\n")
        monkeypatch.setattr("b2ct.maintain.backups.restic.open_restic", lambda *_: repository)
        quick_restic.create(repository)

    def configure(self, **keys):
        self.bench.data["backup"] |= keys
        self.bench.save()

    def image(self, name):
        text = f"NAME={name}\nTYPE=DATABLOCK\nSIZE=1\nFORMAT=raw\nSOURCE=/{STORES}//1/{name}"
        self.bench.put("control1", f"{STORES}/1/{name}", f"data of {name}")
        return images.image_allocate(self.bench.oned, self.bench.stage.admin, text, 1)

    def backup(self, *words, code=0):
        return self.bench.b2ct("backup", *words, code=code).output

    def listed(self):
        return backup.complete_backups(self.restic, self.bench.data["site"]["name"])

    def files(self, part, saved=None):
        snapshot = (saved or self.listed()[-1]).snapshots[part]
        data = b"".join(self.restic.read(snapshot, f"/{part}.tar"))
        subprocess.run(["/usr/bin/tar", "-t"], input=data, check=True, capture_output=True)
        with tarfile.open(fileobj=io.BytesIO(data)) as tar:
            files = [(one.name, tar.extractfile(one).read()) for one in tar if one.isfile()]
        assert len(files) == len(dict(files))
        return {name.removeprefix(f"{STORES}/"): text.decode() for name, text in files}

    def earlier_release(self, name, parts, day="2020-01-01"):
        """Save as b2ct did before backups had a description."""
        for part, paths in parts.items():
            data = subprocess.check_output(["/usr/bin/tar", "-cS", *paths], cwd=self.control)
            tags = f"--tag=b2ct,whole,run-{name}", f"--time={day} 01:30:00"
            where = "--host", self.bench.data["site"]["name"], f"--stdin-filename=/{part}.tar"
            self.restic.run("backup", "--stdin", *tags, *where, given=[data])

    def before_tar(self, script):
        """Run a script on the node, right before tar reads the images for the first time."""
        once = f"[ -e /run/once ] || {{ : >/run/once; {script}; }}"
        text = f"cat >/run/names; ! grep -q datastores /run/names || {once}"
        self.bench.program(
            self.bench.nodes / "bin/tar", f'#!/bin/sh\n{text}\nexec /usr/bin/tar "$@" </run/names\n'
        )


@pytest.fixture
def nights(bench, restic, monkeypatch):
    return Nights(bench, restic, monkeypatch)
