"""Test that the machines of a datastore with a shared transfer driver really share its storage."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final
from uuid import uuid4

from b2ct.node import packing
from b2ct.node.storage_drivers import NEED_SHARED_FOLDER
from b2ct.remote.hosts import RemoteHosts

#: Prints oned's enabled datastores, each with the hosts of its clusters that run real machines and
#: are not offline.
DATASTORES: Final = packing.script("oned_datastores")
#: The drivers make the folder of a system datastore when its first machine starts.
_WRITE: Final = '{ test -d "$1" || { mkdir "$1" && echo made; }; } && echo "$2" >"$1/$2"'
#: NFS may remember that a name did not exist; reading the folder makes it ask again.
_READ: Final = """
ls "$1/.." "$1" >/dev/null 2>&1
grep -qsx "$2" "$1/$2" || { echo "does not see a file that $3 wrote there"; exit; }
test -O "$1/$2" || { echo "sees oneadmin's file as one of $(stat -c '%U (%u)' "$1/$2")"; exit; }
test -w "$1" -a -w "$1/$2" || echo "does not let oneadmin write there"
"""
_REMOVE: Final = 'rm -f "$1/$2"; test "$3" != made || rmdir "$1"'

#: What the LVM drivers do: they run LVM through sudo, and write to a volume without it.
_LVM: Final = """
sudo -n vgdisplay "$1" >/dev/null 2>&1 || echo "does not show oneadmin the volume group $1"
id -Gn 2>/dev/null | grep -qw disk || echo "does not have oneadmin in the group disk"
"""


@dataclass(frozen=True)
class SharedDatastore:
    """A datastore whose ``machines`` must share ``folder``.

    OpenNebula mounts one that is ``on_demand`` when a machine first needs it.
    """

    name: str
    folder: str
    machines: tuple[str, ...]
    on_demand: bool


def shared(datastores: Sequence[Mapping[str, Any]], frontend: str) -> Iterator[SharedDatastore]:
    """Yield the shared ones among the datastores that :data:`DATASTORES` prints."""
    for one in datastores:
        if one["driver"] in NEED_SHARED_FOLDER and one["hosts"]:
            # Images are imported by the front-end, unless other machines are named for that.
            importers = [] if one["system"] else one["bridges"] or [frontend]
            machines = tuple(dict.fromkeys([*importers, *sorted(one["hosts"])]))
            folder = one["folder"].replace("//", "/")
            yield SharedDatastore(one["name"], folder, machines, one["on_demand"])


def problems(hosts: RemoteHosts, store: SharedDatastore) -> list[str]:
    """Write a file as oneadmin on one machine, and return what is wrong with it on the others.

    Machines to which ``hosts`` has no connection are left out.
    """
    names = [name for name in store.machines if name in hosts.connections]
    if store.on_demand:
        asked = hosts.run_each(dict.fromkeys(names, f"findmnt -M {shlex.quote(store.folder)}"))
        names = [name for name in names if asked[name].code != 1]
    if len(names) < 2:
        return []
    writer, *readers = names
    where = f"{store.name} ({store.folder})"
    file = f".b2ct-verify-{uuid4().hex}"

    def as_oneadmin(script: str, *words: str) -> str:
        shell = ["sh", "-c", script, "sh", store.folder, file, *words]
        return shlex.join(["runuser", "-u", "oneadmin", "--", *shell])

    written = hosts.run_each({writer: as_oneadmin(_WRITE)})[writer]
    if written.code:
        return [f"{where}: oneadmin cannot write there on {writer}: {written.reason}"]
    try:
        read = hosts.run_each(dict.fromkeys(readers, as_oneadmin(_READ, writer)))
    finally:
        hosts.run_each({writer: as_oneadmin(_REMOVE, written.text)})
    return [
        f"{where}: {name} {'cannot be asked: ' if done.code else ''}{done.reason}"
        for name, done in read.items()
        if done.code or done.text
    ]


def volume_groups(datastores: Sequence[Mapping[str, Any]]) -> dict[str, list[str]]:
    """Return the volume groups that OpenNebula's LVM drivers look for, each with its hosts."""
    hosts_by_group = {}
    for datastore in datastores:
        lvm_drivers = ("fs_lvm", "fs_lvm_ssh") if datastore["system"] else ("lvm",)
        if datastore["driver"] in lvm_drivers and datastore["hosts"]:
            hosts_by_group[f"vg-one-{datastore['id']}"] = datastore["hosts"]
    return hosts_by_group


def lvm_problems(hosts: RemoteHosts, group: str, names: Sequence[str]) -> list[str]:
    """Return why oneadmin cannot use a volume group on the hosts that ``hosts`` can ask."""
    command = shlex.join(["runuser", "-u", "oneadmin", "--", "sh", "-c", _LVM, "sh", group])
    asked = hosts.run_each({name: command for name in names if name in hosts.connections})
    messages = []
    for name, result in asked.items():
        if result.code or result.text:
            prefix = "cannot be asked: " if result.code else ""
            messages += [f"{name} {prefix}{line}" for line in result.reason.splitlines()]
    return messages
