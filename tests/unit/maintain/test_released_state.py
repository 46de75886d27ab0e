"""Test that backups and unfinished operations written by earlier releases still work.

In each stored backup, a sparse file shrank while tar read it. Releases up to 0.4.0 restored no file
after that one.
"""

from __future__ import annotations

import io
import json
import os
import shutil
import tarfile
import time

import pytest

from b2ct.maintain.backups.archive import ArchiveStats
from b2ct.maintain.backups.backup_images import ImageArchiver
from b2ct.maintain.backups.backup_listing import PartListing
from b2ct.maintain.backups.emptied import last_full_backup, part_stats
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.saved import complete_backups
from b2ct.maintain.site import RunningSite
from tests.releases.stored import since, stored  # noqa: F401 - a fixture
from tests.support.maintain.backup import FILES, PASSWORD, restic  # noqa: F401 - a fixture
from tests.support.maintain.home_backups import FILES as HOME_FILES
from tests.support.maintain.home_backups import HOME_ROOT, add_batch_queue, backup_problems
from tests.support.maintain.releases import give_nodes_own_etc

# ruff: noqa: F811 - the fixtures are imported

pytestmark = pytest.mark.slow


@pytest.fixture
def repository(stored, tmp_path, monkeypatch):
    """The restic repository that an earlier release wrote."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return Restic(str(stored / "repository"), PASSWORD)


@since("0.3.0")
def test_old_release_restore_is_finished_and_its_repository_reused(
    stored, repository, bench, restic, failing_checks, monkeypatch
):
    """``stored`` has a repository and a half-done restore that an earlier release wrote.

    In that backup, anna's sparse file shrank while tar read it. For backups of 0.3.0 and 0.4.0, the
    restore must warn about that file.
    """
    monkeypatch.setattr("b2ct.maintain.backups.restic.open_restic", lambda *_: repository)
    monkeypatch.setattr(RunningSite, "deploy", lambda *_, **__: [])
    add_batch_queue(bench)
    give_nodes_own_etc(bench)
    for state in ("restored", "restoring"):
        shutil.copytree(stored / state, bench.nodes, dirs_exist_ok=True)
    assert bench.unfinished() == ["restore"]
    output = bench.b2ct("restore").output
    control = bench.nodes / "control1"
    assert {file: (control / HOME_ROOT / file).read_text() for file in HOME_FILES} == HOME_FILES
    assert ("may be wrong: /srv/batch/anna/output" in output) == (stored.name in ("0.3.0", "0.4.0"))

    ca_key = control / "etc/b2ct/ca/key.pem"
    ca_key.unlink()
    bench.b2ct("restore", "--only", "authority")
    assert ca_key.read_text() == FILES["etc/b2ct/ca/key.pem"]

    bench.put("control1", "var/lib/one/.one/one_key", "the first cloud\n")
    bench.b2ct("backup")
    old_backup, _ = json.loads(bench.b2ct("backup list", "--json").stdout)["backups"]
    assert {*old_backup["snapshots"]} == {"authority", "batch", "database", "images", "opennebula"}


@since("0.3.0")
def test_old_release_update_is_finished_and_backup_age_is_known(
    stored, bench, restic, failing_checks
):
    """``stored`` has an earlier release's files of a half-done update and of its last backup."""
    for state in ("backed-up", "updating"):
        shutil.copytree(stored / state, bench.nodes, dirs_exist_ok=True)
    assert bench.unfinished() == ["update node2"]
    bench.b2ct("update")
    assert not bench.unfinished()
    backup_time = time.time() - 30.5 * 3600
    os.utime(bench.nodes / "control1/var/lib/b2ct/backup", (backup_time, backup_time))
    assert backup_problems(bench) == ["the last backup is 30 hours old: run b2ct backup"]


@since("0.3.0")
def test_emptied_part_is_noticed_against_an_old_release_backup(stored, repository):
    """Releases up to 0.4.0 recorded no file counts, so the reader looks into their archives."""
    (backup,) = complete_backups(repository, "unit")
    has_counts = stored.name not in ("0.3.0", "0.4.0")
    assert bool(backup.contents) == has_counts
    assert part_stats(repository, backup, "batch").files == (3 if has_counts else 1)
    assert last_full_backup(repository, [backup], "batch", ArchiveStats(0, 0)) == backup
    assert last_full_backup(repository, [backup], "batch", ArchiveStats(1, 512)) is None


@since("0.3.0")
def test_unreadable_image_is_copied_from_an_old_release_backup(stored, repository, monkeypatch):
    """Release 0.3.0 did not list the paths in its backups, so the reader searches the archive."""
    (backup,) = complete_backups(repository, "unit")
    listing = PartListing()
    old_image = listing.add("/var/lib/one/datastores/1/os", "image 0", "its disk fails")
    listing.add("/var/lib/one/datastores/1/new", "image 1", "its disk fails")
    monkeypatch.setattr("b2ct.maintain.backups.backup_images.list_part", lambda *_: listing)
    archiver = ImageArchiver(
        running=None, restic=repository, previous=backup, part="images", read=None
    )

    content = b"".join(archiver.archive(listing))

    with tarfile.open(fileobj=io.BytesIO(content)) as archive:
        assert archive.getnames() == [old_image]
        assert archive.extractfile(old_image).read() == b"data of os"
    assert archiver.missing == [
        f"image 0 is not saved: its disk fails; the backup has the copy of {backup.date}",
        "image 1 is not saved: its disk fails",
    ]
