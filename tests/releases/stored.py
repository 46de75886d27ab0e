"""What each release has written on workstations, nodes and in OpenNebula: its stored.tar.xz."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from packaging.version import Version

from tests.releases.interface import HERE, RELEASES


def since(version: str) -> pytest.MarkDecorator:
    """Run a test with the fixture ``stored`` of each release from this one on."""
    releases = [release for release in RELEASES if Version(release.name) >= Version(version)]
    return pytest.mark.parametrize("stored", releases, ids=lambda path: path.name, indirect=True)


def only(version: str) -> pytest.MarkDecorator:
    """Run a test with the fixture ``stored`` of the one release that wrote a format."""
    return pytest.mark.parametrize("stored", [HERE / version], ids=[version], indirect=True)


@pytest.fixture
def stored(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    """Return a folder with a release's files."""
    (folder := tmp_path / request.param.name).mkdir()
    archive = request.param / "stored.tar.xz"
    subprocess.run(["tar", "--no-same-owner", "-xJf", archive, "-C", folder], check=True)
    return folder
