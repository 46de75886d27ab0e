"""Look up and edit the known_hosts files of the nodes and of this workstation."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path

from b2ct.errors import B2ctError
from b2ct.maintain.access.rotate import run_on_nodes
from b2ct.maintain.site import RunningSite, role_script_command
from b2ct.remote.connection import Connection, NodeBackend


@dataclass(frozen=True)
class HostKeyLookup:
    """The name and the files under which the workstation's ssh looks up a node's host key."""

    name: str = ""
    files: tuple[Path, ...] = ()
    #: Whether ssh refuses a host whose key it does not know.
    strict: bool = False
    #: The file to which ssh adds a new key; it may not exist yet.
    user_file: Path | None = None

    def has(self, keys: Iterable[str]) -> bool:
        """Return whether any of these host keys is in any of the known_hosts files."""
        texts = [file.read_text("utf-8", "replace") for file in self.files]
        return any(key in text for key in keys for text in texts)


def host_key_lookup(connection: Connection) -> HostKeyLookup:
    """Return how ssh looks up a node's host key, from its effective settings (``ssh -G``)."""
    if connection.local:
        return HostKeyLookup()
    argv = [*NodeBackend(connection, None, 0).ssh(), "-G", connection.address]
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise B2ctError(f"ssh does not show its settings: {result.stderr.strip()}")
    ssh_config = {}
    for line in result.stdout.splitlines():
        option, _, value = line.partition(" ")
        ssh_config[option] = value
    host = ssh_config["hostname"]
    port = ssh_config["port"]
    file_names = []
    for file_list in (ssh_config["userknownhostsfile"], ssh_config["globalknownhostsfile"]):
        # ssh prints one name with spaces just like several names, so try each reading.
        file_names += [file_list, *file_list.split(), *_split_paths(file_list)]
    files = (Path(name).expanduser() for name in file_names)
    user_file = _split_paths(ssh_config["userknownhostsfile"])[0]
    return HostKeyLookup(
        ssh_config.get("hostkeyalias") or (host if port == "22" else f"[{host}]:{port}"),
        tuple(dict.fromkeys(file for file in files if file.is_file())),
        ssh_config["stricthostkeychecking"] not in {"false", "accept-new"},
        None if user_file in {"none", os.devnull} else Path(user_file).expanduser(),
    )


def _split_paths(file_list: str) -> list[str]:
    """Split a list of absolute paths, which may contain spaces."""
    return re.split(r" (?=[/~])", file_list)


def edit_known_hosts(
    running: RunningSite,
    nodes: Collection[str],
    local_files: Collection[str],
    action: str,
    lines: str,
) -> None:
    """Change known_hosts files: ``local_files`` on this workstation, then those on ``nodes``.

    The role's ``edit.sh`` does it. ``action`` is ``add`` or ``replace`` with ``lines`` of the form
    ``OLD TYPE NEW`` (host keys), or ``forget`` with host names.
    """
    if local_files:
        command = role_script_command("known_hosts", "edit.sh", action, *local_files)
        result = subprocess.run(
            ["/bin/sh", "-c", command], input=lines, capture_output=True, text=True, check=False
        )
        if result.returncode != 0:
            raise B2ctError(
                f"cannot change this workstation's known_hosts: {result.stderr.strip()}"
            )
    run_on_nodes(
        running,
        nodes,
        "change known_hosts",
        role_script_command("known_hosts", "edit.sh", action),
        lines,
    )
