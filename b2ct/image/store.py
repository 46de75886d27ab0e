"""The store of system images: a folder for each, with its manifest."""

from __future__ import annotations

import shutil
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from b2ct.downloads.checksums import sha256_of
from b2ct.downloads.store import Store, disk_errors, locked
from b2ct.errors import B2ctError
from b2ct.model import Release
from iso_builder.formats import refuse_newer
from iso_builder.progress import Progress, silent

SQUASHFS_FILE = "system.squashfs"
#: The main file of an image that was captured from a node.
TARBALL_FILE = "system.tar.gz"
#: The main file of a VM image.
DISK_FILE = "disk.qcow2"
MANIFEST_FILE = "manifest.json"


class Kind(StrEnum):
    """What an image is for."""

    SYSTEM = "system"  #: servers are installed from it
    WORKER = "worker"  #: the cloud's worker VMs boot from it
    CLOUD = "cloud"  #: VMs boot from it too, but it was prepared without b2ct


@dataclass(frozen=True)
class Manifest:
    """The metadata of an image, as stored in manifest.json.

    ``recipe`` is a hash of the recipe, and ``inputs`` a hash of the recipe and the state of
    Debian's archive; for a captured image, they identify the node and the system itself. ``date``
    is when the newest package list was signed, or when the image was captured. ``files`` maps file
    names to their SHA256. ``size`` and ``unpacked`` are the packed and installed sizes in bytes.
    ``settings`` are the recipe's settings.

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
        """The SHA256 of the main file, which identifies the image."""
        return self.files[main_file(self.files)]

    @property
    def name(self) -> str:
        """The name under which the image is published: ``RELEASE-DATE-HASH``."""
        date = self.date[:10].replace("-", "")
        return f"{self.release}-{date}-{self.sha256[:12]}"


MANIFEST_ADAPTER = TypeAdapter(Manifest)


def main_file(files: Collection[str]) -> str:
    """Return the name of an image's squashfs, tarball or disk; raise KeyError if it has none."""
    for name in (SQUASHFS_FILE, TARBALL_FILE, DISK_FILE):
        if name in files:
            return name
    raise KeyError(SQUASHFS_FILE)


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
        """The main file: a squashfs, a tarball if the image was captured, or a VM disk."""
        return self.folder / main_file(self.manifest.files)

    @property
    def sha256(self) -> str:
        """The SHA256 of the main file."""
        return self.manifest.sha256

    def check(self, progress: Progress = silent) -> None:
        """Hash every file, and raise :class:`B2ctError` if one has changed since it was built."""
        for name, sha256 in self.manifest.files.items():
            path = self.folder / name
            if not path.is_file() or sha256_of(path, progress) != sha256:
                raise B2ctError(
                    f"{path} has changed since it was built",
                    "capture the image again: b2ct image capture SITE NODE"
                    if TARBALL_FILE in self.manifest.files
                    else f"build the image again: {build_command(self.manifest.kind)}",
                )


def images_folder() -> Path:
    """Return the folder of system images, which is in the store of base media."""
    return Store().root / "images"


@contextmanager
def locked_images(lock: str = ".lock") -> Iterator[Path]:
    """Create the images folder, and yield it while holding the lock file ``lock`` in it.

    The lock is needed because another run may be building the same image.
    """
    folder = images_folder()
    with disk_errors(folder):
        folder.mkdir(parents=True, exist_ok=True)
        with locked(folder / lock):
            yield folder


def stored_images() -> tuple[Image, ...]:
    """Return all images with a readable manifest, the newest first."""
    readable_images = []
    for path in images_folder().glob(f"*/{MANIFEST_FILE}"):
        try:
            text = path.read_bytes()
            refuse_newer(text, path, B2ctError)
            readable_images.append(Image(path.parent, MANIFEST_ADAPTER.validate_json(text)))
        except (OSError, ValidationError):
            continue
    return tuple(sorted(readable_images, key=lambda image: image.manifest.date, reverse=True))


def captured_images(release: Release) -> tuple[Image, ...]:
    """Return the images captured from nodes that run a given release, newest first."""
    return tuple(
        image
        for image in stored_images()
        if image.manifest.release == release.id and TARBALL_FILE in image.manifest.files
    )


def manifest_text(manifest: Manifest) -> bytes:
    """Return a manifest serialised as JSON."""
    return MANIFEST_ADAPTER.dump_json(manifest, indent=1) + b"\n"


def write_manifest(folder: Path, manifest: Manifest) -> Image:
    """Write the manifest into the folder of an image."""
    (folder / MANIFEST_FILE).write_bytes(manifest_text(manifest))
    return Image(folder, manifest)


def add_to_store(image_dir: Path, manifest: Manifest) -> Image:
    """Move a finished image into the store, and remove older images of the same recipe.

    Images that were stored with :func:`store_by_name` are kept.
    """
    image = _move_into_store(image_dir, manifest, f"{manifest.release}-{manifest.inputs}")
    for other in stored_images():
        kept_folders = (image.folder, images_folder() / other.manifest.name)
        if other.manifest.recipe == manifest.recipe and other.folder not in kept_folders:
            shutil.rmtree(other.folder)
    return image


def store_by_name(image_dir: Path, manifest: Manifest) -> Image:
    """Move a finished image into the store under its published name, which site.yml uses."""
    return _move_into_store(image_dir, manifest, manifest.name)


def _move_into_store(image_dir: Path, manifest: Manifest, name: str) -> Image:
    """Write the manifest, and move the folder into the store as ``name``, replacing any other."""
    write_manifest(image_dir, manifest)
    destination = images_folder() / name
    if destination.exists():
        shutil.rmtree(destination)
    image_dir.rename(destination)
    return Image(destination, manifest)
