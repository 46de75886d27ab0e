"""The files that the role ``network`` writes."""

from __future__ import annotations

from typing import Any

from ansible_collections.b2ct.cloud.plugins.filter.network_files import network_files

from b2ct.inventory import inventory
from b2ct.model import Family
from tests.support.sites.network_sites import site_with_layout

RELEASES = {Family.EL: "almalinux-9", Family.DEBIAN: "debian-12"}
BACKENDS = {Family.EL: "NetworkManager", Family.DEBIAN: "networkd"}


def role_files(variables: dict[str, Any], backend: str) -> dict[str, tuple[str, str]]:
    """Return the network files that the role passes to its module: path -> (mode, text)."""
    files = network_files(
        variables["network_interfaces"],
        backend,
        "node1",
        variables["network_dns_servers"],
        variables["network_dns_search"],
    )
    return {file["path"]: (file["mode"], file["content"]) for file in files}


def files_of_layout(layout: str, family: Family) -> dict[str, tuple[str, str]]:
    """Return node1's network files for a named layout: path -> (mode, text)."""
    site_inventory = inventory(site_with_layout(layout, RELEASES[family]))
    variables = {**site_inventory.site_variables, **site_inventory.host_variables["node1"]}
    return role_files(variables, BACKENDS[family])
