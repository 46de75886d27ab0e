"""Advice about images that are out of date or revoked."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime

from b2ct.errors import B2ctError, Note
from b2ct.image.store import Image, Kind, captured_images, images
from b2ct.model import Family, Site

_MOST_DAYS = 30


def age_notes(site: Site, now: datetime | None = None) -> tuple[Note, ...]:
    """Return a note for each image of the site that is revoked or older than a month."""
    stored = images()
    if not stored and not site.opennebula.publishers:
        return ()
    # Most sites do not need it: it loads the network's modules.
    from b2ct.image.revocations import published_names, revocation, revocations

    # The name ends with the beginning of the SHA256. Another machine may have the image itself.
    revoked = {sha256[:12]: reason for sha256, reason in revocations().items()}
    notes = [
        Note(
            name,
            0,
            f"this published image was revoked: {reason}",
            "name a newer one in site.yml, and replace the VMs that run from it",
        )
        for name in published_names(site)
        if (reason := revoked.get(name[-12:]))
    ]
    for title, image, command in _used(site, {image.manifest.kind for image in stored}):
        if reason := revocation(image):
            message = f"{title} was revoked: {reason}"
            hint = (
                "build or import another one, build new USB keys, and update servers "
                "installed from it"
            )
            notes.append(Note(str(image.folder), 0, message, hint))
            continue
        days = ((now or datetime.now(UTC)) - datetime.fromisoformat(image.manifest.date)).days
        if days > _MOST_DAYS:
            message = f"{title} lacks {days} days of security updates"
            hint = f"rebuild it: b2ct image {command}"
            notes.append(Note(str(image.folder), 0, message, hint))
    return tuple(notes)


def _used(site: Site, kinds: set[Kind]) -> Iterator[tuple[str, Image, str]]:
    """Yield the images that fit the site, with what they are and the command that makes them."""
    # These load apt's modules and those of templates.
    from b2ct.image.build import existing
    from b2ct.image.recipe import recipe
    from b2ct.image.workers.debian import worker_image

    used = {node.release.id: node.release for node in site.resolved.values()}
    for release in used.values():
        title = f"this system image of {release.title}"
        if release.family is not Family.DEBIAN:
            for captured in captured_images(release)[:1]:
                yield title, captured, "capture SITE NODE"
        elif image := existing(recipe(site, release, services=False)):
            yield title, image, f"build SITE --release {release.id}"
    if Kind.WORKER in kinds:
        with suppress(B2ctError):
            yield "this image for workers", worker_image(site), "build SITE --worker"
