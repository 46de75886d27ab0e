"""Read a FAT volume inside an image: the EFI boot image of an ISO (Microsoft FAT 1.03)."""

from __future__ import annotations

import struct
from dataclasses import dataclass, field

from iso_builder.errors import UNKNOWN_LAYOUT_HINT, MediaError
from iso_builder.image import Extent, Image
from iso_builder.volume import DAMAGED_HINT

_MAX_FILES = 4096
_MAX_DEPTH = 16
_MAX_FOLDER_BYTES = 1 << 20
_ATTR_LONG_NAME = 0x0F
_ATTR_VOLUME_LABEL = 0x08
_ATTR_DIRECTORY = 0x10
_DELETED_MARK = 0xE5


@dataclass(frozen=True)
class FatFile:
    """A file: its path with long names, its length and where its clusters are in the image."""

    path: str
    size: int
    extents: tuple[Extent, ...]


@dataclass(frozen=True)
class FatVolume:
    """A FAT volume. ``extent`` is its place in the image, ``free`` its free bytes."""

    extent: Extent
    bits: int
    label: str
    cluster: int  #: bytes
    free: int
    files: dict[str, FatFile] = field(repr=False)

    def find(self, path: str) -> FatFile | None:
        """Return the file with this path, ignoring case, or None."""
        folded = path.casefold()
        return next((file for name, file in self.files.items() if name.casefold() == folded), None)


