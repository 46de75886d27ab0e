"""Read the file tree of an ISO 9660 volume with pycdlib.

A damaged or malicious tree can make pycdlib loop endlessly or request gigabytes. So pycdlib reads
the image through a file wrapper that raises :class:`MediaError` at its limits. The wrapper also
hides the system area and the boot record: pycdlib refuses an image for errors there, and this
library reads these parts itself.
"""

from __future__ import annotations

import io
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, BinaryIO, cast

import pycdlib

from iso_builder.errors import MediaError
from iso_builder.image import BLOCK, Extent, Image

_SYSTEM_AREA_BYTES = 16 * BLOCK
_MAX_DESCRIPTORS = 32
_MAX_NODES = 200_000
_MAX_DEPTH = 64
# A distribution's DVD with 12,000 files has 3 MB of directories and path tables. pycdlib's objects
# take about forty times the size of what it reads.
_MAX_BYTES_READ = 16 << 20
# A sound image makes pycdlib read a block a few times; a directory loop, endlessly.
_MAX_READS_OF_A_BLOCK = 64

DAMAGED_HINT = "download it again and compare its checksum"


@dataclass(frozen=True)
class VolumeFile:
    """A file of the volume. ``extents`` are in bytes from the start of the image."""

    path: str
    size: int
    extents: tuple[Extent, ...]

    @property
    def offset(self) -> int:
        """The byte offset of the file's content in the image; 0 for an empty file."""
        return self.extents[0].offset if self.extents else 0


@dataclass(frozen=True)
class Volume:
    """The content of an ISO 9660 volume. Paths are absolute, with Rock Ridge names if it has any.

    ``size`` is the volume's own length in bytes, from its primary descriptor; ``symlinks``
    maps the path of each link to its target.
    """

    label: str
    size: int
    descriptor: int  #: offset of the primary volume descriptor
    has_rock_ridge: bool
    has_joliet: bool
    created: str  #: seventeen characters of ECMA-119 8.4.26.1, e.g. ``2026112018405800`` and a zone
    files: dict[str, VolumeFile] = field(repr=False)
    folders: dict[str, Extent] = field(repr=False)
    symlinks: dict[str, str] = field(repr=False)

    def find(self, path: str) -> VolumeFile | None:
        """Return the file with this path, ignoring case, or None."""
        exact = self.files.get(path)
        if exact is not None:
            return exact
        folded = path.casefold()
        return next((file for name, file in self.files.items() if name.casefold() == folded), None)

    def paths(self) -> frozenset[str]:
        """Return every path of a file, folder or symbolic link."""
        return frozenset(self.files) | frozenset(self.folders) | frozenset(self.symlinks)


class _GuardedReader(io.RawIOBase):
    """A file object through which pycdlib reads the image from ``start`` on.

    It limits the reads, because a damaged or malicious ISO can make pycdlib loop endlessly or
    request gigabytes.
    """

    mode = "rb"

    def __init__(self, image: Image, start: int, boot_records: tuple[int, ...]) -> None:
        super().__init__()
        self._image = image
        self._start = start
        self._boot_records = boot_records
        self._position = 0
        self._bytes_left = _MAX_BYTES_READ
        self._reads_per_block: dict[int, int] = {}

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def tell(self) -> int:
        return self._position

    def seek(self, offset: int, whence: int = 0) -> int:
        origin = (0, self._position, self._image.size - self._start)[whence]
        self._position = max(0, origin + offset)
        return self._position

    def read(self, size: int | None = -1) -> bytes:
        """Read like a file; raise MediaError after too many bytes or rereads of one block."""
        if size is None or size < 0:
            size = self._image.size
        size = min(size, max(0, self._image.size - self._start - self._position))
        block = self._position // BLOCK
        self._reads_per_block[block] = self._reads_per_block.get(block, 0) + 1
        self._bytes_left -= size
        if self._bytes_left < 0 or self._reads_per_block[block] > _MAX_READS_OF_A_BLOCK:
            raise MediaError(
                f"the directories of {self._image.path} are damaged: they lead in circles",
                DAMAGED_HINT,
            )
        content = bytearray(self._image.read_some(self._start + self._position, size))
        self._blank_boot_areas(content)
        self._position += len(content)
        return bytes(content)

    def _blank_boot_areas(self, content: bytearray) -> None:
        """Zero the system area and the boot record names in bytes read at this position.

        pycdlib would refuse an image for errors in those parts, which this library checks itself.
        """
        hidden = [Extent(0, _SYSTEM_AREA_BYTES)]
        # pycdlib ignores a boot record without a name.
        hidden += [Extent(offset + 7, 32) for offset in self._boot_records]
        for extent in hidden:
            first = max(extent.offset - self._position, 0)
            last = min(extent.end - self._position, len(content))
            if first < last:
                content[first:last] = bytes(last - first)


def descriptors(image: Image, start: int = 0) -> Iterator[tuple[int, bytes]]:
    """Yield offset and content of each volume descriptor (ECMA-119 section 8)."""
    for index in range(_MAX_DESCRIPTORS):
        offset = start + _SYSTEM_AREA_BYTES + index * BLOCK
        block = image.read_some(offset, BLOCK)
        if len(block) < BLOCK or block[1:6] != b"CD001":
            return
        yield offset, block
        if block[0] == 255:  # the terminator of the descriptor set
            return


def _record_name(record: Any, rock_ridge: bool) -> str:  # noqa: ANN401 - pycdlib has no types
    """Return a directory record's Rock Ridge name, else its ISO name without the version."""
    if rock_ridge and record.rock_ridge is not None:
        name = record.rock_ridge.name()
        if name:
            return str(name.decode("utf-8", "surrogateescape"))
    name = record.file_identifier().decode("utf-8", "surrogateescape")
    return str(name.split(";")[0].rstrip("."))


