"""Test that example-institute is valid, and that its settings reach installers and roles."""

from pathlib import Path

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.load.vault import Secrets
from b2ct.render import render_node

SITE_DIR = Path(__file__).parents[3] / "inventories" / "example-institute"


def test_kickstart_has_raid_proxy_route_and_iommu_settings():
    site = load_site(SITE_DIR)
    kickstart = render_node(site, site.resolved["gpu2"], Secrets("site")).text
    for expected in (
        "--level=RAID1",
        "--level=RAID6",
        "--proxy=http://squid.example.org:3128",
        "10.50.0.0/16",
        "intel_iommu=on",
    ):
        assert expected in kickstart, expected


def test_all_nodes_mount_the_datastores():
    assert set(inventory(load_site(SITE_DIR)).members()["nfs_client"]) == {
        "control1",
        "gpu1",
        "gpu2",
    }
