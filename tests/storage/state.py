"""All that a step can change, except Ceph's pool: files, volumes, and the flags of the test."""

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
_CONTENTS = {}


def _shared(content):
    return _CONTENTS.setdefault(content, content)


def _extents(path):
    with Path(path).open("rb") as file, suppress(OSError):  # ENXIO: only a hole follows
        end = 0
        while True:
            start = os.lseek(file.fileno(), end, os.SEEK_DATA)
            end = os.lseek(file.fileno(), start, os.SEEK_HOLE)
            yield start, _shared(os.pread(file.fileno(), end - start, start))


def _read(path):
    """Return None for a folder, the text of a link, or a file's size and extents."""
    status = os.lstat(path)
    if stat.S_ISLNK(status.st_mode):
        return str(Path(path).readlink())
    return None if stat.S_ISDIR(status.st_mode) else (status.st_size, tuple(_extents(path)))


def _write(path, entry):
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


class State:
    def __init__(self):
        flags = [str(flag) for flag in _FLAGS if flag.exists()]
        self.files = {path: _read(path) for path in (*hosts.paths(*hosts.CHANGING), *flags)}
        self.volumes = lvm_double.read_volumes()
        self.contents = {name: _shared(data) for name, data in hosts.volume_contents().items()}

    def key(self):
        """Return a value that is equal for states that differ only in temporary names."""
        files = {(_RANDOM_SUFFIX.sub("", path), entry) for path, entry in self.files.items()}
        return frozenset(files), repr(self.volumes), tuple(self.contents.values())

    def restore(self):
        hosts.clear()
        for flag in _FLAGS:
            flag.unlink(missing_ok=True)
        for path, entry in self.files.items():
            _write(Path(path), entry)
        lvm_double.write_volumes(self.volumes)
        for name, volume in self.volumes.items():
            lvm_double.fill_slot(volume["slot"], self.contents[name])
