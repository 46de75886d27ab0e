"""Hash files with SHA256 or SHA512, and parse the checksum lists that distributions publish."""

from __future__ import annotations

import fnmatch
import hashlib
import re
from dataclasses import dataclass
from pathlib import Path

from b2ct.errors import B2ctError
from iso_builder.progress import Progress, silent

#: ``SHA256 (name) = digest``: BSD, AlmaLinux, Rocky, CentOS Stream.
_BSD_LINE = re.compile(r"SHA256 ?\((?P<name>.+)\) ?= ?(?P<digest>[0-9a-fA-F]{64})")
#: ``digest  name`` or ``digest *name``: GNU coreutils, Debian, CentOS 6 and 7.
_GNU_LINE = re.compile(r"(?P<digest>[0-9a-fA-F]{64}) [ *](?P<name>.+)")

_BLOCK_BYTES = 4 << 20
_SHA512_DIGITS = 128


@dataclass(frozen=True)
class ListedFile:
    """An entry of a checksum list: the file's base name, and its SHA256 in lower case."""

    name: str
    sha256: str


def parse_checksums(text: str) -> tuple[ListedFile, ...]:
    """Parse a SHA256 list in BSD or GNU format, skipping other lines (MD5, comments).

    A name that is listed with two different digests is an error.
    """
    digests: dict[str, str] = {}
    for line in text.splitlines():
        match = _BSD_LINE.fullmatch(line.strip()) or _GNU_LINE.fullmatch(line.strip())
        if match is None:
            continue
        name = match["name"].strip().rpartition("/")[2]
        digest = match["digest"].lower()
        if digests.setdefault(name, digest) != digest:
            raise B2ctError(
                f"the list of checksums has two SHA256 for {name}", "do not use this mirror"
            )
    return tuple(ListedFile(name, digest) for name, digest in digests.items())


def _version_sort_key(listed: ListedFile) -> list[tuple[int, str]]:
    """Return a sort key that compares the numbers in a file name numerically."""
    parts = re.findall(r"\d+|\D+", listed.name)
    return [(int(part), "") if part.isdigit() else (0, part) for part in parts]


def newest_match(files: tuple[ListedFile, ...], pattern: str) -> ListedFile | None:
    """Return the highest version among the files that match the glob ``pattern``, or None."""
    matches = [listed for listed in files if fnmatch.fnmatchcase(listed.name, pattern)]
    return max(matches, key=_version_sort_key, default=None)


def sha256_of(path: Path, progress: Progress = silent) -> str:
    """Return the SHA256 of a file, read once in blocks (raises OSError)."""
    return _digest_of(path, "sha256", progress)


def algorithm_of(digest: str) -> str:
    """Return SHA256 or SHA512, according to the length of a hex digest."""
    return "SHA512" if len(digest) == _SHA512_DIGITS else "SHA256"


def comparable_digest(digest: str, path: Path, sha256: str, progress: Progress = silent) -> str:
    """Return the digest of the file ``path`` in the same algorithm as the expected ``digest``.

    ``sha256`` is the file's known SHA256, so the file is read only if a SHA512 is needed.
    """
    return sha256 if algorithm_of(digest) == "SHA256" else _digest_of(path, "sha512", progress)


def _digest_of(path: Path, algorithm: str, progress: Progress) -> str:
    """Hash a file block by block, reporting progress, and return the hex digest."""
    digest = hashlib.new(algorithm)
    with path.open("rb", buffering=0) as file:
        total = path.stat().st_size
        hashed_bytes = 0
        buffer = bytearray(_BLOCK_BYTES)
        view = memoryview(buffer)
        while count := file.readinto(buffer):
            digest.update(view[:count])
            hashed_bytes += count
            progress(f"checking {path.name}", hashed_bytes, total)
    return digest.hexdigest()
