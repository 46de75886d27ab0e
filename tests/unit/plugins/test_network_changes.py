"""Changes of virtual networks: the module and the comparison of a whole site refuse the same."""

from __future__ import annotations

from typing import Any

import pytest
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import Client
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.network_changes import refusals
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import (
    RECORD_TYPE,
    Pools,
    read_pools,
)

from tests.support.opennebula.fixtures import ModuleCloud, cloud

__all__ = ["cloud"]  # for pytest

pytestmark = pytest.mark.integration

Network = dict[str, Any]


def sized(size: int) -> Network:
    return {"ranges": [{"type": "IP4", "ip": "10.30.0.100", "size": size}]}


def vlan(number: int, name: str = "a", **more: Any) -> Network:
    attributes = {"PHYDEV": "bond0", "VLAN_ID": number, "MTU": 1500}
    return {"name": name, "vn_mad": "802.1Q", "attributes": attributes, **more}


def overlay(phydev: str = "bond0", **more: Any) -> Network:
    attributes = {"PHYDEV": phydev, "AUTOMATIC_VLAN_ID": "YES"}
    return {"name": "a", "vn_mad": "vxlan", "attributes": attributes, **more}


FW = {"name": "a", "vn_mad": "fw", "bridge": "br-private"}
ATTACHED = vlan(30, bridge="br-private")


def task(network: Network) -> dict[str, Any]:
    options = {"attributes": "template", "ranges": "address_ranges"}
    return {options.get(key, key): value for key, value in network.items()}


def client(cloud: ModuleCloud) -> Client:
    return Client(cloud.oned.endpoint, str(cloud.auth_file))


def compared(cloud: ModuleCloud, *networks: Network) -> list[str]:
    pools = Pools(read_pools(client(cloud).info, "oneadmin", RECORD_TYPE))
    return [refusal.message for refusal in refusals(pools, networks)]


def accepted(cloud: ModuleCloud, network: Network) -> None:
    assert compared(cloud, network) == []
    assert cloud.run_ok("network", **task(network))["changed"]
    assert not cloud.run_ok("network", **task(network))["changed"]


def refused(cloud: ModuleCloud, network: Network) -> str:
    (message,) = compared(cloud, network)
    for check in (True, False):
        answer = cloud.run("network", check, **task(network))
        assert message in answer["msg"]
        assert not answer["changed"]
    return message


def in_use(cloud: ModuleCloud, network: Network) -> None:
    accepted(cloud, network | sized(20))
    client(cloud).call("one.vm.allocate", "CPU=1\nMEMORY=64\nNIC=[NETWORK=a,IP=10.30.0.109]", True)


UNSAFE_IN_USE = [
    (FW, ATTACHED, "from 'fw' to '802.1Q'"),
    (ATTACHED, FW, "from '802.1Q' to 'fw'"),
    (vlan(30), vlan(30, vn_mad="vxlan"), "from '802.1Q' to 'vxlan'"),
    (vlan(30), ATTACHED, "from 'onebr.30' to 'br-private'"),
    (FW, FW | sized(9), "× 20' to 'IP4 10.30.0.100 × 9'"),
]


@pytest.mark.parametrize(("old", "new", "words"), UNSAFE_IN_USE)
def test_refused_in_use(cloud: ModuleCloud, old: Network, new: Network, words: str) -> None:
    in_use(cloud, old)
    assert f"{words} while it is used by VM 0" in refused(cloud, new)


@pytest.mark.parametrize(("old", "new"), [row[:2] for row in UNSAFE_IN_USE])
def test_accepted_without_leases(cloud: ModuleCloud, old: Network, new: Network) -> None:
    accepted(cloud, old | sized(20))
    accepted(cloud, new)


@pytest.mark.parametrize(
    ("old", "new"),
    [(FW | {"vn_mad": "bridge"}, FW), (FW, FW | sized(10)), (overlay(), overlay("bond1"))],
)
def test_accepted_in_use(cloud: ModuleCloud, old: Network, new: Network) -> None:
    in_use(cloud, old)
    accepted(cloud, new)


