"""Notes about what a site expects of its hypervisors, and b2ct does not set up there."""

from __future__ import annotations

from typing import Final

from b2ct.check.report import Report, short_list
from b2ct.check.setups import setups
from b2ct.derived.datastore_folders import linked_volume, location, volumes_elsewhere
from b2ct.model import Family, Role
from b2ct.model.opennebula.cloud import DatastoreType

_CLOUD: Final = "opennebula"
_PAGE: Final = "docs/reference/opennebula.md"


def datastore_volumes(report: Report) -> None:
    """A volume for datastores is mounted where OpenNebula writes them, or can be linked there."""
    site = report.site
    place = location(site)
    cloud = set(site.with_role(Role.CONTROL, Role.HYPERVISOR))
    for setup in setups(site):
        unlinked = (name for name in setup.nodes if name in cloud and not linked_volume(site, name))
        node = next(unlinked, None)
        if not node:
            continue
        for name, mount in volumes_elsewhere(site, node).items():
            report.note(
                setup.path("volumes", name, "mount"),
                f"OpenNebula has other storage for {place}, so it does not use the volume at"
                f" {mount}",
                f"mount it at {place}/ID, with the ID of a datastore; on an installed node, link"
                f" to it (see {_PAGE}, A volume that is mounted elsewhere)",
                depends_on=[*setup.depends_on("volumes"), (_CLOUD, "settings")],
            )


def backups(report: Report) -> None:
    """AppArmor does not stand in the way of backups."""
    site = report.site
    stores = site.opennebula.datastores
    kept = [name for name, store in stores.items() if store.type is DatastoreType.BACKUP]
    debian = [
        name
        for name, node in site.resolved.items()
        if Role.HYPERVISOR in node.roles and node.release.family is Family.DEBIAN
    ]
    if kept and debian:
        report.note(
            (_CLOUD, "datastores", kept[0]),
            f"incremental backups of running VMs can fail on {short_list(debian)}: the"
            " AppArmor profiles of Debian's libvirt forbid merging snapshots",
            f"make full backups, or set opennebula_node_apparmor: false (see {_PAGE}, AppArmor)",
            depends_on=[("nodes",), ("install",)],
        )
