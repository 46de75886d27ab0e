"""A leftover, and the files and commands of the node that has it."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Iterable
from glob import glob
from pathlib import Path
from typing import NamedTuple

#: Tests keep the files of a node in a folder.
ROOT = Path(os.environ.get("B2CT_NODE_ROOT", "/"))


class RefusedError(Exception):
    """Something could not be removed; the message says why."""


class Item(NamedTuple):
    """A leftover, with the fields of :class:`b2ct.leftovers.model.Leftover` and its removal."""

    kind: str
    name: str
    detail: str
    remove: Callable[[], None]
    data: bool = False
    access: bool = False
    blocked: str = ""


def at(path: str) -> Path:
    """Return a file of this node."""
    return ROOT / path.lstrip("/")


def matching(*patterns: str) -> list[Path]:
    """Return the files of this node that match patterns of the shell."""
    return [Path(name) for pattern in patterns for name in sorted(glob(str(at(pattern))))]  # noqa: PTH207 - Path.glob fails when a process ends


def read(file: Path) -> str:
    """Return the text of a file; an empty one if there is no such file."""
    return file.read_text(encoding="utf-8", errors="replace") if file.is_file() else ""


def edit(file: Path, change: Callable[[str], str]) -> None:
    """Change a file in place, so that owner, mode and SELinux label stay."""
    if file.is_symlink() or file.parent.is_symlink():
        raise RefusedError(f"{file} is behind a symbolic link; change it yourself")
    with file.open("r+", encoding="utf-8", errors="surrogateescape") as stream:
        text = change(stream.read())
        stream.seek(0)
        stream.write(text)
        stream.truncate()


def run(*argv: str) -> None:
    """Run a command that must succeed."""
    done = subprocess.run(argv, capture_output=True, text=True, errors="replace", check=False)
    if done.returncode:
        raise RefusedError(f"{' '.join(argv)}: {done.stderr.strip() or 'it failed'}")


def has_files(folder: str) -> bool:
    """Whether something is in a folder; a link to a folder is not followed."""
    path = at(folder)
    return path.is_dir() and not path.is_symlink() and bool(_entries(path))


def empty(folder: str) -> None:
    """Remove what is in a folder, which may be a volume of its own."""
    below = f"{at(folder).resolve()}/"
    for line in read(Path("/proc/self/mounts")).splitlines():
        if line.split()[1].startswith(below):
            raise RefusedError(f"{line.split()[1]} is mounted; unmount it first")
    delete(_entries(at(folder)))


def delete(paths: Iterable[Path]) -> None:
    """Remove files and folders, one after the other."""
    for path in paths:
        run("rm", "-rf", "--one-file-system", "--", str(path))


def _entries(folder: Path) -> list[Path]:
    return [path for path in folder.iterdir() if path.name != "lost+found"]
