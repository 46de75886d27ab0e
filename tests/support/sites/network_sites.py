"""Sites whose node1 is attached and addressed in all the ways that a network can have."""

from __future__ import annotations

import copy
from functools import cache
from pathlib import Path
from typing import Any

import yaml

from b2ct.model import Site

EXAMPLE = yaml.safe_load((Path(__file__).parents[3] / "inventories/example/site.yml").read_text())


def shape(**changes: Any) -> dict[str, Any]:
    """The example site with node1 attached and addressed in another way."""
    raw = copy.deepcopy(EXAMPLE)
    node = raw["nodes"]["node1"]
    node.pop("hardware")
    node.update({"nics": ["eno1", "eno2"], "disk": {"serial": "X", "size": "480GB"}})
    node["volumes"] = {"root": {"size": "40GiB", "mount": "/"}}
    raw["networks"].update(changes.pop("networks", {}))
    node.update(changes)
    return raw


V6 = {
    "purpose": "service",
    "ipv6": {"subnet": "2001:db8:20::/64", "gateway": "2001:db8:20::1"},
}
TAGGED = {**EXAMPLE["networks"]["service"], "vlan": 20}
NO_ROUTER = {"purpose": "service", "ipv4": {"subnet": "10.20.0.0/24"}}
LACP = {"bond0": {"members": ["eno1", "eno2"], "mode": "802.3ad"}}


def with_name_servers(site: dict[str, Any], *servers: str) -> dict[str, Any]:
    """The same site with other name servers."""
    site["site"]["dns"] = {"servers": list(servers)}
    return site


ROUTED = {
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
BY_ARP = {"primary": "eno2", "arp_interval": 500, "arp_ip_target": ["10.20.0.1", "10.20.0.2"]}
LONG_CARD = "enp130s0f0np0"

#: A name -> the site, of which node1 is looked at.
SHAPES: dict[str, dict[str, Any]] = {
    "example": EXAMPLE,
    "card-dhcp": shape(attach={"service": {"device": "eno1"}}, addresses={"service": "dhcp"}),
    "card-without-mac": shape(
        macs={}, attach={"service": {"device": "eno2"}}, addresses={"service": "10.20.0.21"}
    ),
    "bridge-on-card": shape(
        attach={"service": {"device": "eno1", "bridge": "br-service"}},
        addresses={"service": "10.20.0.21"},
    ),
    "vlan-on-card": shape(
        networks={"service": TAGGED},
        attach={"service": {"device": "eno1"}},
        addresses={"service": "10.20.0.21"},
    ),
    "vlan-on-lacp-bond": shape(
        networks={"service": TAGGED},
        bonds=LACP,
        attach={"service": {"device": "bond0"}, "private": {"device": "bond0"}},
        addresses={"service": "10.20.0.21", "private": "10.30.0.21"},
    ),
    "balance-alb-untagged-bridge": shape(
        bonds={"bond0": {"members": ["eno1", "eno2"], "mode": "balance-alb"}},
        attach={
            "service": {"device": "bond0", "bridge": "br0"},
            "public": {"device": "bond0", "bridge": "br1"},
        },
        addresses={"service": "10.20.0.21", "public": {"ipv6": "auto"}},
    ),
    "balance-xor": shape(
        bonds={"bond0": {"members": ["eno1", "eno2"], "mode": "balance-xor"}},
        attach={"service": {"device": "bond0"}},
        addresses={"service": {"ipv4": "10.20.0.21"}},
    ),
    "ipv6-only": shape(
        networks={"service": V6},
        attach={"service": {"device": "eno1"}},
        addresses={"service": {"ipv6": "2001:db8:20::21"}},
    ),
    "ipv6-only-without-gateway": shape(
        networks={"service": {"purpose": "service", "ipv6": {"subnet": "2001:db8:20::/64"}}},
        attach={"service": {"device": "eno1"}},
        addresses={"service": {"ipv6": "2001:db8:20::21"}},
    ),
    "ipv6-routers": shape(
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
    "two-default-routes": shape(
        attach={"service": {"device": "eno1"}, "public": {"device": "eno2", "tagged": False}},
        addresses={
            "service": "10.20.0.21",
            "public": {"ipv4": "dhcp", "ipv6": "2001:db8:40::21"},
        },
    ),
    "default-route-on-another-vlan": shape(
        networks={"service": {**NO_ROUTER, "vlan": 20}},
        bonds=LACP,
        attach={"service": {"device": "bond0"}, "public": {"device": "bond0"}},
        addresses={"service": "10.20.0.21", "public": "198.51.100.21"},
    ),
    "ipv6-service-ipv4-default-route": with_name_servers(
        shape(
            networks={"service": V6},
            attach={"service": {"device": "eno1"}, "public": {"device": "eno2"}},
            addresses={"service": {"ipv6": "2001:db8:20::21"}, "public": "198.51.100.21"},
        ),
        "2001:db8::53",
    ),
    "ipv4-name-server-ipv6-default-route": with_name_servers(
        shape(
            networks={"service": NO_ROUTER},
            attach={"service": {"device": "eno1"}, "public": {"device": "eno2"}},
            addresses={"service": "10.20.0.21", "public": {"ipv6": "2001:db8:40::21"}},
        ),
        "10.20.0.53",
    ),
    "routes": shape(
        networks={"service": ROUTED},
        attach={"service": {"device": "eno1"}},
        addresses={"service": {"ipv4": "10.20.0.21", "ipv6": "2001:db8:20::21"}},
    ),
    "bond-options": shape(
        bonds={"bond0": {"members": ["eno1", "eno2"], "options": BY_ARP}},
        attach={"service": {"device": "bond0"}},
        addresses={"service": "10.20.0.21"},
    ),
    "vlan-on-long-card": shape(
        networks={"service": {**ROUTED, "vlan": 103}},
        nics=[LONG_CARD],
        macs={},
        attach={"service": {"device": LONG_CARD}},
        addresses={"service": "10.20.0.21"},
    ),
    "infiniband": shape(
        networks={
            "ib": {"purpose": "private", "infiniband": {}, "ipv4": {"subnet": "10.2.0.0/16"}}
        },
        nics=["eno1", "ib0"],
        attach={"service": {"device": "eno1"}, "ib": {"device": "ib0"}},
        addresses={"service": "10.20.0.21", "ib": "10.2.100.1"},
    ),
    "two-search-domains": {
        **shape(attach={"service": {"device": "eno1"}}, addresses={"service": "10.20.0.21"}),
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
def site_of(name: str, release: str) -> Site:
    raw = copy.deepcopy(SHAPES[name])
    raw["install"]["release"] = release
    return Site.model_validate(raw)
