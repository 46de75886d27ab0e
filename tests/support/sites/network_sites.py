"""Variants of the example site that cover the ways to attach and address node1."""

from __future__ import annotations

import copy
from functools import cache
from pathlib import Path
from typing import Any

import yaml

from b2ct.model import Site

EXAMPLE = yaml.safe_load((Path(__file__).parents[3] / "inventories/example/site.yml").read_text())


def with_node1_network(**changes: Any) -> dict[str, Any]:
    """Return a copy of the example site's data in which node1 has other network settings.

    node1 loses its hardware profile, and gets two NICs and a plain disk instead. ``changes``
    replace its settings, except ``networks``, which adds or replaces networks of the site.
    """
    site_data = copy.deepcopy(EXAMPLE)
    node = site_data["nodes"]["node1"]
    node.pop("hardware")
    node.update({"nics": ["eno1", "eno2"], "disk": {"serial": "X", "size": "480GB"}})
    node["volumes"] = {"root": {"size": "40GiB", "mount": "/"}}
    site_data["networks"].update(changes.pop("networks", {}))
    node.update(changes)
    return site_data


IPV6_NETWORK = {
    "purpose": "service",
    "ipv6": {"subnet": "2001:db8:20::/64", "gateway": "2001:db8:20::1"},
}
TAGGED_NETWORK = {**EXAMPLE["networks"]["service"], "vlan": 20}
NETWORK_WITHOUT_GATEWAY = {"purpose": "service", "ipv4": {"subnet": "10.20.0.0/24"}}
LACP_BOND = {"bond0": {"members": ["eno1", "eno2"], "mode": "802.3ad"}}


def with_name_servers(site: dict[str, Any], *servers: str) -> dict[str, Any]:
    """Set the DNS servers in a site's data, and return the data."""
    site["site"]["dns"] = {"servers": list(servers)}
    return site


NETWORK_WITH_ROUTES = {
    "purpose": "service",
    "ipv4": {
        "subnet": "10.20.0.0/24",
        "gateway": "10.20.0.1",
        "routes": [
            {"to": "10.0.0.0/8", "via": "10.20.0.254"},
            {"to": "192.0.2.80", "via": "10.20.0.253"},
        ],
    },
    "ipv6": {
        "subnet": "2001:db8:20::/64",
        "gateway": "2001:db8:20::1",
        "routes": [{"to": "2001:db8:100::/48", "via": "fe80::fe"}],
    },
}
ARP_BOND_OPTIONS = {
    "primary": "eno2",
    "arp_interval": 500,
    "arp_ip_target": ["10.20.0.1", "10.20.0.2"],
}
LONG_NIC_NAME = "enp130s0f0np0"

