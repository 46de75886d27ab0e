"""Build the guests' disk image from Debian packages, in a folder named by the recipe's hash.

``guest_files/pack.sh`` writes the system into a file as ext4: without a loop device, a partition
table or a mount. Kernel and initrd are beside it, for QEMU to load.
"""

from __future__ import annotations

import hashlib
import os
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from b2ct.downloads.store import locked
from b2ct.image.archive import read_archive
from b2ct.image.bootstrap import (
    as_root,
    bootstrap,
    build_directory,
    mmdebstrap,
    require_free_space,
    require_programs,
)
from b2ct.model import RELEASES, ReleaseId
from iso_builder.progress import silent

RELEASE: Final = RELEASES[ReleaseId.DEBIAN_12]
GUEST_FILES: Final = Path(__file__).parent / "guest_files"
_DISK_SIZE: Final = "8G"
#: Disk space that the tree and the image need during the build, in bytes.
_BUILD_SPACE_BYTES: Final = 4 << 30
#: The programs that the build needs, and the Debian packages that provide them.
PROGRAMS: Final = {"mke2fs": "e2fsprogs"}

MessageCallback = Callable[[str], None]


@dataclass(frozen=True)
class GuestImage:
    """A finished disk image for guests, with its kernel and initrd."""

    folder: Path

    @property
    def root(self) -> Path:
        """The root file system, raw; guests write to overlays above it."""
        return self.folder / "root.raw"

    @property
    def kernel(self) -> Path:
        """The kernel, which QEMU loads directly."""
        return self.folder / "vmlinuz"

    @property
    def initrd(self) -> Path:
        """The kernel's initrd."""
        return self.folder / "initrd.img"


@dataclass(frozen=True)
class SavedVm:
    """A booted and saved VM, from which guests resume."""

    folder: Path

    @property
    def root(self) -> Path:
        """The saved VM's disk, a qcow2 overlay on the guest image."""
        return self.folder / "root.qcow2"

    @property
    def state(self) -> Path:
        """The saved VM's memory and device state, compressed."""
        return self.folder / "state.zst"


def cache_folder() -> Path:
    """Return the folder of images and saved VMs: ``B2CT_LAB_CACHE``, else the user's cache."""
    folder = os.environ.get("B2CT_LAB_CACHE")
    if folder:
        return Path(folder).absolute()
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "b2ct" / "lab"


def packages() -> tuple[str, ...]:
    """Return the Debian packages of the guest image, from packages.txt."""
    lines = (GUEST_FILES / "packages.txt").read_text(encoding="utf-8").splitlines()
    return tuple(line for line in lines if line and not line.startswith("#"))


def recipe_hash() -> str:
    """Return a hash of everything that defines an image, except for the package versions."""
    digest = hashlib.sha256(f"{RELEASE.suite} {_DISK_SIZE}".encode())
    for path in sorted(GUEST_FILES.iterdir()):
        content = path.read_bytes()
        digest.update(f"{path.name} {len(content)}\n".encode() + content)
    return digest.hexdigest()[:16]


def image_folder(cache: Path) -> Path:
    """Return the folder for the image of the current recipe."""
    return cache / f"image-{recipe_hash()}"


def ensure_guest_image(cache: Path, say: MessageCallback) -> GuestImage:
    """Return the guest image from the cache; build it if it does not exist.

    :raises B2ctError: the image cannot be built on this host; the message says why.
    """
    image = GuestImage(image_folder(cache))
    if image.folder.is_dir():
        return image
    require_programs(PROGRAMS)
    cache.mkdir(parents=True, exist_ok=True)
    with locked(cache / "image.lock"):
        if not image.folder.is_dir():
            require_free_space(cache, _BUILD_SPACE_BYTES, "B2CT_LAB_CACHE")
            say("building the disk image from Debian packages (once; 2 to 6 minutes)")
            with tempfile.TemporaryDirectory(prefix="making-", dir=cache) as temporary:
                image_dir = Path(temporary) / "image"
                image_dir.mkdir(mode=0o755)
                _build_image(image_dir)
                image_dir.rename(image.folder)
    return image


def pack_argv(folder: Path) -> list[str]:
    """Return the command that turns a system's tar archive into an image in ``folder``."""
    return as_root(["sh", str(GUEST_FILES / "pack.sh"), str(folder), _DISK_SIZE])


def _build_image(image_dir: Path) -> None:
    """Build the guests' Debian disk image, kernel and initrd in ``image_dir``."""
    archive = read_archive(RELEASE)
    with build_directory(GUEST_FILES) as build_dir:
        hooks = (
            f'--essential-hook=sh "{build_dir}/hooks/early.sh" "$1"',
            f'--customize-hook=sh "{build_dir}/hooks/setup.sh" "$1"',
        )
        argv = mmdebstrap(RELEASE.suite, "apt", packages(), *hooks)
        bootstrap(
            "the lab", argv, pack_argv(image_dir), archive, build_dir=build_dir, progress=silent
        )
