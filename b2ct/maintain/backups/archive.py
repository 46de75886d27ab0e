"""Streams in the format of GNU tar: read one from a node, and split one into its members."""

from __future__ import annotations

import contextlib
import os
import re
import select
import shlex
import subprocess
import tempfile
import threading
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import IO, Final, NamedTuple, NoReturn

from b2ct.errors import B2ctError
from b2ct.maintain.backups.restic import CHUNK
from b2ct.model.services.grid import GRID_JOBS
from b2ct.node.user_text import printable
from b2ct.remote.connection import NodeBackend
from b2ct.remote.hosts import RemoteHosts
from b2ct.system.process import tied
from b2ct.text import debug
from b2ct.text.console import human_count, human_size

_BLOCK: Final = 512
#: The positions of fields in a header block.
_NAME_FIELD: Final = slice(0, 100)
_SIZE_FIELD: Final = slice(124, 136)
_TYPE_FIELD: Final = slice(156, 157)
#: The flag that a further block of the sparse map follows: in a header, and in such a block.
_HEADER_IS_EXTENDED: Final = 482
_MAP_IS_EXTENDED: Final = 504
END: Final = bytes(2 * _BLOCK)
#: Writes the files whose names come on standard input. A file that changes meanwhile gives code 1.
_TAR: Final = (
    "LC_ALL=C tar --create --format=gnu --quoting-style=literal --directory=/"
    # Grid jobs hold other people's credentials, and are useless without Slurm's queue.
    f" --anchored --exclude={GRID_JOBS[1:]} --null --files-from=-"
)
#: sudo leaves a password on standard input if it needs none; the names follow this line.
_NAMES: Final = "b2ct: names"
#: A dead file server lets tar wait for ever, and with it the parts that are saved already.
SILENCE_S: float = 3600.0


class TarError(B2ctError):
    """tar, or what ran before it, has failed with an exit code and some lines."""

    def __init__(self, node: str, what: str, code: int, said: str) -> None:
        super().__init__(f"{node}: cannot read {what}: {printable(' '.join(said[:2000].split()))}")
        self.code = code
        self.said = said
        #: The lines that are tar's own, without its name.
        self.lines: list[str] = re.findall(r"^\S*tar: (.*)", said, re.MULTILINE)


class DamagedError(B2ctError):
    """An archive has data that belong to no member, or it ends too early."""


class Member(NamedTuple):
    """A member of an archive. ``data`` begins with its headers; ``kind`` is tar's type flag."""

    name: str
    kind: bytes
    data: Iterator[bytes]

    @property
    def is_directory(self) -> bool:
        """Whether it is a directory."""
        return self.kind == b"5"

    @property
    def is_sparse(self) -> bool:
        """Whether it is a file that is stored without its holes."""
        return self.kind == b"S"


@dataclass(frozen=True)
class Contents:
    """The number of an archive's files and links, and its bytes without long runs of zeros."""

    files: int
    size: int

    def __str__(self) -> str:
        if not self.files:
            return "empty"
        return f"{human_count(self.files, 'file')}, {human_size(self.size)}"


def from_node(
    hosts: RemoteHosts,
    node: str,
    what: str,
    script: str,
    names: Sequence[str] | None = None,
    *,
    user: str = "root",
    sparse: bool = True,
) -> Iterator[bytes]:
    """Iterate over the bytes of an archive of the paths that a script prints, one on each line.

    :param names: the script gets these as arguments, in portions, and ends each path with a zero.
    :param user: who reads them; a file server may refuse root.
    :param sparse: leave out the holes of files. If such a file shrinks while it is read, GNU tar
        writes more blocks than its header announces (sparse_dump_region in src/sparse.c).
    """
    paths = f"files=$({script}) || exit 2; printf '%s\\n' \"$files\" | tr '\\n' '\\0'"
    if names is not None:
        paths = f"xargs --null --no-run-if-empty {script}"
    tar_command = f"{_TAR} --sparse" if sparse else _TAR
    # Normalize the slashes, because a restore compares the names.
    script = f"{paths} | tr -s / | sed -z s,^/,, | {tar_command}"
    if user != "root":
        script = f"cd / && runuser -u {user} -- sh -c {shlex.quote(script)}"
    return from_script(hosts, node, what, script, names)


