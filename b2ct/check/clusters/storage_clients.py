"""Rules about NFS mounts and an existing Ceph cluster."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from b2ct.check.report import Report, short_list
from b2ct.derived.datastore_folders import (
    datastore_location,
    gfs2_mounts,
    is_inside,
    nfs_mounts,
    paths_overlap,
    replicated_mounts,
)
from b2ct.derived.datastores import ceph_datastores
from b2ct.model import Family, Role, Site
from b2ct.model.nodes.risks import Risk
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.shared.suggest import did_you_mean

#: Directories that must stay local, so that a node can boot and admins and OpenNebula can log in.
_NODE_LOCAL_DIRS: Final = (
    "/boot",
    "/etc",
    "/home",
    "/root",
    "/run",
    "/usr",
    "/var/log",
    ONEADMIN_HOME,
)
_SETTINGS_PATH: Final = ("opennebula", "settings")


def check_nfs_nodes(report: Report) -> None:
    """Check that the nodes named by each NFS mount exist."""
    site = report.site
    for name, export in site.nfs.items():
        for position, node in enumerate(export.nodes or ()):
            if node not in site.nodes:
                report.problem(
                    ("nfs", name, "nodes", position),
                    f"unknown node {node!r}",
                    did_you_mean(node, site.nodes),
                    depends_on=[("nodes", node)],
                )


def check_nfs_mount_points(report: Report) -> None:
    """Check that no NFS mount hides another directory or mount, or is hidden by one."""
    site = report.site
    for name, export in site.nfs.items():
        path = export.mount or datastore_location(site)
        if conflict := next(_mount_conflicts(site, name, path), None):
            message, hint = conflict
            report.problem(
                ("nfs", name, "mount"),
                message,
                hint,
                depends_on=[("nfs",), ("nodes",), ("hardware",), ("san",), ("ha",), _SETTINGS_PATH],
            )


def _mount_conflicts(site: Site, name: str, path: str) -> Iterator[tuple[str, str]]:
    """Yield (message, hint) for each conflict of the NFS export ``name`` mounted at ``path``."""
    if {".", ".."} & set(path.split("/")):
        yield f"{path} has . or .. in it", "write the folder's own path"
    for folder in _NODE_LOCAL_DIRS:
        if is_inside(folder, path):
            yield (
                f"{path} would hide {folder}, which each node needs for itself",
                "choose a folder of its own; for all datastores, remove mount",
            )
    if path != datastore_location(site) and is_inside(datastore_location(site), path):
        yield (
            f"the datastores are in {datastore_location(site)}, which root may not create on"
            " the server",
            "export that folder itself, and remove mount",
        )
    for node, mounts in nfs_mounts(site).items():
        if name not in mounts:
            continue
        for key, volume in site.resolved[node].volumes.items():
            if volume.mount and is_inside(volume.mount, path):
                yield (
                    f"{path} would hide the volume {key} of {node}",
                    "choose another place, or remove that volume",
                )
        earlier_exports = list(mounts)[: list(mounts).index(name)]
        other_mounts = {mounts[key]: f"nfs.{key}" for key in earlier_exports}
        other_mounts |= dict.fromkeys(gfs2_mounts(site, node), "the SAN's file system")
        for mount, description in other_mounts.items():
            if paths_overlap(mount, path):
                yield (
                    f"{node} has {description} at {mount}, and one would be inside the other",
                    "mount them side by side",
                )
        for mount in replicated_mounts(site, node):
            if paths_overlap(mount, path):
                yield (
                    f"{mount} moves with the HA pair, and would hide {path} or be hidden",
                    "write DATASTORE_LOCATION: /srv/datastores under opennebula.settings, and"
                    " mount there"
                    " (see docs/optional/use-nfs-or-ceph.md, With an HA pair)",
                )


def check_nfs_options(report: Report) -> None:
    """Check that NFS mounts for datastores are writable, and not soft."""
    site = report.site
    for name, export in site.nfs.items():
        if not paths_overlap(export.mount or datastore_location(site), datastore_location(site)):
            continue
        for position, option in enumerate(export.options):
            path = ("nfs", name, "options", position)
            if option == "ro":
                report.problem(path, "OpenNebula must write to its datastores", "remove it")
            elif option in ("soft", "softerr"):
                report.risk(
                    Risk.NFS_SOFT_MOUNT,
                    path,
                    "while the server is unreachable, VMs' writes fail instead of waiting,"
                    " which can damage their file systems",
                    "remove it",
                )


def check_ceph(report: Report) -> None:
    """Check that a datastore uses the Ceph cluster, and hypervisors can install its client."""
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
    el_hypervisors = [
        name
        for name in site.with_role(Role.HYPERVISOR)
        if site.resolved[name].release.family is Family.EL
    ]
    has_ceph_repository = any(
        "ceph" in f"{repository.name} {repository.url}" and repository.family is not Family.DEBIAN
        for repository in site.install.repositories
    )
    if el_hypervisors and not has_ceph_repository:
        report.note(
            ("ceph",),
            f"Enterprise Linux has no package ceph-common for {short_list(el_hypervisors)}",
            "add Ceph's repository to install.repositories (see"
            " docs/optional/use-nfs-or-ceph.md, Enterprise Linux)",
            depends_on=[("install",), ("nodes",)],
        )
