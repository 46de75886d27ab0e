"""Unpack the parts of a backup on the nodes; check free space and track surviving files."""

from __future__ import annotations

import contextlib
import io
import json
import shlex
import subprocess
import tarfile
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import chain
from pathlib import Path
from typing import Any, Final

from b2ct.errors import B2ctError
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.saved import StoredBackup
from b2ct.maintain.backups.stores import VOLUMES, SiteStore
from b2ct.maintain.backups.volumes import active_pools, drivers_lock, volumes_command
from b2ct.maintain.site import RunningSite
from b2ct.model.paths import RESTORE_NOTES
from b2ct.remote.connection import NodeBackend
from b2ct.shared.node import packing
from b2ct.shared.node.user_text import printable
from b2ct.system.process import tied
from b2ct.text import debug
from b2ct.text.console import human_size
from iso_builder.progress import Progress

QUERY_TIMEOUT_S: Final = 600.0
#: Lists the files that restores have created. It outlasts a restore, because the next one may be of
#: the right backup.
_RESTORED_FILE_LISTS: Final = "/var/lib/b2ct/restored-files"
#: If sudo needs no password, it leaves the password on standard input. The data follow this marker
#: line.
_DATA_MARKER: Final = "b2ct: data"
_MAX_PATHS_SHOWN: Final = 100
#: The meaning of each list of paths that unpacking may report.
_FINDINGS: Final = {
    "replaced": "what was replaced is kept in",
    "differ": "these files have survived and stay, but differ from the backup's",
    "blocked": "these were not restored, because a link or a file is in the way",
    "stale": "these memory images were not restored, because the disks are newer",
    "busy": "these were not restored, because another host has their thin pool active",
    "damaged": "these changed while the backup read them, so their contents may be wrong",
    "special": "these were not restored, because they are pipes or devices",
    "ownerless": "their owner has no account, so give these a new one or delete them",
}
#: Prints the ID, free blocks and block size of each file system at a folder, and the bytes in the
#: folder.
_FREE_SPACE_SCRIPT: Final = Path(__file__).with_name("free_space.sh").read_text("utf-8")


def program_command(name: str, *args: str) -> str:
    """Return the command that runs a node program, whose source is passed inline."""
    return shlex.join(["python3", "-Ic", packing.script(name), *args])


def run_with_input(
    running: RunningSite, node: str, action: str, script: str, chunks: Iterable[bytes]
) -> str:
    """Run a script on a node with data on its standard input; return its output.

    There is no time limit. ``action`` completes the error message "cannot …".
    """
    hosts = running.hosts
    # Take a lock: the command of a killed run may still be running on the node.
    take_lock = "cd / && umask 022 && exec 9>/run/b2ct-restore && flock 9"
    skip_to_data = f'while read -r line && [ "$line" != "{_DATA_MARKER}" ]; do :; done'
    backend = NodeBackend(hosts.connections[node], hosts.sockets, 0)
    argv, sudo_input = backend.call(f"{take_lock} && {skip_to_data} && {script}")
    with (
        debug.timed("ssh", node, script),
        tempfile.TemporaryFile() as output,
        tempfile.TemporaryFile() as stderr_file,
    ):
        process = subprocess.Popen(
            tied(argv), stdin=subprocess.PIPE, stdout=output, stderr=stderr_file
        )
        # the script's stderr explains a broken pipe
        with contextlib.suppress(BrokenPipeError), process:
            assert process.stdin is not None
            process.stdin.writelines(
                chain([sudo_input or b"", f"{_DATA_MARKER}\n".encode()], chunks)
            )
        if process.wait():
            stderr_file.seek(0)
            message = " ".join(stderr_file.read().decode(errors="replace").split())[-400:]
            raise B2ctError(f"{node}: cannot {action}: {message}")
        output.seek(0)
        return output.read().decode(errors="replace")


def _new_aside_folder() -> str:
    """Return a timestamped folder for the files that a restore moves aside.

    The name ends in the UTC time with milliseconds.
    """
    return f"/var/backups/b2ct/restore-{datetime.now(UTC):%Y%m%dT%H%M%S.%f}"[:-3] + "Z"


