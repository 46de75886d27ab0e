"""Import published system images for a site: those whose publisher the site trusts."""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.image.build import digest, existing, is_sound
from b2ct.image.recipe import Recipe, differences, recipes
from b2ct.image.revocations import Publisher, publishers, remember
from b2ct.image.sharing.folder import Place, read_images, read_list
from b2ct.image.store import Image, Manifest, images_folder, locked_images, store
from b2ct.model import ReleaseId, Site
from b2ct.vendor.checksums import sha256_of
from b2ct.vendor.proof import refuse_replay
from iso_builder.progress import Progress, silent

#: The folder for images that are not complete yet, which a later run continues.
_ARRIVING: Final = ".arriving"


def import_images(
    source: Place,
    site: Site,
    release: ReleaseId | None = None,
    *,
    accept_older: bool = False,
    progress: Progress = silent,
) -> tuple[Image, ...]:
    """Add the newest image for each release of Debian of the site to the store, or for one.

    An image in the store that is as new is kept. No file is in an image's folder, and no image in
    the store, before its SHA256 has been compared with the signed list.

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
    wanted = recipes(site, release)
    with importing():
        published = read_trusted(source, keys, accept_older=accept_older)
        chosen = [(recipe, _choose(recipe, published, str(source))) for recipe in wanted]
        if problems := [found for _, found in chosen if isinstance(found, Problem)]:
            raise ProblemsError(problems)
        return tuple(
            _get(source, recipe, name, published[name], progress)
            for recipe, name in chosen
            if isinstance(name, str)
        )


@contextmanager
def importing() -> Iterator[None]:
    """Lock the store; after a complete import, remove what is left of unfinished ones."""
    with locked_images() as folder:
        yield
        shutil.rmtree(folder / _ARRIVING, ignore_errors=True)


def read_trusted(
    source: Place, keys: Mapping[str, str], *, accept_older: bool
) -> dict[str, Manifest]:
    """Return the images of a place, and remember which ones are revoked."""
    listed = read_list(source, keys)
    assert listed.key is not None
    known = publishers().get(listed.key)
    if known and not accept_older:
        refuse_replay(str(source), listed.signed_at, known.signed_at)
    published = read_images(source, listed.files)
    revoked = {m.sha256: m.revoked for m in published.values() if m.revoked}
    remember(listed.key, Publisher(listed.signed_at, revoked))
    return published


def _choose(recipe: Recipe, published: dict[str, Manifest], origin: str) -> str | Problem:
    """Return the name of the newest image that fits, or why there is none.

    An image with other settings is never taken: a package more may start a service on every
    server, and one of another b2ct may lack what the installation needs.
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
    fitting = {name: m for name, m in images.items() if m.recipe == digest(recipe)}
    usable = [name for name, manifest in fitting.items() if not manifest.revoked]
    if usable:
        return usable[0]
    if fitting:
        name, manifest = next(iter(fitting.items()))
        return Problem(
            origin,
            0,
            f"{name} was revoked: {manifest.revoked}",
            "ask the publisher for a newer one",
        )
    name, manifest = next(iter(images.items()))
    different = differences(recipe, manifest.settings) if manifest.settings else ()
    reason = "; ".join(different) or "another version of b2ct has built it"
    return Problem(
        origin,
        0,
        f"{name} does not fit the site: {reason}",
        "use the same settings and the same b2ct as the publisher, or b2ct image build",
    )


def _get(source: Place, recipe: Recipe, name: str, manifest: Manifest, progress: Progress) -> Image:
    """Add an image to the store, unless one that is as new is there."""
    here = existing(recipe)
    if here is not None and here.manifest.date >= manifest.date and is_sound(here):
        return here
    return store(fetch_files(source, name, manifest, progress), manifest)


def fetch_files(source: Place, name: str, manifest: Manifest, progress: Progress) -> Path:
    """Get the files of an image into a folder, and return that."""
    made = images_folder() / _ARRIVING / name
    made.mkdir(parents=True, exist_ok=True)
    for file, sha256 in manifest.files.items():
        target = made / file
        # An earlier run may have got it.
        if not target.is_file() or sha256_of(target, progress) != sha256:
            source.fetch(f"{name}.{file}", target, sha256, progress)
    return made
