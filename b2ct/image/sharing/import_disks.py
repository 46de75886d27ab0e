"""Published images of virtual machines: import those that a site names, see what is revoked."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Final

from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.image.build import is_sound
from b2ct.image.revocations import published_image, published_names, publishers
from b2ct.image.sharing.folder import Place, place
from b2ct.image.sharing.import_systems import fetch_files, importing, read_trusted
from b2ct.image.store import Image, Kind, Manifest, store_by_name
from b2ct.model import Site
from b2ct.text.console import human_count
from b2ct.vendor.download import Client, Retries
from iso_builder.progress import Progress, silent

#: A publisher that does not answer must not hold up a verification.
_QUICK: Final = Retries(attempts=1)
_QUICK_S: Final = 10.0


def import_named(
    site: Site, source: Place, *, accept_older: bool = False, progress: Progress = silent
) -> tuple[Image, ...]:
    """Add all published images that ``site.yml`` names to the store, from a copy of their folder.

    :raises B2ctError: it names none, or trusts no publisher.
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
    source: Place | None = None,
    *,
    accept_older: bool = False,
    progress: Progress = silent,
) -> tuple[Image, ...]:
    """Add published images of virtual machines to the store.

    :param source: a copy of a publisher's folder; by default every publisher's own is read.
    :raises ProblemsError: with every image that nobody offers, or that was revoked.
    """
    trusted = site.opennebula.publishers
    if source:
        all_keys = {name: publisher.key for name, publisher in trusted.items()}
        places = [(source, all_keys)]
    else:
        places = [
            (place(publisher.address), {name: publisher.key}) for name, publisher in trusted.items()
        ]
    with importing():
        offered: dict[str, tuple[Place, Manifest]] = {}
        reasons = []
        for where, keys in places:
            try:
                published = read_trusted(where, keys, accept_older=accept_older)
            except B2ctError as error:
                if source:
                    raise
                reasons.append(error.message)
            else:
                offered |= {name: (where, manifest) for name, manifest in published.items()}
        problems = [
            Problem(name, 0, *problem)
            for name in names
            if (problem := _unusable(name, offered, reasons))
        ]
        if problems:
            raise ProblemsError(problems)
        return tuple(_get_disk(name, offered, progress) for name in names)


def _unusable(
    name: str, offered: Mapping[str, tuple[Place, Manifest]], reasons: Sequence[str]
) -> tuple[str, str] | None:
    """Return why an image cannot be used, and what to do."""
    if name not in offered:
        if published_image(name) is not None:
            return None
        why = "".join(f"; {reason}" for reason in reasons)
        return (
            f"no publisher of opennebula.publishers offers this image{why}",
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


def _get_disk(
    name: str, offered: Mapping[str, tuple[Place, Manifest]], progress: Progress
) -> Image:
    here = published_image(name)
    if here is not None and (name not in offered or is_sound(here)):
        return here
    where, manifest = offered[name]
    return store_by_name(fetch_files(where, name, manifest, progress), manifest)


def refresh(site: Site) -> tuple[str, ...]:
    """Read which cloud images the site's publishers have revoked.

    Return a text about each publisher that does not answer, with the age of its last known list.
    """
    silent_ones = []
    for name, publisher in site.opennebula.publishers.items():
        try:
            where = place(publisher.address, Client(_QUICK, _QUICK_S))
            read_trusted(where, {name: publisher.key}, accept_older=False)
        except B2ctError as error:
            known = publishers().get(publisher.key)
            age = "this workstation has never read its list"
            if known is not None and known.read_at is not None:
                days = (datetime.now(UTC) - known.read_at).days
                age = f"its list was last read {human_count(days, 'day')} ago"
            silent_ones.append(f"{name}: {age} ({error.message})")
    return tuple(silent_ones)
