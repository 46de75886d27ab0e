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
from b2ct.support.gather import last_lines
from b2ct.text.console import human_size

_LIST: Final = "CONTENTS.txt"
#: A file that is cut to fewer bytes is of no use.
_SHORTEST: Final = 1000


@dataclass(frozen=True)
class Bundle:
    """An archive for ``file``. ``sizes`` are those of its files; ``cut`` names shortened ones."""

    file: Path
    packed: bytes
    sizes: dict[str, int]
    cut: list[str]
    problems: Sequence[str]

    def as_json(self) -> dict[str, Any]:
        """Return it for programs."""
        return {
            "good": not self.problems,
            "file": str(self.file),
            "size": len(self.packed),
            "contents": self.sizes,
            "cut": self.cut,
            "problems": self.problems,
        }

    def as_text(self) -> str:
        """Return it for people."""
        return (
            f"{_listing(self.sizes, self.cut, self.problems)}"
            f"Wrote {self.file} ({human_size(len(self.packed))}). It has your host names and"
            " addresses: read it before you share it.\n"
        )


def pack(file: Path, files: Mapping[str, str], problems: Sequence[str], limit: int) -> Bundle:
    """Return a tar.gz of at most ``limit`` bytes; the longest files lose their start first."""
    whole = {name: files[name].encode(errors="replace") for name in sorted(files)}
    longest = max(map(len, whole.values()))
    while True:
        contents = {name: last_lines(content, longest) for name, content in whole.items()}
        cut = [name for name in whole if len(whole[name]) > longest]
        contents[_LIST] = _listing(_sizes(contents), cut, problems).encode()
        packed = _tar(contents)
        if len(packed) <= limit:
            return Bundle(file, packed, _sizes(contents), cut, problems)
        if longest <= _SHORTEST:
            raise B2ctError(
                f"the archive needs at least {human_size(len(packed))}",
                "give a larger --max-size, or name fewer nodes",
            )
        longest = max(longest // 2, _SHORTEST)


def _sizes(contents: Mapping[str, bytes]) -> dict[str, int]:
    return {name: len(content) for name, content in contents.items()}


def _listing(sizes: Mapping[str, int], cut: Sequence[str], problems: Sequence[str]) -> str:
    lines = [
        f"{human_size(size):>8}  {name}{' (only its end)' if name in cut else ''}"
        for name, size in sizes.items()
    ]
    return "\n".join([*lines, *(f"incomplete: {problem}" for problem in problems), ""])


def _tar(contents: Mapping[str, bytes]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz", compresslevel=6) as archive:
        for name, content in contents.items():
            member = tarfile.TarInfo(f"support-bundle/{name}")
            member.size, member.mode, member.mtime = len(content), 0o600, int(time.time())
            archive.addfile(member, io.BytesIO(content))
    return packed.getvalue()
