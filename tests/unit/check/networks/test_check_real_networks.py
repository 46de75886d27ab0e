"""Routes, a second service network, InfiniBand and bonds: what is refused, and what is derived."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from b2ct.derived.cloud_resolved import guest_mtu
from b2ct.derived.pair import resolve_ha_pair
from b2ct.derived.wiring import hypervisors_of
from b2ct.errors import Fault
from b2ct.inventory import inventory
from b2ct.load import read_site
from b2ct.model import Site
from tests.support.sites.network_sites import EXAMPLE
from tests.support.sites.physical_networks import (
    INFINIBAND,
    ROUTES_PATH,
    SECOND_HALL_NETWORK,
    TWO_HALLS,
    load_with,
    route,
    site_text_with,
)
from tests.support.sites.site_texts import problems_of

NAT_NETWORK = {
    "purpose": "private",
    "nat": True,
    "ipv4": {"subnet": "10.213.0.0/24", "gateway": "10.213.0.1", "vm_ranges": ["10.213.0.9-99"]},
}
BRIDGED_HALLS = TWO_HALLS | {
    "hardware.box.attach.service.bridge": "br0",
    "nodes.node2.attach.hall2.bridge": "br0",
    "networks.service.ipv4.vm_ranges": ["10.20.0.100-199"],
}
BOND_OPTIONS = "hardware.box.bonds.bond0.options"
LACP = {"hardware.box.bonds.bond0.mode": "802.3ad"}
HA_PAIR = {"address": "control", "volumes": {"database": {"mount": "/var/lib/mysql"}}}
CENTOS = {"install.allow_legacy": True, "nodes.node1.release": "centos-6"}


REFUSED: list[tuple[dict[str, Any], str]] = [
    (
        {ROUTES_PATH: [route("0.0.0.0/0")]},
        "to: this is the default route; write its router as gateway",
    ),
    ({ROUTES_PATH: [route("10.20.0.128/25")]}, "is in this network, which needs no router"),
    ({ROUTES_PATH: [route("10.0.0.0/8", "10.21.0.1")]}, "via: 10.21.0.1 is outside of the subnet"),
    ({ROUTES_PATH: [route("2001:db8::/32")]}, "a route under ipv4 has IPv4 addresses only"),
    ({ROUTES_PATH: [route("10.0.0.0/8")] * 2}, "10.0.0.0/8 has a route already"),
    ({"networks.private.ipv4.routes": [route("10.0.0.0/8", "10.30.1.1")]}, "is in the VM range"),
    (
        {
            ROUTES_PATH: [route("10.0.0.0/8")],
            "networks.private.ipv4.routes": [route("10.0.0.0/8", "10.30.0.1")],
            "nodes.node1.addresses.private": "10.30.0.21",
        },
        "node1 would have two routes to 10.0.0.0/8, here and on 'service'",
    ),
    (
        {
            "networks.vms": NAT_NETWORK,
            "networks.vms.ipv4.routes": [route("10.0.0.0/8", "10.213.0.2")],
        },
        "routes are for nodes, and a network with NAT has none",
    ),
    ({ROUTES_PATH: [route("10.0.0.0/8")], **CENTOS}, "does not support the routes of 'service'"),
    (
        {"nodes.node1.addresses.service": "10.21.0.21"},
        "docs/guides/configure-networks.md, Add a routed subnet",
    ),
    (TWO_HALLS | {"networks.hall2.ipv4.gateway": None}, "has no router to 10.20.0.0/24"),
    (
        TWO_HALLS | {"networks.hall2.ipv6": {"subnet": "2001:db8::/64", "gateway": "fe80::1"}},
        "has no IPv6 subnet, but the service network 'hall2' has one",
    ),
    (
        TWO_HALLS | {"nodes.node2.attach.service": {"device": "eno2"}},
        "is attached to the service networks 'service' and 'hall2'",
    ),
    (TWO_HALLS | {"nodes.node2.attach": None}, "has an address on 'hall2' but is not attached"),
    (
        TWO_HALLS | {"nodes.node2.roles": ["control"], "ha": HA_PAIR},
        "'service' has control1 and 'hall2' has node2: a virtual IP cannot move across a router",
    ),
    (TWO_HALLS | {"cluster": {"name": "one"}}, "b2ct does not set up a cluster over a router"),
    (
        TWO_HALLS
        | {
            "lvs.directors": ["control1", "node2"],
            "lvs.services.web": {"kind": "tcp", "port": 80, "address": "control"},
        },
        "direct routing works within one network only",
    ),
    (BRIDGED_HALLS, "the bridge 'br0' is not one network"),
    (
        TWO_HALLS | {"opennebula.virtual_networks.overlay": {"vn_mad": "vxlan"}},
        "the multicast of VXLAN does not pass a router",
    ),
    ({"networks.private.mtu": 9217}, "9217 is more than Ethernet's 9216"),
    (INFINIBAND | {"networks.ib.mtu": 9000}, "more than the 4092 of the mode datagram"),
    (INFINIBAND | {"networks.ib.vlan": 7}, "vlan: is not supported on InfiniBand"),
    (INFINIBAND | {"networks.ib.ipv4.vm_ranges": ["10.2.1.1-9"]}, "is not supported on InfiniBand"),
    (INFINIBAND | {"hardware.box.attach.ib.bridge": "br-ib"}, "a bridge cannot have an InfiniBand"),
    (INFINIBAND | {"hardware.box.attach.ib.device": "bond0"}, "bonds of InfiniBand are not"),
    (INFINIBAND | {"hardware.box.attach.private.device": "ib0"}, "is the InfiniBand NIC of 'ib'"),
    (INFINIBAND | {"nodes.node1.macs.ib0": "52:54:00:00:00:01"}, "has no MAC address"),
    (
        INFINIBAND | {"networks.ib.infiniband.mode": "connected", "install.release": "debian-12"},
        "connected is not supported with Debian",
    ),
    (INFINIBAND | CENTOS, "InfiniBand is not supported with CentOS"),
    ({"networks.service.infiniband": {}}, "b2ct does not install over InfiniBand"),
    (
        INFINIBAND
        | {"networks.service.ipv4.gateway": None, "networks.ib.ipv4.gateway": "10.2.0.1"},
        "would be installed over InfiniBand",
    ),
    (
        INFINIBAND | {"opennebula.virtual_networks.fast": {"attributes": {"PHYDEV": "ib0"}}},
        "VMs need Ethernet",
    ),
    ({"hardware.box.bonds.bond0.lacp_rate": "slow"}, "write it as options: {lacp_rate: …}"),
    ({BOND_OPTIONS: {"lacp_rate": "slow"}}, "has no effect in mode active-backup"),
    (LACP | {BOND_OPTIONS: {"lacp_rat": "slow"}}, "id you mean 'lacp_rate'"),
    (LACP | {BOND_OPTIONS: {"lacp_rate": 1}}, "'1' is not possible; write one of slow, fast"),
    ({BOND_OPTIONS: {"num_grat_arp": 256}}, "write a number from 0 to 255"),
    ({BOND_OPTIONS: {"primary": "eno1"}}, "write one of ens1f0, ens1f1"),
    ({BOND_OPTIONS: {"updelay": 250}}, "write a multiple of miimon, 100"),
    ({BOND_OPTIONS: {"miimon": 0}}, "the bond would not notice a dead NIC"),
    ({BOND_OPTIONS: {"arp_interval": 100}}, "has no address to ask"),
    ({BOND_OPTIONS: {"arp_ip_target": "10.20.0.1"}}, "has no effect without arp_interval"),
    ({BOND_OPTIONS: {"arp_interval": 100, "arp_ip_target": "gateway"}}, "different IPv4 addresses"),
    ({BOND_OPTIONS: {"arp_interval": 100, "miimon": 100}}, "either miimon or arp_interval"),
    (
        {
            "hardware.box.nics": ["eno1", "ens1f0", "ens1f1", "enp134s0f1np1"],
            "hardware.box.attach.private": {"device": "enp134s0f1np1", "bridge": "vlan30"},
        },
        "gets the short name 'vlan30', which another device has",
    ),
]


@pytest.mark.parametrize(("changes", "message"), REFUSED, ids=[message for _, message in REFUSED])
def test_invalid_physical_network_setting_is_refused(
    tmp_path: Path, changes: dict[str, Any], message: str
) -> None:
    assert message in "\n".join(problems_of(tmp_path, site_text_with(changes)))


def routes_of(site: Site, node: str) -> list[str]:
    """Return each static route of a node as "DESTINATION GATEWAY"."""
    links = site.resolved[node].links
    return [
        f"{static_route.to} {static_route.via}" for link in links for static_route in link.routes
    ]


def test_node_gets_no_route_to_its_own_subnet_or_via_itself(tmp_path: Path) -> None:
    """node1 is on the private network itself, and it is the router to 192.0.2.0/24."""
    routes = [route("10.30.0.0/16"), route("192.0.2.0/24", "10.20.0.21")]
    site = load_with(tmp_path, {ROUTES_PATH: routes, "nodes.node1.addresses.private": "10.30.0.21"})
    assert routes_of(site, "control1") == ["10.30.0.0/16 10.20.0.254", "192.0.2.0/24 10.20.0.21"]
    assert routes_of(site, "node1") == []


def test_route_to_the_name_servers_can_replace_the_gateway(tmp_path: Path) -> None:
    changes = {"networks.service.ipv4.gateway": None}
    assert "cannot reach the name servers" in problems_of(tmp_path, site_text_with(changes))[0]
    load_with(tmp_path, changes | {ROUTES_PATH: [route("192.0.2.0/24")]})


def test_service_networks_have_routes_to_each_other(tmp_path: Path) -> None:
    """control1 and node2 are on different service networks, and get a route to each other.

    No such route is added if a configured one already covers the other subnet.
    """
    site = load_with(tmp_path, TWO_HALLS)
    assert routes_of(site, "control1") == ["10.21.0.0/24 10.20.0.1"]
    assert routes_of(site, "node2") == ["10.20.0.0/24 10.21.0.1"]
    site = load_with(tmp_path, TWO_HALLS | {ROUTES_PATH: [route("10.0.0.0/8")]})
    assert routes_of(site, "control1") == ["10.0.0.0/8 10.20.0.254"]


def test_every_list_with_one_service_subnet_also_has_the_other(tmp_path: Path) -> None:
    """With two service networks, no list in the Ansible inventory names only the first.

    Such lists are, for example, firewall sources. VMs behind NAT get the smaller network's MTU,
    1400, less 50 bytes for VXLAN.
    """
    changes = {"networks.vms": NAT_NETWORK, "networks.hall2.mtu": 1400, "monitoring.enabled": True}
    site = load_with(tmp_path, TWO_HALLS | changes | {"nodes.control1.roles": ["control", "cache"]})
    site_inventory = inventory(site)

    def nested_lists(value: Any) -> list[list[Any]]:
        """Return all lists and tuples at any depth of ``value``."""
        if isinstance(value, dict):
            return [nested for item in value.values() for nested in nested_lists(item)]
        if isinstance(value, list | tuple):
            return [list(value), *(nested for item in value for nested in nested_lists(item))]
        return []

    all_lists = nested_lists([site_inventory.site_variables, dict(site_inventory.host_variables)])
    with_first_subnet = [values for values in all_lists if "10.20.0.0/24" in values]
    assert len(with_first_subnet) >= 8
    assert [values for values in with_first_subnet if "10.21.0.0/24" not in values] == []
    assert site_inventory.host_variables["node2"]["ansible_host"] == "10.21.0.21"
    hosts_entry = {"address": "10.21.0.21", "names": ["node2.example.org", "node2"]}
    assert any(hosts_entry in values for values in all_lists)
    assert guest_mtu(site, site.networks["vms"]) == 1350


def test_bridged_network_is_carried_only_by_hypervisors_attached_to_it(tmp_path: Path) -> None:
    """node2 also has a bridge br0, but on the second service network, hall2."""
    separate_clusters = {
        "opennebula.clusters": {"hall2": {}},
        "opennebula.hosts": {"node2": {"cluster": "hall2"}},
    }
    assert hypervisors_of(load_with(tmp_path, BRIDGED_HALLS | separate_clusters), "service") == (
        "node1",
    )


def test_pair_and_cluster_need_not_be_on_the_first_service_network(tmp_path: Path) -> None:
    """Listing another service network first changes neither the VIP nor the cluster links."""
    extra_network = {
        **SECOND_HALL_NETWORK,
        "ipv6": {"subnet": "2001:db8:21::/64", "gateway": "fe80::1"},
    }
    if "ipv6" not in EXAMPLE["networks"]["service"]:
        del extra_network["ipv6"]
    site = Site.model_validate(
        {**EXAMPLE, "networks": {"hall2": extra_network, **EXAMPLE["networks"]}}
    )
    example_site = Site.model_validate(EXAMPLE)
    assert resolve_ha_pair(site).address == resolve_ha_pair(example_site).address
    assert site.cluster_links == example_site.cluster_links
    assert site.service_network_of(site.ha_nodes) == "service"


def test_infiniband_nic_without_infiniband_setting_is_a_fault(tmp_path: Path) -> None:
    """Only `b2ct check` refuses such a site, because it must still load for compatibility.

    With the ``infiniband`` setting, the network gets the default MTU of IPoIB, 2044.
    """
    (tmp_path / "site.yml").write_text(
        site_text_with(INFINIBAND | {"networks.ib.infiniband": None})
    )
    (fault,) = [note for note in read_site(tmp_path / "site.yml").notes if isinstance(note, Fault)]
    assert "add infiniband: {mode: datagram} to networks.ib" in str(fault)
    assert load_with(tmp_path, INFINIBAND).networks["ib"].mtu == 2044


@pytest.mark.parametrize(
    ("nic", "device"), [("enp134s0f1np", "enp134s0f1np.30"), ("enp134s0f1np1", "vlan30")]
)
def test_vlan_interface_name_is_shortened_only_if_too_long(
    tmp_path: Path, nic: str, device: str
) -> None:
    """Linux allows 15 characters in an interface name."""
    changes = {
        "hardware.box.nics": ["eno1", "ens1f0", "ens1f1", nic],
        "hardware.box.attach.private": {"device": nic},
    }
    assert load_with(tmp_path, changes).resolved["node1"].link_on("private").interface == device


def test_bond_with_a_single_nic_is_accepted(tmp_path: Path) -> None:
    """Such a bond is a way to give a NIC a short name. The site must load without raising."""
    load_with(tmp_path, {"hardware.box.bonds.bond0.members": ["ens1f0"]})
