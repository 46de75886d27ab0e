"""Test that the nodes of a datastore with a shared transfer driver really share its storage."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from textwrap import indent
from typing import Any, Final
from uuid import uuid4

from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node import packing
from b2ct.shared.node.storage_drivers import NEED_SHARED_FS_DRIVERS

#: Prints oned's enabled datastores, each with the hosts of its clusters that run real VMs and are
#: not offline.
DATASTORES_SCRIPT: Final = packing.script("oned_datastores")
#: Create the directory if needed: for a system datastore, the drivers do so only for its first VM.
_WRITE_SCRIPT: Final = '{ test -d "$1" || { mkdir "$1" && echo made; }; } && echo "$2" >"$1/$2"'
_READ_SCRIPT: Final = Path(__file__).with_name("read_shared_file.sh").read_text("utf-8")
_REMOVE_SCRIPT: Final = 'rm -f "$1/$2"; test "$3" != made || rmdir "$1"'
_LVM_SCRIPT: Final = Path(__file__).with_name("lvm_access.sh").read_text("utf-8")


@dataclass(frozen=True)
class SharedDatastore:
    """A datastore whose ``nodes`` must share ``folder``.

    With ``on_demand``, OpenNebula mounts the datastore when a VM first needs it.
    """

    name: str
    folder: str
    nodes: tuple[str, ...]
    on_demand: bool


def select_shared(
    datastores: Sequence[Mapping[str, Any]], frontend: str
) -> Iterator[SharedDatastore]:
    """Yield the datastores in the output of :data:`DATASTORES_SCRIPT` that need shared storage.

    It must be shared by the datastore's hosts and, for an image datastore, by the nodes that import
    images.
    """
    for datastore in datastores:
        if datastore["driver"] in NEED_SHARED_FS_DRIVERS and datastore["hosts"]:
            # The front-end imports images, unless the datastore has a bridge list.
            importers = [] if datastore["system"] else datastore["bridges"] or [frontend]
            nodes = tuple(dict.fromkeys([*importers, *sorted(datastore["hosts"])]))
            folder = datastore["folder"].replace("//", "/")
            yield SharedDatastore(datastore["name"], folder, nodes, datastore["on_demand"])


def sharing_problems(hosts: RemoteHosts, store: SharedDatastore) -> dict[str, str]:
    """Test that a datastore's nodes really share its folder, and return the problems by node.

    oneadmin writes a file on one node, and must see it, own it and be able to write it on the
    others. Nodes to which ``hosts`` has no connection are skipped. So are nodes that have not yet
    mounted an on-demand datastore, for which findmnt exits with 1.
    """
    names = [name for name in store.nodes if name in hosts.connections]
    if store.on_demand:
        mount_results = hosts.run_each(
            dict.fromkeys(names, f"findmnt -M {shlex.quote(store.folder)}")
        )
        names = [name for name in names if mount_results[name].code != 1]
    if len(names) < 2:
        return {}
    writer, *readers = names
    label = f"{store.name} ({store.folder})"
    test_file = f".b2ct-verify-{uuid4().hex}"

    def as_oneadmin(script: str, *arguments: str) -> str:
        """Return a command that runs a script as oneadmin on the folder and the test file."""
        shell = ["sh", "-c", script, "sh", store.folder, test_file, *arguments]
        return shlex.join(["runuser", "-u", "oneadmin", "--", *shell])

    write_result = hosts.run_each({writer: as_oneadmin(_WRITE_SCRIPT)})[writer]
    if write_result.code:
        return {writer: f"{label}: oneadmin cannot write there on {writer}: {write_result.reason}"}
    try:
        read_results = hosts.run_each(dict.fromkeys(readers, as_oneadmin(_READ_SCRIPT, writer)))
    finally:
        hosts.run_each({writer: as_oneadmin(_REMOVE_SCRIPT, write_result.text)})
    return {
        name: f"{label}: {name} {'cannot be asked: ' if result.code else ''}{result.reason}"
        for name, result in read_results.items()
        if result.code or result.text
    }


def volume_groups(datastores: Sequence[Mapping[str, Any]]) -> dict[str, list[str]]:
    """Return the volume groups that OpenNebula's LVM drivers look for, each with its hosts.

    The ``fs_lvm`` drivers use one group per system datastore, and ``lvm`` one per image datastore.
    """
    hosts_by_group = {}
    for datastore in datastores:
        lvm_drivers = ("fs_lvm", "fs_lvm_ssh") if datastore["system"] else ("lvm",)
        if datastore["driver"] in lvm_drivers and datastore["hosts"]:
            hosts_by_group[f"vg-one-{datastore['id']}"] = datastore["hosts"]
    return hosts_by_group


def lvm_problems(hosts: RemoteHosts, volume_group: str, names: Sequence[str]) -> dict[str, str]:
    """Return why oneadmin cannot use a volume group, for each named host on which it cannot.

    Hosts to which ``hosts`` has no connection are skipped.
    """
    command = shlex.join(
        ["runuser", "-u", "oneadmin", "--", "sh", "-c", _LVM_SCRIPT, "sh", volume_group]
    )
    results = hosts.run_each({name: command for name in names if name in hosts.connections})
    messages = {}
    for name, result in results.items():
        if result.code or result.text:
            prefix = "cannot be asked: " if result.code else ""
            messages[name] = indent(result.reason or "it gives no reason", f"{name} {prefix}")
    return messages
