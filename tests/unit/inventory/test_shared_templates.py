"""A template shared with other users names the owners of the site's images and networks."""

from pathlib import Path

from b2ct.inventory.roles.opennebula_objects import site_variables
from b2ct.load import load_site
from tests.support.sites.cloud_sites import IMAGE, SMALL_TEMPLATE, write_site


def template_attributes(folder: Path, *opennebula_yaml: str) -> dict:
    """Return the attributes of the small template, in a site with these additional settings."""
    variables = site_variables(
        load_site(write_site(folder, IMAGE, SMALL_TEMPLATE, *opennebula_yaml))
    )
    return variables["opennebula_objects_templates"][0]["attributes"]


def test_shared_template_names_owners_of_image_and_network(tmp_path: Path) -> None:
    actual = template_attributes(
        tmp_path,
        "templates: {small: {mode: '644'}}",
        "{users: {ada: {}}, images: {os: {owner: ada}}}",
    )
    assert actual["DISK"] == {"IMAGE": "os", "IMAGE_UNAME": "ada"}
    assert actual["NIC"] == {"NETWORK": "private", "NETWORK_UNAME": "oneadmin"}


def test_private_template_and_other_disks_get_no_owner_added(tmp_path: Path) -> None:
    """The other disks already name an owner, use an image that is not the site's, or use none."""
    assert template_attributes(tmp_path)["DISK"] == {"IMAGE": "os"}
    disks = [{"IMAGE": "os", "IMAGE_UID": 7}, {"IMAGE": "of-each-user"}, {"SIZE": 64}]
    shared = f"templates: {{small: {{mode: '644', attributes: {{DISK: {disks}}}}}}}"
    assert template_attributes(tmp_path, shared)["DISK"] == disks
