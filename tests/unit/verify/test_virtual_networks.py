"""Tests that ``b2ct verify`` finds networks and VMs that security groups do not filter."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from b2ct import verify
from tests.support.doubles.ssh_vms import SmallCloud, find_or_unpack_sshd, small_cloud
from tests.support.verify.clients import Program, fake_program
from tests.support.verify.vm_report import verify_with_template
from tests.support.waiting import until

__all__ = ["fake_program"]

pytestmark = pytest.mark.slow

FILTERED_NETWORK = {
    "name": "vms",
    "vn_mad": "fw",
    "security_groups": ["ssh"],
    "attributes": {"FILTER_IP_SPOOFING": "YES", "FILTER_MAC_SPOOFING": "NO"},
}


@pytest.fixture
def cloud(tmp_path: Path) -> Iterator[SmallCloud]:
    with small_cloud(find_or_unpack_sshd(tmp_path), tmp_path) as simulated_cloud:
        yield simulated_cloud


def verify_networks(cloud: SmallCloud) -> verify.Report:
    """Run the virtual network checks, expecting ``FILTERED_NETWORK``; return the report."""
    return verify_with_template(
        cloud, None, "virtual_networks", opennebula_objects_networks=[FILTERED_NETWORK]
    )[0]


def test_checks_pass_only_once_network_and_all_its_vms_are_filtered(cloud: SmallCloud) -> None:
    """VM 0 was created before the network got its filters, so it fails the check until it ends."""

    def report_text() -> str:
        return " ".join(verify.text(verify_networks(cloud)).split())

    cloud.call("one.template.instantiate", 0, "old", True, "", False)
    initial_text = report_text()
    for expected in ("the driver bridge, not fw", "the security groups default", "lacks FILTER_IP"):
        assert expected in initial_text
    assert "FILTER_MAC" not in initial_text
    cloud.call("one.secgroup.allocate", 'NAME="ssh"')
    cloud.call(
        "one.vn.update", 0, 'VN_MAD="fw"\nSECURITY_GROUPS="100"\nFILTER_IP_SPOOFING="YES"', 1
    )
    cloud.call("one.template.instantiate", 0, "new", True, "", False)
    assert "security groups do not apply to the VMs 0: " in report_text()
    cloud.call("one.vm.action", "terminate-hard", 0)
    final_report = verify_networks(cloud)
    assert [check.outcome for check in final_report.checks if check.area == "virtual_networks"] == [
        verify.Outcome.PASSED
    ] * 4


def test_conflicting_bridges_ids_and_outdated_vm_nics_are_reported(cloud: SmallCloud) -> None:
    """The networks are changed directly through oned, bypassing b2ct's validation."""
    cloud.call("one.template.instantiate", 0, "old", True, "", False)
    cloud.call("one.vn.update", 0, "VN_MAD=fw\nPHYDEV=bond0\nVLAN_ID=30\nBRIDGE=br-new", 1)
    overlay = "NAME=o\nVN_MAD=vxlan\nPHYDEV=bond0\nAUTOMATIC_VLAN_ID=YES\nBRIDGE=br-new"
    cloud.call("one.vn.allocate", overlay, -1)
    networks = [FILTERED_NETWORK, {"name": "o", "vn_mad": "vxlan", "reserved_ids": [3]}]
    result = verify_with_template(
        cloud, None, "virtual_networks", opennebula_objects_networks=networks
    )[0]
    text = " ".join(verify.text(result).split())
    assert "o has bond0.3 (vxlan) in the bridge br-new" in text
    assert "o has the automatic ID 3" in text
    assert "vms puts bond0 into its bridge" in text
    assert "the VMs 0 have an earlier driver or bridge of vms" in text


def test_vms_with_outdated_driver_are_reported_on_unfiltered_network(cloud: SmallCloud) -> None:
    """VM 0 keeps the 802.1Q driver after the network has changed to a plain bridge."""
    cloud.call("one.vn.update", 0, 'VN_MAD="802.1Q"\nPHYDEV=bond0\nVLAN_ID=30', 1)
    cloud.call("one.template.instantiate", 0, "old", True, "", False)
    cloud.call("one.vn.update", 0, "VN_MAD=bridge", 1)
    networks = [{"name": "vms", "vn_mad": "bridge"}]
    result = verify_with_template(
        cloud, None, "virtual_networks", opennebula_objects_networks=networks
    )[0]
    text = " ".join(verify.text(result).split())
    assert "vms puts bond0 into its bridge" in text
    assert "the VMs 0 have an earlier driver or bridge of vms" in text
    assert [check.outcome for check in result.checks].count(verify.Outcome.SKIPPED) == 2


def test_an_unfiltered_vm_on_a_reservation_is_found(cloud: SmallCloud) -> None:
    """The VM's network is a reservation from network 0, which gets filtering only afterwards."""
    addresses = "AR=[TYPE=IP4,IP=10.9.0.1,SIZE=2]"
    cloud.call("one.vn.allocate", f"NAME=reserved\nVN_MAD=bridge\nBRIDGE=br0\n{addresses}", -1)
    # The simulator has no reservations. oned marks their NICs like this (VirtualNetwork.cc).
    nic = "NIC=[NETWORK_ID=1,PARENT_NETWORK_ID=0]"
    cloud.call("one.vm.allocate", f"NAME=old\nCPU=1\nMEMORY=64\n{nic}", True)
    cloud.call("one.vn.update", 0, "VN_MAD=fw", 1)
    assert "do not apply to the VMs 0: " in " ".join(verify.text(verify_networks(cloud)).split())


@pytest.mark.parametrize(
    ("query", "problem"),
    [
        (shlex.join(["echo", '{"problems": [], "notes": ["restored"]}']), ""),
        (shlex.join(["echo", '{"problems": ["rules are lost"], "notes": []}']), "node1: rules are"),
        ("echo no such table", "cannot be read: no such table"),
        ("exit 4", "cannot be read"),
        ("true", "have no filter"),
    ],
)
def test_host_of_a_running_vm_must_prove_its_rules(
    cloud: SmallCloud, fake_program: Program, query: str, problem: str
) -> None:
    """A host that gives no clear answer fails the check."""
    if query != "true":
        fake_program("b2ct-port-filter", query)
    cloud.call("one.template.instantiate", 0, "web", False, "", False)
    until("it runs", lambda: cloud.vms[0]["lcm"] == 3)
    checks = verify_networks(cloud).checks
    [check] = [check for check in checks if "has its firewall rules" in check.title]
    assert check.outcome is (verify.Outcome.FAILED if problem else verify.Outcome.PASSED)
    assert problem in check.detail
