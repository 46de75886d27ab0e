"""Publish images in a folder, with a signed list of their checksums.

Every file is complete before the new signature is renamed into its place, as the last step: see
:mod:`b2ct.image.sharing.folder`. A killed run changes nothing for readers; the next one removes
what it left. OpenNebula's marketplaces read another list, without a signature. It is replaced just
before, so that it never has a revoked image.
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

from b2ct.errors import B2ctError
from b2ct.image.revocations import Publisher, remember, revocation
from b2ct.image.sharing.folder import (
    LIST,
    SIGNATURE,
    Folder,
    SignedList,
    read_images,
    read_list,
)
from b2ct.image.sharing.marketplace import LIST as MARKETPLACE
from b2ct.image.sharing.marketplace import marketplace
from b2ct.image.sharing.minisign import public_key, sign, verify
from b2ct.image.store import DISK, Image, Manifest, manifest_text
from b2ct.text.suggest import did_you_mean
from b2ct.vendor.add import copy_verified
from b2ct.vendor.checksums import sha256_of
from b2ct.vendor.signature import SignatureError
from b2ct.vendor.store import locked
from iso_builder.atomic import remove_litter, write_atomically
from iso_builder.progress import Progress, silent

#: Files of images and lists, which b2ct may remove when the signed list no longer needs them.
_OWN_FILE: Final = re.compile(r"[a-z0-9-]+-\d{8}-[0-9a-f]{12}\..+|SHA256SUMS-\d{8}T\d{6}Z")


def publish(
    image: Image,
    target: Path,
    key: Path,
    *,
    publisher: str,
    remove_older: bool = False,
    progress: Progress = silent,
) -> str:
    """Add an image to a folder, and return its name there.

    :param key: the secret key of minisign, which must also have signed the folder's present list.
    :param publisher: who publishes it, for the manifest.
    :param remove_older: remove older images of the same release and settings.
    """
    manifest = image.manifest
    name = image.manifest.name
    if reason := revocation(image):
        raise B2ctError(f"{name} was revoked: {reason}", "publish a newer image")
    with _draft(target, key) as draft:
        if f"{name}.revoked.json" in draft.files:
            raise B2ctError(
                f"{name} was revoked in {target}", "build a new image: b2ct image build SITE"
            )
        today = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        md5 = md5_of(image.folder / DISK) if DISK in manifest.files else ""
        described = manifest_text(replace(manifest, publisher=publisher, published=today, md5=md5))
        if not draft.has(f"{name}.json"):
            draft.files[f"{name}.json"] = hashlib.sha256(described).hexdigest()
        draft.files |= {f"{name}.{file}": sha256 for file, sha256 in manifest.files.items()}
        if remove_older:
            for other, found in draft.images().items():
                if other != name and _replaces(manifest, found):
                    draft.drop(other)
        draft.sign()
        for file, sha256 in manifest.files.items():
            if not draft.has(f"{name}.{file}"):
                copy_verified(image.folder / file, target / f"{name}.{file}", sha256, progress)
        if not draft.has(f"{name}.json"):
            write_atomically(target / f"{name}.json", described)
        draft.finish()
    return name


def revoke(name: str, target: Path, key: Path, reason: str) -> None:
    """Mark an image of a folder as not to be used any more, and remove its files."""
    with _draft(target, key) as draft:
        images = draft.images()
        if name not in images:
            raise B2ctError(f"{target} has no image {name!r}", did_you_mean(name, images))
        if images[name].revoked:
            raise B2ctError(f"{name} is revoked already: {images[name].revoked}")
        text = manifest_text(replace(images[name], revoked=reason))
        draft.drop(name)
        draft.files[f"{name}.revoked.json"] = hashlib.sha256(text).hexdigest()
        draft.sign()
        # First, so that this machine never makes a key from an image that its owner has revoked.
        revoked = {images[name].sha256: reason}
        remember(public_key(key), Publisher(datetime.min.replace(tzinfo=UTC), revoked))
        write_atomically(target / f"{name}.revoked.json", text)
        draft.finish()


class _Draft:
    """The next list of a folder. ``files`` maps names of files to their SHA256."""

    def __init__(self, target: Path, key: Path) -> None:
        self._target = target
        self._key = key
        self._public = public_key(key)
        self._former: SignedList | None = None
        if (target / SIGNATURE).exists():
            # Without this check, the new signature would also cover files that somebody has
            # changed on the server.
            try:
                self._former = read_list(Folder(target), {str(key): self._public})
            except SignatureError as error:
                raise B2ctError(
                    error.message,
                    "publish in a new folder, or with the key that has signed this one",
                ) from error
        self.files = dict(self._former.files) if self._former else {}
        self._name = ""
        self._text = b""
        self._signature = b""

    def images(self) -> dict[str, Manifest]:
        """Return the manifests of the images that are published already."""
        return read_images(Folder(self._target), self._former.files) if self._former else {}

    def has(self, name: str) -> bool:
        """Return whether a file is there and as listed."""
        path = self._target / name
        return path.is_file() and sha256_of(path) == self.files.get(name)

    def drop(self, image: str) -> None:
        """Remove the files of an image from the list."""
        self.files = {
            name: sha256 for name, sha256 in self.files.items() if name.partition(".")[0] != image
        }

    def sign(self) -> None:
        """Sign the list, before anything is written: minisign may ask for a password."""
        now = datetime.now(UTC)
        if self._former:  # readers refuse a list that is not newer
            now = max(now, self._former.signed_at + timedelta(seconds=1))
        self._name = now.strftime(LIST)
        lines = (f"{sha256}  {name}\n" for name, sha256 in sorted(self.files.items()))
        self._text = "".join(lines).encode()
        self._signature = sign(self._text, self._name, self._key)
        try:
            verify(self._text, self._signature, self._public, self._name)
        except SignatureError as error:
            raise B2ctError(
                f"{self._key.with_suffix('.pub')} is not the public key of {self._key}",
                f"create it again: minisign -R -s {self._key} -p {self._key.with_suffix('.pub')}",
            ) from error

    def finish(self) -> None:
        """Put the list into force, and remove what it does not need."""
        write_atomically(self._target / self._name, self._text)
        self._write_marketplace()
        write_atomically(self._target / SIGNATURE, self._signature)
        # Somebody may have read the former signature, and ask for its list now.
        needed = {*self.files, self._name, self._former.name if self._former else ""}
        for path in self._target.iterdir():
            if _OWN_FILE.fullmatch(path.name) and path.name not in needed:
                path.unlink()
        remove_litter(self._target / "*")

    def _write_marketplace(self) -> None:
        path = self._target / MARKETPLACE
        listed = marketplace(read_images(Folder(self._target), self.files))
        if listed is None:
            path.unlink(missing_ok=True)
        else:
            write_atomically(path, listed)


@contextmanager
def _draft(target: Path, key: Path) -> Iterator[_Draft]:
    """Open a folder for publishing; a second run waits."""
    try:
        target.mkdir(parents=True, exist_ok=True)
        with locked(target / ".lock"):
            yield _Draft(target, key)
    except OSError as error:
        raise B2ctError(
            f"cannot publish in {target}: {error.strerror}", "choose a folder that you may write to"
        ) from error


def _replaces(new: Manifest, old: Manifest) -> bool:
    return (
        not old.revoked
        and (old.kind, old.release, old.settings) == (new.kind, new.release, new.settings)
        and old.date <= new.date
    )


def md5_of(path: Path) -> str:
    """Return the checksum that OpenNebula's marketplaces use."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, lambda: hashlib.md5(usedforsecurity=False)).hexdigest()
