"""The store of system images: a folder for each, with its manifest."""

from __future__ import annotations

import shutil
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from b2ct.errors import B2ctError
from b2ct.model import Release
from b2ct.vendor.checksums import sha256_of
from b2ct.vendor.store import Store, disk_errors, locked
from iso_builder.formats import refuse_newer
from iso_builder.progress import Progress, silent

SYSTEM = "system.squashfs"
#: The system of an image that was captured from a node.
ARCHIVE = "system.tar.gz"
#: The disk of virtual machines.
DISK = "disk.qcow2"
MANIFEST = "manifest.json"


class Kind(StrEnum):
    """What an image is for."""

    SYSTEM = "system"  #: servers are installed from it
    WORKER = "worker"  #: virtual machines of the cloud start from it
    CLOUD = "cloud"  #: the same, but somebody has prepared the disk without b2ct


@dataclass(frozen=True)
class Manifest:
    """The contents of an image.

    ``recipe`` is a hash of the recipe, ``inputs`` one of the recipe and of the state of Debian's
    archive; those of a captured image stand for the node and for the system itself. ``date`` is
    when the newest list of packages was signed, or when the image was captured. ``files`` maps
    names of files to their SHA256. ``size`` and ``unpacked`` are the sizes of the packed system and
    of the installed one, in bytes. ``settings`` are those of the recipe.

    ``publisher`` and ``published`` say who has published the image and when, ``revoked`` why it
    must not be used any more. ``md5`` is that of a published disk, for OpenNebula's marketplaces.
    """

    release: str
    recipe: str
    inputs: str
    date: str
    size: int
    unpacked: int
    files: dict[str, str]
    packages: dict[str, str] = field(default_factory=dict)
    b2ct: str = ""
    kind: Kind = Kind.SYSTEM
    settings: dict[str, tuple[str, ...]] = field(default_factory=dict)
    publisher: str = ""
    published: str = ""
    revoked: str = ""
    md5: str = ""
    format: int = 1

    @property
    def sha256(self) -> str:
        """The SHA256 of the system itself, by which an image is known."""
        return self.files[main_file(self.files)]

    @property
    def name(self) -> str:
        """The name under which it is published."""
        date = self.date[:10].replace("-", "")
        return f"{self.release}-{date}-{self.sha256[:12]}"


MANIFESTS = TypeAdapter(Manifest)


def main_file(files: Collection[str]) -> str:
    """Return the name of the file with the system itself; KeyError if there is none."""
    for name in (SYSTEM, ARCHIVE, DISK):
        if name in files:
            return name
    raise KeyError(SYSTEM)


def build_command(kind: Kind) -> str:
    """Return the command that builds images of a kind."""
    return f"b2ct image build SITE{' --worker' if kind is Kind.WORKER else ''}"


@dataclass(frozen=True)
class Image:
    """An image in the store."""

    folder: Path
    manifest: Manifest

    @property
    def system(self) -> Path:
        """The system: a squashfs file, an archive if it was captured, or a disk of workers."""
        return self.folder / main_file(self.manifest.files)

    @property
    def sha256(self) -> str:
        """The SHA256 of the system."""
        return self.manifest.sha256

    def check(self, progress: Progress = silent) -> None:
        """Hash every file, and raise :class:`B2ctError` if one has changed since it was built."""
        for name, sha256 in self.manifest.files.items():
            path = self.folder / name
            if not path.is_file() or sha256_of(path, progress) != sha256:
                raise B2ctError(
                    f"{path} has changed since it was built",
                    "capture the image again: b2ct image capture SITE NODE"
                    if ARCHIVE in self.manifest.files
                    else f"build the image again: {build_command(self.manifest.kind)}",
                )


def images_folder() -> Path:
    """Return the folder of system images, which is in the store of base media."""
    return Store().root / "images"


@contextmanager
def locked_images(lock: str = ".lock") -> Iterator[Path]:
    """Make the folder of images, and lock it: another run may be making the same image."""
    folder = images_folder()
    with disk_errors(folder):
        folder.mkdir(parents=True, exist_ok=True)
        with locked(folder / lock):
            yield folder


def images() -> tuple[Image, ...]:
    """Return all images with a readable manifest, the newest first."""
    found = []
    for path in images_folder().glob(f"*/{MANIFEST}"):
        try:
            text = path.read_bytes()
            refuse_newer(text, path, B2ctError)
            found.append(Image(path.parent, MANIFESTS.validate_json(text)))
        except (OSError, ValidationError):
            continue
    return tuple(sorted(found, key=lambda image: image.manifest.date, reverse=True))


def captured_images(release: Release) -> tuple[Image, ...]:
    """Return the images that were captured from nodes with a release, the newest first."""
    return tuple(
        image
        for image in images()
        if image.manifest.release == release.id and ARCHIVE in image.manifest.files
    )


def manifest_text(manifest: Manifest) -> bytes:
    """Return the content of a manifest's file."""
    return MANIFESTS.dump_json(manifest, indent=1) + b"\n"


def write_manifest(folder: Path, manifest: Manifest) -> Image:
    """Write the manifest into the folder of an image."""
    (folder / MANIFEST).write_bytes(manifest_text(manifest))
    return Image(folder, manifest)


def store(made: Path, manifest: Manifest) -> Image:
    """Move a finished folder into the store; it replaces the older images of the same recipe.

    Those that were stored by their names stay.
    """
    final = _move(made, manifest, f"{manifest.release}-{manifest.inputs}")
    for other in images():
        kept = (final.folder, images_folder() / other.manifest.name)
        if other.manifest.recipe == manifest.recipe and other.folder not in kept:
            shutil.rmtree(other.folder)
    return final


def store_by_name(made: Path, manifest: Manifest) -> Image:
    """Move a finished folder into the store, for a site file that names the image."""
    return _move(made, manifest, manifest.name)


def _move(made: Path, manifest: Manifest, name: str) -> Image:
    write_manifest(made, manifest)
    final = images_folder() / name
    if final.exists():
        shutil.rmtree(final)
    made.rename(final)
    return Image(final, manifest)
