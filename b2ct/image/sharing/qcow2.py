"""Treat a qcow2 VM disk that was prepared without b2ct as an image to publish."""

from __future__ import annotations

import re
import struct
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from b2ct import __version__
from b2ct.downloads.checksums import sha256_of
from b2ct.errors import B2ctError
from b2ct.image.store import DISK_FILE, Image, Kind, Manifest
from iso_builder.progress import Progress, silent

#: The beginning of a qcow2 file, big-endian: magic, version, place and length of the backing file's
#: name, cluster bits, size of the disk; and in version 3 at byte 72 the incompatible features.
_HEADER: Final = struct.Struct(">4sIQIIQ40xQ")
_EXTERNAL_DATA: Final = 1 << 2
_SUFFIX: Final = ".qcow2"


@contextmanager
def prepared_disk(path: Path, progress: Progress = silent) -> Iterator[Image]:
    """Yield a temporary ``Image`` for a qcow2 file; it exists until the block ends.

    :raises B2ctError: the file is not a complete disk, or its name cannot be used for an image.
    """
    name = path.name.removesuffix(_SUFFIX)
    if not re.fullmatch(r"[a-z0-9]+(-[a-z0-9]+)*", name):
        raise B2ctError(
            f"{path}: the image would get the name {name!r}",
            f"rename the file: lowercase letters, digits and -, such as alma-belle{_SUFFIX}",
        )
    try:
        virtual_size = _virtual_size(path)
        file_stat = path.stat()
        sha256 = sha256_of(path, progress)
    except OSError as error:
        raise B2ctError(f"cannot read {path}: {error.strerror}") from error
    with tempfile.TemporaryDirectory(prefix="b2ct-disk-") as folder:
        Path(folder, DISK_FILE).symlink_to(path.absolute())
        manifest = Manifest(
            release=name,
            recipe=sha256[:16],
            inputs=sha256[:16],
            date=datetime.fromtimestamp(file_stat.st_mtime, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
            size=file_stat.st_size,
            unpacked=virtual_size,
            files={DISK_FILE: sha256},
            b2ct=__version__,
            kind=Kind.CLOUD,
        )
        yield Image(Path(folder), manifest)


def _virtual_size(path: Path) -> int:
    """Return a qcow2 disk's virtual size in bytes; raise unless it is self-contained."""
    with path.open("rb") as file:
        header = file.read(_HEADER.size).ljust(_HEADER.size, b"\0")
    magic, version, backing_file_offset, _, _, size, features = _HEADER.unpack(header)
    if magic != b"QFI\xfb":
        raise B2ctError(
            f"{path} is not a qcow2 file", f"convert it: qemu-img convert -O qcow2 {path} …"
        )
    if backing_file_offset or (version >= 3 and features & _EXTERNAL_DATA):
        raise B2ctError(
            f"{path} needs another file: a part of its data is there",
            f"make it complete: qemu-img convert -O qcow2 {path} …",
        )
    return int(size)
