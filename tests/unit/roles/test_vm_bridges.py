"""Tests of a hypervisor's VM bridge in a network namespace: VLAN-tagged frames and uplinks."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from ansible_collections.b2ct.cloud.plugins.filter.network_files import network_files

from b2ct.inventory import inventory
from b2ct.shared.network.files import Device, lost_uplinks
from tests.support.network import frames
from tests.support.network.vm_network import Namespaces
from tests.support.network.vm_network_guard import load_guest_firewall
from tests.support.sites.virtual_networks import load_without_notes
from tests.support.waiting import until

SENT_FRAMES = (
    *frames.vlan_tag_variants(0),
    *frames.vlan_tag_variants(30),
    *frames.vlan_tag_variants(41),
    frames.UNTAGGED,
)
#: Namespace names. Their bridge ports are one-eth0, named like a VM's port, and lan-eth0.
VM = "one"
LAN = "lan"


@pytest.fixture(scope="module")
def frame_tool(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the program that sends and receives test frames, and return its path."""
    return frames.build(tmp_path_factory.mktemp("frames"))


@pytest.fixture
def namespaces() -> Iterator[Namespaces]:
    """Provide a host with the bridge br0, to which a VM and the LAN are connected."""
    network = Namespaces()
    try:
        network.add("host")
        network.run("host", "ip link add br0 up type bridge")
        for name in (VM, LAN):
            network.add(name)
            network.plug(name, "eth0", "host", "br0")
        until("the ports forward", lambda: network.run("host", "bridge link").count("forward") == 2)
        yield network
    finally:
        network.close()


def hypervisor_variables(folder: Path, networks: str = "service: {}") -> dict[str, Any]:
    return inventory(load_without_notes(folder, networks)).host_variables["kvm2"]


def nsenter_argv(namespaces: Namespaces, name: str) -> list[str]:
    return ["nsenter", f"--net=/proc/{namespaces.pid(name)}/ns/net"]


def frames_that_pass(
    namespaces: Namespaces, frame_tool: Path, source: str, target: str
) -> set[str]:
    """Send each of ``SENT_FRAMES`` across the bridge; return the tags of those received."""
    log = frame_tool.with_suffix(".log")
    with frames.listening(log, *nsenter_argv(namespaces, target), frame_tool):
        namespaces.run(source, f"{frame_tool} send eth0 test {' '.join(SENT_FRAMES)}")
        until("the last frame arrives", lambda: frames.UNTAGGED in log.read_text())
    return {tags for _, tags in frames.received_frames(log.read_text(), "test")}


@pytest.mark.parametrize("direction", [(VM, LAN), (LAN, VM)])
def test_guest_port_filter_drops_vlan_tagged_frames_in_both_directions(
    namespaces, frame_tool, direction, tmp_path
):
    """As a control, all frames pass once the firewall lists no VM ports to filter."""
    variables = hypervisor_variables(tmp_path)
    load_guest_firewall(namespaces, "host", variables, tmp_path)
    assert frames_that_pass(namespaces, frame_tool, *direction) == {frames.UNTAGGED}
    load_guest_firewall(namespaces, "host", variables | {"base_firewall_guest_ports": []}, tmp_path)
    assert frames_that_pass(namespaces, frame_tool, *direction) == set(SENT_FRAMES)


@pytest.mark.parametrize("direction", [(VM, LAN), (LAN, VM)])
def test_a_trunk_passes_only_its_vlans(namespaces, frame_tool, direction, tmp_path):
    """Of VLANs 0, 30 and 41, only 41 is on the trunk, and only its plain 802.1Q tag passes."""
    variables = hypervisor_variables(
        tmp_path, "service: {attributes: {VLAN_TAGGED_ID: '7, 49-40'}}"
    )
    assert variables["base_firewall_guest_trunks"] == {"br0": ["7", "40-49"]}
    try:
        load_guest_firewall(namespaces, "host", variables, tmp_path)
    except AssertionError as error:
        if "Operation not supported" not in str(error):
            raise
        # A kernel without NFT_BRIDGE_META cannot match the bridge; the rest of the rule is tested.
        namespaces.run(
            "host", f"sed 's/meta .brname \"br0\"//' {tmp_path}/guests.nft | nft --file -"
        )
    assert frames_that_pass(namespaces, frame_tool, *direction) == {
        frames.UNTAGGED,
        frames.vlan_tag_variants(41)[0],
    }


