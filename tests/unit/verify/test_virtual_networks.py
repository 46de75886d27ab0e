"""`b2ct verify` finds virtual networks and machines that security groups do not filter."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from b2ct import verify
from tests.support.doubles.ssh_vms import SmallCloud, find_or_unpack_sshd, small_cloud
from tests.support.verify.vm_report import verify_with_template

pytestmark = pytest.mark.slow

NETWORK = {
    "name": "vms",
    "vn_mad": "fw",
    "security_groups": ["ssh"],
    "attributes": {"FILTER_IP_SPOOFING": "YES", "FILTER_MAC_SPOOFING": "NO"},
}


@pytest.fixture
def cloud(tmp_path: Path) -> Iterator[SmallCloud]:
    with small_cloud(find_or_unpack_sshd(tmp_path), tmp_path) as one:
        yield one


def checked(cloud: SmallCloud) -> verify.Report:
    return verify_with_template(
        cloud, None, "virtual_networks", opennebula_objects_networks=[NETWORK]
    )[0]


def test_from_a_network_that_does_not_filter_to_one_that_does(cloud: SmallCloud) -> None:
    def said() -> str:
        return " ".join(verify.text(checked(cloud)).split())

    cloud.call("one.template.instantiate", 0, "old", True, "", False)
    before = said()
    for words in ("the driver bridge, not fw", "the security groups default", "lacks FILTER_IP"):
        assert words in before
    assert "FILTER_MAC" not in before
    cloud.call("one.secgroup.allocate", 'NAME="ssh"')
    cloud.call(
        "one.vn.update", 0, 'VN_MAD="fw"\nSECURITY_GROUPS="100"\nFILTER_IP_SPOOFING="YES"', 1
    )
    cloud.call("one.template.instantiate", 0, "new", True, "", False)
    assert "security groups do not apply to the VMs 0: " in said()
    cloud.call("one.vm.action", "terminate-hard", 0)
    found = checked(cloud)
    assert [one.outcome for one in found.checks if one.area == "virtual_networks"] == [
        verify.Outcome.PASSED
    ] * 3


def test_what_unguarded_changes_have_left_is_found(cloud: SmallCloud) -> None:
    cloud.call("one.template.instantiate", 0, "old", True, "", False)
    cloud.call("one.vn.update", 0, "VN_MAD=fw\nPHYDEV=bond0\nVLAN_ID=30\nBRIDGE=br-new", 1)
    overlay = "NAME=o\nVN_MAD=vxlan\nPHYDEV=bond0\nAUTOMATIC_VLAN_ID=YES\nBRIDGE=br-new"
    cloud.call("one.vn.allocate", overlay, -1)
    networks = [NETWORK, {"name": "o", "vn_mad": "vxlan", "reserved_ids": [3]}]
    checks = verify_with_template(
        cloud, None, "virtual_networks", opennebula_objects_networks=networks
    )[0]
    text = " ".join(verify.text(checks).split())
    assert "o has bond0.3 (vxlan) in the bridge br-new" in text
    assert "o has the automatic ID 3" in text
    assert "vms puts bond0 into its bridge" in text
    assert "the VMs 0 have an earlier driver or bridge of vms" in text


def test_vms_at_risk_are_found_on_a_network_that_does_not_filter(cloud: SmallCloud) -> None:
    cloud.call("one.vn.update", 0, 'VN_MAD="802.1Q"\nPHYDEV=bond0\nVLAN_ID=30', 1)
    cloud.call("one.template.instantiate", 0, "old", True, "", False)
    cloud.call("one.vn.update", 0, "VN_MAD=bridge", 1)
    networks = [{"name": "vms", "vn_mad": "bridge"}]
    checks = verify_with_template(
        cloud, None, "virtual_networks", opennebula_objects_networks=networks
    )[0]
    text = " ".join(verify.text(checks).split())
    assert "vms puts bond0 into its bridge" in text
    assert "the VMs 0 have an earlier driver or bridge of vms" in text
    assert [check.outcome for check in checks.checks].count(verify.Outcome.SKIPPED) == 2


def test_an_unfiltered_vm_on_a_reservation_is_found(cloud: SmallCloud) -> None:
    addresses = "AR=[TYPE=IP4,IP=10.9.0.1,SIZE=2]"
    cloud.call("one.vn.allocate", f"NAME=reserved\nVN_MAD=bridge\nBRIDGE=br0\n{addresses}", -1)
    # The simulator has no reservations. oned marks their NICs like this (VirtualNetwork.cc).
    nic = "NIC=[NETWORK_ID=1,PARENT_NETWORK_ID=0]"
    cloud.call("one.vm.allocate", f"NAME=old\nCPU=1\nMEMORY=64\n{nic}", True)
    cloud.call("one.vn.update", 0, "VN_MAD=fw", 1)
    assert "do not apply to the VMs 0: " in " ".join(verify.text(checked(cloud)).split())
