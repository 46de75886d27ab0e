"""Pack the files of a support bundle, within a size limit."""

from __future__ import annotations

import io
import tarfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from b2ct.errors import B2ctError
from b2ct.support_bundle.gather import OMITTED, Contents, last_lines
from b2ct.text.console import human_size

_CONTENTS_FILE: Final = "CONTENTS.txt"
#: A file that is truncated to fewer bytes is useless.
_MIN_FILE_BYTES: Final = 1000


@dataclass(frozen=True)
class Bundle:
    """A support bundle, packed as a tar.gz that is to be written to ``file``.

    ``sizes`` has the size of each file in it, and ``cut`` names the truncated ones. ``problems``
    say what could not be collected.
    """

    file: Path
    packed: bytes
    sizes: dict[str, int]
    cut: list[str]
    problems: Sequence[str]

    def as_json(self) -> dict[str, Any]:
        """Return the archive's path, size, contents and problems, for ``--json``."""
        return {
            "good": not self.problems,
            "file": str(self.file),
            "size": len(self.packed),
            "contents": self.sizes,
            "cut": self.cut,
            "omitted": OMITTED,
            "problems": self.problems,
        }

    def as_text(self) -> str:
        """Return the list of contents, and a reminder to review the archive before sharing."""
        return (
            f"{_listing(self.sizes, self.cut, self.problems)}"
            f"Wrote {self.file} ({human_size(len(self.packed))}). It has your host names and"
            " addresses: read it before you share it.\n"
        )


def pack(file: Path, gathered: Contents, limit: int) -> Bundle:
    """Pack the files into a tar.gz of at most ``limit`` bytes, with a table of contents.

    While the archive is too large, the size allowed per file is halved. A longer file keeps only
    its last lines.
    """
    files, problems = gathered.files, gathered.problems
    full_contents = {name: files[name].encode(errors="replace") for name in sorted(files)}
    max_file_bytes = max(map(len, full_contents.values()))
    while True:
        contents = {
            name: last_lines(content, max_file_bytes) for name, content in full_contents.items()
        }
        truncated = [
            name
            for name, content in full_contents.items()
            if name in gathered.cut or len(content) > max_file_bytes
        ]
        contents[_CONTENTS_FILE] = _listing(_sizes(contents), truncated, problems).encode()
        packed = _tar_gz(contents)
        if len(packed) <= limit:
            return Bundle(file, packed, _sizes(contents), truncated, problems)
        if max_file_bytes <= _MIN_FILE_BYTES:
            raise B2ctError(
                f"the archive needs at least {human_size(len(packed))}",
                "give a larger --max-size, or name fewer nodes",
            )
        max_file_bytes = max(max_file_bytes // 2, _MIN_FILE_BYTES)


def _sizes(contents: Mapping[str, bytes]) -> dict[str, int]:
    return {name: len(content) for name, content in contents.items()}


def _listing(sizes: Mapping[str, int], truncated: Sequence[str], problems: Sequence[str]) -> str:
    """Return the table of contents: a line for each file with its size, and what is missing."""
    lines = [
        f"{human_size(size):>8}  {name}{' (only its end)' if name in truncated else ''}"
        for name, size in sizes.items()
    ]
    lines += [f"never included: {omitted}" for omitted in OMITTED]
    lines += [f"incomplete: {problem}" for problem in problems]
    return "\n".join([*lines, ""])


def _tar_gz(contents: Mapping[str, bytes]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz", compresslevel=6) as archive:
        for name, content in contents.items():
            member = tarfile.TarInfo(f"support-bundle/{name}")
            member.size, member.mode, member.mtime = len(content), 0o600, int(time.time())
            archive.addfile(member, io.BytesIO(content))
    return packed.getvalue()
