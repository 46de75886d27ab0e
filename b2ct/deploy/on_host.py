"""The part of the receipts that runs on a host, as root, with the Python that Ansible uses there.

It takes a request as a JSON object in its argument, and prints the answer as one.
:mod:`b2ct.deploy.receipts` sends this file and its requests.
"""

from __future__ import annotations

import fcntl
import glob
import json
import os
import stat
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any, TypedDict

Receipts = dict[str, dict[str, Any]]

#: A text, because b2ct 0.2.0 looks into every value of the file, and fails at a number.
FORMAT = "1"


class Unfinished(TypedDict):
    """What a run that did not end has done in a stage."""

    #: The folders of which it is known, and the files in them that were written or removed.
    watched: list[str]
    written: list[str]
    #: The roles that have nothing to make up for.
    finished: list[str]


def answer(request: dict[str, Any]) -> dict[str, Any]:
    """Carry out a request; ``file`` is where the receipts are, ``do`` is read, look or write.

    A write can end one stage, with ``receipts`` or ``unmark``, and begin the ``roles`` of another.
    If a newer b2ct has written the file, nothing is changed, and the answer is its ``format``.
    """
    file = Path(request["file"])
    roles = request.get("roles", [])
    before = file.with_name(f"{file.stem}-before-{request.get('stage')}.json")
    with ExitStack() as stack:
        if request["do"] == "write":
            file.parent.mkdir(parents=True, exist_ok=True)
            folder = os.open(file.parent, os.O_RDONLY)
            stack.callback(os.close, folder)
            # Another run may have lost the site's lock without having noticed it yet.
            fcntl.flock(folder, fcntl.LOCK_EX)
        receipts = read(file)
        mark = {"run": request["run"]}
        if str(version := receipts.pop("format", FORMAT)) != FORMAT:
            return {"format": version}
        if request["do"] == "read":
            used = used_roles(receipts, request.get("traces", {}))
            return {**about_host(), "receipts": checked(receipts), "used": used}
        for role in request.get("unmark", ()):
            receipts.pop(role, None)
        for role, (hashed, paths) in request.get("receipts", {}).items():
            # If another run has begun this role since, nobody knows what it has left.
            if receipts.pop(role, None) == mark and hashed:
                files = {path: state(path) for path in paths}
                receipts[role] = {"hash": hashed, "files": files, "time": time.time()}
        found = unfinished(receipts, before, roles)
        if request["do"] == "write":
            if roles and found is None:
                write(before, {top: files_in(top) for top in request["watched"]})
            write(file, {"format": FORMAT, **receipts, **dict.fromkeys(roles, mark)})
            os.fsync(folder)
    return {"unfinished": found}


def unfinished(receipts: Receipts, snapshot: Path, roles: list[str]) -> Unfinished | None:
    """Return what was written since the first run that began one of the roles and did not end."""
    finished = [role for role in roles if "run" not in receipts.get(role, {})]
    if finished == roles:
        return None
    before = read(snapshot)
    written = []
    for top, then in before.items():
        now = files_in(top)
        written += [path for path in {*then, *now} if then.get(path) != now.get(path)]
    names = [role.rpartition("/")[2] for role in finished]
    return {"watched": list(before), "written": sorted(written), "finished": names}


def used_roles(receipts: Receipts, traces: dict[str, list[str]]) -> list[str]:
    """Return the roles that have left one of their traces here, or have not run to their end."""
    return [
        role
        for role, patterns in traces.items()
        if "run" in receipts.get(role, {}) or any(map(glob.glob, patterns))
    ]


def files_in(top: str) -> dict[str, Any]:
    """Return the state of everything below a folder. Times would mislead when the clock is set."""
    paths = (f"{at}/{name}" for at, folders, files in os.walk(top) for name in (*folders, *files))
    return {path: state(path) for path in paths}


def about_host() -> dict[str, Any]:
    """Return what other hosts know this one by, and what else roles find out about a system."""
    keys = sorted(Path("/etc/ssh").glob("ssh_host_*_key.pub"))
    sizes = {}
    for line in text("/etc/fstab").splitlines():
        fields = line.partition("#")[0].split()
        if len(fields) > 1 and os.path.ismount(fields[1]):
            mount_point = fields[1]
            found = os.statvfs(mount_point)
            sizes[mount_point] = found.f_blocks * found.f_frsize
    return {
        "identity": [text("/etc/machine-id"), *(text(key) for key in keys)],
        "system": [text("/etc/os-release"), os.uname().machine, sizes],
    }


def checked(receipts: Receipts) -> Receipts:
    """Return each receipt with its files' names, and the first that is not as the role left it."""
    summaries = {}
    for role, receipt in receipts.items():
        if "hash" not in receipt:
            continue  # an in-progress mark
        files = receipt["files"]
        changed_paths = (path for path, recorded in files.items() if state(path) != recorded)
        summaries[role] = {
            "hash": receipt["hash"],
            "time": receipt.get("time", 0),
            "paths": list(files),
            "changed": next(changed_paths, ""),
        }
    return summaries


def state(path: str) -> list[int] | None:
    """Return what changes with a file; None if there is none. Its content could be a secret."""
    try:
        found = os.lstat(os.path.expanduser(path))  # noqa: PTH111 - Path takes most of the time
    except OSError:
        return None
    owner = [found.st_mode, found.st_uid, found.st_gid]
    if stat.S_ISDIR(found.st_mode):
        return owner
    return [*owner, found.st_ino, found.st_size, found.st_ctime_ns]


def text(path: str | Path) -> str:
    """Return the content of a file; an empty text if there is none."""
    try:
        return Path(path).read_text(encoding="utf-8")
    except OSError:
        return ""


def read(file: Path) -> Receipts:
    """Return what a file has; nothing if it is damaged."""
    try:
        receipts = json.loads(text(file) or "{}")
    except ValueError:
        return {}
    return receipts if isinstance(receipts, dict) else {}


def write(file: Path, receipts: dict[str, Any]) -> None:
    """Replace the receipts, so that they are whole after a power failure, too."""
    part = file.with_suffix(".part")
    handle = os.open(part, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(handle, "w", encoding="utf-8") as stream:
        stream.write(json.dumps(receipts))
        stream.flush()
        os.fsync(stream.fileno())
    part.replace(file)


def main() -> None:
    """Print the answer to the request."""
    print(json.dumps(answer(json.loads(sys.argv[1]))))
