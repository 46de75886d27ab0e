"""Publish images in a folder, with a signed list of their checksums.

The new signature is renamed into place as the last step, when every file is complete: see
:mod:`b2ct.image.sharing.folder`. A killed run therefore changes nothing for readers, and the next
run removes its leftovers. OpenNebula's marketplaces read a second, unsigned list. That list is
replaced just before the signature, so that it never offers a revoked image.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from b2ct.downloads.add import copy_verified
from b2ct.downloads.checksums import sha256_of
from b2ct.downloads.signature import SignatureError
from b2ct.downloads.store import locked
from b2ct.errors import B2ctError
from b2ct.image.revocations import PublisherState, record_publisher, revocation_reason
from b2ct.image.sharing.folder import (
    LIST_NAME_FORMAT,
    SIGNATURE_FILE,
    LocalFolder,
    SignedList,
    read_manifests,
    read_signed_list,
)
from b2ct.image.sharing.marketplace import INDEX_FILE as MARKETPLACE
from b2ct.image.sharing.marketplace import marketplace
from b2ct.image.sharing.minisign import public_key, sign, verify
from b2ct.image.store import DISK_FILE, Image, Manifest, manifest_text
from b2ct.shared.suggest import did_you_mean
from iso_builder.atomic import remove_litter, write_atomically
from iso_builder.progress import Progress, silent

#: Names of image files and lists, which b2ct may remove once the signed list does not need them.
_MANAGED_FILE: Final = re.compile(r"[a-z0-9-]+-\d{8}-[0-9a-f]{12}\..+|SHA256SUMS-\d{8}T\d{6}Z")


def publish(
    image: Image,
    target: Path,
    key: Path,
    *,
    publisher: str,
    remove_older: bool = False,
    progress: Progress = silent,
) -> str:
    """Publish an image in the folder ``target``, and return its name there.

    :param key: the secret key of minisign, which must also have signed the folder's present list.
    :param publisher: who publishes it, for the manifest.
    :param remove_older: remove older images of the same release and settings.
    """
    manifest = image.manifest
    name = image.manifest.name
    if reason := revocation_reason(image):
        raise B2ctError(f"{name} was revoked: {reason}", "publish a newer image")
    with _open_draft(target, key) as draft:
        if f"{name}.revoked.json" in draft.files:
            raise B2ctError(
                f"{name} was revoked in {target}", "build a new image: b2ct image build SITE"
            )
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        md5 = md5_of(image.folder / DISK_FILE) if DISK_FILE in manifest.files else ""
        manifest_json = manifest_text(
            replace(manifest, publisher=publisher, published=now, md5=md5)
        )
        if not draft.is_intact(f"{name}.json"):
            draft.files[f"{name}.json"] = hashlib.sha256(manifest_json).hexdigest()
        draft.files |= {f"{name}.{file}": sha256 for file, sha256 in manifest.files.items()}
        if remove_older:
            for other_name, other_manifest in draft.images().items():
                if other_name != name and _supersedes(manifest, other_manifest):
                    draft.drop_image(other_name)
        draft.sign()
        for file, sha256 in manifest.files.items():
            if not draft.is_intact(f"{name}.{file}"):
                copy_verified(image.folder / file, target / f"{name}.{file}", sha256, progress)
        if not draft.is_intact(f"{name}.json"):
            write_atomically(target / f"{name}.json", manifest_json)
        draft.finish()
    return name


def revoke(name: str, target: Path, secret_key_file: Path, reason: str) -> None:
    """Mark a published image as revoked, and remove its files from the folder ``target``.

    The new signed list keeps only ``NAME.revoked.json``, the manifest with the reason. The local
    record gets the oldest possible signing time, so that it does not change which lists count as
    outdated.
    """
    with _open_draft(target, secret_key_file) as draft:
        images = draft.images()
        if name not in images:
            raise B2ctError(f"{target} has no image {name!r}", did_you_mean(name, images))
        if images[name].revoked:
            raise B2ctError(f"{name} is revoked already: {images[name].revoked}")
        manifest_json = manifest_text(replace(images[name], revoked=reason))
        draft.drop_image(name)
        draft.files[f"{name}.revoked.json"] = hashlib.sha256(manifest_json).hexdigest()
        draft.sign()
        # Record it locally first, so that this workstation never builds a USB key from an image
        # that it has revoked.
        revoked = {images[name].sha256: reason}
        record_publisher(
            public_key(secret_key_file), PublisherState(datetime.min.replace(tzinfo=UTC), revoked)
        )
        write_atomically(target / f"{name}.revoked.json", manifest_json)
        draft.finish()


class _DraftList:
    """The next signed checksum list of a folder. ``files`` maps file names to their SHA256."""

    def __init__(self, target: Path, key: Path) -> None:
        """Start from the folder's current list, which the same key must have signed."""
        self._target = target
        self._secret_key_file = key
        self._public_key = public_key(key)
        self._previous: SignedList | None = None
        if (target / SIGNATURE_FILE).exists():
            # Without this check, the new signature would also cover files that somebody has
            # changed on the server.
            try:
                self._previous = read_signed_list(LocalFolder(target), {str(key): self._public_key})
            except SignatureError as error:
                raise B2ctError(
                    error.message,
                    "publish in a new folder, or with the key that has signed this one",
                ) from error
        self.files = dict(self._previous.files) if self._previous else {}
        self._list_name = ""
        self._list_text = b""
        self._signature = b""

    def images(self) -> dict[str, Manifest]:
        """Return the manifests of the images that are published already."""
        return (
            read_manifests(LocalFolder(self._target), self._previous.files)
            if self._previous
            else {}
        )

    def is_intact(self, name: str) -> bool:
        """Return whether a file is in the folder and has the SHA256 that the draft lists."""
        path = self._target / name
        return path.is_file() and sha256_of(path) == self.files.get(name)

    def drop_image(self, image: str) -> None:
        """Remove the files of an image from the list."""
        self.files = {
            name: sha256 for name, sha256 in self.files.items() if name.partition(".")[0] != image
        }

    def sign(self) -> None:
        """Build and sign the checksum list in memory, and check that the signature verifies.

        Call this before any file is written to the folder, because minisign may ask for a password.
        """
        now = datetime.now(UTC)
        if self._previous:  # readers refuse a list that is not newer
            now = max(now, self._previous.signed_at + timedelta(seconds=1))
        self._list_name = now.strftime(LIST_NAME_FORMAT)
        lines = (f"{sha256}  {name}\n" for name, sha256 in sorted(self.files.items()))
        self._list_text = "".join(lines).encode()
        self._signature = sign(self._list_text, self._list_name, self._secret_key_file)
        try:
            verify(self._list_text, self._signature, self._public_key, self._list_name)
        except SignatureError as error:
            raise B2ctError(
                f"{self._secret_key_file.with_suffix('.pub')} is not the public key of"
                f" {self._secret_key_file}",
                f"create it again: minisign -R -s {self._secret_key_file} -p"
                f" {self._secret_key_file.with_suffix('.pub')}",
            ) from error

    def finish(self) -> None:
        """Write the list and its signature, and remove the files that are no longer listed."""
        write_atomically(self._target / self._list_name, self._list_text)
        self._write_marketplace()
        write_atomically(self._target / SIGNATURE_FILE, self._signature)
        # Keep the previous list: a reader may have just fetched the previous signature.
        needed = {*self.files, self._list_name, self._previous.name if self._previous else ""}
        for path in self._target.iterdir():
            if _MANAGED_FILE.fullmatch(path.name) and path.name not in needed:
                path.unlink()
        remove_litter(self._target / "*")

    def _write_marketplace(self) -> None:
        """Write the marketplace's list of appliances, or remove it if there is no VM image."""
        path = self._target / MARKETPLACE
        index_json = marketplace(read_manifests(LocalFolder(self._target), self.files))
        if index_json is None:
            path.unlink(missing_ok=True)
        else:
            write_atomically(path, index_json)


@contextmanager
def _open_draft(target: Path, key: Path) -> Iterator[_DraftList]:
    """Lock a folder for publishing, and yield the draft of its next list; other runs wait."""
    try:
        target.mkdir(parents=True, exist_ok=True)
        with locked(target / ".lock"):
            yield _DraftList(target, key)
    except OSError as error:
        raise B2ctError(
            f"cannot publish in {target}: {error.strerror}", "choose a folder that you may write to"
        ) from error


def _supersedes(new: Manifest, old: Manifest) -> bool:
    """Return whether ``new`` replaces ``old``, so that ``old`` may be removed.

    Both must have the same kind, release and settings, and ``new`` must be at least as recent. A
    revoked image is never replaced, so that its revocation stays published.
    """
    return (
        not old.revoked
        and (old.kind, old.release, old.settings) == (new.kind, new.release, new.settings)
        and old.date <= new.date
    )


def md5_of(path: Path) -> str:
    """Return the checksum that OpenNebula's marketplaces use."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, lambda: hashlib.md5(usedforsecurity=False)).hexdigest()
