"""Changes to virtual networks: the module and the site-wide comparison refuse the same ones."""

from __future__ import annotations

from typing import Any

import pytest

from b2ct.shared.node.client import Client
from b2ct.shared.opennebula.network_changes import refusals
from b2ct.shared.opennebula.pools import (
    RECORD_TYPE,
    Pools,
    read_pools,
)
from tests.support.opennebula.fixtures import ModuleCloud, cloud

__all__ = ["cloud"]  # for pytest

pytestmark = pytest.mark.integration

Network = dict[str, Any]


def range_of_size(size: int) -> Network:
    return {"ranges": [{"type": "IP4", "ip": "10.30.0.100", "size": size}]}


def vlan_network(vlan_id: int, name: str = "a", **overrides: Any) -> Network:
    attributes = {"PHYDEV": "bond0", "VLAN_ID": vlan_id, "MTU": 1500}
    return {"name": name, "vn_mad": "802.1Q", "attributes": attributes, **overrides}


def vxlan_network(phydev: str = "bond0", **overrides: Any) -> Network:
    attributes = {"PHYDEV": phydev, "AUTOMATIC_VLAN_ID": "YES"}
    return {"name": "a", "vn_mad": "vxlan", "attributes": attributes, **overrides}


FW_NETWORK = {"name": "a", "vn_mad": "fw", "bridge": "br-private"}
VLAN_ON_FW_BRIDGE = vlan_network(30, bridge="br-private")


def module_arguments(network: Network) -> dict[str, Any]:
    """Convert a network of site.yml into the arguments of the network module."""
    options = {"attributes": "template", "ranges": "address_ranges"}
    return {options.get(key, key): value for key, value in network.items()}


def oned_client(cloud: ModuleCloud) -> Client:
    return Client(cloud.oned.endpoint, str(cloud.auth_file))


def site_wide_refusals(cloud: ModuleCloud, *networks: Network) -> list[str]:
    """Return the refusals of the site-wide comparison for these desired networks."""
    pools = Pools(read_pools(oned_client(cloud).info, "oneadmin", RECORD_TYPE))
    return [refusal.message for refusal in refusals(pools, networks)]


def assert_accepted(cloud: ModuleCloud, network: Network) -> None:
    """Apply a network, and assert that both checks accept it and that a rerun changes nothing."""
    assert site_wide_refusals(cloud, network) == []
    assert cloud.run_ok("network", **module_arguments(network))["changed"]
    assert not cloud.run_ok("network", **module_arguments(network))["changed"]


def assert_refused(cloud: ModuleCloud, network: Network) -> str:
    """Assert that comparison and module refuse a network for the same reason; return it."""
    (message,) = site_wide_refusals(cloud, network)
    for check in (True, False):
        result = cloud.run("network", check, **module_arguments(network))
        assert message in result["msg"]
        assert not result["changed"]
    return message


def create_network_with_vm(cloud: ModuleCloud, network: Network) -> None:
    """Create the network with 20 addresses, and VM 0 with a lease on the tenth."""
    assert_accepted(cloud, network | range_of_size(20))
    oned_client(cloud).call(
        "one.vm.allocate", "CPU=1\nMEMORY=64\nNIC=[NETWORK=a,IP=10.30.0.109]", True
    )


UNSAFE_IN_USE = [
    (FW_NETWORK, VLAN_ON_FW_BRIDGE, "from 'fw' to '802.1Q'"),
    (VLAN_ON_FW_BRIDGE, FW_NETWORK, "from '802.1Q' to 'fw'"),
    (vlan_network(30), vlan_network(30, vn_mad="vxlan"), "from '802.1Q' to 'vxlan'"),
    (vlan_network(30), VLAN_ON_FW_BRIDGE, "from 'onebr.30' to 'br-private'"),
    (FW_NETWORK, FW_NETWORK | range_of_size(9), "× 20' to 'IP4 10.30.0.100 × 9'"),
]


@pytest.mark.parametrize(("old", "new", "expected_text"), UNSAFE_IN_USE)
def test_driver_bridge_or_range_change_is_refused_while_a_vm_has_a_lease(
    cloud: ModuleCloud, old: Network, new: Network, expected_text: str
) -> None:
    create_network_with_vm(cloud, old)
    assert f"{expected_text} while it is used by VM 0" in assert_refused(cloud, new)


@pytest.mark.parametrize(("old", "new"), [row[:2] for row in UNSAFE_IN_USE])
def test_driver_bridge_or_range_change_is_accepted_without_leases(
    cloud: ModuleCloud, old: Network, new: Network
) -> None:
    assert_accepted(cloud, old | range_of_size(20))
    assert_accepted(cloud, new)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (FW_NETWORK | {"vn_mad": "bridge"}, FW_NETWORK),
        (FW_NETWORK, FW_NETWORK | range_of_size(10)),
        (vxlan_network(), vxlan_network("bond1")),
    ],
)
def test_harmless_change_is_accepted_while_a_vm_has_a_lease(
    cloud: ModuleCloud, old: Network, new: Network
) -> None:
    create_network_with_vm(cloud, old)
    assert_accepted(cloud, new)


