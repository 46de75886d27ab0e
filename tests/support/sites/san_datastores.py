"""A site with datastores on a SAN."""

from b2ct.inventory.roles.opennebula_objects import site_variables
from b2ct.load import load_site
from tests.support.sites.cloud_sites import write_site

LUNS = "transport: fc, luns: {a: {wwid: '350000b2c70000001'}}"
GFS2 = ""


def san_site(folder, san, *opennebula_parts, **sections):
    """Write a site with fencing and these SAN settings; add a cluster unless they name LVM."""
    if "lvm" not in san:
        sections["cluster"] = "{name: unit}"
    fenced_hardware = "box: {fence: [{agent: fence_b2ctlab}]}"
    return write_site(
        folder, *opennebula_parts, san=f"{{{LUNS}, {san}}}", hardware=fenced_hardware, **sections
    )


def deployed_datastores(site_file):
    """Return ``(tm_mad, all attributes)`` by name for the datastores that the role gets."""
    variables = site_variables(load_site(site_file))
    return {
        datastore["name"]: (
            datastore.get("tm_mad"),
            datastore.get("driver_attributes", {}) | datastore.get("attributes", {}),
        )
        for datastore in variables["opennebula_objects_datastores"]
    }