def from_script(
    hosts: RemoteHosts, node: str, what: str, script: str, names: Sequence[str] | None
) -> Iterator[bytes]:
    """Iterate over the archive that a script writes. It reads the names, each before a NUL."""
    given = b""
    if names is not None:
        script = f'while read -r line && [ "$line" != "{_NAMES}" ]; do :; done; {script}'
        given = "".join([f"{_NAMES}\n", *(f"{name}\0" for name in names)]).encode()
    argv, typed = NodeBackend(hosts.connections[node], hosts.sockets, 0).call(script)
    pipe = subprocess.PIPE
    with debug.timed("ssh", node, script), tempfile.TemporaryFile() as errors:
        with subprocess.Popen(tied(argv), stdin=pipe, stdout=pipe, stderr=errors) as tar:
            assert tar.stdout is not None
            feeding = threading.Thread(target=_feed, args=(tar.stdin, (typed or b"") + given))
            feeding.start()
            try:
                while select.select([tar.stdout], [], [], SILENCE_S)[0]:
                    if not (chunk := os.read(tar.stdout.fileno(), CHUNK)):
                        break
                    yield chunk
                else:
                    raise B2ctError(f"{node}: cannot read {what}: no data for {SILENCE_S:.0f} s")
            except BaseException:
                tar.terminate()
                raise
            finally:
                feeding.join()
        errors.seek(0)
        if tar.returncode:
            raise TarError(node, what, tar.returncode, errors.read().decode(errors="replace"))


def _feed(pipe: IO[bytes], data: bytes) -> None:
    with contextlib.suppress(BrokenPipeError), pipe:  # the exit code tells
        pipe.write(data)


def members(chunks: Iterable[bytes]) -> Iterator[Member]:
    """Iterate over the members of an archive.

    Python's tarfile would fill the holes of sparse files, which most images are.

    :raises DamagedError: a header is wrong, or data follow the end mark.
    """
    stream = _Stream(chunks)
    before = b""
    name = b""
    path = ""
    while any(header := stream.read(_BLOCK)):
        if not _is_header(header):
            stream.fail(path)
        kind = header[_TYPE_FIELD]
        size = _padded_size(header)
        before += header
        if kind in (b"L", b"K"):  # the long name, or the long link target, of the next member
            text = stream.read(size)
            before += text
            if kind == b"L":
                name = text
            continue
        more_holes = kind == b"S" and header[_HEADER_IS_EXTENDED]
        while more_holes:
            map_block = stream.read(_BLOCK)
            before += map_block
            more_holes = map_block[_MAP_IS_EXTENDED]
        data = stream.take(size)
        path = (name or header[_NAME_FIELD]).partition(b"\0")[0].decode(errors="replace")
        yield Member(path.rstrip("/"), kind, chain([before], data))
        for _ in data:  # skip what the caller has not read
            pass
        before = b""
        name = b""
    if not all(map(_is_zeros, stream.rest())):
        stream.fail(path)


def _padded_size(header: bytes) -> int:
    """Return the size of the data after a tar header, rounded up to whole blocks."""
    field = header[_SIZE_FIELD]
    is_binary = field[0] & 128  # from 8 GiB on; smaller sizes are octal
    size = int.from_bytes(field[1:]) if is_binary else int(field.strip(b"\0 ") or b"0", 8)
    padding = -size % _BLOCK
    return size + padding


def walk(chunks: Iterable[bytes]) -> tuple[Contents, list[str]]:
    """Read each member of an archive; return its contents, and the names of its sparse files."""
    files = 0
    size = 0
    sparse_files = []
    for member in members(chunks):
        if not member.is_directory:
            files += 1
        size += sum(len(piece) for piece in member.data if not _is_zeros(piece))
        if member.is_sparse:
            sparse_files.append(member.name)
    return Contents(files, size), sparse_files


def _is_zeros(data: bytes) -> bool:
    return data == bytes(len(data))


def _is_header(block: bytes) -> bool:
    """Whether its checksum is right; that field itself counts as blanks."""
    checksum = sum(block[:148]) + 8 * ord(" ") + sum(block[156:])
    return block[148:156].strip(b"\0 ").lstrip(b"0") == b"%o" % checksum


class _Stream:
    def __init__(self, chunks: Iterable[bytes]) -> None:
        self.chunks = iter(chunks)
        self._rest = memoryview(b"")

    def take(self, size: int) -> Iterator[bytes]:
        while size:
            if not self._rest:
                self._rest = memoryview(next(self.chunks, b""))
            if not self._rest:
                raise DamagedError("the archive is cut off")
            piece = self._rest[:size]
            self._rest = self._rest[size:]
            size -= len(piece)
            yield bytes(piece)

    def read(self, size: int) -> bytes:
        return b"".join(self.take(size))

    def rest(self) -> Iterator[bytes]:
        return chain([bytes(self._rest)], self.chunks)

    def fail(self, last_member: str) -> NoReturn:
        for _ in self.chunks:  # their source reports its errors at the end, and knows the cause
            pass
        raise DamagedError(f"the archive is damaged after /{printable(last_member)}")
