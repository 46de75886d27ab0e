"""Bring the parts of a backup to the nodes: is there room, what has survived, what is replaced."""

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
from b2ct.maintain.backups.backup import Saved
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.stores import VOLUMES, SiteStore
from b2ct.maintain.backups.volumes import active_pools, drivers_lock, volumes_command
from b2ct.maintain.site import RunningSite
from b2ct.model.paths import RESTORE_NOTES
from b2ct.node import packing
from b2ct.node.user_text import printable
from b2ct.remote.connection import NodeBackend
from b2ct.system.process import tied
from b2ct.text import debug
from b2ct.text.console import human_size
from iso_builder.progress import Progress

ASK_S: Final = 600.0
#: Lists the files that restores have made. It outlasts them: the next may be of the right backup.
_WRITTEN: Final = "/var/lib/b2ct/restored-files"
#: sudo leaves a password on standard input if it needs none; the data follow this line.
_DATA: Final = "b2ct: data"
_NAMED: Final = 100
#: Prints the ID, the free blocks and their size for each file system at a folder, and what it has.
_ROOM: Final = Path(__file__).with_name("free_space.sh").read_text("utf-8")


def program(name: str, *words: str) -> str:
    """Return the command for a program of the nodes. It is sent along, not installed."""
    return shlex.join(["python3", "-Ic", packing.script(name), *words])


def feed(running: RunningSite, node: str, what: str, script: str, chunks: Iterable[bytes]) -> str:
    """Run a script with data on its standard input and no time limit, and return its output."""
    hosts = running.hosts
    # What a killed run has begun may still go on.
    begin = "cd / && umask 022 && exec 9>/run/b2ct-restore && flock 9"
    skip = f'while read -r line && [ "$line" != "{_DATA}" ]; do :; done'
    backend = NodeBackend(hosts.connections[node], hosts.sockets, 0)
    argv, typed = backend.call(f"{begin} && {skip} && {script}")
    with (
        debug.timed("ssh", node, script),
        tempfile.TemporaryFile() as output,
        tempfile.TemporaryFile() as errors,
    ):
        process = subprocess.Popen(tied(argv), stdin=subprocess.PIPE, stdout=output, stderr=errors)
        with contextlib.suppress(BrokenPipeError), process:  # its error says why
            assert process.stdin is not None
            process.stdin.writelines(chain([typed or b"", f"{_DATA}\n".encode()], chunks))
        if process.wait():
            errors.seek(0)
            said = " ".join(errors.read().decode(errors="replace").split())[-400:]
            raise B2ctError(f"{node}: cannot {what}: {said}")
        output.seek(0)
        return output.read().decode(errors="replace")


def _aside() -> str:
    return f"/var/backups/b2ct/restore-{datetime.now(UTC):%Y%m%dT%H%M%S.%f}"[:-3] + "Z"


