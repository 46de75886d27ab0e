"""NFS mounts and keys of Ceph that a node has, and site.yml no longer has."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

from .node import Item, delete, matching, read, run

_DESCRIPTION = re.compile(r"^Description=b2ct: NFS folder (\S+)$", re.MULTILINE)
_SECRET = re.compile(r"<name>b2ct ([0-9a-f-]{36})</name>")


def former_storage(site: dict[str, Any]) -> Iterator[Item]:
    """Iterate over the former mounts, and the former secrets of libvirt."""
    for unit in matching("/etc/systemd/system/*.automount") if "nfs_paths" in site else ():
        found = _DESCRIPTION.search(read(unit))
        if found and found[1] not in site["nfs_paths"]:
            detail = "an NFS mount; its files stay on the server"
            yield Item("mount", found[1], detail, partial(_unmount, unit))
    for file in matching("/etc/libvirt/secrets/*.xml") if "ceph_secret" in site else ():
        found = _SECRET.search(read(file))
        if found and found[1] != site["ceph_secret"]:
            used = any(found[1] in read(one) for one in matching("/run/libvirt/qemu/*.xml"))
            blocked = "a virtual machine here uses it; move or end that VM" if used else ""
            remove = partial(run, "virsh", "-c", "qemu:///system", "secret-undefine", found[1])
            yield Item(
                "secret", found[1], "libvirt's copy of a key of Ceph", remove, blocked=blocked
            )


def _unmount(automount: Path) -> None:
    units = (automount.with_suffix(".mount"), automount)
    # The mount first: it refuses while files are open, whereas the automount would detach it.
    for unit in units:
        run("systemctl", "stop", unit.name)
    run("systemctl", "disable", *(unit.name for unit in units))
    delete(units)
    run("systemctl", "daemon-reload")
