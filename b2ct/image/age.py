"""Advice about images that are out of date or revoked."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime

from b2ct.errors import B2ctError, Note
from b2ct.image.store import Image, Kind, captured_images, stored_images
from b2ct.model import Family, Site

_MAX_AGE_DAYS = 30


def age_notes(site: Site, now: datetime | None = None) -> tuple[Note, ...]:
    """Return a note for each image of the site that is revoked or older than a month."""
    stored = stored_images()
    if not stored and not site.opennebula.publishers:
        return ()
    # Imported late: it loads the networking modules, and most sites do not need it.
    from b2ct.image.revocations import published_names, revocation_reason, revocations

    # Match by the SHA256 prefix that ends the name: the image may be on another workstation.
    reason_by_hash_prefix = {sha256[:12]: reason for sha256, reason in revocations().items()}
    notes = [
        Note(
            name,
            0,
            f"this published image was revoked: {reason}",
            "name a newer one in site.yml, and replace the VMs that run from it",
        )
        for name in published_names(site)
        if (reason := reason_by_hash_prefix.get(name[-12:]))
    ]
    for title, image, command in _site_images(site, {image.manifest.kind for image in stored}):
        if reason := revocation_reason(image):
            message = f"{title} was revoked: {reason}"
            hint = (
                "build or import another one, build new USB keys, and update servers "
                "installed from it"
            )
            notes.append(Note(str(image.folder), 0, message, hint))
            continue
        age_days = ((now or datetime.now(UTC)) - datetime.fromisoformat(image.manifest.date)).days
        if age_days > _MAX_AGE_DAYS:
            message = f"{title} lacks {age_days} days of security updates"
            hint = f"rebuild it: b2ct image {command}"
            notes.append(Note(str(image.folder), 0, message, hint))
    return tuple(notes)


def _site_images(site: Site, stored_kinds: set[Kind]) -> Iterator[tuple[str, Image, str]]:
    """Yield (title, image, rebuild command) for each stored image that the site uses.

    The command is what follows ``b2ct image``. Debian images are built, while Enterprise Linux
    images are captured from a node, and only the newest capture counts.
    """
    # Imported late: these load the modules for apt and for templates.
    from b2ct.image.build import find_stored_image
    from b2ct.image.recipe import system_recipe
    from b2ct.image.workers.debian import worker_image

    releases = {node.release.id: node.release for node in site.resolved.values()}
    for release in releases.values():
        title = f"this system image of {release.title}"
        if release.family is not Family.DEBIAN:
            for captured in captured_images(release)[:1]:
                yield title, captured, "capture SITE NODE"
        elif image := find_stored_image(system_recipe(site, release, services=False)):
            yield title, image, f"build SITE --release {release.id}"
    if Kind.WORKER in stored_kinds:
        with suppress(B2ctError):
            yield "this image for workers", worker_image(site), "build SITE --worker"
