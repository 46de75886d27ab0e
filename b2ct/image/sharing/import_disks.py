"""Import the published VM images that a site uses, and check which are revoked."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Final

from b2ct.downloads.download import Client, Retries
from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.image.build import is_usable
from b2ct.image.revocations import known_publishers, published_image, published_names
from b2ct.image.sharing.folder import ImageSource, image_source
from b2ct.image.sharing.import_systems import fetch_files, import_lock, read_trusted_manifests
from b2ct.image.store import Image, Kind, Manifest, store_by_name
from b2ct.model import Site
from b2ct.text.console import human_count
from iso_builder.progress import Progress, silent

#: An unreachable publisher must not delay a verification.
_NO_RETRIES: Final = Retries(attempts=1)
_REFRESH_TIMEOUT_S: Final = 10.0


def import_site_vm_images(
    site: Site, source: ImageSource, *, accept_older: bool = False, progress: Progress = silent
) -> tuple[Image, ...]:
    """Import all published VM images in ``site.yml`` from a copy of their publisher's folder.

    :raises B2ctError: the site uses no published image, or trusts no publisher.
    """
    names = published_names(site)
    if not names or not site.opennebula.publishers:
        raise B2ctError(
            f"site {site.site.name} uses no published VM image",
            "name one in site.yml, as b2ct image list shows it, and who publishes it: opennebula:"
            " {publishers: …, images: {NAME: {cloud_image: …}}}",
        )
    return import_disks(site, names, source, accept_older=accept_older, progress=progress)


def import_disks(
    site: Site,
    names: Sequence[str],
    source: ImageSource | None = None,
    *,
    accept_older: bool = False,
    progress: Progress = silent,
) -> tuple[Image, ...]:
    """Add the named published VM images to the store.

    ``source`` is a copy of a publisher's folder, which any trusted publisher may have signed. By
    default each publisher's own address is read, and one that fails is only reported if an image is
    missing. ``accept_older`` allows a signed list that is older than one seen before.

    :raises ProblemsError: lists every image that no publisher offers, or that was revoked.
    """
    trusted = site.opennebula.publishers
    if source:
        all_keys = {name: publisher.key for name, publisher in trusted.items()}
        locations = [(source, all_keys)]
    else:
        locations = [
            (image_source(publisher.address), {name: publisher.key})
            for name, publisher in trusted.items()
        ]
    with import_lock():
        offered: dict[str, tuple[ImageSource, Manifest]] = {}
        read_errors = []
        for location, keys in locations:
            try:
                published = read_trusted_manifests(location, keys, accept_older=accept_older)
            except B2ctError as error:
                if source:
                    raise
                read_errors.append(error.message)
            else:
                offered |= {name: (location, manifest) for name, manifest in published.items()}
        problems = [
            Problem(name, 0, *problem)
            for name in names
            if (problem := _why_unusable(name, offered, read_errors))
        ]
        if problems:
            raise ProblemsError(problems)
        return tuple(_ensure_disk_stored(name, offered, progress) for name in names)


def _why_unusable(
    name: str, offered: Mapping[str, tuple[ImageSource, Manifest]], read_errors: Sequence[str]
) -> tuple[str, str] | None:
    """Return (message, hint) if a published image cannot be used, else None.

    ``offered`` has the source and manifest of each image that the publishers list, and
    ``read_errors`` the errors of those that could not be read. An image that nobody offers is still
    usable if it is already stored.
    """
    if name not in offered:
        if published_image(name) is not None:
            return None
        details = "".join(f"; {reason}" for reason in read_errors)
        return (
            f"no publisher of opennebula.publishers offers this image{details}",
            "b2ct image list ADDRESS shows the names",
        )
    _, manifest = offered[name]
    if manifest.revoked:
        return (
            f"this image was revoked: {manifest.revoked}",
            "ask the publisher for a newer one, and name that in site.yml",
        )
    if manifest.kind is Kind.SYSTEM or manifest.name != name:
        return "this is not a VM image", "name another one in site.yml"
    return None


def _ensure_disk_stored(
    name: str, offered: Mapping[str, tuple[ImageSource, Manifest]], progress: Progress
) -> Image:
    """Return the stored image, fetching it first if it is missing, damaged or revoked.

    A stored image that no publisher lists in ``offered`` cannot be fetched again, so it is returned
    without a check of its files.
    """
    stored = published_image(name)
    if stored is not None and (name not in offered or is_usable(stored)):
        return stored
    location, manifest = offered[name]
    return store_by_name(fetch_files(location, name, manifest, progress), manifest)


def refresh_revocations(site: Site) -> tuple[str, ...]:
    """Fetch the site's publishers' lists to learn which VM images they have revoked.

    Return a message for each unreachable publisher, with the age of its last known list.
    """
    unreachable = []
    for name, publisher in site.opennebula.publishers.items():
        try:
            location = image_source(publisher.address, Client(_NO_RETRIES, _REFRESH_TIMEOUT_S))
            read_trusted_manifests(location, {name: publisher.key}, accept_older=False)
        except B2ctError as error:
            state = known_publishers().get(publisher.key)
            age = "this workstation has never read its list"
            if state is not None and state.read_at is not None:
                days = (datetime.now(UTC) - state.read_at).days
                age = f"its list was last read {human_count(days, 'day')} ago"
            unreachable.append(f"{name}: {age} ({error.message})")
    return tuple(unreachable)