def test_driver_change_clears_the_device_settings_of_the_old_driver(cloud: ModuleCloud) -> None:
    assert_accepted(cloud, VLAN_ON_FW_BRIDGE)
    assert_accepted(cloud, FW_NETWORK)
    assert [cloud.attributes("vn", "a")[key] for key in ("PHYDEV", "VLAN_ID", "MTU")] == [""] * 3
    assert_accepted(cloud, vlan_network(74))
    assert cloud.attributes("vn", "a")["BRIDGE"] == "onebr.74"


def test_a_reused_vlan_id_needs_another_bridge(cloud: ModuleCloud) -> None:
    """Network a keeps its bridge onebr.74 after it moves to VLAN 75.

    A new network with either VLAN ID would clash with it, unless it has its own bridge or is in
    another cluster.
    """
    create_network_with_vm(cloud, vlan_network(74))
    assert site_wide_refusals(cloud, vlan_network(74, "b"), vlan_network(75))
    assert_accepted(cloud, vlan_network(75))
    for vlan_id in (74, 75):
        message = assert_refused(cloud, vlan_network(vlan_id, "b"))
        assert "'a' has bond0.75 (802.1Q) in the bridge onebr.74" in message
    assert_accepted(cloud, vlan_network(74, "b", bridge="br-b"))
    cloud.run_ok("cluster", name="far")
    assert_accepted(cloud, vlan_network(74, "c", clusters=["far"]))


def test_networks_on_one_bridge_change_their_vlan_only_together(cloud: ModuleCloud) -> None:
    """Both networks use the bridge onebr.74, which would join two different VLANs.

    The ``record`` module checks the whole site before a deployment. It gets the attributes with the
    networks, or as a separate list.
    """
    for name in "ab":
        assert_accepted(cloud, vlan_network(74, name))
    different_vlans = {"networks": [vlan_network(75), vlan_network(74, "b")]}
    assert "would be joined" in cloud.run_failing(
        "record", moment="before", objects=different_vlans
    )
    attributes = [network.pop("attributes") for network in different_vlans["networks"]]
    failure = cloud.run_failing(
        "record", moment="before", objects=different_vlans, network_attributes=attributes
    )
    assert "would be joined" in failure
    assert site_wide_refusals(cloud, vlan_network(75), vlan_network(75, "b")) == []
    for name in "ab":
        cloud.run_ok("network", **module_arguments(vlan_network(75, name)))


@pytest.mark.parametrize(
    ("old", "new", "expected_text"),
    [
        (FW_NETWORK, vxlan_network(), "only to a new network"),
        (vxlan_network(), vlan_network(9), "cannot change to 9"),
        (
            vxlan_network(),
            vxlan_network("bond1", reserved_ids=[2]),
            "VLAN_ID 2, which another network",
        ),
        (vxlan_network(), vxlan_network("enp159s0f0np10"), "too long"),
        (vxlan_network(), vlan_network(2, "b"), "'a' has bond0.2 (vxlan)"),
    ],
)
def test_changes_that_conflict_with_automatic_vlan_ids_are_refused(
    cloud: ModuleCloud, old: Network, new: Network, expected_text: str
) -> None:
    """oned gives the first automatic network the VLAN ID 2.

    ``reserved_ids`` are the IDs that other networks have. The long NIC name leaves no space for the
    ID in the name of the VLAN device.
    """
    assert_accepted(cloud, old)
    assert expected_text in assert_refused(cloud, new)


def test_new_network_fails_if_its_automatic_vlan_id_is_reserved(cloud: ModuleCloud) -> None:
    """oned assigns the VLAN ID 2, which ``reserved_ids`` lists as another network's."""
    assert "VLAN_ID 2, which" in cloud.run_failing(
        "network", **module_arguments(vxlan_network(reserved_ids=[2]))
    )


@pytest.mark.parametrize(
    ("network", "expected_text"),
    [
        (vxlan_network(reserved_ids=[2]), "VLAN_ID 2, which"),
        (vxlan_network("enp159s0f0np10"), "too long"),
    ],
)
def test_conflicting_automatic_vlan_id_of_an_existing_network_only_warns(
    cloud: ModuleCloud, network: Network, expected_text: str
) -> None:
    """Both networks already exist in oned, where a has got the automatic VLAN ID 2."""
    for text in (
        f"NAME=a\nVN_MAD=vxlan\nAUTOMATIC_VLAN_ID=YES\nPHYDEV={network['attributes']['PHYDEV']}",
        "NAME=b\nVN_MAD=802.1Q\nVLAN_ID=2\nPHYDEV=bond0",
    ):
        oned_client(cloud).call("one.vn.allocate", text, -1)
    cloud.run_ok("record", moment="before", objects={"networks": [network, vlan_network(2, "b")]})
    cloud.run_ok("network", **module_arguments(vlan_network(2, "b")))
    assert (
        expected_text
        in cloud.run_ok("network", **module_arguments(network | range_of_size(5)))["warnings"][0]
    )


def test_new_network_cannot_reuse_an_automatic_vlan_id_of_another_device(
    cloud: ModuleCloud,
) -> None:
    """oned has given VLAN ID 2 to the network on bond1, and b asks for it on bond0."""
    automatic = vxlan_network("bond1", vn_mad="802.1Q")
    assert_accepted(cloud, automatic)
    (message,) = site_wide_refusals(cloud, automatic | {"reserved_ids": [2]}, vlan_network(2, "b"))
    assert "VLAN_ID 2, which" in message