class _FatReader:
    """A parser for a FAT12, FAT16 or FAT32 volume at a byte offset of an image."""

    def __init__(self, image: Image, offset: int) -> None:
        """Parse and validate the boot sector, and load the first FAT.

        The byte offsets are those of the BIOS parameter block. A 16-bit FAT size of 0 means FAT32;
        otherwise the cluster count tells FAT12 from FAT16.
        """
        self._image = image
        boot_sector = image.read(offset, 512)
        (self.sector_bytes,) = struct.unpack_from("<H", boot_sector, 11)
        sectors_per_cluster, reserved, fat_count, root_entries, total_sectors_16 = (
            struct.unpack_from("<BHBHH", boot_sector, 13)
        )
        (fat_sectors,) = struct.unpack_from("<H", boot_sector, 22)
        (total_sectors_32,) = struct.unpack_from("<I", boot_sector, 32)
        sectors = total_sectors_16 or total_sectors_32
        self.bits = 0
        label_offset = 43
        if not fat_sectors:
            (fat_sectors,) = struct.unpack_from("<I", boot_sector, 36)
            label_offset = 71
            self.bits = 32
        is_plausible = (
            boot_sector[510:512] == b"\x55\xaa"
            and self.sector_bytes in (512, 1024, 2048, 4096)
            and sectors_per_cluster in (1, 2, 4, 8, 16, 32, 64, 128)
            and fat_count in (1, 2)
            and reserved
            and fat_sectors
        )
        root_bytes = -(-root_entries * 32 // (self.sector_bytes or 1)) * self.sector_bytes
        self._data_offset = (reserved + fat_count * fat_sectors) * self.sector_bytes + root_bytes
        self.size = sectors * self.sector_bytes
        if not is_plausible or self._data_offset > self.size or offset + self.size > image.size:
            raise MediaError(
                f"the EFI boot image of {image.path} is not a FAT volume or is damaged",
                f"{DAMAGED_HINT}; if that is right, {UNKNOWN_LAYOUT_HINT}",
            )
        self.offset = offset
        self.cluster = sectors_per_cluster * self.sector_bytes
        self.clusters = (self.size - self._data_offset) // self.cluster
        self.bits = self.bits or (12 if self.clusters < 4085 else 16)
        self.label = (
            boot_sector[label_offset : label_offset + 11].decode("ascii", "replace").rstrip()
        )
        fat = image.read(
            offset + reserved * self.sector_bytes, min(fat_sectors * self.sector_bytes, 16 << 20)
        )
        if len(fat) * 8 < self.clusters * self.bits:
            raise MediaError(
                f"the EFI boot image of {image.path} has too short a FAT", DAMAGED_HINT
            )
        self._fat = fat
        self._root_extent = Extent(offset + self._data_offset - root_bytes, root_bytes)
        self._root_cluster = struct.unpack_from("<I", boot_sector, 44)[0] if self.bits == 32 else 0
        self.files: dict[str, FatFile] = {}
        self._clusters_followed = 0

    def _damage_error(self, reason: str) -> MediaError:
        return MediaError(
            f"the EFI boot image of {self._image.path} is damaged: {reason}", DAMAGED_HINT
        )

    def _next_cluster(self, cluster: int) -> int:
        """Return a cluster's FAT entry: the next cluster, an end mark, or 0 if it is free."""
        if self.bits == 12:
            (pair,) = struct.unpack_from("<H", self._fat, cluster * 3 // 2)
            return int(pair >> 4 if cluster & 1 else pair & 0xFFF)
        if self.bits == 16:
            return int(struct.unpack_from("<H", self._fat, cluster * 2)[0])
        return int(struct.unpack_from("<I", self._fat, cluster * 4)[0] & 0x0FFFFFFF)

    def chain(self, cluster: int, size: int | None) -> tuple[Extent, ...]:
        """Return the extents of a cluster chain: ``size`` bytes, or up to its end if None."""
        extents: list[Extent] = []
        remaining = _MAX_FOLDER_BYTES if size is None else size
        if remaining > max(self.size, _MAX_FOLDER_BYTES):
            raise self._damage_error("a file is larger than the whole")
        cluster_count = 0
        while remaining > 0:
            if not 2 <= cluster < self.clusters + 2:
                is_end_mark = cluster >= (1 << min(self.bits, 28)) - 8
                if size is None and cluster_count and is_end_mark:
                    break
                raise self._damage_error("a chain of clusters ends before its file does")
            # Detect loops: no cluster belongs to two files, so all chains together fit in the FAT.
            self._clusters_followed += 1
            if self._clusters_followed > self.clusters:
                raise self._damage_error("chains of clusters lead in circles")
            cluster_offset = self.offset + self._data_offset + (cluster - 2) * self.cluster
            length = min(self.cluster, remaining)
            if extents and extents[-1].end == cluster_offset:
                extents[-1] = Extent(extents[-1].offset, extents[-1].size + length)
            else:
                extents.append(Extent(cluster_offset, length))
            remaining -= length
            cluster_count += 1
            cluster = self._next_cluster(cluster)
        return tuple(extents)

    def free(self) -> int:
        """Return the number of free bytes."""
        data_clusters = range(2, self.clusters + 2)
        unused = sum(1 for cluster in data_clusters if self._next_cluster(cluster) == 0)
        return unused * int(self.cluster)

    def walk_root(self) -> None:
        """Read all folders, starting at the root, and record their files in ``self.files``."""
        extents: tuple[Extent, ...] = (self._root_extent,)
        if self.bits == 32:  # only FAT32 stores the root folder in clusters
            extents = self.chain(self._root_cluster, None)
        self._walk(extents, "", {0})

    def _walk(self, extents: tuple[Extent, ...], path: str, ancestors: set[int]) -> None:
        """Read the 32-byte entries of the folder ``path``, and record its files and subfolders.

        Long-name entries come before the 8.3 entry that they name, so they are collected until it
        appears. ``ancestors`` holds the first clusters of the enclosing folders, to detect loops.
        """
        raw = b"".join(self._image.read(extent.offset, extent.size) for extent in extents)
        long_name_parts: dict[int, str] = {}
        for position in range(0, len(raw) - 31, 32):
            entry = raw[position : position + 32]
            attributes = entry[11]
            if entry[0] == 0:
                break
            if entry[0] == _DELETED_MARK:
                long_name_parts = {}
            elif attributes & 0x3F == _ATTR_LONG_NAME:
                name_bytes = entry[1:11] + entry[14:26] + entry[28:32]
                long_name_parts[entry[0] & 0x3F] = name_bytes.decode("utf-16-le", "replace")
            elif attributes & _ATTR_VOLUME_LABEL:
                if not path:
                    self.label = entry[:11].decode("ascii", "replace").rstrip()
                long_name_parts = {}
            else:
                name = _entry_name(entry, long_name_parts)
                long_name_parts = {}
                if name not in (".", ".."):
                    self._add_entry(entry, f"{path}/{name}", ancestors)

    def _add_entry(self, entry: bytes, path: str, ancestors: set[int]) -> None:
        """Record the file that a directory entry describes, or descend into its folder."""
        (cluster_high,) = struct.unpack_from("<H", entry, 20)
        cluster_low, size = struct.unpack_from("<HI", entry, 26)
        first_cluster = cluster_low | (cluster_high << 16 if self.bits == 32 else 0)
        is_folder = bool(entry[11] & _ATTR_DIRECTORY)
        is_loop = is_folder and (first_cluster in ancestors or len(ancestors) > _MAX_DEPTH)
        if len(self.files) >= _MAX_FILES or is_loop:
            raise self._damage_error("its folders lead in circles")
        if is_folder:
            self._walk(self.chain(first_cluster, None), path, ancestors | {first_cluster})
        else:
            self.files[path] = FatFile(path, size, self.chain(first_cluster, size) if size else ())


def _entry_name(entry: bytes, long_name_parts: dict[int, str]) -> str:
    """Return an entry's long name, joined from its parts, or else its 8.3 name."""
    if long_name_parts:
        joined = "".join(long_name_parts[sequence] for sequence in sorted(long_name_parts))
        return joined.split("\0")[0].rstrip("\uffff")
    # FAT does not record the code page; mtools uses 850.
    stem = entry[:8].decode("cp850").rstrip()
    suffix = entry[8:11].decode("cp850").rstrip()
    # Bits 3 and 4 of byte 12: stem and suffix are lower case (Windows NT and mtools).
    stem = stem.lower() if entry[12] & 0x08 else stem
    suffix = suffix.lower() if entry[12] & 0x10 else suffix
    return f"{stem}.{suffix}" if suffix else stem


def read_fat(image: Image, offset: int) -> FatVolume:
    """Read the FAT volume at byte ``offset``; :class:`MediaError` if it is damaged or not FAT."""
    reader = _FatReader(image, offset)
    reader.walk_root()
    return FatVolume(
        extent=Extent(offset, reader.size),
        bits=reader.bits,
        label=reader.label,
        cluster=reader.cluster,
        free=reader.free(),
        files=reader.files,
    )
