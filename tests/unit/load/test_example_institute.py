"""The second example site has no problem, and what it asks for reaches installers and roles."""

from pathlib import Path

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.render import NoHashes, render_node

FOLDER = Path(__file__).parents[3] / "inventories" / "example-institute"


def test_the_kickstart_has_disks_proxy_route_and_card():
    site = load_site(FOLDER)
    text = render_node(site, site.resolved["gpu2"], NoHashes()).text
    for part in (
        "--level=RAID1",
        "--level=RAID6",
        "--proxy=http://squid.example.org:3128",
        "10.50.0.0/16",
        "intel_iommu=on",
    ):
        assert part in text, part


def test_all_nodes_mount_the_datastores():
    assert set(inventory(load_site(FOLDER)).members()["nfs_client"]) == {"control1", "gpu1", "gpu2"}
