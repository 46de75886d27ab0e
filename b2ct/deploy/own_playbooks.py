"""Track the inputs of a site's custom playbooks.

These playbooks declare no inputs, and can include and read anything. So their receipts cover the
site's whole directory, and a run that reads anything else on this workstation gets no receipt.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
from collections.abc import Iterator, Sequence
from importlib import import_module
from pathlib import Path
from typing import Final

from b2ct.deploy import ansible_patches

#: The environment variable with the site's directory. If it is set, Ansible's reads are tracked.
WATCH_ENV_VAR: Final = "B2CT_WATCH_FOLDER"
_IGNORED_NAMES: Final = frozenset(
    {".git", ".hg", ".svn", "__pycache__", ".b2ct-lock", ".b2ct-lock-work"}
)
#: For a larger file, such as an ISO, the modification time is hashed instead of the content.
_MAX_HASHED_BYTES: Final = 8 << 20
#: Lookups whose result depends only on their arguments, on variables, or on tracked files.
_PURE_LOOKUPS: Final = frozenset(
    {
        *("dict", "file", "first_found", "indexed_items", "inventory_hostnames", "items", "list"),
        *("nested", "sequence", "subelements", "template", "together", "varnames", "vars"),
        *("fileglob", "unvault", "b2ct.cloud.shared"),
    }
)


def folder_digest(folder: Path) -> str:
    """Return a hash of all files below a directory, following symbolic links.

    It covers each file's path, size, executable bit and content. For a large file, such as an ISO,
    the modification time stands in for the content.
    """
    digest = hashlib.sha256()
    for file in _walk_files(folder, set()):
        digest.update(os.fsencode(f"{file.relative_to(folder)}\0"))
        with contextlib.suppress(OSError):  # Ansible cannot read it either
            info = file.stat()
            is_large = info.st_size > _MAX_HASHED_BYTES
            digest.update(f"{info.st_size} {info.st_mode & 0o100}\0".encode())
            digest.update(str(info.st_mtime_ns).encode() if is_large else file.read_bytes())
    return digest.hexdigest()


def _walk_files(folder: Path, visited: set[Path]) -> Iterator[Path]:
    """Yield the files below a directory in order; skip link loops, VCS data and virtualenvs."""
    if folder.resolve() in visited or (folder / "pyvenv.cfg").exists():
        return
    visited.add(folder.resolve())
    with contextlib.suppress(PermissionError):
        for path in sorted(entry for entry in folder.iterdir() if entry.name not in _IGNORED_NAMES):
            if path.is_dir():
                yield from _walk_files(path, visited)
            elif path.is_file():
                yield path


def report_outside_reads(folder: str, also_allowed: Sequence[str]) -> None:
    """Make Ansible in this process emit an event for each input outside ``folder``.

    b2ct detects changes only in ``folder``, so it must never skip a playbook with other inputs.
    Reads from the directories in ``also_allowed``, and from Ansible's own, are not reported.
    """
    ansible = import_module("ansible")
    allowed_dirs = [
        folder,
        *also_allowed,
        *ansible.__path__,
        import_module("ansible.constants").DEFAULT_LOCAL_TMP,
    ]
    allowed_roots = {
        normalise(Path(directory))
        for directory in allowed_dirs
        for normalise in (Path.resolve, _normalised_path)
    }
    events_fd = int(os.environ["B2CT_EVENTS_FD"])

    def report(description: str) -> None:
        """Send b2ct the event that names an untracked input."""
        with contextlib.suppress(OSError):
            os.write(
                events_fd, json.dumps({"event": "outside", "what": description}).encode() + b"\n"
            )

    def on_file(path: object) -> None:
        """Report a file that Ansible has read, unless it is in an allowed directory."""
        if isinstance(path, str | bytes):
            normalised = _normalised_path(Path(os.fsdecode(path)))
            if allowed_roots.isdisjoint([normalised, *normalised.parents]):
                report(str(normalised))

    def on_lookup(name: str) -> None:
        """Report a lookup whose result may depend on something that is not tracked."""
        if (
            name.removeprefix("ansible.builtin.").removeprefix("ansible.legacy.")
            not in _PURE_LOOKUPS
        ):
            report(f"the lookup {name}")

    if not ansible_patches.watch_reads(on_file, on_lookup):
        report("files that b2ct cannot track with this release of ansible-core")


def _normalised_path(path: Path) -> Path:
    """Return the absolute path without ``..``, but do not resolve symbolic links."""
    return Path(os.path.normpath(path.absolute()))
