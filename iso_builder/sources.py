"""The sources of the files on a medium: memory, or a part of a local file."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from iso_builder.errors import MediaError


@dataclass(frozen=True)
class Data:
    """File content held in memory, such as a boot menu, a kickstart or a manifest."""

    content: bytes

    @property
    def size(self) -> int:
        """Length in bytes."""
        return len(self.content)


@dataclass(frozen=True)
class FileRange:
    """``size`` bytes of a local file from ``offset`` on: a whole file, or an extent of an ISO."""

    path: Path
    offset: int
    size: int


Source = Data | FileRange


def whole_file(path: Path) -> FileRange:
    """Return a whole local file as a source; :class:`MediaError` if it is not readable."""
    try:
        size = path.stat().st_size
    except OSError as error:
        message = f"cannot read {path}: {error.strerror}"
        raise MediaError(message, "name a file that exists") from error
    if not path.is_file():
        raise MediaError(f"{path} is not a regular file", "name a regular file")
    return FileRange(path, 0, size)
