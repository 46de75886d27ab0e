"""Detect the format of a desktop's disk file, and refuse disks that refer to other files."""

from __future__ import annotations

import os
import re
from typing import IO, Final

from b2ct.errors import B2ctError
from b2ct.shared.node.disk_headers import HEAD_BYTES, DamagedError, read_header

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
    try:
        header = read_header(file)
    except DamagedError as error:
        raise damaged_error(name, str(error)) from None
    if header is None and re.search(rb"<(\w+:)?Envelope\b", os.pread(file.fileno(), HEAD_BYTES, 0)):
        raise B2ctError(
            f"{name} refers to other files: an OVF only describes a VM",
            "pack it with its disks: tar -cf NAME.ova NAME.ovf DISK.vmdk",
        )
    if header is None or header.format not in _SINGLE_FILE_HINTS:
        raise B2ctError(
            f"{name} is not a disk in the format VMDK, VDI, VHDX or qcow2",
            "unpack it if it is compressed, or export the VM as an OVA",
        )
    if header.dependency:
        raise B2ctError(
            f"{name} refers to other files: {header.dependency}", _SINGLE_FILE_HINTS[header.format]
        )
    return header.format
