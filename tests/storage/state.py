"""A snapshot of all that a driver script can change, except Ceph: files, volumes and test flags."""

import os
import re
import stat
from contextlib import suppress
from pathlib import Path

from tests.storage import hosts, lvm_double
from tests.storage.hosts import LVM, RIG

_FLAGS = (LVM / "unlocked", RIG / "recovered", RIG / "node1.down", RIG / "node2.down")
_RANDOM_SUFFIX = re.compile(r"\.[A-Za-z0-9]{8,10}(?=/|$)")
#: Each distinct content is kept only once.
_INTERNED = {}


def _intern(content):
    return _INTERNED.setdefault(content, content)


def _extents(path):
    """Yield the offset and content of each data extent of a sparse file."""
    with Path(path).open("rb") as file, suppress(OSError):  # ENXIO: only a hole follows
        end = 0
        while True:
            start = os.lseek(file.fileno(), end, os.SEEK_DATA)
            end = os.lseek(file.fileno(), start, os.SEEK_HOLE)
            yield start, _intern(os.pread(file.fileno(), end - start, start))


def _read_entry(path):
    """Return None for a folder, the target of a symlink, or a file's size and extents."""
    status = os.lstat(path)
    if stat.S_ISLNK(status.st_mode):
        return str(Path(path).readlink())
    return None if stat.S_ISDIR(status.st_mode) else (status.st_size, tuple(_extents(path)))


def _write_entry(path, entry):
    """Recreate a folder, symlink or sparse file from the result of ``_read_entry``."""
    if entry is None:
        path.mkdir(exist_ok=True)
    elif isinstance(entry, str):
        path.symlink_to(entry)
    else:
        size, extents = entry
        with path.open("wb") as file:
            file.truncate(size)
            for start, content in extents:
                os.pwrite(file.fileno(), content, start)


class StorageSnapshot:
    """The files and logical volumes of all hosts at the time of construction."""

    def __init__(self):
        flags = [str(flag) for flag in _FLAGS if flag.exists()]
        self.files = {
            path: _read_entry(path) for path in (*hosts.walk_paths(*hosts.MUTABLE_FOLDERS), *flags)
        }
        self.volumes = lvm_double.read_volumes()
        self.contents = {name: _intern(data) for name, data in hosts.volume_contents().items()}

    def key(self):
        """Return a value that is equal for states that differ only in temporary names."""
        files = {(_RANDOM_SUFFIX.sub("", path), entry) for path, entry in self.files.items()}
        return frozenset(files), repr(self.volumes), tuple(self.contents.values())

    def restore(self):
        """Reset all files, flags and volumes to this snapshot."""
        hosts.clear()
        for flag in _FLAGS:
            flag.unlink(missing_ok=True)
        for path, entry in self.files.items():
            _write_entry(Path(path), entry)
        lvm_double.write_volumes(self.volumes)
        for name, volume in self.volumes.items():
            lvm_double.fill_slot(volume["slot"], self.contents[name])
