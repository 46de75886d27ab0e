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

from b2ct.downloads.add import copy_verified
from b2ct.downloads.catalogue import check_address
from b2ct.downloads.checksums import parse_checksums
from b2ct.downloads.download import Client, NotFoundError
from b2ct.downloads.fetch import download_verified
from b2ct.downloads.proof import read_small_file
from b2ct.downloads.signature import SignatureError
from b2ct.errors import B2ctError
from b2ct.image.sharing.minisign import key_id, verify
from b2ct.image.store import MANIFEST_ADAPTER, Kind, Manifest, main_file
from iso_builder.formats import refuse_newer
from iso_builder.progress import Progress

SIGNATURE_FILE: Final = "SHA256SUMS.minisig"
#: The strftime format of a checksum list's file name, which holds the signing time.
LIST_NAME_FORMAT: Final = "SHA256SUMS-%Y%m%dT%H%M%SZ"
_SIGNATURE_PATTERN: Final = re.compile(
    r"untrusted comment: .*\n"
    r"(?P<signature>R[UW][A-Za-z0-9+/]{97}=)\n"
    r"trusted comment: (?:.*\s)?file:(?P<list>SHA256SUMS-\w+)(?:\s.*)?\n"
    r"[A-Za-z0-9+/]{86}==\n?"
)
_PLAIN_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")
_WRONG_ADDRESS_HINT: Final = "is this the right address? b2ct image publish writes the files there"


@dataclass(frozen=True)
class LocalFolder:
    """A folder of published images on this workstation, for example on a USB key."""

    path: Path

    def __str__(self) -> str:
        return str(self.path)

    def read(self, name: str) -> bytes:
        """Return the content of a small file."""
        if not (self.path / name).is_file():
            raise B2ctError(f"there is no file {self.path / name}", _WRONG_ADDRESS_HINT)
        return read_small_file(self.path / name)

    def fetch(self, name: str, target: Path, sha256: str, progress: Progress) -> None:
        """Copy a file to ``target``, and verify its SHA256."""
        copy_verified(self.path / name, target, sha256, progress)


class WebFolder:
    """A folder of published images on a web server."""

    def __init__(self, address: str, client: Client | None = None) -> None:
        self._address = address.rstrip("/")
        self._client = client or Client()

    def __str__(self) -> str:
        return self._address

    def read(self, name: str) -> bytes:
        """Return the content of a small file."""
        with _hint_if_not_found():
            return self._client.get_small_file(f"{self._address}/{name}")

    def fetch(self, name: str, target: Path, sha256: str, progress: Progress) -> None:
        """Download a file and verify its SHA256; a later run resumes an interrupted download."""
        url = f"{self._address}/{name}"
        source = "the publisher's signed list says"
        with _hint_if_not_found():
            download_verified(url, target, sha256, self._client, progress, source=source)


#: Where images are published. A fetched file gets its final name only if its SHA256 matches.
ImageSource = LocalFolder | WebFolder


@contextmanager
def _hint_if_not_found() -> Iterator[None]:
    """Re-raise a "not found" error with a hint to check the publisher's address.

    The download client's own hint is meant for a distribution's files, and would mislead here.
    """
    try:
        yield
    except NotFoundError as error:
        raise B2ctError(error.message, _WRONG_ADDRESS_HINT) from error


def image_source(url_or_path: str, client: Client | None = None) -> ImageSource:
    """Return the web folder or local folder that a URL or path names."""
    if "://" not in url_or_path:
        return LocalFolder(Path(url_or_path))
    try:
        return WebFolder(check_address(url_or_path), client)
    except ValueError as error:
        raise B2ctError(
            f"{url_or_path} is not an address of published images", str(error)
        ) from error


@dataclass(frozen=True)
class SignedList:
    """A publisher's signed checksum list. ``files`` maps file names to their SHA256.

    ``key`` is the public key that signed the list; None if the signature was not verified.
    """

    name: str
    signed_at: datetime
    key_id: str
    key: str | None
    files: dict[str, str]


def read_signed_list(source: ImageSource, keys: Mapping[str, str] | None) -> SignedList:
    """Return the current checksum list of an image source, and verify its signature.

    ``keys`` holds the trusted public keys by name; one of them must have signed the list. None
    skips the verification, for merely showing what is published.

    :raises B2ctError: nothing is published there, or the signature is wrong.
    """
    signature = source.read(SIGNATURE_FILE)
    match = _SIGNATURE_PATTERN.fullmatch(signature.decode("utf-8", "replace"))
    try:
        signed_at = datetime.strptime(match["list"] if match else "", LIST_NAME_FORMAT).replace(
            tzinfo=UTC
        )
    except ValueError:
        raise B2ctError(
            f"{source}/{SIGNATURE_FILE} is not a signature of images", _WRONG_ADDRESS_HINT
        ) from None
    assert match is not None
    signer_id = key_id(match["signature"])
    list_text = source.read(match["list"])
    signing_key = None
    if keys is not None:
        signing_key = next((key for key in keys.values() if key_id(key) == signer_id), None)
        if signing_key is None:
            trusted_keys = ", ".join(f"{name} ({key_id(key)})" for name, key in keys.items())
            raise SignatureError(
                f"{source} is signed with the key {signer_id}, which is not one of: {trusted_keys}",
                "if the publisher has a new key, get the .pub file from a source that you trust",
            )
        verify(list_text, signature, signing_key, str(source))
    return SignedList(
        name=match["list"],
        signed_at=signed_at,
        key_id=signer_id,
        key=signing_key,
        files={
            file.name: file.sha256 for file in parse_checksums(list_text.decode("utf-8", "replace"))
        },
    )


def read_manifests(source: ImageSource, files: Mapping[str, str]) -> dict[str, Manifest]:
    """Return the manifests in a signed list by image name, newest first.

    :param files: the SHA256 of each file of the list, by name.
    """
    manifests = {}
    for name, sha256 in files.items():
        if name.endswith(".json") and _PLAIN_NAME.fullmatch(name):
            text = source.read(name)
            if hashlib.sha256(text).hexdigest() != sha256:
                raise B2ctError(
                    f"{source}/{name} is not the file of the signed list",
                    "use nothing from there, and tell the publisher",
                )
            if (manifest := _parse_manifest(text, f"{source}/{name}")) is not None:
                manifests[name.partition(".")[0]] = manifest
    newest_first = sorted(
        manifests, key=lambda image_name: manifests[image_name].date, reverse=True
    )
    return {image_name: manifests[image_name] for image_name in newest_first}


@dataclass(frozen=True)
class _ManifestKind:
    kind: str


_MANIFEST_KIND: Final = TypeAdapter(_ManifestKind)


def _parse_manifest(text: bytes, origin: str) -> Manifest | None:
    """Parse and validate a published manifest; ``origin`` is its location, for messages.

    Return None for a kind of image that only a newer b2ct knows. The manifest comes from another
    site, so its texts must be printable, and its names must be plain file names.
    """
    refuse_newer(text, origin, B2ctError)
    try:
        if _MANIFEST_KIND.validate_json(text).kind not in set(Kind):
            return None
        manifest = MANIFEST_ADAPTER.validate_json(text)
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
