"""Import published system images from the publishers that a site trusts."""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from b2ct.downloads.checksums import sha256_of
from b2ct.downloads.proof import refuse_replay
from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.image.build import find_stored_image, is_usable, recipe_digest
from b2ct.image.recipe import Recipe, settings_differences, site_recipes
from b2ct.image.revocations import PublisherState, known_publishers, record_publisher
from b2ct.image.sharing.folder import ImageSource, read_manifests, read_signed_list
from b2ct.image.store import Image, Manifest, add_to_store, images_folder, locked_images
from b2ct.model import ReleaseId, Site
from iso_builder.progress import Progress, silent

#: The folder for incomplete downloads, which a later run resumes.
_PARTIAL_FOLDER: Final = ".arriving"


def import_images(
    source: ImageSource,
    site: Site,
    release: ReleaseId | None = None,
    *,
    accept_older: bool = False,
    progress: Progress = silent,
) -> tuple[Image, ...]:
    """Import the newest system image for each Debian release of the site, or for ``release``.

    A stored image that is at least as new is kept. A downloaded file is stored only after its
    SHA256 has matched the publisher's signed list. ``accept_older`` allows a signed list that is
    older than one seen before.

    :raises B2ctError: the site trusts no publisher, or the signature is wrong or too old.
    :raises ProblemsError: with every release for which there is no suitable image.
    """
    keys = site.install.image_keys
    if not keys:
        raise B2ctError(
            f"site {site.site.name} trusts no publisher of system images",
            "add --cloud for VM images. For system images,"
            " add the publisher's public key to site.yml, from a source that you trust:"
            " install: {image_keys: {NAME: RW…}}",
        )
    needed_recipes = site_recipes(site, release)
    with import_lock():
        published = read_trusted_manifests(source, keys, accept_older=accept_older)
        choices = [
            (recipe, _choose_image(recipe, published, str(source))) for recipe in needed_recipes
        ]
        if problems := [choice for _, choice in choices if isinstance(choice, Problem)]:
            raise ProblemsError(problems)
        return tuple(
            _ensure_stored(source, recipe, name, published[name], progress)
            for recipe, name in choices
            if isinstance(name, str)
        )


@contextmanager
def import_lock() -> Iterator[None]:
    """Lock the image store; after a successful import, remove leftover partial downloads."""
    with locked_images() as folder:
        yield
        shutil.rmtree(folder / _PARTIAL_FOLDER, ignore_errors=True)


def read_trusted_manifests(
    source: ImageSource, keys: Mapping[str, str], *, accept_older: bool
) -> dict[str, Manifest]:
    """Verify a source's signed list, record its revocations, and return its manifests.

    A list older than the last one seen is refused, unless ``accept_older`` is set.
    """
    signed_list = read_signed_list(source, keys)
    assert signed_list.key is not None
    previous = known_publishers().get(signed_list.key)
    if previous and not accept_older:
        refuse_replay(str(source), signed_list.signed_at, previous.signed_at)
    published = read_manifests(source, signed_list.files)
    revoked = {
        manifest.sha256: manifest.revoked for manifest in published.values() if manifest.revoked
    }
    record_publisher(signed_list.key, PublisherState(signed_list.signed_at, revoked))
    return published


def _choose_image(recipe: Recipe, published: dict[str, Manifest], origin: str) -> str | Problem:
    """Return the name of the newest image that matches a recipe, or a ``Problem`` if none does.

    ``published`` holds the manifests by name, newest first, and ``origin`` is their location, for
    messages. An image with other settings is never chosen: an extra package may start a service on
    every server, and an image from another b2ct version may lack what the installation needs.
    """
    title = recipe.release.title
    images = {
        name: manifest
        for name, manifest in published.items()
        if (manifest.kind, manifest.release) == (recipe.kind, recipe.release.id)
    }
    if not images:
        return Problem(
            origin,
            0,
            f"there is no image of {title}",
            f"build it: b2ct image build SITE --release {recipe.release.id}",
        )
    matching = {
        name: manifest
        for name, manifest in images.items()
        if manifest.recipe == recipe_digest(recipe)
    }
    usable = [name for name, manifest in matching.items() if not manifest.revoked]
    if usable:
        return usable[0]
    if matching:
        name, manifest = next(iter(matching.items()))
        return Problem(
            origin,
            0,
            f"{name} was revoked: {manifest.revoked}",
            "ask the publisher for a newer one",
        )
    name, manifest = next(iter(images.items()))
    mismatches = settings_differences(recipe, manifest.settings) if manifest.settings else ()
    reason = "; ".join(mismatches) or "another version of b2ct has built it"
    return Problem(
        origin,
        0,
        f"{name} does not fit the site: {reason}",
        "use the same settings and the same b2ct as the publisher, or b2ct image build",
    )


def _ensure_stored(
    source: ImageSource, recipe: Recipe, name: str, manifest: Manifest, progress: Progress
) -> Image:
    """Fetch the published image ``name`` into the store, and return it.

    If the store already has a usable image of this recipe that is at least as new, return that one
    instead.
    """
    stored = find_stored_image(recipe)
    if stored is not None and stored.manifest.date >= manifest.date and is_usable(stored):
        return stored
    return add_to_store(fetch_files(source, name, manifest, progress), manifest)


def fetch_files(source: ImageSource, name: str, manifest: Manifest, progress: Progress) -> Path:
    """Fetch an image's files into a staging folder, and return that folder."""
    staging_dir = images_folder() / _PARTIAL_FOLDER / name
    staging_dir.mkdir(parents=True, exist_ok=True)
    for file, sha256 in manifest.files.items():
        target = staging_dir / file
        # An earlier run may have fetched the file already.
        if not target.is_file() or sha256_of(target, progress) != sha256:
            source.fetch(f"{name}.{file}", target, sha256, progress)
    return staging_dir
