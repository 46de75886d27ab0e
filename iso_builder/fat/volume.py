"""Write a FAT volume: boot sector, FATs, folders and the content of the files."""

from __future__ import annotations

import struct
import sys
from array import array
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO

from iso_builder.copying import copy_range, write_all
from iso_builder.errors import MediaError
from iso_builder.fat import folders
from iso_builder.fat.geometry import FAT_COPIES, SECTOR, Geometry
from iso_builder.fat.names import short_names
from iso_builder.fat.tree import FatTree, File, Folder
from iso_builder.progress import Progress, silent
from iso_builder.sources import Data, FileRange

#: Sector of the copy of the FAT32 boot sector within the volume.
BACKUP_BOOT_SECTOR = 6
_FSINFO_SECTOR = 1
_MEDIA_DESCRIPTOR = 0xF8
#: int 18h (let the firmware try the next device), then halt for ever.
NOT_BOOTABLE = bytes.fromhex("cd18f4ebfd")
_SIGNATURE = b"\x55\xaa"


@dataclass
class _Allocation:
    """The clusters given to the files and folders of a volume, one contiguous run each.

    ``runs`` has (first cluster, cluster count) in the order of allocation. FAT numbers its clusters
    from 2.
    """

    first_cluster: dict[str, int] = field(default_factory=dict)
    runs: list[tuple[int, int]] = field(default_factory=list)
    next_free: int = 2

    def allocate(self, path: str, clusters: int) -> None:
        """Give a path the next ``clusters`` free clusters; an empty file gets cluster 0."""
        if not clusters:
            self.first_cluster[path] = 0
            return
        self.first_cluster[path] = self.next_free
        self.runs.append((self.next_free, clusters))
        self.next_free += clusters


