"""Read the images that somebody has published in a folder or on a web server.

The folder has these files::

    SHA256SUMS.minisig                           the signature; it names the list that it belongs to
    SHA256SUMS-20261220T031500Z                  the list of all files
    debian-13-20261219-0123456789ab.json         the manifest of an image
    debian-13-20261219-0123456789ab.vmlinuz, …   the files of that image

Only the signature ever changes. So a reader gets a list and files that fit together, also while
somebody publishes, and through a proxy that caches.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from pydantic import TypeAdapter, ValidationError

from b2ct.errors import B2ctError
from b2ct.image.sharing.minisign import key_id, verify
from b2ct.image.store import MANIFESTS, Kind, Manifest, main_file
from b2ct.vendor.add import copy_verified
from b2ct.vendor.catalogue import check_address
from b2ct.vendor.checksums import parse_checksums
from b2ct.vendor.download import Client, NotFoundError
from b2ct.vendor.fetch import download_verified
from b2ct.vendor.proof import read_small_file
from b2ct.vendor.signature import SignatureError
from iso_builder.formats import refuse_newer
from iso_builder.progress import Progress

SIGNATURE: Final = "SHA256SUMS.minisig"
#: The format of a list's name, which has the time of its signature.
LIST: Final = "SHA256SUMS-%Y%m%dT%H%M%SZ"
_SIGNATURE: Final = re.compile(
    r"untrusted comment: .*\n"
    r"(?P<signature>R[UW][A-Za-z0-9+/]{97}=)\n"
    r"trusted comment: (?:.*\s)?file:(?P<list>SHA256SUMS-\w+)(?:\s.*)?\n"
    r"[A-Za-z0-9+/]{86}==\n?"
)
_PLAIN_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")
_WRONG_PLACE: Final = "is this the right address? b2ct image publish writes the files there"


@dataclass(frozen=True)
class Folder:
    """A folder on this machine, for example on a stick."""

    path: Path

    def __str__(self) -> str:
        return str(self.path)

    def read(self, name: str) -> bytes:
        """Return the content of a small file."""
        if not (self.path / name).is_file():
            raise B2ctError(f"there is no file {self.path / name}", _WRONG_PLACE)
        return read_small_file(self.path / name)

    def fetch(self, name: str, target: Path, sha256: str, progress: Progress) -> None:
        """Copy a file."""
        copy_verified(self.path / name, target, sha256, progress)


class Web:
    """A folder of a web server."""

    def __init__(self, address: str, client: Client | None = None) -> None:
        self._address = address.rstrip("/")
        self._client = client or Client()

    def __str__(self) -> str:
        return self._address

    def read(self, name: str) -> bytes:
        """Return the content of a small file."""
        with _missing():
            return self._client.get_small_file(f"{self._address}/{name}")

    def fetch(self, name: str, target: Path, sha256: str, progress: Progress) -> None:
        """Download a file; a later run continues a broken download."""
        url = f"{self._address}/{name}"
        source = "the publisher's signed list says"
        with _missing():
            download_verified(url, target, sha256, self._client, progress, source=source)


#: Where images are published. A file whose SHA256 is not the expected one never has its final name.
Place = Folder | Web


@contextmanager
def _missing() -> Iterator[None]:
    """Say what to do about a missing file of a publisher, which is no vendor's."""
    try:
        yield
    except NotFoundError as error:
        raise B2ctError(error.message, _WRONG_PLACE) from error


def place(text: str, client: Client | None = None) -> Place:
    """Return the place that an address or the path of a folder names."""
    if "://" not in text:
        return Folder(Path(text))
    try:
        return Web(check_address(text), client)
    except ValueError as error:
        raise B2ctError(f"{text} is not an address of published images", str(error)) from error


@dataclass(frozen=True)
class SignedList:
    """The list of a place. ``files`` maps names of files to their SHA256.

    ``key`` is the public key that has signed it; None if that was not checked.
    """

    name: str
    signed_at: datetime
    key_id: str
    key: str | None
    files: dict[str, str]


def read_list(place: Place, keys: Mapping[str, str] | None) -> SignedList:
    """Return the newest list of a place.

    :param keys: the public keys of which one must have signed the list, by a name for each;
        None accepts any signature without a check, to show what is there.
    :raises B2ctError: nothing is published there, or the signature is wrong.
    """
    signature = place.read(SIGNATURE)
    match = _SIGNATURE.fullmatch(signature.decode("utf-8", "replace"))
    try:
        signed_at = datetime.strptime(match["list"] if match else "", LIST).replace(tzinfo=UTC)
    except ValueError:
        raise B2ctError(f"{place}/{SIGNATURE} is not a signature of images", _WRONG_PLACE) from None
    assert match is not None
    signer = key_id(match["signature"])
    document = place.read(match["list"])
    public = None
    if keys is not None:
        public = next((key for key in keys.values() if key_id(key) == signer), None)
        if public is None:
            known = ", ".join(f"{name} ({key_id(key)})" for name, key in keys.items())
            raise SignatureError(
                f"{place} is signed with the key {signer}, which is not one of: {known}",
                "if the publisher has a new key, get the .pub file from a source that you trust",
            )
        verify(document, signature, public, str(place))
    return SignedList(
        name=match["list"],
        signed_at=signed_at,
        key_id=signer,
        key=public,
        files={
            file.name: file.sha256 for file in parse_checksums(document.decode("utf-8", "replace"))
        },
    )


def read_images(place: Place, files: Mapping[str, str]) -> dict[str, Manifest]:
    """Return the manifests of a list by the names of the images, the newest first.

    :param files: the SHA256 of each file of the list, by name.
    """
    found = {}
    for name, sha256 in files.items():
        if name.endswith(".json") and _PLAIN_NAME.fullmatch(name):
            text = place.read(name)
            if hashlib.sha256(text).hexdigest() != sha256:
                raise B2ctError(
                    f"{place}/{name} is not the file of the signed list",
                    "use nothing from there, and tell the publisher",
                )
            if (manifest := _manifest(text, f"{place}/{name}")) is not None:
                found[name.partition(".")[0]] = manifest
    newest_first = sorted(found, key=lambda image_name: found[image_name].date, reverse=True)
    return {image_name: found[image_name] for image_name in newest_first}


@dataclass(frozen=True)
class _AnyManifest:
    kind: str


_ANY_MANIFEST: Final = TypeAdapter(_AnyManifest)


def _manifest(text: bytes, origin: str) -> Manifest | None:
    """Return a manifest; None for a kind of image that only a newer b2ct knows."""
    refuse_newer(text, origin, B2ctError)
    try:
        if _ANY_MANIFEST.validate_json(text).kind not in set(Kind):
            return None
        manifest = MANIFESTS.validate_json(text)
        main_file(manifest.files)
    except (ValidationError, KeyError):
        raise B2ctError(f"{origin} is not the manifest of an image", "tell the publisher") from None
    texts = (
        *(manifest.date, manifest.publisher, manifest.published, manifest.revoked),
        *manifest.files.values(),
    )
    names = (manifest.release, manifest.inputs, *manifest.files)
    if not all(map(str.isprintable, texts)) or not all(map(_PLAIN_NAME.fullmatch, names)):
        raise B2ctError(f"{origin} has a name or text that is not allowed", "tell the publisher")
    return manifest
