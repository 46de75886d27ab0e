"""GNU tar streams: read an archive from a node, and split an archive into its members.

``tarfile`` cannot do the splitting: it fills the holes of sparse files.
"""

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
from b2ct.maintain.backups.restic import CHUNK_BYTES
from b2ct.model.services.grid import GRID_JOBS
from b2ct.remote.connection import NodeBackend
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node.user_text import printable
from b2ct.system.process import tied
from b2ct.text import debug
from b2ct.text.console import human_count, human_size

_BLOCK_BYTES: Final = 512
#: The positions of fields in a header block.
_NAME_FIELD: Final = slice(0, 100)
_SIZE_FIELD: Final = slice(124, 136)
_TYPE_FIELD: Final = slice(156, 157)
#: Offsets of the flag "another sparse map block follows": in a header, and in a map block.
_HEADER_IS_EXTENDED: Final = 482
_MAP_IS_EXTENDED: Final = 504
END_OF_ARCHIVE: Final = bytes(2 * _BLOCK_BYTES)
#: Archives the files named on standard input. Exit code 1 means that a file changed while read.
_TAR: Final = (
    "LC_ALL=C tar --create --format=gnu --quoting-style=literal --directory=/"
    # Grid jobs hold other people's credentials, and are useless without Slurm's queue.
    f" --anchored --exclude={GRID_JOBS[1:]} --null --files-from=-"
)
#: If sudo needs no password, it leaves the password on standard input. The file names follow this
#: marker line.
_NAMES_MARKER: Final = "b2ct: names"
#: With a dead file server, tar would hang forever and hold up the parts that are already saved.
NO_DATA_TIMEOUT_S: float = 3600.0


class TarError(B2ctError):
    """tar, or a command before it in the pipeline, failed on a node."""

    def __init__(self, node: str, description: str, code: int, stderr: str) -> None:
        """Build the message from stderr. ``description`` names the data that were being read."""
        super().__init__(
            f"{node}: cannot read {description}: {printable(' '.join(stderr[:2000].split()))}"
        )
        self.code = code
        self.stderr = stderr
        #: tar's own messages, without the prefix "tar: ".
        self.lines: list[str] = re.findall(r"^\S*tar: (.*)", stderr, re.MULTILINE)


class DamagedArchiveError(B2ctError):
    """An archive has data outside any member, or is truncated."""


class Member(NamedTuple):
    """A member of an archive. ``data`` begins with its headers; ``kind`` is tar's type flag."""

    name: str
    kind: bytes
    data: Iterator[bytes]

    @property
    def is_directory(self) -> bool:
        """Whether the member is a directory."""
        return self.kind == b"5"

    @property
    def is_sparse(self) -> bool:
        """Whether the member is a sparse file, stored without its holes."""
        return self.kind == b"S"


@dataclass(frozen=True)
class ArchiveStats:
    """The number of files and links in an archive, and its size without runs of zeros."""

    files: int
    size: int

    def __str__(self) -> str:
        if not self.files:
            return "empty"
        return f"{human_count(self.files, 'file')}, {human_size(self.size)}"


def from_node(
    hosts: RemoteHosts,
    node: str,
    description: str,
    script: str,
    names: Sequence[str] | None = None,
    *,
    user: str = "root",
    sparse: bool = True,
) -> Iterator[bytes]:
    """Stream a tar archive of the paths that a script on a node prints, one per line.

    If ``names`` is given, the script gets the names as arguments, in batches, and must end each
    path with a NUL. ``user`` reads the files, because a file server may refuse root.

    With ``sparse``, the holes of files are left out. If a sparse file shrinks while it is read, GNU
    tar writes more blocks than its header announces (sparse_dump_region in src/sparse.c); the
    caller then repeats with ``sparse=False``. ``description`` names the data in error messages.
    """
    list_paths = f"files=$({script}) || exit 2; printf '%s\\n' \"$files\" | tr '\\n' '\\0'"
    if names is not None:
        list_paths = f"xargs --null --no-run-if-empty {script}"
    tar_command = f"{_TAR} --sparse" if sparse else _TAR
    # Normalize the slashes, because a restore compares the names.
    script = f"{list_paths} | tr -s / | sed -z s,^/,, | {tar_command}"
    if user != "root":
        script = f"cd / && runuser -u {user} -- sh -c {shlex.quote(script)}"
    return from_script(hosts, node, description, script, names)


def from_script(
    hosts: RemoteHosts,
    node: str,
    description: str,
    script: str,
    names: Sequence[str] | None,
    *,
    timeout_s: float = 0,
) -> Iterator[bytes]:
    """Stream the archive that a script on a node writes to standard output.

    The script gets ``names`` on standard input, each terminated by a NUL. Raise TarError after the
    last chunk if the script failed, and B2ctError if it sends no data for too long.
    """
    timeout_s = timeout_s or NO_DATA_TIMEOUT_S
    names_input = b""
    if names is not None:
        script = f'while read -r line && [ "$line" != "{_NAMES_MARKER}" ]; do :; done; {script}'
        names_input = "".join([f"{_NAMES_MARKER}\n", *(f"{name}\0" for name in names)]).encode()
    argv, sudo_input = NodeBackend(hosts.connections[node], hosts.sockets, 0).call(script)
    pipe = subprocess.PIPE
    with debug.timed("ssh", node, script), tempfile.TemporaryFile() as stderr_file:
        with subprocess.Popen(tied(argv), stdin=pipe, stdout=pipe, stderr=stderr_file) as tar:
            assert tar.stdout is not None
            stdin_writer = threading.Thread(
                target=_write_and_close, args=(tar.stdin, (sudo_input or b"") + names_input)
            )
            stdin_writer.start()
            try:
                while select.select([tar.stdout], [], [], timeout_s)[0]:
                    if not (chunk := os.read(tar.stdout.fileno(), CHUNK_BYTES)):
                        break
                    yield chunk
                else:
                    raise B2ctError(
                        f"{node}: cannot read {description}: no data for {timeout_s:.0f} s"
                    )
            except BaseException:
                tar.terminate()
                raise
            finally:
                stdin_writer.join()
        stderr_file.seek(0)
        if tar.returncode:
            raise TarError(
                node, description, tar.returncode, stderr_file.read().decode(errors="replace")
            )


