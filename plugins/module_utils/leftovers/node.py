"""The leftover type, and helpers that access files and run commands on the local node."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Iterable
from glob import glob
from pathlib import Path
from typing import NamedTuple

#: Tests set this to a folder that stands for the node's root file system.
ROOT = Path(os.environ.get("B2CT_NODE_ROOT", "/"))


class RefusedError(Exception):
    """Something could not be removed; the message says why."""


class Item(NamedTuple):
    """A leftover: something that b2ct created here and that site.yml no longer asks for.

    ``data`` is whether its removal destroys data, and ``access`` whether it still grants access.
    ``blocked`` says why it cannot be removed now. Except for ``remove``, these are the fields of
    :class:`b2ct.leftovers.model.Leftover`.
    """

    kind: str
    name: str
    detail: str
    remove: Callable[[], None]
    data: bool = False
    access: bool = False
    blocked: str = ""


def node_path(path: str) -> Path:
    """Return an absolute path of this node, relocated below ``ROOT`` in tests."""
    return ROOT / path.lstrip("/")


def node_glob(*patterns: str) -> list[Path]:
    """Return the files of this node that match the glob patterns."""
    return [Path(name) for pattern in patterns for name in sorted(glob(str(node_path(pattern))))]  # noqa: PTH207 - Path.glob fails when a process ends


def read_text(file: Path) -> str:
    """Return a file's text, or an empty string if the file does not exist."""
    return file.read_text(encoding="utf-8", errors="replace") if file.is_file() else ""


def edit_file(file: Path, change: Callable[[str], str]) -> None:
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
    result = subprocess.run(argv, capture_output=True, text=True, errors="replace", check=False)
    if result.returncode:
        raise RefusedError(f"{' '.join(argv)}: {result.stderr.strip() or 'it failed'}")


def has_files(folder: str) -> bool:
    """Return whether a folder is not empty; a symlink to a folder counts as empty."""
    path = node_path(folder)
    return path.is_dir() and not path.is_symlink() and bool(_entries(path))


def empty_folder(folder: str) -> None:
    """Delete a folder's contents but not the folder, which may be a mount point."""
    prefix = f"{node_path(folder).resolve()}/"
    for line in read_text(Path("/proc/self/mounts")).splitlines():
        if line.split()[1].startswith(prefix):
            raise RefusedError(f"{line.split()[1]} is mounted; unmount it first")
    delete(_entries(node_path(folder)))


def delete(paths: Iterable[Path]) -> None:
    """Remove files and folders, one after the other."""
    for path in paths:
        run("rm", "-rf", "--one-file-system", "--", str(path))


def _entries(folder: Path) -> list[Path]:
    return [path for path in folder.iterdir() if path.name != "lost+found"]
