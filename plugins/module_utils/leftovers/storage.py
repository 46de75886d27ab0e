"""NFS mounts and Ceph keys that a node still has but that site.yml no longer asks for."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

from .node import Item, delete, node_glob, read_text, run

_DESCRIPTION = re.compile(r"^Description=b2ct: NFS folder (\S+)$", re.MULTILINE)
_SECRET = re.compile(r"<name>b2ct ([0-9a-f-]{36})</name>")


def former_storage(site: dict[str, Any]) -> Iterator[Item]:
    """Yield the NFS mounts and libvirt Ceph secrets that site.yml no longer asks for.

    ``site`` has the node's variables. If ``nfs_paths`` or ``ceph_secret`` is missing from them,
    that kind is not checked.
    """
    for unit in node_glob("/etc/systemd/system/*.automount") if "nfs_paths" in site else ():
        match = _DESCRIPTION.search(read_text(unit))
        if match and match[1] not in site["nfs_paths"]:
            detail = "an NFS mount; its files stay on the server"
            yield Item("mount", match[1], detail, partial(_unmount, unit))
    for file in node_glob("/etc/libvirt/secrets/*.xml") if "ceph_secret" in site else ():
        match = _SECRET.search(read_text(file))
        if match and match[1] != site["ceph_secret"]:
            is_in_use = any(
                match[1] in read_text(domain_xml)
                for domain_xml in node_glob("/run/libvirt/qemu/*.xml")
            )
            blocked = "a virtual machine here uses it; move or end that VM" if is_in_use else ""
            remove = partial(run, "virsh", "-c", "qemu:///system", "secret-undefine", match[1])
            yield Item(
                "secret", match[1], "libvirt's copy of a key of Ceph", remove, blocked=blocked
            )


def _unmount(automount: Path) -> None:
    """Stop, disable and delete an automount unit and its mount unit."""
    units = (automount.with_suffix(".mount"), automount)
    # Stop the mount first: that fails while files are open, but stopping the automount would detach
    # it anyway.
    for unit in units:
        run("systemctl", "stop", unit.name)
    run("systemctl", "disable", *(unit.name for unit in units))
    delete(units)
    run("systemctl", "daemon-reload")