@dataclass(frozen=True)
class Archives:
    """The parts of one backup. What the admin must know of their files is added to ``notes``."""

    running: RunningSite
    restic: Restic
    progress: Progress
    saved: Saved
    notes: list[str]
    #: The folder on the nodes for what this run replaces, and for what it does not put in place.
    aside: str = field(default_factory=_aside)

    def _read(self, part: str) -> Iterator[bytes]:
        size = 0
        for chunk in self.restic.read(self.saved.snapshots[part], f"/{part}.tar"):
            size += len(chunk)
            self.progress(f"reading {part}", size, 0)
            yield chunk

    def files(self, part: str) -> dict[str, bytes]:
        """Return the files of a small part by their paths; none if the backup lacks it."""
        if part not in self.saved.snapshots:
            return {}
        with tarfile.open(fileobj=io.BytesIO(b"".join(self._read(part)))) as tar:
            files = {f"/{one.name}": tar.extractfile(one) for one in tar if one.isreg()}
            return {name: file.read() for name, file in files.items() if file}

    def without_room(self, one: SiteStore, names: Iterable[str]) -> Iterator[str]:
        """Say which nodes have no room for a part."""
        folder = one.store.room
        if not folder:
            return
        listed = self.restic.run("ls", "--json", "--no-lock", self.saved.snapshots[one.name])
        size = sum(json.loads(line).get("size", 0) for line in listed.splitlines())
        # Such a part may be stored with its holes, which are not written.
        if one.store.busy and one.name in self.saved.contents:
            size = self.saved.contents[one.name].size
        # A dump needs its space a second time when it is loaded; a surviving file needs none.
        if one.store.load:
            size *= 2
        counting = ""
        if one.store.keep or one.is_on_san:
            counting = _as(one) or "env"
        script = shlex.join(["sh", "-c", _ROOM, folder, counting])
        for name in names:
            said = self.running.run(name, f"measure the free space in {folder}", script, ASK_S)
            free, surviving = _parse_free_space(said)
            needed = size - surviving
            if needed > free:
                yield (
                    f"{name} has {human_size(free)} free for {folder}, and needs"
                    f" {human_size(needed)} (part {one.name})"
                )

    def note_survivors(self, stores: Iterable[SiteStore]) -> None:
        """List them once for all runs: what a deployment makes afterwards is none of them."""
        for one in stores:
            if not one.store.keep:
                continue
            for name in one.nodes_now(self.running):
                kept = _survivors(one)
                found = f"{_as(one)} {one.command(one.store.keep)}"
                write = f"{found} >{kept}.part && sync {kept}.part && mv {kept}.part {kept}"
                write_once = f"test -e {kept} || {{ {write}; }}"
                script = f"mkdir -p {RESTORE_NOTES} && cd / && {{ {write_once}; }}"
                self.running.run(name, f"list {one.store.what}", script, ASK_S)

    def unpack(
        self, one: SiteStore, left: Sequence[str], before_load: Callable[[], None], settings: str
    ) -> bool:
        """Restore a part, except for the paths ``left``; return whether a file was replaced.

        :param settings: variables of the shell for the store's command ``load``.
        """
        store = one.store
        what = f"restore {one.store.what}"
        replaced = False
        lists = _survivors(one), f"{_WRITTEN}/{one.name}"
        script = program("unpack", store.user, *lists, self.aside, *left)
        has_volumes = one.name == VOLUMES
        for name in one.nodes_now(self.running):
            with drivers_lock(self.running) if has_volumes else contextlib.nullcontext():
                if has_volumes:
                    others = [member for member in one.nodes if member != name]
                    busy_pools = active_pools(self.running, others)
                    script = volumes_command(self.running, "restore", *busy_pools)
                done = json.loads(feed(self.running, name, what, script, self._read(one.name)))
            if store.load:
                before_load()
                load = f"{settings} {one.command(store.load, done['first'])}"
                said = feed(self.running, name, what, load, ())
                self.notes.extend(f"{name}: {line}" for line in said.splitlines())
                continue
            replaced |= bool(done["replaced"])
            self._note_findings(name, done)
        return replaced

    def _note_findings(self, node: str, report: dict[str, Any]) -> None:
        """Add a note for each kind of file that unpacking has replaced, kept or skipped."""
        stale = report.get("stale", [])
        busy = report.get("busy", [])
        damaged = report.get("damaged", [])
        special = report.get("special", [])
        ownerless = report.get("ownerless", [])
        paths_by_finding = {
            "what was replaced is kept in": sorted({*report["replaced"].values()}),
            "these files have survived and stay, but differ from the backup's": report["differ"],
            "these were not restored, because a link or a file is in the way": report["blocked"],
            "these memory images were not restored, because the disks are newer": stale,
            "these were not restored, because another host has their thin pool active": busy,
            "these changed while the backup read them, so their contents may be wrong": damaged,
            "these were not restored, because they are pipes or devices": special,
            "their owner has no account, so give these a new one or delete them": ownerless,
        }
        for finding, paths in paths_by_finding.items():
            suffix = f", and {len(paths) - _NAMED} more" if len(paths) > _NAMED else ""
            if paths_text := ", ".join(map(printable, paths[:_NAMED])):
                self.notes.append(f"{node}: {finding}: {paths_text}{suffix}")


def _parse_free_space(output: str) -> tuple[int, int]:
    """Return the free bytes, and the bytes already in the folder, from free_space.sh's output."""
    free_by_file_system = {}
    used_bytes = 0
    for fields in map(str.split, output.splitlines()):
        if len(fields) > 1:
            file_system_id, free_blocks, block_size = fields[0], fields[1], fields[2]
            free_by_file_system[file_system_id] = int(free_blocks) * int(block_size)
        else:
            used_bytes += int(fields[0])
    return sum(free_by_file_system.values()), used_bytes


def _survivors(one: SiteStore) -> str:
    # No deployment writes to the SAN's datastores, and the next run may use another member.
    return "all" if one.is_on_san else f"{RESTORE_NOTES}/{one.name}.kept"


def _as(one: SiteStore) -> str:
    return "" if one.store.user == "root" else f"runuser -u {one.store.user} --"
