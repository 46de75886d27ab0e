"""What the nodes and this workstation know of host keys."""

from __future__ import annotations

import subprocess
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path

from b2ct.errors import B2ctError
from b2ct.maintain.access.rotate import on_each
from b2ct.maintain.site import RunningSite, step_of
from b2ct.remote.connection import Connection, NodeBackend


@dataclass(frozen=True)
class Lookup:
    """Under which name and in which files the workstation's ssh looks for the key of a node."""

    name: str = ""
    files: tuple[Path, ...] = ()
    #: Whether it refuses a host that it does not know.
    strict: bool = False

    def has(self, keys: Iterable[str]) -> bool:
        """Whether one of these keys is in one of the files."""
        texts = [file.read_text("utf-8", "replace") for file in self.files]
        return any(key in text for key in keys for text in texts)


def lookup(connection: Connection) -> Lookup:
    """Ask ssh, which alone knows what all its settings come to."""
    if connection.local:
        return Lookup()
    argv = [*NodeBackend(connection, None, 0).ssh(), "-G", connection.address]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise B2ctError(f"ssh does not show its settings: {done.stderr.strip()}")
    said = {}
    for line in done.stdout.splitlines():
        option, _, value = line.partition(" ")
        said[option] = value
    host = said["hostname"]
    port = said["port"]
    file_names = []
    for file_list in (said["userknownhostsfile"], said["globalknownhostsfile"]):
        # ssh prints one name with spaces just like several names, so try both readings.
        file_names += [file_list, *file_list.split()]
    files = (Path(name).expanduser() for name in file_names)
    return Lookup(
        said.get("hostkeyalias") or (host if port == "22" else f"[{host}]:{port}"),
        tuple(dict.fromkeys(file for file in files if file.is_file())),
        said["stricthostkeychecking"] not in {"false", "accept-new"},
    )


def edit(
    running: RunningSite, nodes: Collection[str], files: Collection[str], verb: str, lines: str
) -> None:
    """Run the program of the role known_hosts for some files here, and then on some nodes."""
    if files:
        command = step_of("known_hosts", "edit.sh", verb, *files)
        done = subprocess.run(
            ["/bin/sh", "-c", command], input=lines, capture_output=True, text=True, check=False
        )
        if done.returncode != 0:
            raise B2ctError(f"cannot change this workstation's known_hosts: {done.stderr.strip()}")
    on_each(running, nodes, "change known_hosts", step_of("known_hosts", "edit.sh", verb), lines)
