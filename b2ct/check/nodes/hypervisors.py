"""Notes about features that a site expects of its hypervisors, but b2ct does not set up."""

from __future__ import annotations

from typing import Final

from b2ct.check.report import Report, short_list
from b2ct.check.setups import hardware_setups
from b2ct.derived.datastore_folders import datastore_location, linked_volume, outside_volume_mounts
from b2ct.model import Family, Role
from b2ct.model.opennebula.cloud import DatastoreType

_OPENNEBULA_SECTION: Final = "opennebula"
_DOCS_PAGE: Final = "docs/reference/opennebula.md"


def check_datastore_volumes(report: Report) -> None:
    """Note datastore volumes that are neither at the datastore location nor linked there."""
    site = report.site
    datastore_dir = datastore_location(site)
    cloud_nodes = set(site.with_role(Role.CONTROL, Role.HYPERVISOR))
    for setup in hardware_setups(site):
        unlinked_nodes = (
            name for name in setup.nodes if name in cloud_nodes and not linked_volume(site, name)
        )
        node = next(unlinked_nodes, None)
        if not node:
            continue
        for name, mount in outside_volume_mounts(site, node).items():
            report.note(
                setup.path("volumes", name, "mount"),
                f"OpenNebula has other storage for {datastore_dir}, so it does not use the volume"
                f" at {mount}",
                f"mount it at {datastore_dir}/ID, with the ID of a datastore; on an installed"
                f" node, link to it (see {_DOCS_PAGE}, A volume that is mounted elsewhere)",
                depends_on=[*setup.depends_on("volumes"), (_OPENNEBULA_SECTION, "settings")],
            )


def check_backup_apparmor(report: Report) -> None:
    """Note that AppArmor on Debian hypervisors can make incremental backups fail."""
    site = report.site
    stores = site.opennebula.datastores
    backup_stores = [name for name, store in stores.items() if store.type is DatastoreType.BACKUP]
    debian_hosts = [
        name
        for name, node in site.resolved.items()
        if Role.HYPERVISOR in node.roles and node.release.family is Family.DEBIAN
    ]
    if backup_stores and debian_hosts:
        report.note(
            (_OPENNEBULA_SECTION, "datastores", backup_stores[0]),
            f"incremental backups of running VMs can fail on {short_list(debian_hosts)}: the"
            " AppArmor profiles of Debian's libvirt forbid merging snapshots",
            "make full backups, or set opennebula_node_apparmor: false (see"
            f" {_DOCS_PAGE}, AppArmor)",
            depends_on=[("nodes",), ("install",)],
        )
