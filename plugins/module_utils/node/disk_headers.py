"""Read a disk file's format and size from its header, and find references to other files.

qemu-img cannot be used for this: even ``qemu-img info`` opens the extents of a VMDK. The layouts
are those that QEMU reads in block/vmdk.c, vdi.c, vhdx.c, vpc.c and qcow2.c.
"""

import os
import re
import struct
from pathlib import Path
from typing import IO, Any, NamedTuple
from uuid import UUID

SECTOR = 512
HEAD_BYTES = 4 * SECTOR
_VMDK_MAX_DESCRIPTOR_BYTES = 1 << 20
_VMDK_DIRECTORY_AT_END = (1 << 64) - 1
_VHDX_REGION_TABLE = 192 << 10
_VHDX_METADATA = UUID("8b7ca206-4790-4b9a-b8fe-575f050f886e").bytes_le
_VHDX_PARAMETERS = UUID("caa16737-fa36-4d43-b3b6-33f0aa44e76b").bytes_le
_VHDX_SIZE = UUID("2fa54224-cd1b-4876-b211-5dbed83bf4b8").bytes_le
_VHDX_MAX_ENTRIES = 2047
#: The incompatible features that keep a qcow2 in one file: dirty, corrupt, compression type and
#: extended L2 entries.
_QCOW2_OWN_FEATURES = 0b11011
_SNAPSHOT_REASON = "it has only the changes to a parent disk, as snapshots and linked clones do"
_SPLIT_REASON = "it is one file of a disk that consists of several"
_UNCHECKED_REASON = "b2ct cannot rule out other files in its recorded format"
#: QEMU opens no file as qcow2 without that header. The last stands for no recorded format.
_QCOW2_OR_PLAIN_FORMATS = ("qcow2", "luks", "")


class DamagedError(Exception):
    """A part of a disk's header or tables is missing."""


class Header(NamedTuple):
    """A disk's format as qemu-img names it, and its size in bytes as the guest sees it.

    ``dependency`` says why the disk needs other files; it is empty for a self-contained one.
    """

    format: str
    size: int
    dependency: str


def read_header(file: "IO[bytes]", *, is_complete: bool = True) -> "Header | None":
    """Return a disk's header, or None if it is not a qcow2, VMDK, VDI, VHD or VHDX file.

    :param is_complete: false if the file has only the first megabytes of the disk.
    :raises DamagedError: the header cannot be read.
    """
    head = os.pread(file.fileno(), HEAD_BYTES, 0)
    try:
        if head.startswith(b"KDMV"):
            return _vmdk(file, is_complete=is_complete)
        for offset, magic, read in _READERS:
            if head.startswith(magic, offset):
                return read(file)
    except (struct.error, OverflowError):
        raise DamagedError("a part of its header or tables is missing") from None
    if b"createType" in head or head.startswith(b"COWD"):
        return Header("vmdk", 0, _SPLIT_REASON)
    return None


def stored_dependency(source: Path, disk_format: str) -> str:
    """Return why a stored image may need files that are not its own, or an empty string.

    QEMU opens it in the recorded ``disk_format``, so a header of another format proves nothing.
    """
    if disk_format in _QCOW2_OR_PLAIN_FORMATS:
        return _dependency_of_chain(source)
    if not source.is_file():
        return ""
    with source.open("rb") as file:
        header = read_header(file)
    return header.dependency if header and header.format == disk_format else _UNCHECKED_REASON


def _dependency_of_chain(source: Path) -> str:
    """Check a qcow2 image. The drivers have created all files of its snapshots but the base."""
    dependency = ""
    for path in (*sorted(Path(f"{source}.snap").glob("*")), source):
        if not path.is_file():
            continue
        with path.open("rb") as file:
            header = read_header(file)
        if header and not header.dependency:
            return ""
        if header:
            dependency = dependency or header.dependency
    return dependency


def _unpack_at(file: "IO[bytes]", offset: int, layout: str) -> "tuple[Any, ...]":
    return struct.unpack(layout, os.pread(file.fileno(), struct.calcsize(layout), offset))


