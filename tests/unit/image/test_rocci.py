"""Test building the rOCCI-server system archive from its sources."""

from __future__ import annotations

import gzip
import io
import tarfile
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.errors import B2ctError
from b2ct.image import rocci
from b2ct.image.archive import AptArchive
from b2ct.image.rocci import SOURCES, content_sha256, files_in_tar, rocci_system
from tests.support.media.node_images import TODAY, install_fake_mmdebstrap

EXAMPLE = Path(__file__).resolve().parents[3] / "inventories/example"
#: Replaces mmdebstrap: runs the extract hook, and fails if the sources include security updates.
FAKE_MMDEBSTRAP = r"""#!/bin/sh
set -eu
sources=$(cat)
case $sources in *-security*) echo "E: Unable to fetch some archives" >&2; exit 1 ;; esac
root=$TMPDIR/root
mkdir "$root"
for argument; do
    case $argument in --extract-hook=*) sh -c "${argument#*=}" sh "$root" ;; esac
done
tar -C "$root" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 -c .
"""
BULLSEYE = replace(TODAY, suites=(("http://m/debian", "bullseye"),))
SOURCE_FILES = {
    "rOCCI-server": {
        "app/models/backend_proxy.rb": b"class BackendProxy; end",
        "config/environments/production.rb": b"for another Rails",
        "config/initializers/rack_attack.rb": b"rate limits",
        "lib/open_nebula/resource_document.rb": b"documents",
        "Gemfile": b"gems",
    },
    "rOCCI-core": {"lib/occi/core.rb": b"module Occi; end", "spec/x.rb": b""},
}


def github_tarball(name: str) -> bytes:
    """Return the project's source files as a tarball with GitHub's layout."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for path, text in SOURCE_FILES[name].items():
            entry = tarfile.TarInfo(f"{name}-0123/{path}")
            entry.size = len(text)
            archive.addfile(entry, io.BytesIO(text))
    return gzip.compress(buffer.getvalue())


class FakeGitHub:
    """A client for GitHub that returns the expected sources, or wrong ones if ``changed``."""

    changed = False

    def get_small_file(self, url: str) -> bytes:
        name = url.split("/")[4]
        return github_tarball("rOCCI-core" if self.changed else name)


@pytest.fixture(autouse=True)
def fake_build_inputs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace mmdebstrap, GitHub and Debian's archive with test doubles."""
    install_fake_mmdebstrap(tmp_path, monkeypatch, FAKE_MMDEBSTRAP)
    fake_sources = [
        replace(source, sha256=content_sha256(SOURCE_FILES[source.name])) for source in SOURCES
    ]
    monkeypatch.setattr(rocci, "SOURCES", fake_sources)
    monkeypatch.setattr(rocci, "Client", FakeGitHub)
    monkeypatch.setattr(rocci, "_read_apt_archive", lambda _: BULLSEYE)


def build_rocci(*options: str) -> Result:
    return CliRunner().invoke(main, ["image", "build", str(EXAMPLE), "--rocci", *options])


def test_built_archive_contains_patched_sources() -> None:
    result = build_rocci()
    assert result.exit_code == 0, result.output
    assert "updates" not in result.stderr
    system = rocci_system()
    assert system is not None
    files = files_in_tar(gzip.decompress(system.read_bytes()))
    server = "opt/rocci/server"
    assert files[f"{server}/app/models/backend_proxy.rb"] == b"class BackendProxy; end"
    assert b"Rails 6.0" in files[f"{server}/config/environments/production.rb"]
    assert f"{server}/lib/open_nebula/resource_document.rb" not in files
    assert f"{server}/config/initializers/rack_attack.rb" not in files
    assert b"restricted attribute SIZE" in files[f"{server}/config/initializers/disk_size.rb"]
    assert files["opt/rocci/lib/occi/core.rb"] == b"module Occi; end"
    assert files["opt/rocci/lib/opennebula/flow.rb"] == b""
    # A rebuild gives the same archive, and removes older archives.
    (system.parent / "rocci-0123.tar.gz").touch()
    assert build_rocci().exit_code == 0
    assert list(system.parent.iterdir()) == [system]


def test_build_skips_unavailable_security_updates_with_a_note(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    security = ("http://m/debian-security", "bullseye-security")
    with_security: AptArchive = replace(BULLSEYE, suites=(*BULLSEYE.suites, security))
    monkeypatch.setattr(rocci, "_read_apt_archive", lambda _: with_security)
    result = build_rocci("--json")
    assert result.exit_code == 0, result.output
    assert "note: it lacks Debian 11's last security updates:\n" in result.stderr
    assert "Unable to fetch some archives" in result.stderr
    assert str(rocci_system()) in result.stdout


def test_source_with_wrong_checksum_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FakeGitHub, "changed", True)
    result = build_rocci()
    assert isinstance(result.exception, B2ctError | SystemExit)
    assert result.exit_code != 0
    assert rocci_system() is None


def test_rocci_option_cannot_be_combined_with_worker() -> None:
    result = build_rocci("--worker")
    assert result.exit_code == 2
    assert "--rocci goes with neither --worker nor --release" in result.output
