"""A node asks for its DHCP address with its NIC's MAC address, also from a bridge or a bond."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from b2ct.model import Family
from b2ct.render.debian.network import install_directives
from b2ct.render.el.facts import FACTS
from b2ct.render.el.network_install import network_lines
from b2ct.shared.network.dhcp_identity import with_present_identity
from b2ct.shared.network.files import parse_devices
from tests.support.network.changes import (
    BACKENDS,
    NIC_BY_MAC,
    for_both_families,
    network_file_texts,
)
from tests.support.network.role_files import role_files
from tests.support.sites.network_sites import site_with_layout

pytestmark = pytest.mark.integration

MAC = "52:54:00:00:41:01"
BOND_LAYOUT = "dhcp-on-bridged-vlan-on-bond"
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
#: Prints the hardware address and the options of the first DHCP request (RFC 2131) in hex.
LISTENER = """
import socket
listener = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x0800))
listener.bind(("lan", 0x0800))
listener.settimeout(60)
while (packet := listener.recv(2000))[22:24] != bytes([0, 67]):
    pass
print(packet[56:62].hex(":"), packet[268:].hex(":"))
"""


def without_identity(files: dict[str, str]) -> dict[str, str]:
    """Return network files as earlier releases wrote them."""
    setting = r"(?m)^(MACAddress|ClientIdentifier|cloned-mac-address|dhcp-client-id)=.*\n"
    return {path: re.sub(setting, "", text) for path, text in files.items()}


def staged_bridge_files(folder: Path) -> dict[str, str]:
    """Return what the role would write for DHCP on a bridge, without being told a MAC address."""
    devices = [
        {"name": "eth0", "type": "card", "controller": "br0"},
        {"name": "br0", "type": "bridge", "ipv4": {"method": "dhcp"}},
    ]
    variables = {"network_interfaces": devices, "network_dns_servers": [], "network_dns_search": []}
    files = [
        {"path": str(folder / Path(path).name), "mode": mode, "content": text}
        for path, (mode, text) in role_files(variables, "networkd").items()
    ]
    arguments = {"backend": "networkd", "files": files, "owned": []}
    arguments |= {"_ansible_check_mode": True, "_ansible_diff": True}
    (folder / "arguments").write_text(json.dumps({"ANSIBLE_MODULE_ARGS": arguments}))
    (folder / "systemctl").write_text('#!/bin/sh\n[ "$2" = systemd-networkd.service ] && echo yes')
    (folder / "systemctl").chmod(0o755)
    setup = f'mount -t sysfs none /sys; ip link add name eth0 address {MAC} type veth; exec "$@"'
    module = "ansible_collections.b2ct.cloud.plugins.modules.network_stage"
    output = subprocess.check_output(
        [*UNSHARE, "sh", "-ec", setup, "sh", sys.executable, "-m", module, folder / "arguments"],
        env=os.environ | {"PATH": f"{folder}:{os.environ['PATH']}"},
    )
    return {entry["after_header"]: entry["after"] for entry in json.loads(output)["diff"]}


def write_files(files: dict[str, str]) -> None:
    for path, text in files.items():
        Path(path).write_text(text)
        Path(path).chmod(0o644)


@pytest.mark.skipif(os.geteuid() != 0, reason="systemd-networkd needs root to change its user")
def test_real_networkd_asks_from_a_bridge_with_the_nics_mac_address(tmp_path):
    write_files(staged_bridge_files(tmp_path))
    script = Path(__file__).with_name("dhcp-request.sh")
    argv = [*UNSHARE, "sh", script, MAC, sys.executable, "-c", LISTENER]
    hardware_address, options = subprocess.check_output(argv, cwd=tmp_path, text=True).split()
    assert hardware_address == MAC
    assert f"3d:07:01:{MAC}" in options  # option 61, 7 bytes, Ethernet


@pytest.mark.skipif(os.geteuid() != 0, reason="the module wants files that root owns")
def test_role_changes_nothing_on_a_host_with_the_files_of_an_earlier_release(tmp_path):
    write_files(without_identity(staged_bridge_files(tmp_path)))
    assert staged_bridge_files(tmp_path) == {}


def applied(family: Family, present: dict[str, str], requested: dict[str, str]) -> dict[str, str]:
    running = parse_devices(BACKENDS[family], present, NIC_BY_MAC)
    return with_present_identity(BACKENDS[family], requested, running, NIC_BY_MAC)


@for_both_families
@pytest.mark.parametrize("layout", ["card-dhcp", "dhcp-on-bridge", BOND_LAYOUT])
def test_running_host_keeps_the_identity_that_it_has(family, layout):
    files = network_file_texts(layout, family)
    assert applied(family, files, files) == files
    assert applied(family, without_identity(files), files) == without_identity(files) != files


@for_both_families
@pytest.mark.parametrize("present_layout", ["card-dhcp", "balance-alb-untagged-bridge"])
def test_bridge_that_is_new_to_dhcp_gets_the_nics_identity(family, present_layout):
    """Before, the address is on the bare NIC, or br0 has a static one."""
    present = without_identity(network_file_texts(present_layout, family))
    files = network_file_texts("dhcp-on-bridge", family)
    assert applied(family, present, files) == files


def test_installers_start_a_bond_with_the_nic_whose_mac_address_is_reserved():
    site = site_with_layout(BOND_LAYOUT, "debian-13")
    assert install_directives(site, site.resolved["node1"])[0].endswith("@{nic:eno2} @{nic:eno1}")
    site = site_with_layout(BOND_LAYOUT, "almalinux-9")
    bond_line = network_lines(FACTS[9], site, site.resolved["node1"])[1]
    assert "--bondslaves=@{nic:eno2},@{nic:eno1} " in bond_line
