"""The revocations and signing times of image publishers, as recorded on this workstation."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter, ValidationError

from b2ct.errors import B2ctError
from b2ct.image.store import Image, images_folder, locked_images, stored_images
from b2ct.model import Site
from b2ct.model.opennebula.cloud import is_published
from iso_builder.atomic import write_atomically
from iso_builder.formats import refuse_newer


@dataclass(frozen=True)
class PublisherState:
    """What this workstation knows from a publisher's signed lists.

    ``signed_at`` is when the newest list was signed, ``read_at`` when a list was last read here.
    ``revoked`` maps the SHA256 of revoked images to the reason; an image stays revoked when the
    publisher no longer lists it.
    """

    signed_at: datetime
    revoked: dict[str, str] = field(default_factory=dict)
    read_at: datetime | None = None
    #: Stored per entry, because b2ct 0.2.0 treats every top-level key as a publisher.
    format: int = 1


_PUBLISHERS: TypeAdapter[dict[str, PublisherState]] = TypeAdapter(dict[str, PublisherState])
_ANY_FORMAT: TypeAdapter[dict[str, Any]] = TypeAdapter(dict[str, Any])


def known_publishers() -> dict[str, PublisherState]:
    """Return the recorded state of each image publisher, by public key.

    A publisher is recorded once one of its signed lists has been verified here. The whole file and
    each of its entries are checked for a newer format.

    :raises B2ctError: the file is damaged; ignoring it would allow revoked images again.
    """
    try:
        text = _publishers_file().read_bytes()
        for part in (text, *_ANY_FORMAT.validate_json(text).values()):
            refuse_newer(part, _publishers_file(), B2ctError)
        return _PUBLISHERS.validate_json(text)
    except FileNotFoundError:
        return {}
    except (OSError, ValidationError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is damaged"
        raise B2ctError(
            f"cannot read {_publishers_file()}, which lists the revoked images: {reason}",
            "restore it; or remove it, and read each publisher's list again: b2ct image import",
        ) from error


def record_publisher(public_key: str, latest: PublisherState) -> None:
    """Merge a publisher's latest signing time and revocations into the stored state."""
    with locked_images(".publishers.lock"):
        states = known_publishers()
        previous = states.get(public_key, latest)
        states[public_key] = replace(
            latest,
            signed_at=max(previous.signed_at, latest.signed_at),
            revoked=previous.revoked | latest.revoked,
            read_at=datetime.now(UTC),
        )
        write_atomically(_publishers_file(), _PUBLISHERS.dump_json(states, indent=1) + b"\n")


def revocations() -> dict[str, str]:
    """Return the reason for each revoked image, by the SHA256 of its main file."""
    return {
        sha256: reason
        for publisher in known_publishers().values()
        for sha256, reason in publisher.revoked.items()
    }


def revocation_reason(image: Image) -> str | None:
    """Return why a publisher has revoked an image; None if it is not revoked."""
    return revocations().get(image.sha256)


def published_names(site: Site) -> tuple[str, ...]:
    """Return the names of the published VM images that ``site.yml`` uses."""
    cloud_images = (image.cloud_image for image in site.opennebula.images.values())
    return tuple(dict.fromkeys(name for name in cloud_images if name and is_published(name)))


def published_image(name: str) -> Image | None:
    """Return the stored image with this published name; None if it is missing or revoked."""
    match = next((image for image in stored_images() if image.manifest.name == name), None)
    return match if match is not None and revocation_reason(match) is None else None


def refuse_revoked(image: Image) -> None:
    """Raise an error if an image is revoked."""
    if reason := revocation_reason(image):
        raise B2ctError(
            f"the system image {image.folder} was revoked: {reason}",
            "import a newer one (b2ct image import), or build one: b2ct image build SITE",
        )


def _publishers_file() -> Path:
    return images_folder() / "publishers.json"
