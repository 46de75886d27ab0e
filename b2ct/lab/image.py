"""Build the disk image of the guests from Debian packages; its folder has the hash of the recipe.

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

from b2ct.image.archive import read_archive
from b2ct.image.bootstrap import (
    as_root,
    bootstrap,
    demand_programs,
    demand_room,
    mmdebstrap,
    workplace,
)
from b2ct.model import RELEASES, ReleaseId
from b2ct.vendor.store import locked
from iso_builder.progress import silent

RELEASE: Final = RELEASES[ReleaseId.DEBIAN_12]
RECIPE: Final = Path(__file__).parent / "guest_files"
_SIZE: Final = "8G"
#: Disk space that the tree and the image need during the build, in bytes.
_ROOM: Final = 4 << 30
#: Programs and the packages that bring them.
PROGRAMS: Final = {"mke2fs": "e2fsprogs"}

Say = Callable[[str], None]


@dataclass(frozen=True)
class Image:
    """A finished image."""

    folder: Path

    @property
    def root(self) -> Path:
        """The root file system, raw; guests write to overlays above it."""
        return self.folder / "root.raw"

    @property
    def kernel(self) -> Path:
        """The kernel."""
        return self.folder / "vmlinuz"

    @property
    def initrd(self) -> Path:
        """Its initrd."""
        return self.folder / "initrd.img"


@dataclass(frozen=True)
class Golden:
    """A saved machine."""

    folder: Path

    @property
    def root(self) -> Path:
        """Its disk, a layer above the image's."""
        return self.folder / "root.qcow2"

    @property
    def state(self) -> Path:
        """Its memory and devices, compressed."""
        return self.folder / "state.zst"


def cache_folder() -> Path:
    """Return the folder of images and saved machines: ``B2CT_LAB_CACHE``, else the user's cache."""
    folder = os.environ.get("B2CT_LAB_CACHE")
    if folder:
        return Path(folder).absolute()
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "b2ct" / "lab"


def packages() -> tuple[str, ...]:
    """Return the packages of the image."""
    lines = (RECIPE / "packages.txt").read_text(encoding="utf-8").splitlines()
    return tuple(line for line in lines if line and not line.startswith("#"))


def recipe_hash() -> str:
    """Return a hash of everything that defines an image, except for the package versions."""
    digest = hashlib.sha256(f"{RELEASE.suite} {_SIZE}".encode())
    for path in sorted(RECIPE.iterdir()):
        content = path.read_bytes()
        digest.update(f"{path.name} {len(content)}\n".encode() + content)
    return digest.hexdigest()[:16]


def image_folder(cache: Path) -> Path:
    """Return the folder for the image of the current recipe."""
    return cache / f"image-{recipe_hash()}"


def ensure(cache: Path, say: Say) -> Image:
    """Return the image; build it if it does not exist.

    :raises B2ctError: it cannot be built on this machine; the message says why.
    """
    image = Image(image_folder(cache))
    if image.folder.is_dir():
        return image
    demand_programs(PROGRAMS)
    cache.mkdir(parents=True, exist_ok=True)
    with locked(cache / "image.lock"):
        if not image.folder.is_dir():
            demand_room(cache, _ROOM, "B2CT_LAB_CACHE")
            say("building the disk image from Debian packages (once; 2 to 6 minutes)")
            with tempfile.TemporaryDirectory(prefix="making-", dir=cache) as temporary:
                result = Path(temporary) / "image"
                result.mkdir(mode=0o755)
                _build(result)
                result.rename(image.folder)
    return image


def pack_argv(folder: Path) -> list[str]:
    """Return the command that writes a system, as a tar archive, into an image in a folder."""
    return as_root(["sh", str(RECIPE / "pack.sh"), str(folder), _SIZE])


def _build(result: Path) -> None:
    archive = read_archive(RELEASE)
    with workplace(RECIPE) as place:
        hooks = (
            f'--essential-hook=sh "{place}/hooks/early.sh" "$1"',
            f'--customize-hook=sh "{place}/hooks/setup.sh" "$1"',
        )
        argv = mmdebstrap(RELEASE.suite, "apt", packages(), *hooks)
        bootstrap("the lab", argv, pack_argv(result), archive, place=place, progress=silent)
