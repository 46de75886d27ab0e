"""Values that the site model derives without Ansible or templates."""

from __future__ import annotations

from ipaddress import IPv4Address
from itertools import pairwise
from pathlib import Path

from b2ct.load import load_site
from tests.support.sites.site_texts import BASE


def format_ranges(ranges: tuple[tuple[int, int], ...]) -> list[str]:
    """Return each range of integers as ``first-last`` in IPv4 notation."""
    return [f"{IPv4Address(first)}-{IPv4Address(last)}" for first, last in ranges]


def test_taken_service_addresses_are_merged_into_disjoint_ranges(tmp_path: Path) -> None:
    """Taken are the nodes' addresses, the gateway (.1), the VIP (.5) and the VM ranges.

    The two adjacent VM ranges must become one. The free addresses lie right next to taken ones.
    """
    text = BASE.replace(
        "      gateway: 10.20.0.1\n",
        "      gateway: 10.20.0.1\n"
        "      vm_ranges:\n"
        "        - {first: 10.20.0.200, last: 10.20.0.220}\n"
        "        - {first: 10.20.0.221, last: 10.20.0.230}\n",
    )
    (tmp_path / "site.yml").write_text(text)
    site = load_site(tmp_path)
    node_addresses = sorted(
        link.ipv4.ip for node in site.resolved.values() if (link := node.service_link)
    )
    ranges = site.taken_service_ipv4
    range_texts = format_ranges(ranges)
    assert "10.20.0.200-10.20.0.230" in range_texts
    assert any(first <= int(IPv4Address("10.20.0.5")) <= last for first, last in ranges)
    for address in (*node_addresses, IPv4Address("10.20.0.1")):
        assert any(first <= int(address) <= last for first, last in ranges)
    assert all(previous[1] + 1 < following[0] for previous, following in pairwise(ranges))
    free_addresses = {
        IPv4Address("10.20.0.231"),
        IPv4Address("10.20.0.199"),
        IPv4Address("10.20.0.4"),
    }
    assert not any(
        first <= int(free_address) <= last
        for first, last in ranges
        for free_address in free_addresses
    )


def test_node_volumes_are_merged_with_those_of_its_hardware_profile(tmp_path: Path) -> None:
    """The profile has root, swap and images. node1 drops one, changes one and adds one."""
    node1_volumes = (
        "    volumes:\n"
        "      images: none\n"
        "      swap: {purpose: swap, size: 4GiB}\n"
        "      cache: {purpose: data, size: rest, mount: /var/spool/squid}\n"
    )
    (tmp_path / "site.yml").write_text(BASE + node1_volumes)
    nodes = load_site(tmp_path).resolved
    assert list(nodes["control1"].volumes) == ["root", "swap", "images"]
    assert list(nodes["node1"].volumes) == ["root", "swap", "cache"]
    assert nodes["node1"].volumes["swap"].size == 4 << 30
    assert nodes["node1"].volumes["cache"].size == "rest"
