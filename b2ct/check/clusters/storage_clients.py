"""Rules about NFS mounts and an existing Ceph cluster."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from b2ct.check.report import Report, short_list
from b2ct.derived.datastore_folders import (
    gfs2_mounts,
    inside,
    location,
    nested,
    nfs_mounts,
    replicated_mounts,
)
from b2ct.derived.datastores import ceph_datastores
from b2ct.model import Family, Role, Site
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.text.suggest import did_you_mean

#: What a node needs of its own, to start and to let admins and OpenNebula log in.
_OWN: Final = ("/boot", "/etc", "/home", "/root", "/run", "/usr", "/var/log", ONEADMIN_HOME)
_SETTINGS: Final = ("opennebula", "settings")


def nfs_nodes(report: Report) -> None:
    """The nodes of a mount exist."""
    site = report.site
    for name, one in site.nfs.items():
        for position, node in enumerate(one.nodes or ()):
            if node not in site.nodes:
                report.problem(
                    ("nfs", name, "nodes", position),
                    f"unknown node {node!r}",
                    did_you_mean(node, site.nodes),
                    depends_on=[("nodes", node)],
                )


def nfs_places(report: Report) -> None:
    """A mount hides nothing, and nothing hides it."""
    site = report.site
    for name, one in site.nfs.items():
        path = one.mount or location(site)
        if conflict := next(_clashes(site, name, path), None):
            message, hint = conflict
            report.problem(
                ("nfs", name, "mount"),
                message,
                hint,
                depends_on=[("nfs",), ("nodes",), ("hardware",), ("san",), ("ha",), _SETTINGS],
            )


def _clashes(site: Site, name: str, path: str) -> Iterator[tuple[str, str]]:
    """Yield message and hint for each thing that is in the way of a mount point."""
    if {".", ".."} & set(path.split("/")):
        yield f"{path} has . or .. in it", "write the folder's own path"
    for folder in _OWN:
        if inside(folder, path):
            yield (
                f"{path} would hide {folder}, which each node needs for itself",
                "choose a folder of its own; for all datastores, remove mount",
            )
    if path != location(site) and inside(location(site), path):
        yield (
            f"the datastores are in {location(site)}, which root may not create on the server",
            "export that folder itself, and remove mount",
        )
    for node, mounts in nfs_mounts(site).items():
        if name not in mounts:
            continue
        for key, volume in site.resolved[node].volumes.items():
            if volume.mount and inside(volume.mount, path):
                yield (
                    f"{path} would hide the volume {key} of {node}",
                    "choose another place, or remove that volume",
                )
        earlier = list(mounts)[: list(mounts).index(name)]
        others = {mounts[key]: f"nfs.{key}" for key in earlier}
        others |= dict.fromkeys(gfs2_mounts(site, node), "the SAN's file system")
        for mount, what in others.items():
            if nested(mount, path):
                yield (
                    f"{node} has {what} at {mount}, and one would be inside the other",
                    "mount them side by side",
                )
        for mount in replicated_mounts(site, node):
            if nested(mount, path):
                yield (
                    f"{mount} moves with the HA pair, and would hide {path} or be hidden",
                    "write DATASTORE_LOCATION: /srv/datastores under opennebula.settings, and"
                    " mount there"
                    " (see docs/optional/use-nfs-or-ceph.md, With an HA pair)",
                )


def nfs_options(report: Report) -> None:
    """Disks of virtual machines can be written, and no write is given up."""
    site = report.site
    for name, one in site.nfs.items():
        if not nested(one.mount or location(site), location(site)):
            continue
        for position, option in enumerate(one.options):
            path = ("nfs", name, "options", position)
            if option == "ro":
                report.problem(path, "OpenNebula must write to its datastores", "remove it")
            elif option in ("soft", "softerr"):
                report.note(
                    path,
                    "while the server is unreachable, VMs' writes fail instead of waiting,"
                    " which can damage their file systems",
                    "remove it",
                )


def ceph(report: Report) -> None:
    """A datastore uses the cluster, and the hypervisors can install its client."""
    site = report.site
    if site.ceph is None:
        return
    if site.ceph.user.startswith("client."):
        user = site.ceph.user.removeprefix("client.")
        report.problem(("ceph", "user"), "Ceph's programs add 'client.'", f"write user: {user}")
    if not ceph_datastores(site):
        report.note(
            ("ceph",),
            "no datastore of OpenNebula uses this cluster",
            "add one with ds_mad: ceph (see docs/optional/use-nfs-or-ceph.md, Ceph RBD)",
            depends_on=[("opennebula",)],
        )
    el = [
        name
        for name in site.with_role(Role.HYPERVISOR)
        if site.resolved[name].release.family is Family.EL
    ]
    has_ceph_repository = any(
        "ceph" in f"{repository.name} {repository.url}" and repository.family is not Family.DEBIAN
        for repository in site.install.repositories
    )
    if el and not has_ceph_repository:
        report.note(
            ("ceph",),
            f"Enterprise Linux has no package ceph-common for {short_list(el)}",
            "add Ceph's repository to install.repositories (see"
            " docs/optional/use-nfs-or-ceph.md, Enterprise Linux)",
            depends_on=[("install",), ("nodes",)],
        )
