"""Tell the format of a disk file from its header, and refuse one that refers to other files.

qemu-img cannot be asked: even ``qemu-img info`` opens the extents of a VMDK. The layouts are those
that QEMU reads in block/vmdk.c, vdi.c, vhdx.c and qcow2.c.
"""

from __future__ import annotations

import os
import re
import struct
from typing import IO, Any, Final
from uuid import UUID

from b2ct.errors import B2ctError

SECTOR: Final = 512
_VMDK_LARGEST_DESCRIPTOR: Final = 1 << 20
_VMDK_DIRECTORY_AT_END: Final = (1 << 64) - 1
_VHDX_REGIONS: Final = 192 << 10
_VHDX_METADATA: Final = UUID("8b7ca206-4790-4b9a-b8fe-575f050f886e").bytes_le
_VHDX_PARAMETERS: Final = UUID("caa16737-fa36-4d43-b3b6-33f0aa44e76b").bytes_le
_VHDX_MOST_ENTRIES: Final = 2047
_SNAPSHOT: Final = "it has only the changes to a parent disk, as snapshots and linked clones do"
_SPLIT: Final = "it is one file of a disk that consists of several"
_ONE_FILE: Final = {
    "vmdk": (
        "export the VM as an OVA, or convert it to one file: vmware-vdiskmanager -r OLD -t 0 NEW"
    ),
    "vdi": "export the VM as an OVA, or convert it to one file: VBoxManage clonemedium OLD NEW",
    "vhdx": "convert it to one file: Convert-VHD OLD NEW -VHDType Dynamic",
    "qcow2": "let its owner convert it to one file: qemu-img convert -O qcow2 OLD NEW",
}


def damaged(name: str, reason: str) -> B2ctError:
    """Return the error for a file that cannot be read completely."""
    return B2ctError(
        f"{name} is damaged or incomplete: {reason}",
        "shut the VM down on the desktop, and copy or export it again",
    )


def disk_format(file: IO[bytes], name: str) -> str:
    """Return qemu-img's name for the format of a disk that is complete in one file.

    :raises B2ctError: it is not such a disk.
    """
    start = os.pread(file.fileno(), 4 * SECTOR, 0)
    try:
        if start.startswith(b"KDMV"):
            kind, reference = "vmdk", _vmdk(file)
        elif start.startswith(b"vhdxfile"):
            kind, reference = "vhdx", _vhdx(file)
        elif start.startswith(b"QFI\xfb"):
            kind, reference = "qcow2", _qcow2(file)
        elif start[64:68] == b"\x7f\x10\xda\xbe":
            kind, reference = "vdi", _vdi(file)
        elif b"createType" in start or start.startswith(b"COWD"):
            kind = "vmdk"
            reference = _SPLIT
        elif re.search(rb"<(\w+:)?Envelope\b", start):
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
        raise damaged(name, "a part of its header or tables is missing") from None
    if reference:
        raise B2ctError(f"{name} refers to other files: {reference}", _ONE_FILE[kind])
    return kind


def _fields(file: IO[bytes], offset: int, layout: str) -> tuple[Any, ...]:
    return struct.unpack(layout, os.pread(file.fileno(), struct.calcsize(layout), offset))


def _vmdk(file: IO[bytes]) -> str:
    capacity, directory = _fields(file, 0, "<12xQ36xQ448x")
    # QEMU reads the descriptor here, wherever the header puts it, and up to the first zero.
    text = os.pread(file.fileno(), _VMDK_LARGEST_DESCRIPTOR, SECTOR).partition(b"\0")[0]
    if b"parentFileNameHint" in text or re.search(rb'(?im)^parentCID[ ="]++(?!f{8})', text):
        return _SNAPSHOT
    extents = re.findall(rb"(?m)^[ \t]*(?:RW|RDONLY|NOACCESS)[ \t]+\d+[ \t]+(\w+)", text)
    # Without a capacity QEMU opens the files that the descriptor names; with one it opens none.
    if not capacity or extents != [b"SPARSE"]:
        return _SPLIT
    if directory != _VMDK_DIRECTORY_AT_END:
        # Beyond the file's end QEMU would read an empty directory, and so an empty disk.
        _fields(file, directory * SECTOR, "<I")
    return ""


def _vdi(file: IO[bytes]) -> str:
    (kind,) = _fields(file, 76, "<I")
    (parents,) = _fields(file, 424, "32s")
    dynamic = 1
    fixed = 2
    return _SNAPSHOT if kind not in {dynamic, fixed} or any(parents) else ""


def _vhdx(file: IO[bytes]) -> str:
    def place(table: int, guid: bytes, layout: str) -> int:
        for number in range(_VHDX_MOST_ENTRIES):
            entry, offset = _fields(file, table + 32 * number, layout)
            if entry == guid:
                return int(offset)
        raise struct.error

    metadata = place(_VHDX_REGIONS + 16, _VHDX_METADATA, "<16sQ")
    parameters_offset = metadata + place(metadata + 32, _VHDX_PARAMETERS, "<16sI")
    (flags,) = _fields(file, parameters_offset, "<4xI")
    has_parent = 1 << 1
    return _SNAPSHOT if flags & has_parent else ""


def _qcow2(file: IO[bytes]) -> str:
    version, backing, features = _fields(file, 4, ">IQ56xQ")
    external_data = 1 << 2
    if version >= 3 and features & external_data:
        return _SPLIT
    return _SNAPSHOT if backing else ""