def test_attaching_a_host_to_the_vlan_of_running_vms_is_refused(namespaces, tmp_path):
    """The change would take over bond0.30, the bridge's uplink. It passes once the VM is gone."""

    def run_network_stage() -> dict[str, Any]:
        module = "ansible_collections.b2ct.cloud.plugins.modules.network_stage"
        command = f"{sys.executable} -m {module} {tmp_path}/arguments"
        return json.loads(namespaces.run("host", command, check=False))

    namespaces.run("host", "ip link add bond0.30 master br0 type veth")
    content = "[NetDev]\nName=bond0.30\nKind=vlan\n"
    files = [{"path": f"{tmp_path}/vlan.netdev", "mode": "0644", "content": content}]
    arguments = {"backend": "networkd", "files": files, "owned": [], "_ansible_check_mode": True}
    (tmp_path / "arguments").write_text(json.dumps({"ANSIBLE_MODULE_ARGS": arguments}))
    assert "bond0.30, which connects one-eth0 in the bridge br0" in run_network_stage()["msg"]
    namespaces.run("host", "ip link delete one-eth0")
    assert "bond0.30" not in run_network_stage().get("msg", "")


@pytest.mark.parametrize(
    ("bridge_port", "new_bond", "is_lost"),
    [
        ("bond0.30", Device("bond0", "bond", creation_settings="another mode"), True),
        ("bond0.30", Device("bond0", "bond", text="another MTU"), False),
        ("bond0", Device("bond0", "bond", controller="br-new"), True),
        ("bond0", Device("bond0", "bond", controller="onebr3"), False),
    ],
)
def test_bond_change_loses_uplink_only_if_recreated_or_moved(bridge_port, new_bond, is_lost):
    """A VM (port one-5-0) is on the bridge onebr3, whose uplink is ``bridge_port``.

    Other ``creation_settings`` recreate the bond, other ``text`` only reconfigures it, and
    ``controller`` is the bridge that it joins.
    """
    links = [{"ifname": name, "master": "onebr3"} for name in (bridge_port, "one-5-0")]
    assert (
        any(lost_uplinks({"bond0": Device("bond0", "bond")}, {"bond0": new_bond}, links)) == is_lost
    )


@pytest.mark.parametrize(
    ("network", "stays"), [("a: {attributes: {PHYDEV: eno2}}", True), ("service: {}", False)]
)
def test_networkd_start_leaves_nic_in_bridge_only_if_it_is_a_phydev(
    namespaces, network, stays, tmp_path
):
    """OpenNebula puts a virtual network's PHYDEV into a bridge, and networkd must not undo that."""
    devices = hypervisor_variables(tmp_path, network)["network_interfaces"]
    files = network_files(devices, "networkd", "kvm2", [], [])
    (content,) = (file["content"] for file in files if file["path"].endswith("-eno2.network"))
    assert "VLAN=eno2.74" in content
    (tmp_path / "network").mkdir()
    (tmp_path / "network/10-eno2.network").write_text(content)
    namespaces.run("host", "ip link add eno2 master br0 type veth")
    script = Path(__file__).with_name("networkd-alone.sh")
    command = [
        *nsenter_argv(namespaces, "host"),
        "unshare",
        "--mount",
        "sh",
        script,
        tmp_path / "network",
    ]
    with subprocess.Popen(command) as networkd:
        try:
            until("networkd has set it up", lambda: namespaces.run("host", "ip link show eno2 up"))
        finally:
            networkd.kill()
    assert ("master br0" in namespaces.run("host", "ip link show eno2")) == stays


@pytest.mark.parametrize(("port", "is_lost"), [("one-5-0", True), ("eno2", False)])
def test_deleting_bridge_counts_as_lost_uplink_only_with_vms_attached(port, is_lost):
    """one-5-0 is a VM's port, and eno2 a NIC. A bridge that is only reconfigured loses nothing."""
    before = {"br0": Device("br0", "bridge")}
    links = [{"ifname": "br0"}, {"ifname": port, "master": "br0"}]
    assert any(lost_uplinks(before, {}, links)) == is_lost
    assert not any(lost_uplinks(before, {"br0": Device("br0", "bridge", text="MTU")}, links))
