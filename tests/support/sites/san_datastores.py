"""A site with datastores on a SAN."""

from b2ct.inventory.roles.opennebula_objects import site_variables
from b2ct.load import load_site
from tests.support.sites.cloud_sites import write_site

LUNS = "transport: fc, luns: {a: {wwid: '350000b2c70000001'}}"
GFS2 = ""


def san_site(folder, san, *cloud, **sections):
    if "lvm" not in san:
        sections["cluster"] = "{name: unit}"
    fenced = "box: {fence: [{agent: fence_b2ctlab}]}"
    return write_site(folder, *cloud, san=f"{{{LUNS}, {san}}}", hardware=fenced, **sections)


def deployed(file):
    """Return the driver and all attributes that the role gives each datastore."""
    variables = site_variables(load_site(file))
    return {
        store["name"]: (
            store.get("tm_mad"),
            store.get("driver_attributes", {}) | store.get("attributes", {}),
        )
        for store in variables["opennebula_objects_datastores"]
    }