def _write_and_close(pipe: IO[bytes], data: bytes) -> None:
    """Write a process's whole input and close the pipe, even if the process has exited."""
    with contextlib.suppress(BrokenPipeError), pipe:  # the exit code reports the failure
        pipe.write(data)


def members(chunks: Iterable[bytes], *, concatenated: bool = False) -> Iterator[Member]:
    """Iterate over the members of an archive, or of several ``concatenated`` ones.

    Python's tarfile would fill the holes of sparse files, which most images are.

    :raises DamagedArchiveError: a header is wrong, or data follow the end mark.
    """
    stream = _ChunkReader(chunks)
    headers = b""
    long_name = b""
    path = ""
    while any(header := stream.next_block(skip_zeros=concatenated)):
        if not _is_header(header):
            stream.raise_damaged(path)
        type_flag = header[_TYPE_FIELD]
        size = _padded_size(header)
        headers += header
        if type_flag in (b"L", b"K"):  # the long name, or the long link target, of the next member
            long_text = stream.read(size)
            headers += long_text
            if type_flag == b"L":
                long_name = long_text
            continue
        has_more_map = type_flag == b"S" and header[_HEADER_IS_EXTENDED]
        while has_more_map:
            map_block = stream.read(_BLOCK_BYTES)
            headers += map_block
            has_more_map = map_block[_MAP_IS_EXTENDED]
        data = stream.iter_bytes(size)
        path = (long_name or header[_NAME_FIELD]).partition(b"\0")[0].decode(errors="replace")
        yield Member(path.rstrip("/"), type_flag, chain([headers], data))
        for _ in data:  # skip what the caller has not read
            pass
        headers = b""
        long_name = b""
    if not all(map(_is_zeros, stream.remaining_chunks())):
        stream.raise_damaged(path)


def _padded_size(header: bytes) -> int:
    """Return the size of the data after a tar header, rounded up to whole blocks."""
    field = header[_SIZE_FIELD]
    is_binary = field[0] & 128  # from 8 GiB on; smaller sizes are octal
    size = int.from_bytes(field[1:]) if is_binary else int(field.strip(b"\0 ") or b"0", 8)
    padding = -size % _BLOCK_BYTES
    return size + padding


def scan_archive(chunks: Iterable[bytes]) -> tuple[ArchiveStats, list[str]]:
    """Read a whole archive; return its statistics and the names of its sparse files."""
    files = 0
    size = 0
    sparse_files = []
    for member in members(chunks):
        if not member.is_directory:
            files += 1
        size += sum(len(piece) for piece in member.data if not _is_zeros(piece))
        if member.is_sparse:
            sparse_files.append(member.name)
    return ArchiveStats(files, size), sparse_files


def _is_zeros(data: bytes) -> bool:
    return data == bytes(len(data))


def _is_header(block: bytes) -> bool:
    """Return whether a block has a valid tar checksum.

    The checksum is stored in octal in bytes 148 to 155, which count as blanks in the sum.
    """
    checksum = sum(block[:148]) + 8 * ord(" ") + sum(block[156:])
    return block[148:156].strip(b"\0 ").lstrip(b"0") == b"%o" % checksum


class _ChunkReader:
    """Reads exact numbers of bytes from an iterable of chunks."""

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self.chunks = iter(chunks)
        self._buffer = memoryview(b"")

    def iter_bytes(self, size: int) -> Iterator[bytes]:
        """Yield the next ``size`` bytes in pieces; raise if the archive ends before that."""
        while size:
            if not self._buffer:
                self._buffer = memoryview(next(self.chunks, b""))
            if not self._buffer:
                raise DamagedArchiveError("the archive is cut off")
            piece = self._buffer[:size]
            self._buffer = self._buffer[size:]
            size -= len(piece)
            yield bytes(piece)

    def read(self, size: int) -> bytes:
        return b"".join(self.iter_bytes(size))

    def next_block(self, *, skip_zeros: bool) -> bytes:
        """Return the next block. With ``skip_zeros``, it is zeros only at the end of the stream."""
        while not any(block := self.read(_BLOCK_BYTES)) and skip_zeros:
            self._buffer = self._buffer or memoryview(next(self.chunks, b""))
            if not self._buffer:
                break
        return block

    def remaining_chunks(self) -> Iterator[bytes]:
        return chain([bytes(self._buffer)], self.chunks)

    def raise_damaged(self, last_member: str) -> NoReturn:
        """Read the stream to its end, then report damage after ``last_member``."""
        # The source raises its own error at the end, and that error names the cause.
        for _ in self.chunks:
            pass
        raise DamagedArchiveError(f"the archive is damaged after /{printable(last_member)}")
