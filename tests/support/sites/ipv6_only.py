"""Remove IPv4 from a site."""

from __future__ import annotations

import copy
from typing import Any

from tests.support.sites.network_sites import EXAMPLE


def without_ipv4(**changes: Any) -> dict[str, Any]:
    """Return the data of the example site, converted to IPv6 only.

    The HA pair, its volumes and LVS are removed, because they move IPv4 virtual IPs. ``changes``
    replace top-level sections.
    """
    site_data = copy.deepcopy(EXAMPLE)
    for index, (name, network) in enumerate(site_data["networks"].items(), 1):
        prefix = f"2001:db8:{index}"
        vm_range = {"first": f"{prefix}::1:0", "last": f"{prefix}::1:ffff"}
        network.pop("ipv4")
        network["ipv6"] = {"subnet": f"{prefix}::/64", "gateway": f"{prefix}::1"}
        if name != "service":
            network["ipv6"]["vm_ranges"] = [vm_range]
        for service in network.get("service_addresses", {}):
            network["service_addresses"][service] = f"{prefix}::5"
        for host_part, node in enumerate(site_data["nodes"].values(), 0x11):
            if name in node["addresses"]:
                node["addresses"][name] = {"ipv6": f"{prefix}::{host_part:x}"}
    site_data["site"]["dns"]["servers"] = ["2001:db8::53"]
    del site_data["ha"], site_data["lvs"], site_data["hardware"]["control"]["volumes"]["database"]
    del site_data["hardware"]["control"]["volumes"]["images"]
    return site_data | changes