@dataclass(frozen=True)
class BackupArchives:
    """The tar archives of one backup. Findings about their files are added to ``notes``."""

    running: RunningSite
    restic: Restic
    progress: Progress
    saved: StoredBackup
    notes: list[str]
    #: The folder on the nodes for files that this run replaces, or cannot put in place.
    aside: str = field(default_factory=_new_aside_folder)

    def _stream_part(self, part: str) -> Iterator[bytes]:
        """Stream a part's archive from restic, reporting progress."""
        size = 0
        for chunk in self.restic.read(self.saved.snapshots[part], f"/{part}.tar"):
            size += len(chunk)
            self.progress(f"reading {part}", size, 0)
            yield chunk

    def files(self, part: str) -> dict[str, bytes]:
        """Return the file contents of a small part by path; empty if the backup lacks it."""
        if part not in self.saved.snapshots:
            return {}
        with tarfile.open(fileobj=io.BytesIO(b"".join(self._stream_part(part)))) as tar:
            streams = {
                f"/{member.name}": tar.extractfile(member) for member in tar if member.isreg()
            }
            return {name: stream.read() for name, stream in streams.items() if stream}

    def space_shortages(self, site_store: SiteStore, names: Iterable[str]) -> Iterator[str]:
        """Yield a problem for each of the nodes that lacks the disk space for a part.

        The store's ``room`` is the folder to measure; a store without one is not checked. If the
        restore keeps existing files (``keep``, or on the SAN), their size is subtracted from the
        need.
        """
        folder = site_store.store.room
        if not folder:
            return
        restic_listing = self.restic.run(
            "ls", "--json", "--no-lock", self.saved.snapshots[site_store.name]
        )
        size = sum(json.loads(line).get("size", 0) for line in restic_listing.splitlines())
        # A busy part may be stored with the holes of its sparse files, which a restore does not
        # write.
        if site_store.store.busy and site_store.name in self.saved.contents:
            size = self.saved.contents[site_store.name].size
        # A dump needs its space a second time when it is loaded; a surviving file needs none.
        if site_store.store.load:
            size *= 2
        du_prefix = ""
        if site_store.store.keep or site_store.is_on_san:
            du_prefix = _run_as_prefix(site_store) or "env"
        script = shlex.join(["sh", "-c", _FREE_SPACE_SCRIPT, folder, du_prefix])
        for name in names:
            output = self.running.run(
                name, f"measure the free space in {folder}", script, QUERY_TIMEOUT_S
            )
            free_bytes, surviving_bytes = _parse_free_space(output)
            needed_bytes = size - surviving_bytes
            if needed_bytes > free_bytes:
                yield (
                    f"{name} has {human_size(free_bytes)} free for {folder}, and needs"
                    f" {human_size(needed_bytes)} (part {site_store.name})"
                )

    def note_survivors(self, stores: Iterable[SiteStore]) -> None:
        """List on each node the files of some stores that existed before the restore.

        The restore does not overwrite these surviving files, which a store's ``keep`` command
        prints. Each list is written only once, so that a rerun does not count files from a later
        deployment.
        """
        for site_store in stores:
            if not site_store.store.keep:
                continue
            for name in site_store.current_nodes(self.running):
                list_file = _survivor_list(site_store)
                find_command = (
                    f"{_run_as_prefix(site_store)} {site_store.command(site_store.store.keep)}"
                )
                write = (
                    f"{find_command} >{list_file}.part && sync {list_file}.part && mv"
                    f" {list_file}.part {list_file}"
                )
                write_once = f"test -e {list_file} || {{ {write}; }}"
                script = f"mkdir -p {RESTORE_NOTES} && cd / && {{ {write_once}; }}"
                self.running.run(name, f"list {site_store.store.what}", script, QUERY_TIMEOUT_S)

    def unpack(
        self,
        site_store: SiteStore,
        excluded_paths: Sequence[str],
        before_load: Callable[[], None],
        shell_variables: str,
    ) -> bool:
        """Restore a part, except for ``excluded_paths``; return whether a file was replaced.

        A store with a ``load`` command, such as a database, passes the first unpacked file to that
        command, right after ``before_load`` is called. Logical volumes are restored under the
        storage drivers' lock, except in thin pools that another SAN member has active.

        :param shell_variables: assignments that precede the store's ``load`` command.
        """
        store = site_store.store
        action = f"restore {site_store.store.what}"
        replaced = False
        list_files = _survivor_list(site_store), f"{_RESTORED_FILE_LISTS}/{site_store.name}"
        script = program_command("unpack", store.user, *list_files, self.aside, *excluded_paths)
        has_volumes = site_store.name == VOLUMES
        for name in site_store.current_nodes(self.running):
            with drivers_lock(self.running) if has_volumes else contextlib.nullcontext():
                if has_volumes:
                    other_members = [member for member in site_store.nodes if member != name]
                    busy_pools = active_pools(self.running, other_members)
                    script = volumes_command(self.running, "restore", *busy_pools)
                report = json.loads(
                    run_with_input(
                        self.running, name, action, script, self._stream_part(site_store.name)
                    )
                )
            if store.load:
                before_load()
                load = f"{shell_variables} {site_store.command(store.load, report['first'])}"
                output = run_with_input(self.running, name, action, load, ())
                self.notes.extend(f"{name}: {line}" for line in output.splitlines())
                continue
            replaced |= bool(report["replaced"])
            self._note_findings(name, report)
        return replaced

    def _note_findings(self, node: str, report: dict[str, Any]) -> None:
        """Add a note for each kind of file that unpacking has replaced, kept or skipped."""
        paths_by_key = report | {"replaced": sorted({*report["replaced"].values()})}
        for key, finding in _FINDINGS.items():
            paths = paths_by_key.get(key, [])
            omitted = len(paths) - _MAX_PATHS_SHOWN
            suffix = f", and {omitted} more" if omitted > 0 else ""
            if paths_text := ", ".join(map(printable, paths[:_MAX_PATHS_SHOWN])):
                self.notes.append(f"{node}: {finding}: {paths_text}{suffix}")


def _parse_free_space(output: str) -> tuple[int, int]:
    """Return the free bytes, and the bytes already in the folder, from free_space.sh's output.

    A line with three fields describes a file system, which counts only once. A line with one field
    is the size of the folder's contents.
    """
    free_by_file_system = {}
    used_bytes = 0
    for fields in map(str.split, output.splitlines()):
        if len(fields) > 1:
            file_system_id, free_blocks, block_size = fields[0], fields[1], fields[2]
            free_by_file_system[file_system_id] = int(free_blocks) * int(block_size)
        else:
            used_bytes += int(fields[0])
    return sum(free_by_file_system.values()), used_bytes


def _survivor_list(site_store: SiteStore) -> str:
    """Return the path of a store's list of surviving files, or "all" for a SAN store.

    Surviving files existed before the restore, and are not overwritten. With "all", the unpack
    program treats every existing file as one.
    """
    # No deployment writes to the SAN's datastores, and the next run may use another member.
    return "all" if site_store.is_on_san else f"{RESTORE_NOTES}/{site_store.name}.kept"


def _run_as_prefix(site_store: SiteStore) -> str:
    """Return the prefix that runs a command as the store's user; empty for root."""
    return "" if site_store.store.user == "root" else f"runuser -u {site_store.store.user} --"