def test_a_new_driver_gets_no_device_of_the_old_one(cloud: ModuleCloud) -> None:
    accepted(cloud, ATTACHED)
    accepted(cloud, FW)
    assert [cloud.attributes("vn", "a")[key] for key in ("PHYDEV", "VLAN_ID", "MTU")] == [""] * 3
    accepted(cloud, vlan(74))
    assert cloud.attributes("vn", "a")["BRIDGE"] == "onebr.74"


def test_a_reused_vlan_id_needs_another_bridge(cloud: ModuleCloud) -> None:
    in_use(cloud, vlan(74))
    assert compared(cloud, vlan(74, "b"), vlan(75))
    accepted(cloud, vlan(75))
    for number in (74, 75):
        message = refused(cloud, vlan(number, "b"))
        assert "'a' has bond0.75 (802.1Q) in the bridge onebr.74" in message
    accepted(cloud, vlan(74, "b", bridge="br-b"))
    cloud.run_ok("cluster", name="far")
    accepted(cloud, vlan(74, "c", clusters=["far"]))


def test_networks_on_one_bridge_change_their_vlan_only_together(cloud: ModuleCloud) -> None:
    for name in "ab":
        accepted(cloud, vlan(74, name))
    apart = {"networks": [vlan(75), vlan(74, "b")]}
    assert "would be joined" in cloud.run_failing("record", moment="before", objects=apart)
    attributes = [network.pop("attributes") for network in apart["networks"]]
    failure = cloud.run_failing(
        "record", moment="before", objects=apart, network_attributes=attributes
    )
    assert "would be joined" in failure
    assert compared(cloud, vlan(75), vlan(75, "b")) == []
    for name in "ab":
        cloud.run_ok("network", **task(vlan(75, name)))


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        (FW, overlay(), "only to a new network"),
        (overlay(), vlan(9), "cannot change to 9"),
        (overlay(), overlay("bond1", reserved_ids=[2]), "VLAN_ID 2, which another network"),
        (overlay(), overlay("enp159s0f0np10"), "too long"),
        (overlay(), vlan(2, "b"), "'a' has bond0.2 (vxlan)"),
    ],
)
def test_automatic_ids(cloud: ModuleCloud, old: Network, new: Network, words: str) -> None:
    accepted(cloud, old)
    assert words in refused(cloud, new)


def test_the_id_of_a_new_network_is_verified(cloud: ModuleCloud) -> None:
    assert "VLAN_ID 2, which" in cloud.run_failing("network", **task(overlay(reserved_ids=[2])))


@pytest.mark.parametrize(
    ("network", "words"),
    [(overlay(reserved_ids=[2]), "VLAN_ID 2, which"), (overlay("enp159s0f0np10"), "too long")],
)
def test_a_deployed_automatic_id_only_warns(
    cloud: ModuleCloud, network: Network, words: str
) -> None:
    for text in (
        f"NAME=a\nVN_MAD=vxlan\nAUTOMATIC_VLAN_ID=YES\nPHYDEV={network['attributes']['PHYDEV']}",
        "NAME=b\nVN_MAD=802.1Q\nVLAN_ID=2\nPHYDEV=bond0",
    ):
        client(cloud).call("one.vn.allocate", text, -1)
    cloud.run_ok("record", moment="before", objects={"networks": [network, vlan(2, "b")]})
    cloud.run_ok("network", **task(vlan(2, "b")))
    assert words in cloud.run_ok("network", **task(network | sized(5)))["warnings"][0]


def test_a_new_network_does_not_take_an_automatic_id_of_another_device(cloud: ModuleCloud) -> None:
    automatic = overlay("bond1", vn_mad="802.1Q")
    accepted(cloud, automatic)
    (message,) = compared(cloud, automatic | {"reserved_ids": [2]}, vlan(2, "b"))
    assert "VLAN_ID 2, which" in message