def _file_extents(record: Any, image: Image, start: int, path: str) -> tuple[Extent, ...]:  # noqa: ANN401
    """Return the extents of a file's directory record; refuse any beyond the image's end."""
    extents: list[Extent] = []
    while record is not None and len(extents) < _MAX_DEPTH:
        extent = Extent(start + record.extent_location() * BLOCK, record.get_data_length())
        if extent.end > image.size and extent.size:
            raise MediaError(
                f"{image.path} is cut short or damaged: {path} would end at byte {extent.end}, "
                f"but the image has {image.size}",
                DAMAGED_HINT,
            )
        if extent.size:
            extents.append(extent)
        record = record.data_continuation
    return tuple(extents)


class _TreeCollector:
    """Collect the files, folders and symbolic links from pycdlib's directory records."""

    def __init__(self, image: Image, start: int, rock_ridge: bool) -> None:
        self._image = image
        self._start = start
        self._rock_ridge = rock_ridge
        self.files: dict[str, VolumeFile] = {}
        self.folders: dict[str, Extent] = {}
        self.symlinks: dict[str, str] = {}
        self._node_count = 0
        self._visited_offsets: set[int] = set()

    def walk(self, record: Any, path: str, depth: int) -> None:  # noqa: ANN401
        """Record a folder and everything below it; refuse loops and damaged records."""
        extent = Extent(
            self._start + record.extent_location() * BLOCK, max(record.get_data_length(), BLOCK)
        )
        if depth > _MAX_DEPTH or extent.offset in self._visited_offsets:
            raise MediaError(
                f"the directories of {self._image.path} are damaged: {path} leads in a circle",
                DAMAGED_HINT,
            )
        self._visited_offsets.add(extent.offset)
        self.folders[path or "/"] = extent
        continuation_ids = {
            id(entry.data_continuation) for entry in record.children if not entry.is_dir()
        }
        for child in record.children:
            if child.is_dot() and child.get_data_length() > record.get_data_length():
                # xorriso uses the length in the "." record, and would read endlessly past the
                # folder.
                raise MediaError(
                    f"the directories of {self._image.path} are damaged: {path or '/'} has two"
                    " lengths",
                    DAMAGED_HINT,
                )
            if child.is_dot() or child.is_dotdot() or id(child) in continuation_ids:
                continue
            self._node_count += 1
            if self._node_count > _MAX_NODES:
                raise MediaError(f"{self._image.path} has more than {_MAX_NODES} files")
            name = _record_name(child, self._rock_ridge)
            if "\0" in name or "/" in name:
                raise MediaError(
                    f"the directories of {self._image.path} are damaged: a name in {path or '/'} is"
                    f" {name!r}",
                    DAMAGED_HINT,
                )
            self._add_record(child, f"{path}/{name}", depth)

    def _add_record(self, child: Any, path: str, depth: int) -> None:  # noqa: ANN401
        """Record a directory entry as a folder, a symbolic link or a file.

        A Rock Ridge child link stands for a deep folder that was moved elsewhere, and is followed.
        """
        rock_ridge = child.rock_ridge if self._rock_ridge else None
        if rock_ridge is not None and rock_ridge.child_link_record_exists():
            child = rock_ridge.cl_to_moved_dr or child
        if child.is_dir():
            self.walk(child, path, depth + 1)
        elif rock_ridge is not None and rock_ridge.is_symlink():
            self.symlinks[path] = rock_ridge.symlink_path().decode("utf-8", "surrogateescape")
        else:
            extents = _file_extents(child, self._image, self._start, path)
            self.files[path] = VolumeFile(path, sum(extent.size for extent in extents), extents)


def read_volume(image: Image, start: int = 0) -> Volume:
    """Read the volume that begins at byte ``start``: 0, or the start of EL 10's partition 1.

    Raises :class:`MediaError` for anything that is not a whole, readable ISO 9660 volume.
    """
    all_descriptors = list(descriptors(image, start))
    # The first byte of a descriptor is its type: 1 is the primary one, 0 a boot record.
    primary = next(((offset, block) for offset, block in all_descriptors if block[0] == 1), None)
    if primary is None:
        raise MediaError(f"{image.path} is not an ISO 9660 image", "name a distribution's boot ISO")
    boot_records = tuple(offset - start for offset, block in all_descriptors if block[0] == 0)
    reader = _GuardedReader(image, start, boot_records)
    iso = pycdlib.PyCdlib()
    try:
        iso.open_fp(cast(BinaryIO, reader))
        rock_ridge = iso.has_rock_ridge()
        tree = _TreeCollector(image, start, rock_ridge)
        tree.walk(iso.pvd.root_directory_record(), "", 0)
        joliet = iso.has_joliet()
    except MediaError:
        raise
    except Exception as error:  # a damaged image can cause any exception in pycdlib
        raise MediaError(
            f"the directories of {image.path} cannot be read: {error or type(error).__name__}",
            DAMAGED_HINT,
        ) from error
    offset, block = primary
    return Volume(
        label=block[40:72].decode("utf-8", "replace").rstrip(" \0"),
        size=int.from_bytes(block[80:84], "little") * BLOCK,
        descriptor=offset,
        has_rock_ridge=rock_ridge,
        has_joliet=joliet,
        created=block[813:829].decode("ascii", "replace"),
        files=tree.files,
        folders=tree.folders,
        symlinks=tree.symlinks,
    )
