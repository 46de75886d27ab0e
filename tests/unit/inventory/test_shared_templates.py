"""A template that others start names the owners of the site's images and networks."""

from pathlib import Path

from b2ct.inventory.roles.opennebula_objects import site_variables
from b2ct.load import load_site
from tests.support.sites.cloud_sites import IMAGE, SMALL_TEMPLATE, write_site


def attributes(folder: Path, *cloud: str) -> dict:
    variables = site_variables(load_site(write_site(folder, IMAGE, SMALL_TEMPLATE, *cloud)))
    return variables["opennebula_objects_templates"][0]["attributes"]


def test_a_shared_template_means_the_site_s_objects(tmp_path: Path) -> None:
    found = attributes(
        tmp_path,
        "templates: {small: {mode: '644'}}",
        "{users: {ada: {}}, images: {os: {owner: ada}}}",
    )
    assert found["DISK"] == {"IMAGE": "os", "IMAGE_UNAME": "ada"}
    assert found["NIC"] == {"NETWORK": "private", "NETWORK_UNAME": "oneadmin"}


def test_all_else_stays_as_it_is_written(tmp_path: Path) -> None:
    assert attributes(tmp_path)["DISK"] == {"IMAGE": "os"}
    disks = [{"IMAGE": "os", "IMAGE_UID": 7}, {"IMAGE": "of-each-user"}, {"SIZE": 64}]
    shared = f"templates: {{small: {{mode: '644', attributes: {{DISK: {disks}}}}}}}"
    assert attributes(tmp_path, shared)["DISK"] == disks
