"""What the publishers of system images have signed, as far as this machine has seen it."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter, ValidationError

from b2ct.errors import B2ctError
from b2ct.image.store import Image, images, images_folder, locked_images
from b2ct.model import Site
from b2ct.model.opennebula.cloud import is_published
from iso_builder.atomic import write_atomically
from iso_builder.formats import refuse_newer


@dataclass(frozen=True)
class Publisher:
    """What a publisher has signed.

    ``signed_at`` is when the newest list was signed, ``read_at`` when a list was last read here.
    ``revoked`` maps the SHA256 of revoked images to the reason; an image stays revoked when the
    publisher no longer lists it.
    """

    signed_at: datetime
    revoked: dict[str, str] = field(default_factory=dict)
    read_at: datetime | None = None
    #: In each entry, because b2ct 0.2.0 takes every key of the file for a publisher.
    format: int = 1


_PUBLISHERS: TypeAdapter[dict[str, Publisher]] = TypeAdapter(dict[str, Publisher])
_ANY_FORMAT: TypeAdapter[dict[str, Any]] = TypeAdapter(dict[str, Any])


def publishers() -> dict[str, Publisher]:
    """Return all publishers of which a list was verified, by public key.

    :raises B2ctError: the file is damaged; without it, revoked images would be used again.
    """
    try:
        text = _file().read_bytes()
        for part in (text, *_ANY_FORMAT.validate_json(text).values()):
            refuse_newer(part, _file(), B2ctError)
        return _PUBLISHERS.validate_json(text)
    except FileNotFoundError:
        return {}
    except (OSError, ValidationError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is damaged"
        raise B2ctError(
            f"cannot read {_file()}, which lists the revoked images: {reason}",
            "restore it; or remove it, and read each publisher's list again: b2ct image import",
        ) from error


def remember(key: str, seen: Publisher) -> None:
    """Add what a list of a publisher says to what is known of earlier ones."""
    with locked_images(".publishers.lock"):
        known = publishers()
        former = known.get(key, seen)
        known[key] = replace(
            seen,
            signed_at=max(former.signed_at, seen.signed_at),
            revoked=former.revoked | seen.revoked,
            read_at=datetime.now(UTC),
        )
        write_atomically(_file(), _PUBLISHERS.dump_json(known, indent=1) + b"\n")


def revocations() -> dict[str, str]:
    """Return the reason for each revoked image, by the SHA256 of its system."""
    return {
        sha256: reason
        for publisher in publishers().values()
        for sha256, reason in publisher.revoked.items()
    }


def revocation(image: Image) -> str | None:
    """Return why a publisher has revoked an image; None if it is not revoked."""
    return revocations().get(image.sha256)


def published_names(site: Site) -> tuple[str, ...]:
    """Return the published images of virtual machines that ``site.yml`` names."""
    named = (image.cloud_image for image in site.opennebula.images.values())
    return tuple(dict.fromkeys(name for name in named if name and is_published(name)))


def published_image(name: str) -> Image | None:
    """Return the image in the store that was published under a name; None if it is revoked."""
    found = next((image for image in images() if image.manifest.name == name), None)
    return found if found is not None and revocation(found) is None else None


def refuse_revoked(image: Image) -> None:
    """Raise an error if an image is revoked."""
    if reason := revocation(image):
        raise B2ctError(
            f"the system image {image.folder} was revoked: {reason}",
            "import a newer one (b2ct image import), or build one: b2ct image build SITE",
        )


def _file() -> Path:
    return images_folder() / "publishers.json"
