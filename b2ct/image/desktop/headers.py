"""Detect a disk file's format from its header, and refuse disks that refer to other files.

qemu-img cannot be used for this: even ``qemu-img info`` opens the extents of a VMDK. The layouts
are those that QEMU reads in block/vmdk.c, vdi.c, vhdx.c and qcow2.c.
"""

from __future__ import annotations

import os
import re
import struct
from typing import IO, Any, Final
from uuid import UUID

from b2ct.errors import B2ctError

SECTOR: Final = 512
_VMDK_MAX_DESCRIPTOR_BYTES: Final = 1 << 20
_VMDK_DIRECTORY_AT_END: Final = (1 << 64) - 1
_VHDX_REGION_TABLE: Final = 192 << 10
_VHDX_METADATA: Final = UUID("8b7ca206-4790-4b9a-b8fe-575f050f886e").bytes_le
_VHDX_PARAMETERS: Final = UUID("caa16737-fa36-4d43-b3b6-33f0aa44e76b").bytes_le
_VHDX_MAX_ENTRIES: Final = 2047
_SNAPSHOT_REASON: Final = (
    "it has only the changes to a parent disk, as snapshots and linked clones do"
)
_SPLIT_REASON: Final = "it is one file of a disk that consists of several"
_SINGLE_FILE_HINTS: Final = {
    "vmdk": (
        "export the VM as an OVA, or convert it to one file: vmware-vdiskmanager -r OLD -t 0 NEW"
    ),
    "vdi": "export the VM as an OVA, or convert it to one file: VBoxManage clonemedium OLD NEW",
    "vhdx": "convert it to one file: Convert-VHD OLD NEW -VHDType Dynamic",
    "qcow2": "let its owner convert it to one file: qemu-img convert -O qcow2 OLD NEW",
}


def damaged_error(name: str, reason: str) -> B2ctError:
    """Return the error for a file that cannot be read completely."""
    return B2ctError(
        f"{name} is damaged or incomplete: {reason}",
        "shut the VM down on the desktop, and copy or export it again",
    )


def disk_format(file: IO[bytes], name: str) -> str:
    """Return qemu-img's name for the format of a self-contained disk file.

    :raises B2ctError: the file is not such a disk.
    """
    header = os.pread(file.fileno(), 4 * SECTOR, 0)
    try:
        if header.startswith(b"KDMV"):
            format_name, dependency = "vmdk", _vmdk_dependency(file)
        elif header.startswith(b"vhdxfile"):
            format_name, dependency = "vhdx", _vhdx_dependency(file)
        elif header.startswith(b"QFI\xfb"):
            format_name, dependency = "qcow2", _qcow2_dependency(file)
        elif header[64:68] == b"\x7f\x10\xda\xbe":
            format_name, dependency = "vdi", _vdi_dependency(file)
        elif b"createType" in header or header.startswith(b"COWD"):
            format_name = "vmdk"
            dependency = _SPLIT_REASON
        elif re.search(rb"<(\w+:)?Envelope\b", header):
            raise B2ctError(
                f"{name} refers to other files: an OVF only describes a VM",
                "pack it with its disks: tar -cf NAME.ova NAME.ovf DISK.vmdk",
            )
        else:
            raise B2ctError(
                f"{name} is not a disk in the format VMDK, VDI, VHDX or qcow2",
                "unpack it if it is compressed, or export the VM as an OVA",
            )
    except (struct.error, OverflowError):
        raise damaged_error(name, "a part of its header or tables is missing") from None
    if dependency:
        raise B2ctError(
            f"{name} refers to other files: {dependency}", _SINGLE_FILE_HINTS[format_name]
        )
    return format_name


def _unpack_at(file: IO[bytes], offset: int, layout: str) -> tuple[Any, ...]:
    return struct.unpack(layout, os.pread(file.fileno(), struct.calcsize(layout), offset))


def _vmdk_dependency(file: IO[bytes]) -> str:
    """Return why a VMDK depends on other files, or "" if it is self-contained."""
    capacity, directory_sector = _unpack_at(file, 0, "<12xQ36xQ448x")
    # QEMU always reads the descriptor from sector 1 up to the first NUL, whatever the header says.
    descriptor = os.pread(file.fileno(), _VMDK_MAX_DESCRIPTOR_BYTES, SECTOR).partition(b"\0")[0]
    if b"parentFileNameHint" in descriptor or re.search(
        rb'(?im)^parentCID[ ="]++(?!f{8})', descriptor
    ):
        return _SNAPSHOT_REASON
    extents = re.findall(rb"(?m)^[ \t]*(?:RW|RDONLY|NOACCESS)[ \t]+\d+[ \t]+(\w+)", descriptor)
    # QEMU opens the files that the descriptor names only if the header has no capacity.
    if not capacity or extents != [b"SPARSE"]:
        return _SPLIT_REASON
    if directory_sector != _VMDK_DIRECTORY_AT_END:
        # Fail if the grain directory is past the end of the file: QEMU would see an empty disk.
        _unpack_at(file, directory_sector * SECTOR, "<I")
    return ""


def _vdi_dependency(file: IO[bytes]) -> str:
    """Return why a VDI depends on other files, or "" if it is self-contained.

    A snapshot is recognised by its header: another image type, or a non-zero UUID of a parent disk.
    """
    (image_type,) = _unpack_at(file, 76, "<I")
    (parent_uuids,) = _unpack_at(file, 424, "32s")
    dynamic = 1
    fixed = 2
    return _SNAPSHOT_REASON if image_type not in {dynamic, fixed} or any(parent_uuids) else ""


def _vhdx_dependency(file: IO[bytes]) -> str:
    """Return why a VHDX depends on other files, or "" if it is self-contained.

    The "has parent" flag is in the file parameters, which are found through the region table and
    then the metadata table.
    """

    def find_offset(table_start: int, guid: bytes, layout: str) -> int:
        """Return the offset stored under a GUID in the table that starts at ``table_start``.

        A missing GUID raises ``struct.error``, which the caller reports as a damaged file.
        """
        for index in range(_VHDX_MAX_ENTRIES):
            entry_guid, offset = _unpack_at(file, table_start + 32 * index, layout)
            if entry_guid == guid:
                return int(offset)
        raise struct.error

    metadata_offset = find_offset(_VHDX_REGION_TABLE + 16, _VHDX_METADATA, "<16sQ")
    parameters_offset = metadata_offset + find_offset(
        metadata_offset + 32, _VHDX_PARAMETERS, "<16sI"
    )
    (flags,) = _unpack_at(file, parameters_offset, "<4xI")
    has_parent_flag = 1 << 1
    return _SNAPSHOT_REASON if flags & has_parent_flag else ""


def _qcow2_dependency(file: IO[bytes]) -> str:
    """Return why a qcow2 depends on other files, or "" if it is self-contained."""
    version, backing_file_offset, features = _unpack_at(file, 4, ">IQ56xQ")
    external_data_flag = 1 << 2
    if version >= 3 and features & external_data_flag:
        return _SPLIT_REASON
    return _SNAPSHOT_REASON if backing_file_offset else ""