def _vmdk(file: "IO[bytes]", *, is_complete: bool) -> Header:
    capacity, directory_sector = _unpack_at(file, 0, "<12xQ36xQ448x")
    # QEMU always reads the descriptor from sector 1 up to the first NUL, whatever the header says.
    descriptor = os.pread(file.fileno(), _VMDK_MAX_DESCRIPTOR_BYTES, SECTOR).partition(b"\0")[0]
    if b"parentFileNameHint" in descriptor or re.search(
        rb'(?im)^parentCID[ ="]+(?![ ="]|f{8})', descriptor
    ):
        return Header("vmdk", 0, _SNAPSHOT_REASON)
    extents = re.findall(rb"(?m)^[ \t]*(?:RW|RDONLY|NOACCESS)[ \t]+\d+[ \t]+(\w+)", descriptor)
    # QEMU opens the files that the descriptor names only if the header has no capacity.
    if not capacity or extents != [b"SPARSE"]:
        return Header("vmdk", 0, _SPLIT_REASON)
    if is_complete and directory_sector != _VMDK_DIRECTORY_AT_END:
        # Fail if the grain directory is past the end of the file: QEMU would see an empty disk.
        _unpack_at(file, directory_sector * SECTOR, "<I")
    return Header("vmdk", capacity * SECTOR, "")


def _vdi(file: "IO[bytes]") -> Header:
    """Read a VDI. A snapshot has another image type, or the UUID of a parent disk."""
    image_type, size, parent_uuids = _unpack_at(file, 76, "<I288xQ48x32s")
    dynamic = 1
    fixed = 2
    is_snapshot = image_type not in {dynamic, fixed} or any(parent_uuids)
    return Header("vdi", size, _SNAPSHOT_REASON if is_snapshot else "")


def _vhd(file: "IO[bytes]") -> Header:
    """Read a dynamic VHD. A fixed one has no header, and counts as raw."""
    size, disk_type = _unpack_at(file, 48, ">Q4xI")
    dynamic = 3
    return Header("vpc", size, "" if disk_type == dynamic else _SNAPSHOT_REASON)


def _vhdx(file: "IO[bytes]") -> Header:
    """Read a VHDX, whose facts are found through the region table and then the metadata table."""

    def find_offset(table_start: int, guid: bytes, layout: str) -> int:
        """Return the offset stored under a GUID in the table that starts at ``table_start``.

        A missing GUID raises ``struct.error``, which the caller reports as a damaged file.
        """
        for index in range(_VHDX_MAX_ENTRIES):
            entry_guid, offset = _unpack_at(file, table_start + 32 * index, layout)
            if entry_guid == guid:
                return int(offset)
        raise struct.error

    metadata = find_offset(_VHDX_REGION_TABLE + 16, _VHDX_METADATA, "<16sQ")
    parameters_offset = metadata + find_offset(metadata + 32, _VHDX_PARAMETERS, "<16sI")
    size_offset = metadata + find_offset(metadata + 32, _VHDX_SIZE, "<16sI")
    (flags,) = _unpack_at(file, parameters_offset, "<4xI")
    (size,) = _unpack_at(file, size_offset, "<Q")
    has_parent_flag = 1 << 1
    return Header("vhdx", size, _SNAPSHOT_REASON if flags & has_parent_flag else "")


def _qcow2(file: "IO[bytes]") -> Header:
    version, backing_file_offset, size, features = _unpack_at(file, 4, ">IQ8xQ40xQ")
    if version not in {2, 3}:
        raise DamagedError(f"qcow2 has no version {version}")
    if version == 3 and features & ~_QCOW2_OWN_FEATURES:
        return Header("qcow2", size, _SPLIT_REASON)
    return Header("qcow2", size, _SNAPSHOT_REASON if backing_file_offset else "")


#: The offset and value of each format's magic number, and the function that reads its header.
_READERS = (
    (0, b"vhdxfile", _vhdx),
    (0, b"QFI\xfb", _qcow2),
    (0, b"conectix", _vhd),
    (64, b"\x7f\x10\xda\xbe", _vdi),
)
