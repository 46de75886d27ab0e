"""Remove IPv4 from a site."""

from __future__ import annotations

import copy
from typing import Any

from tests.support.sites.network_sites import EXAMPLE


def without_ipv4(**changes: Any) -> dict[str, Any]:
    """Return the example site on IPv6 alone, without what moves IPv4 addresses."""
    raw = copy.deepcopy(EXAMPLE)
    for number, (name, network) in enumerate(raw["networks"].items(), 1):
        prefix = f"2001:db8:{number}"
        guests = {"first": f"{prefix}::1:0", "last": f"{prefix}::1:ffff"}
        network.pop("ipv4")
        network["ipv6"] = {"subnet": f"{prefix}::/64", "gateway": f"{prefix}::1"}
        if name != "service":
            network["ipv6"]["vm_ranges"] = [guests]
        for service in network.get("service_addresses", {}):
            network["service_addresses"][service] = f"{prefix}::5"
        for host, node in enumerate(raw["nodes"].values(), 0x11):
            if name in node["addresses"]:
                node["addresses"][name] = {"ipv6": f"{prefix}::{host:x}"}
    raw["site"]["dns"]["servers"] = ["2001:db8::53"]
    del raw["ha"], raw["lvs"], raw["hardware"]["control"]["volumes"]["database"]
    del raw["hardware"]["control"]["volumes"]["images"]
    return raw | changes
