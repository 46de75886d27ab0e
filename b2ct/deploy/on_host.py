"""Read and write role receipts on a host. Runs there as root, with the Python that Ansible uses.

The argument is a request as a JSON object, and the reply is printed as JSON.
:mod:`b2ct.deploy.receipts` sends this file and the requests.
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

#: A string, because b2ct 0.2.0 inspects every value in the file, and fails on a number.
FORMAT = "1"


class UnfinishedStage(TypedDict):
    """What a failed or killed run did on a host during a stage."""

    #: The watched directories, and the files in them that the run wrote or removed.
    watched: list[str]
    written: list[str]
    #: The roles that ran to their end, and so have no missed reloads.
    finished: list[str]


def handle_request(request: dict[str, Any]) -> dict[str, Any]:
    """Read or update this host's receipts, the records of the roles that have run here.

    ``file`` holds the receipts, and ``do`` is "read", "write" or "look" (a dry run of a write). If
    a newer b2ct wrote the file, nothing is changed, and the reply only gives its ``format``.

    A write can end one stage and start the next. It stores the ``receipts`` of finished roles,
    drops the entries of the roles in ``unmark``, and marks ``roles`` as in progress. It also
    snapshots the ``watched`` directories, unless an unfinished run's snapshot is still needed. The
    reply says what that run has changed.
    """
    receipts_file = Path(request["file"])
    roles = request.get("roles", [])
    snapshot_file = receipts_file.with_name(
        f"{receipts_file.stem}-before-{request.get('stage')}.json"
    )
    with ExitStack() as stack:
        if request["do"] == "write":
            receipts_file.parent.mkdir(parents=True, exist_ok=True)
            folder_fd = os.open(receipts_file.parent, os.O_RDONLY)
            stack.callback(os.close, folder_fd)
            # Another run may have lost the site lock, and not noticed that yet.
            fcntl.flock(folder_fd, fcntl.LOCK_EX)
        receipts = read_json(receipts_file)
        in_progress_mark = {"run": request["run"]}
        if str(version := receipts.pop("format", FORMAT)) != FORMAT:
            return {"format": version}
        if request["do"] == "read":
            used = used_roles(receipts, request.get("traces", {}))
            return {**host_fingerprint(), "receipts": summarise_receipts(receipts), "used": used}
        for role in request.get("unmark", ()):
            receipts.pop(role, None)
        for role, (role_hash, paths) in request.get("receipts", {}).items():
            # Write no receipt if another run has started this role since: its outcome is unknown.
            if receipts.pop(role, None) == in_progress_mark and role_hash:
                files = {path: file_state(path) for path in paths}
                receipts[role] = {"hash": role_hash, "files": files, "time": time.time()}
        unfinished_work = unfinished_stage(receipts, snapshot_file, roles)
        if request["do"] == "write":
            if roles and unfinished_work is None:
                write_json(
                    snapshot_file,
                    {directory: snapshot_tree(directory) for directory in request["watched"]},
                )
            write_json(
                receipts_file,
                {"format": FORMAT, **receipts, **dict.fromkeys(roles, in_progress_mark)},
            )
            os.fsync(folder_fd)
    return {"unfinished": unfinished_work}


def unfinished_stage(
    receipts: Receipts, snapshot: Path, roles: list[str]
) -> UnfinishedStage | None:
    """Return what failed or killed runs of these roles have changed on this host.

    A role is unfinished if its entry in ``receipts`` is still an in-progress mark, with the key
    "run". If none is, the result is None. Otherwise the files are compared with ``snapshot``, which
    was taken when the first of those runs started.
    """
    finished = [role for role in roles if "run" not in receipts.get(role, {})]
    if finished == roles:
        return None
    old_snapshot = read_json(snapshot)
    written = []
    for directory, old_states in old_snapshot.items():
        new_states = snapshot_tree(directory)
        written += [
            path
            for path in {*old_states, *new_states}
            if old_states.get(path) != new_states.get(path)
        ]
    finished_names = [role.rpartition("/")[2] for role in finished]
    return {"watched": list(old_snapshot), "written": sorted(written), "finished": finished_names}


def used_roles(receipts: Receipts, traces: dict[str, list[str]]) -> list[str]:
    """Return the roles whose optional feature may have been set up on this host.

    That is so if one of the role's ``traces`` (file globs) matches, or if the role started here and
    never finished (its entry in ``receipts`` has the key "run").
    """
    return [
        role
        for role, patterns in traces.items()
        if "run" in receipts.get(role, {}) or any(map(glob.glob, patterns))
    ]


def snapshot_tree(directory: str) -> dict[str, Any]:
    """Return the state of every path below a directory, for a later comparison.

    Comparing file times with the run's start would be wrong if the clock is set meanwhile.
    """
    paths = (
        f"{parent}/{name}"
        for parent, folders, files in os.walk(directory)
        for name in (*folders, *files)
    )
    return {path: file_state(path) for path in paths}


def host_fingerprint() -> dict[str, Any]:
    """Return the properties of this host whose change makes roles run again.

    ``identity`` is what other hosts know it by: /etc/machine-id and its ssh host keys. ``system``
    is what roles detect: the OS release, the CPU architecture and the sizes of the file systems.
    """
    host_key_files = sorted(Path("/etc/ssh").glob("ssh_host_*_key.pub"))
    filesystem_sizes = {}
    for line in read_or_empty("/etc/fstab").splitlines():
        fields = line.partition("#")[0].split()
        if len(fields) > 1 and os.path.ismount(fields[1]):
            mount_point = fields[1]
            fs_stat = os.statvfs(mount_point)
            filesystem_sizes[mount_point] = fs_stat.f_blocks * fs_stat.f_frsize
    return {
        "identity": [
            read_or_empty("/etc/machine-id"),
            *(read_or_empty(key) for key in host_key_files),
        ],
        "system": [read_or_empty("/etc/os-release"), os.uname().machine, filesystem_sizes],
    }


def summarise_receipts(receipts: Receipts) -> Receipts:
    """Return a summary of each role's receipt, the record of its last successful run here.

    It has the hash of the role's inputs, the time, and the paths of its files. ``changed`` is the
    first of these files that is no longer as the role left it, or empty.
    """
    summaries = {}
    for role, receipt in receipts.items():
        if "hash" not in receipt:
            continue  # an in-progress mark
        files = receipt["files"]
        changed_paths = (path for path, recorded in files.items() if file_state(path) != recorded)
        summaries[role] = {
            "hash": receipt["hash"],
            "time": receipt.get("time", 0),
            "paths": list(files),
            "changed": next(changed_paths, ""),
        }
    return summaries


def file_state(path: str) -> list[int] | None:
    """Return the metadata that reveals a change to a file, or None if it does not exist.

    The content is not used, because it may be secret. For a directory, only mode and owner count.
    """
    try:
        info = os.lstat(os.path.expanduser(path))  # noqa: PTH111 - Path takes most of the time
    except OSError:
        return None
    mode_and_owner = [info.st_mode, info.st_uid, info.st_gid]
    if stat.S_ISDIR(info.st_mode):
        return mode_and_owner
    return [*mode_and_owner, info.st_ino, info.st_size, info.st_ctime_ns]


def read_or_empty(path: str | Path) -> str:
    """Return a file's content, or an empty string if it cannot be read."""
    try:
        return Path(path).read_text(encoding="utf-8")
    except OSError:
        return ""


def read_json(file: Path) -> Receipts:
    """Return the JSON object in a file; an empty one if the file is missing or damaged."""
    try:
        content = json.loads(read_or_empty(file) or "{}")
    except ValueError:
        return {}
    return content if isinstance(content, dict) else {}


def write_json(file: Path, content: dict[str, Any]) -> None:
    """Replace a JSON file atomically, so that it is intact even after a power failure."""
    temp_file = file.with_suffix(".part")
    fd = os.open(temp_file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(fd, "w", encoding="utf-8") as stream:
        stream.write(json.dumps(content))
        stream.flush()
        os.fsync(stream.fileno())
    temp_file.replace(file)


def main() -> None:
    """Handle the request in the first argument, and print the reply as JSON."""
    print(json.dumps(handle_request(json.loads(sys.argv[1]))))
