"""What the playbooks of a site's own depend on.

They declare nothing, and can include and read anything. So their receipts cover the whole folder
of the site, and a run that has read anything else on this machine gets none.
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

#: The variable of the environment with the site's folder, which lets Ansible watch its reading.
WATCH: Final = "B2CT_WATCH_FOLDER"
_IGNORED: Final = frozenset({".git", ".hg", ".svn", "__pycache__", ".b2ct-lock", ".b2ct-lock-work"})
#: Of a larger file, such as a medium, the time of change stands for the content.
_LARGE: Final = 8 << 20
#: Lookups whose result follows from their arguments, from variables, or from files that are seen.
_PURE: Final = frozenset(
    {
        *("dict", "file", "first_found", "indexed_items", "inventory_hostnames", "items", "list"),
        *("nested", "sequence", "subelements", "template", "together", "varnames", "vars"),
        *("fileglob", "unvault", "b2ct.cloud.shared"),
    }
)


def folder_digest(folder: Path) -> str:
    """Return a hash of the files in a folder, also of those behind links."""
    digest = hashlib.sha256()
    for file in _files(folder, set()):
        digest.update(os.fsencode(f"{file.relative_to(folder)}\0"))
        with contextlib.suppress(OSError):  # Ansible cannot read it either
            found = file.stat()
            large = found.st_size > _LARGE
            digest.update(f"{found.st_size} {found.st_mode & 0o100}\0".encode())
            digest.update(str(found.st_mtime_ns).encode() if large else file.read_bytes())
    return digest.hexdigest()


def _files(folder: Path, seen: set[Path]) -> Iterator[Path]:
    if folder.resolve() in seen or (folder / "pyvenv.cfg").exists():
        return
    seen.add(folder.resolve())
    with contextlib.suppress(PermissionError):
        for path in sorted(one for one in folder.iterdir() if one.name not in _IGNORED):
            if path.is_dir():
                yield from _files(path, seen)
            elif path.is_file():
                yield path


def watch(folder: str, covered: Sequence[str]) -> None:
    """Let the Ansible of this process report what it reads outside of a folder, as events.

    ``covered`` are further folders that need no report.
    """
    ansible = import_module("ansible")
    tops = [
        folder,
        *covered,
        *ansible.__path__,
        import_module("ansible.constants").DEFAULT_LOCAL_TMP,
    ]
    known = {form(Path(top)) for top in tops for form in (Path.resolve, _normal)}
    events = int(os.environ["B2CT_EVENTS_FD"])

    def report(what: str) -> None:
        with contextlib.suppress(OSError):
            os.write(events, json.dumps({"event": "outside", "what": what}).encode() + b"\n")

    def file(path: object) -> None:
        if isinstance(path, str | bytes):
            name = _normal(Path(os.fsdecode(path)))
            if known.isdisjoint([name, *name.parents]):
                report(str(name))

    def lookup(name: str) -> None:
        if name.removeprefix("ansible.builtin.").removeprefix("ansible.legacy.") not in _PURE:
            report(f"the lookup {name}")

    if not ansible_patches.watch_reads(file, lookup):
        report("files that b2ct cannot track with this release of ansible-core")


def _normal(path: Path) -> Path:
    return Path(os.path.normpath(path.absolute()))
