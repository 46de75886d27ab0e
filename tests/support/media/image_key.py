"""Build a USB key that installs an image."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.downloads.checksums import sha256_of
from b2ct.image.build import recipe_digest
from b2ct.image.recipe import system_recipe
from b2ct.image.store import SQUASHFS_FILE, Manifest, images_folder, write_manifest
from b2ct.load import load_site
from b2ct.media import image_key as image_module
from b2ct.model import RELEASES, ReleaseId
from tests.support.media.starters import BOOT_FILES

EXAMPLE = Path(__file__).resolve().parents[3] / "inventories/example"
REPOSITORY_KEY = b"-----BEGIN PGP PUBLIC KEY BLOCK-----"


@pytest.fixture(autouse=True)
def store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Use an empty image store, and fake the download of the repositories' signing keys."""
    monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "store"))
    monkeypatch.setattr(image_module.Client, "get_small_file", lambda *_: REPOSITORY_KEY)


def store_fake_image(release: ReleaseId, site: Path = EXAMPLE) -> None:
    """Put a fake system image for a site into the store; its files are short texts."""
    folder = images_folder() / release
    folder.mkdir(parents=True)
    for name in (SQUASHFS_FILE, *BOOT_FILES):
        (folder / name).write_text(f"{name} of {release}")
    manifest = Manifest(
        release=release.value,
        recipe=recipe_digest(system_recipe(load_site(site), RELEASES[release])),
        inputs="",
        date="2026-01-02T00:00:00Z",
        size=1,
        unpacked=1000,
        files={name: sha256_of(folder / name) for name in (SQUASHFS_FILE, *BOOT_FILES)},
    )
    write_manifest(folder, manifest)