#: Site data by layout name; the tests examine node1.
NETWORK_LAYOUTS: dict[str, dict[str, Any]] = {
    "example": EXAMPLE,
    "card-dhcp": with_node1_network(
        attach={"service": {"device": "eno1"}}, addresses={"service": "dhcp"}
    ),
    "card-without-mac": with_node1_network(
        macs={}, attach={"service": {"device": "eno2"}}, addresses={"service": "10.20.0.21"}
    ),
    "bridge-on-card": with_node1_network(
        attach={"service": {"device": "eno1", "bridge": "br-service"}},
        addresses={"service": "10.20.0.21"},
    ),
    "dhcp-on-bridge": with_node1_network(
        attach={"service": {"device": "eno1", "bridge": "br0"}}, addresses={"service": "dhcp"}
    ),
    "dhcp-on-bridged-vlan-on-bond": with_node1_network(
        networks={"service": TAGGED_NETWORK},
        macs={"eno2": "52:54:00:20:01:12"},
        bonds=LACP_BOND,
        attach={"service": {"device": "bond0", "bridge": "br0"}},
        addresses={"service": "dhcp"},
    ),
    "vlan-on-card": with_node1_network(
        networks={"service": TAGGED_NETWORK},
        attach={"service": {"device": "eno1"}},
        addresses={"service": "10.20.0.21"},
    ),
    "vlan-on-lacp-bond": with_node1_network(
        networks={"service": TAGGED_NETWORK},
        bonds=LACP_BOND,
        attach={"service": {"device": "bond0"}, "private": {"device": "bond0"}},
        addresses={"service": "10.20.0.21", "private": "10.30.0.21"},
    ),
    "balance-alb-untagged-bridge": with_node1_network(
        bonds={"bond0": {"members": ["eno1", "eno2"], "mode": "balance-alb"}},
        attach={
            "service": {"device": "bond0", "bridge": "br0"},
            "public": {"device": "bond0", "bridge": "br1"},
        },
        addresses={"service": "10.20.0.21", "public": {"ipv6": "auto"}},
    ),
    "balance-xor": with_node1_network(
        bonds={"bond0": {"members": ["eno1", "eno2"], "mode": "balance-xor"}},
        attach={"service": {"device": "bond0"}},
        addresses={"service": {"ipv4": "10.20.0.21"}},
    ),
    "ipv6-only": with_node1_network(
        networks={"service": IPV6_NETWORK},
        attach={"service": {"device": "eno1"}},
        addresses={"service": {"ipv6": "2001:db8:20::21"}},
    ),
    "ipv6-only-without-gateway": with_node1_network(
        networks={"service": {"purpose": "service", "ipv6": {"subnet": "2001:db8:20::/64"}}},
        attach={"service": {"device": "eno1"}},
        addresses={"service": {"ipv6": "2001:db8:20::21"}},
    ),
    "ipv6-routers": with_node1_network(
        networks={
            "service": {
                **EXAMPLE["networks"]["service"],
                "ipv6": {"subnet": "2001:db8:20::/64"},
            },
            "public": {"purpose": "public", "vlan": 40, "ipv6": {"subnet": "2001:db8:40::/64"}},
        },
        attach={"service": {"device": "eno1"}, "public": {"device": "eno1"}},
        addresses={
            "service": {"ipv4": "10.20.0.21", "ipv6": "auto"},
            "public": {"ipv6": "2001:db8:40::21"},
        },
    ),
    "two-default-routes": with_node1_network(
        attach={"service": {"device": "eno1"}, "public": {"device": "eno2", "tagged": False}},
        addresses={
            "service": "10.20.0.21",
            "public": {"ipv4": "dhcp", "ipv6": "2001:db8:40::21"},
        },
    ),
    "default-route-on-another-vlan": with_node1_network(
        networks={"service": {**NETWORK_WITHOUT_GATEWAY, "vlan": 20}},
        bonds=LACP_BOND,
        attach={"service": {"device": "bond0"}, "public": {"device": "bond0"}},
        addresses={"service": "10.20.0.21", "public": "198.51.100.21"},
    ),
    "ipv6-service-ipv4-default-route": with_name_servers(
        with_node1_network(
            networks={"service": IPV6_NETWORK},
            attach={"service": {"device": "eno1"}, "public": {"device": "eno2"}},
            addresses={"service": {"ipv6": "2001:db8:20::21"}, "public": "198.51.100.21"},
        ),
        "2001:db8::53",
    ),
    "ipv4-name-server-ipv6-default-route": with_name_servers(
        with_node1_network(
            networks={"service": NETWORK_WITHOUT_GATEWAY},
            attach={"service": {"device": "eno1"}, "public": {"device": "eno2"}},
            addresses={"service": "10.20.0.21", "public": {"ipv6": "2001:db8:40::21"}},
        ),
        "10.20.0.53",
    ),
    "routes": with_node1_network(
        networks={"service": NETWORK_WITH_ROUTES},
        attach={"service": {"device": "eno1"}},
        addresses={"service": {"ipv4": "10.20.0.21", "ipv6": "2001:db8:20::21"}},
    ),
    "bond-options": with_node1_network(
        bonds={"bond0": {"members": ["eno1", "eno2"], "options": ARP_BOND_OPTIONS}},
        attach={"service": {"device": "bond0"}},
        addresses={"service": "10.20.0.21"},
    ),
    "vlan-on-long-card": with_node1_network(
        networks={"service": {**NETWORK_WITH_ROUTES, "vlan": 103}},
        nics=[LONG_NIC_NAME],
        macs={},
        attach={"service": {"device": LONG_NIC_NAME}},
        addresses={"service": "10.20.0.21"},
    ),
    "infiniband": with_node1_network(
        networks={
            "ib": {"purpose": "private", "infiniband": {}, "ipv4": {"subnet": "10.2.0.0/16"}}
        },
        nics=["eno1", "ib0"],
        attach={"service": {"device": "eno1"}, "ib": {"device": "ib0"}},
        addresses={"service": "10.20.0.21", "ib": "10.2.100.1"},
    ),
    "two-search-domains": {
        **with_node1_network(
            attach={"service": {"device": "eno1"}}, addresses={"service": "10.20.0.21"}
        ),
        "site": {
            **EXAMPLE["site"],
            "dns": {
                "servers": ["10.20.0.53", "2001:db8::53", "2001:db8::54"],
                "search": ["example.org", "cloud.example.org"],
            },
        },
    },
}


@cache
def site_with_layout(layout: str, release: str) -> Site:
    """Return the site of a named network layout, installed with this release."""
    site_data = copy.deepcopy(NETWORK_LAYOUTS[layout])
    site_data["install"]["release"] = release
    return Site.model_validate(site_data)
