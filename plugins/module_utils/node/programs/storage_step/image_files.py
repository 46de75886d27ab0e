"""Store an untrusted stream as a file within a limit, and find out what kind of disk it is."""

import bz2
import gzip
import json
import lzma
import os
import shutil
from pathlib import Path
from typing import IO, Any

from ...disk_headers import HEAD_BYTES, Header, read_header
from .hosts import FRONT_END, StepError, run_on

_CHUNK_BYTES = 1 << 16
_ZEROS = bytes(_CHUNK_BYTES)
_DECOMPRESSORS: "dict[bytes, Any]" = {
    b"\x1f\x8b\x08": gzip.open,
    b"BZh": bz2.open,
    b"\xfd7zXZ\0": lzma.open,
}
#: These would be harmless as raw disks, but useless. A name, and its magic number with its offset.
_NO_DISKS = (
    ("a tar archive", 257, b"ustar"),
    ("a zip archive", 0, b"PK\x03\x04"),
    ("a 7z archive", 0, b"7z\xbc\xaf"),
    ("compressed with zstd", 0, b"\x28\xb5\x2f\xfd"),
    ("a QED disk", 0, b"QED\0"),
    ("a Parallels disk", 0, b"WithoutFreeSpace"),
    ("a Parallels disk", 0, b"WithouFreSpacExt"),
    ("a Bochs disk", 0, b"Bochs Virtual HD Image"),
    ("a cloop disk", 0, b"#!/bin/sh\n#V2.0 Format"),
    ("a VMDK descriptor", 0, b"# Disk DescriptorFile"),
    *(("compressed twice", 0, magic) for magic in _DECOMPRESSORS),
)
_LUKS_MAGIC = b"LUKS\xba\xbe"


def decompressed(stream: Any) -> Any:  # noqa: ANN401 - any binary reader with peek
    """Return a reader of a stream's content; that is the stream itself unless it is compressed."""
    for magic, open_compressed in _DECOMPRESSORS.items():
        if stream.peek(HEAD_BYTES).startswith(magic):
            return open_compressed(stream)
    return stream


def store(stream: "IO[bytes]", path: Path, max_bytes: int) -> bool:
    """Write a stream to a sparse file. Return False if it has more than ``max_bytes``."""
    with path.open("wb") as file:
        while file.tell() <= max_bytes:
            chunk = stream.read(_CHUNK_BYTES)
            if not chunk:
                break
            if chunk == _ZEROS:
                file.seek(_CHUNK_BYTES, os.SEEK_CUR)
            else:
                _require_room(path.parent, len(chunk))
                file.write(chunk)
        return file.truncate() <= max_bytes


def count_bytes(stream: "IO[bytes]") -> int:
    """Read a stream to its end, and return its length."""
    return sum(map(len, iter(lambda: stream.read(_CHUNK_BYTES), b"")))


def _require_room(folder: Path, needed_bytes: int) -> None:
    """Refuse to use the last 2 % of a file system, up to 1 GiB: oned and running VMs need it."""
    usage = shutil.disk_usage(folder)
    if usage.free - needed_bytes < min(usage.total // 50, 1 << 30):
        raise StepError("the front-end has too little free space to check the image")


def as_raw(path: Path) -> Header:
    """Describe a file as a raw disk, whatever it contains."""
    return Header("raw", path.stat().st_size, "")


def inspect(path: Path, *, is_complete: bool = True) -> Header:
    """Return the header of a self-contained disk. A file of no known format is a raw disk."""
    with path.open("rb") as file:
        header = read_header(file, is_complete=is_complete)
        head = file.read(HEAD_BYTES)
    if header and header.dependency:
        raise StepError(
            f"the image refers to other files: {header.dependency}. Convert it to one file first"
        )
    for name, offset, magic in _NO_DISKS:
        if not header and head.startswith(magic, offset):
            raise StepError(f"the image is {name}. Use a raw, qcow2, VMDK, VDI, VHD or VHDX disk")
    return header or as_raw(path)


def is_luks(path: Path) -> bool:
    """Return whether a file is an encrypted volume, which libvirt opens only as a raw disk."""
    with path.open("rb") as file:
        return file.read(len(_LUKS_MAGIC)) == _LUKS_MAGIC


def _ask_qemu(command: str, path: Path, disk_format: str, *options: str) -> "dict[str, Any]":
    arguments = (command, "--output=json", "-f", disk_format, *options, path)
    return dict(json.loads(run_on(FRONT_END, "qemu-img", *arguments)))


def virtual_size(path: Path, disk_format: str) -> int:
    """Return the size of a checked disk as QEMU sees it: a footer can overrule the header."""
    return int(_ask_qemu("info", path, disk_format)["virtual-size"])


def convert(path: Path, source_format: str, target_format: str) -> None:
    """Replace a checked disk with a copy in another format."""
    _require_room(path.parent, _ask_qemu("measure", path, source_format, "-O", "qcow2")["required"])
    converted = path.with_name("converted")
    run_on(
        FRONT_END, "qemu-img", "convert", "-f", source_format, "-O", target_format, path, converted
    )
    converted.replace(path)
