"""A restic repository, and the files that a backup saves."""

from __future__ import annotations

import pytest

from b2ct.maintain.backups.restic import Restic

PASSWORD = "a password with blanks, ünd so"
FILES = {
    "etc/b2ct/ca/key.pem": "the key of the authority",
    "etc/one/oned.conf": "PORT = 2633",
    "var/lib/one/.ssh/id_rsa": "the key of oneadmin",
    "var/lib/one/remotes/hooks/own": "a hook",
}
FAKE_DATABASE_BACKUP = """#!/bin/sh
mkdir -p /var/backups && cd /var/backups && touch a.sql.gz a.sql.gz.sha256 && echo $PWD/a.sql.gz
"""


@pytest.fixture
def restic(bench, tmp_path, monkeypatch):
    """A restic repository, not yet initialised, for a site whose control1 has files to save."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    bench.data["backup"] = {"repository": str(tmp_path / "repository")}
    bench.save()
    for file, text in FILES.items():
        bench.put("control1", file, text)
    bench.program(bench.nodes / "bin/b2ct-database-backup", FAKE_DATABASE_BACKUP)
    bench.program(bench.nodes / "bin/runuser", '#!/bin/sh\nshift 3; exec "$@"\n')
    return Restic(str(tmp_path / "repository"), PASSWORD)
