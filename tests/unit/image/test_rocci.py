"""The system for rOCCI-server: what is built from which sources, and what is refused."""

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
#: Stands in for mmdebstrap: it runs the hook, and cannot install security updates.
STAND_IN = r"""#!/bin/sh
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
FILES = {
    "rOCCI-server": {
        "app/models/backend_proxy.rb": b"class BackendProxy; end",
        "config/environments/production.rb": b"for another Rails",
        "config/initializers/rack_attack.rb": b"rate limits",
        "lib/open_nebula/resource_document.rb": b"documents",
        "Gemfile": b"gems",
    },
    "rOCCI-core": {"lib/occi/core.rb": b"module Occi; end", "spec/x.rb": b""},
}


def packed(name: str) -> bytes:
    """Return files in an archive like GitHub's."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for path, text in FILES[name].items():
            entry = tarfile.TarInfo(f"{name}-0123/{path}")
            entry.size = len(text)
            archive.addfile(entry, io.BytesIO(text))
    return gzip.compress(buffer.getvalue())


class Web:
    """GitHub, whose sources are the expected ones unless ``changed``."""

    changed = False

    def get_small_file(self, url: str) -> bytes:
        name = url.split("/")[4]
        return packed("rOCCI-core" if self.changed else name)


@pytest.fixture(autouse=True)
def archive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    install_fake_mmdebstrap(tmp_path, monkeypatch, STAND_IN)
    known = [replace(one, sha256=content_sha256(FILES[one.name])) for one in SOURCES]
    monkeypatch.setattr(rocci, "SOURCES", known)
    monkeypatch.setattr(rocci, "Client", Web)
    monkeypatch.setattr(rocci, "_read_apt_archive", lambda _: BULLSEYE)


def build(*options: str) -> Result:
    return CliRunner().invoke(main, ["image", "build", str(EXAMPLE), "--rocci", *options])


def test_the_archive_has_the_sources_as_adapted() -> None:
    done = build()
    assert done.exit_code == 0, done.output
    assert "updates" not in done.stderr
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
    # The same input gives the same bytes, and an older archive goes.
    (system.parent / "rocci-0123.tar.gz").touch()
    assert build().exit_code == 0
    assert list(system.parent.iterdir()) == [system]


def test_it_is_built_without_security_updates_that_no_mirror_has(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    security = ("http://m/debian-security", "bullseye-security")
    both: AptArchive = replace(BULLSEYE, suites=(*BULLSEYE.suites, security))
    monkeypatch.setattr(rocci, "_read_apt_archive", lambda _: both)
    done = build("--json")
    assert done.exit_code == 0, done.output
    assert "note: it lacks Debian 11's last security updates:\n" in done.stderr
    assert "Unable to fetch some archives" in done.stderr
    assert str(rocci_system()) in done.stdout


def test_a_changed_source_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Web, "changed", True)
    done = build()
    assert isinstance(done.exception, B2ctError | SystemExit)
    assert done.exit_code != 0
    assert rocci_system() is None


def test_options_of_other_images_are_refused() -> None:
    done = build("--worker")
    assert done.exit_code == 2
    assert "--rocci goes with neither --worker nor --release" in done.output