def write_volume(
    target: int,
    start: int,
    tree: FatTree,
    geometry: Geometry,
    *,
    label: str,
    serial: int,
    timestamp: int,
    progress: Progress = silent,
) -> None:
    """Write the volume into the open file ``target``, from byte ``start`` on.

    That region must contain zeros: empty parts of the volume are not written, so that the image
    stays sparse. ``serial`` is the volume's 32-bit serial number, ``timestamp`` the Unix time that
    every file gets.

    :raises MediaError: when a source cannot be read or is shorter than its size.
    """
    allocation = _allocate(tree, geometry)
    if allocation.next_free - 2 > geometry.clusters:
        raise AssertionError("the geometry does not hold the tree")
    boot_sector = _boot_sector(geometry, label=label, serial=serial, hidden_sectors=start // SECTOR)
    write_all(target, boot_sector, start)
    if geometry.bits == 32:
        fsinfo = _fsinfo_sector(geometry.clusters + 2 - allocation.next_free, allocation.next_free)
        write_all(target, fsinfo, start + _FSINFO_SECTOR * SECTOR)
        write_all(target, boot_sector + fsinfo, start + BACKUP_BOOT_SECTOR * SECTOR)
    table = _fat_bytes(geometry, allocation)
    for fat_index in range(FAT_COPIES):
        fat_sector = geometry.reserved + fat_index * geometry.fat_sectors
        write_all(target, table, start + fat_sector * SECTOR)
    for folder in tree.walk():
        content = _folder_bytes(folder, tree, allocation, label, timestamp)
        if folder is tree.root and geometry.bits == 16:
            folder_offset = geometry.root_sector * SECTOR
        else:
            folder_offset = geometry.offset(allocation.first_cluster[folder.path])
        write_all(target, content, start + folder_offset)
    _write_files(target, start, tree, geometry, allocation, progress=progress)


def _in_reading_order(tree: FatTree) -> list[File]:
    """Return the files in the order of their positions in the source, for sequential reading."""

    def source_position(file: File) -> tuple[str, int, str]:
        source = file.source
        if isinstance(source, FileRange):
            return str(source.path), source.offset, file.path
        return "", 0, file.path

    return sorted(tree.files(), key=source_position)


def _allocate(tree: FatTree, geometry: Geometry) -> _Allocation:
    """Allocate contiguous clusters for each folder, then for each file in reading order."""
    allocation = _Allocation()
    for folder in tree.walk():
        is_root = folder is tree.root
        if is_root and geometry.bits == 16:
            allocation.first_cluster[folder.path] = 0
            continue
        size = 32 * folder.entry_count(is_root=is_root)
        allocation.allocate(folder.path, geometry.clusters_for(size))
    for file in _in_reading_order(tree):
        allocation.allocate(file.path, geometry.clusters_for(file.source.size))
    return allocation


def _boot_sector(geometry: Geometry, *, label: str, serial: int, hidden_sectors: int) -> bytes:
    """Return the FAT boot sector: the BIOS parameter block (BPB), and code that does not boot.

    ``hidden_sectors`` is the volume's start on the disk. The fields follow Microsoft's FAT
    specification.
    """
    is_fat32 = geometry.bits == 32
    total_sectors_16 = (
        geometry.total_sectors if geometry.total_sectors < 65536 and not is_fat32 else 0
    )
    bpb = struct.pack(
        "<3s8sHBHBHHBHHHII",
        b"\xeb\x58\x90" if is_fat32 else b"\xeb\x3c\x90",
        b"MSWIN4.1",
        SECTOR,
        geometry.sectors_per_cluster,
        geometry.reserved,
        FAT_COPIES,
        geometry.root_entries,
        total_sectors_16,
        _MEDIA_DESCRIPTOR,
        0 if is_fat32 else geometry.fat_sectors,
        63,  # sectors per track, then heads: what firmware without LBA assumes
        255,
        hidden_sectors,
        0 if total_sectors_16 else geometry.total_sectors,
    )
    extended_bpb = struct.pack(
        "<BBBI11s8s",
        0x80,
        0,
        0x29,
        serial & 0xFFFF_FFFF,
        f"{label:<11}".encode("ascii"),
        b"FAT32   " if is_fat32 else b"FAT16   ",
    )
    if is_fat32:
        bpb += struct.pack(
            "<IHHIHH12x", geometry.fat_sectors, 0, 0, 2, _FSINFO_SECTOR, BACKUP_BOOT_SECTOR
        )
    return (bpb + extended_bpb + NOT_BOOTABLE).ljust(SECTOR - 2, b"\0") + _SIGNATURE


def _fsinfo_sector(free_clusters: int, next_free: int) -> bytes:
    """Return the FAT32 FSInfo sector, with the free cluster count and the next free cluster."""
    hint = next_free if free_clusters else 0xFFFF_FFFF
    return struct.pack(
        "<4s480x4sII12x4s", b"RRaA", b"rrAa", free_clusters, hint, b"\0\0" + _SIGNATURE
    )


def _fat_bytes(geometry: Geometry, allocation: _Allocation) -> bytes:
    """Return the used start of the file allocation table; the rest of it is zeros.

    Entries 0 and 1 are reserved. Each further entry names the next cluster of its file, or marks
    the file's end.
    """
    end_of_chain = 0x0FFF_FFFF if geometry.bits == 32 else 0xFFFF
    type_code = "I" if geometry.bits == 32 else "H"
    table = array(type_code, [end_of_chain & ~0xFF | _MEDIA_DESCRIPTOR, end_of_chain])
    for first, count in allocation.runs:
        table.extend(range(first + 1, first + count))
        table.append(end_of_chain)
    if sys.byteorder == "big":
        table.byteswap()
    return table.tobytes()


def _folder_bytes(
    folder: Folder, tree: FatTree, allocation: _Allocation, label: str, timestamp: int
) -> bytes:
    """Return a folder's directory entries: the label or dot entries, then its children."""
    if folder is tree.root:
        entries = [folders.label_entry(label, timestamp)]
    else:
        parent = folder.path.rpartition("/")[0]
        parent_cluster = allocation.first_cluster[parent] if parent else 0
        entries = [
            folders.dot_entries(allocation.first_cluster[folder.path], parent_cluster, timestamp)
        ]
    names = folder.names
    for name, short_name in zip(names, short_names(names), strict=True):
        child = folder.folders.get(name) or folder.files[name]
        cluster = allocation.first_cluster[child.path]
        size = child.source.size if isinstance(child, File) else None
        entries.append(folders.child_entries(name, short_name, cluster, size, timestamp))
    return b"".join(entries)


def _write_files(
    target: int,
    start: int,
    tree: FatTree,
    geometry: Geometry,
    allocation: _Allocation,
    *,
    progress: Progress,
) -> None:
    """Copy the content of each file to its clusters, and report progress."""
    total_bytes = sum(file.source.size for file in tree.files())
    copied_bytes = 0

    def report_progress(count: int) -> None:
        nonlocal copied_bytes
        copied_bytes += count
        progress("copying files", copied_bytes, total_bytes)

    for file in _in_reading_order(tree):
        source = file.source
        if not source.size:
            continue
        offset = start + geometry.offset(allocation.first_cluster[file.path])
        if isinstance(source, Data):
            write_all(target, source.content, offset)
            report_progress(source.size)
            continue
        with _open_source(source.path) as stream:
            copied = copy_range(
                stream.fileno(), source.offset, target, offset, source.size, moved=report_progress
            )
        if copied != source.size:
            raise MediaError(
                f"{source.path} ends in the middle of {file.path}",
                "the file is truncated: fetch it again, or check it with b2ct base verify",
            )


def _open_source(path: Path) -> BinaryIO:
    try:
        return path.open("rb", buffering=0)
    except OSError as error:
        raise MediaError(f"cannot read {path}: {error.strerror}", "name a readable file") from error
