"""Write archives that the kernel unpacks over its initrd: cpio in the "newc" format.

The same input always gives the same bytes: entries are sorted, owned by root, dated 1970.
Source of the format: Linux, Documentation/driver-api/early-userspace/buffer-format.rst.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import PurePosixPath

from iso_builder.errors import MediaError

_MAGIC = b"070701"
_TRAILER = "TRAILER!!!"
_FOLDER_MODE = 0o040755
_FILE_MODE = 0o100644
_PROGRAM_MODE = 0o100755
_SYMLINK_MODE = 0o120777
#: Sizes are eight hexadecimal digits.
_MAX_SIZE = 0xFFFFFFFF


def _pad_to_4_bytes(data: bytes) -> bytes:
    return data + b"\0" * (-len(data) % 4)


def _pack_entry(inode: int, name: str, mode: int, data: bytes) -> bytes:
    """Return one newc archive member: header, name and data, padded to four bytes."""
    encoded_name = name.encode()
    link_count = 2 if mode == _FOLDER_MODE else 1
    # ino, mode, uid, gid, nlink, mtime, size, dev major/minor, rdev major/minor, name size, check
    fields = (inode, mode, 0, 0, link_count, 0, len(data), 0, 0, 0, 0, len(encoded_name) + 1, 0)
    header = _MAGIC + b"".join(b"%08X" % field for field in fields)
    return _pad_to_4_bytes(header + encoded_name + b"\0") + _pad_to_4_bytes(data)


def _validated_path(path: str) -> str:
    """Return a normalised relative path; refuse one that an initrd cannot contain."""
    posix_path = PurePosixPath(path)
    if (
        posix_path.is_absolute()
        or not posix_path.parts
        or ".." in posix_path.parts
        or str(posix_path) == _TRAILER
    ):
        raise MediaError(f"{path!r} cannot be a path in an initrd", "name it relative to its root")
    return str(posix_path)


def newc(
    files: Mapping[str, bytes],
    *,
    programs: Collection[str] = (),
    links: Mapping[str, str] | None = None,
) -> bytes:
    """Pack ``files`` (relative path to content) and symbolic ``links`` (path to target).

    Folders are added as needed; paths in ``programs`` are executable. The length is a
    multiple of four, so that archives can be put one after another, uncompressed, behind
    an initrd whose own length is padded to four.
    """
    entries: dict[str, tuple[int, bytes]] = {}
    for path, data in files.items():
        if len(data) > _MAX_SIZE:
            raise MediaError(f"{path} has 4 GiB or more, which an initrd cannot carry")
        entries[_validated_path(path)] = (_PROGRAM_MODE if path in programs else _FILE_MODE, data)
    for path, target in (links or {}).items():
        entries[_validated_path(path)] = (_SYMLINK_MODE, target.encode())
    for path in list(entries):
        for folder in list(PurePosixPath(path).parents)[:-1]:
            mode, _ = entries.setdefault(str(folder), (_FOLDER_MODE, b""))
            if mode != _FOLDER_MODE:
                raise MediaError(f"{folder} is a file, so nothing can be below it")
    parts = [
        _pack_entry(inode, path, mode, data)
        for inode, (path, (mode, data)) in enumerate(sorted(entries.items()), 1)
    ]
    return b"".join((*parts, _pack_entry(0, _TRAILER, 0, b"")))
