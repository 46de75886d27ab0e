"""Test routes, bond options and long NIC names in the installers' scripts."""

from __future__ import annotations

import subprocess

import pytest

from b2ct.load.vault import Secrets
from b2ct.model import Site
from b2ct.render import render_node
from tests.support.doubles.fake_server import script
from tests.support.installers.debian_installer import FakeDebianInstaller, render_preseed
from tests.support.installers.dialog import InstallerDialog, render_with_questions
from tests.support.installers.network_manager import anaconda_keyfiles, rejected_keyfiles
from tests.support.sites.network_sites import (
    ARP_BOND_OPTIONS,
    LONG_NIC_NAME,
    NETWORK_WITH_ROUTES,
    site_with_layout,
)

pytestmark = pytest.mark.integration

DISPATCHER_HOOK = "etc/NetworkManager/dispatcher.d/pre-up.d/50-b2ct-routes"
ROUTES = ["10.0.0.0/8 via 10.20.0.254", "192.0.2.80/32 via 10.20.0.253"]


def set_up_as_node1(fake_server, site, nic):
    """Give the fake server node1's hardware, with the first NIC named ``nic``, not eno1."""
    node = site.resolved["node1"]
    fake_server.dmi("PE", "R640", node.serial or "none")
    fake_server.nic(nic, node.macs["eno1"])
    for index, name in enumerate(used_nic for used_nic in node.used_nics if used_nic != "eno1"):
        fake_server.nic(name, f"52:54:00:00:00:0{index}")
    fake_server.key()
    fake_server.disk("nvme0n1", 894, serial="X")


def run_pre_script(fake_server, rendered):
    """Run %pre, assert that NetworkManager accepts its keyfiles, and return them by name."""
    fake_server.start(script(rendered, "%pre"))
    assert fake_server.finish() == 0, fake_server.log()
    keyfiles = fake_server.root.glob("tmp/b2ct/root/etc/NetworkManager/system-connections/*")
    keyfile_texts = {file.name: file.read_text() for file in keyfiles}
    assert (
        rejected_keyfiles(keyfile_texts | anaconda_keyfiles(fake_server.written("network.ks"), 9))
        == {}
    )
    return keyfile_texts


def routes_set_by_hook(fake_server, device):
    """Return the ``ip`` commands that b2ct's dispatcher hook runs for a device.

    The hook is called as NetworkManager calls it when it has connected the device.
    """
    before = fake_server.calls()
    hook = fake_server.root / DISPATCHER_HOOK
    assert hook.stat().st_mode & 0o7777 == 0o700, "NetworkManager skips what others can write"
    subprocess.run(
        [hook, device, "pre-up"], env={"PATH": str(fake_server.root / "bin")}, check=True
    )
    return fake_server.calls().removeprefix(before).splitlines()


def site_with_vlan(site_data):
    """Put the service network with its routes on VLAN 103; return the resulting site."""
    site_data["networks"]["service"] = {**NETWORK_WITH_ROUTES, "vlan": 103}
    site_data["nodes"]["node1"] |= {"attach": {"service": {"device": "eno1"}}}
    return Site.model_validate(site_data)


@pytest.mark.parametrize(("nic", "device"), [("eno1", "eno1.103"), (LONG_NIC_NAME, "vlan103")])
def test_anaconda_sets_routes_on_vlan_device_with_short_enough_name(
    fake_server, site_data, nic, device
):
    """The VLAN device is named vlan103 if NIC.103 would exceed Linux's 15 characters."""
    site = site_with_vlan(site_data)
    set_up_as_node1(fake_server, site, nic)
    run_pre_script(fake_server, render_node(site, site.resolved["node1"], Secrets("site")))
    assert f"--interfacename={device} " in fake_server.written("network.ks")
    assert routes_set_by_hook(fake_server, nic) == []
    assert routes_set_by_hook(fake_server, device) == [
        f"ip route replace {route} dev {device}" for route in ROUTES
    ]


def test_unknown_server_with_long_nic_name_gets_vlan_and_routes(fake_server, site_data):
    """The server is not in site.yml, and its NIC's name is too long for a ``.103`` suffix."""
    site_with_vlan(site_data)
    fake_server.nic(LONG_NIC_NAME, "52:54:00:20:09:99")
    fake_server.key()
    fake_server.disk("nvme0n1", 894)
    fake_server.cmdline("console=ttyS0")
    dialog = InstallerDialog(fake_server.console("ttyS0"))
    fake_server.start(script(render_with_questions(site_data, "role"), "%pre"))
    dialog.role()
    dialog("Install?")
    assert fake_server.finish() == 0, fake_server.log()
    keyfile = fake_server.written(
        "root/etc/NetworkManager/system-connections/b2ct-vlan103.nmconnection"
    )
    assert "\ninterface-name=vlan103\n" in keyfile
    assert "\nroute1=10.0.0.0/8,10.20.0.254\n" in keyfile
    assert rejected_keyfiles({"vlan103": keyfile}) == {}
    assert len(routes_set_by_hook(fake_server, "vlan103")) == 2


def test_infiniband_is_configured_even_if_installer_cannot_see_nic(fake_server):
    """The fake server lacks the InfiniBand NIC; the new system still gets its keyfile."""
    site = site_with_layout("infiniband", "almalinux-9")
    set_up_as_node1(fake_server, site, "eno1")
    keyfiles = run_pre_script(
        fake_server, render_node(site, site.resolved["node1"], Secrets("site"))
    )
    assert "\ntype=infiniband\n" in keyfiles["b2ct-ib0.nmconnection"]
    assert fake_server.written("root/etc/modules-load.d/b2ct-infiniband.conf") == "ib_ipoib\n"
    assert not (fake_server.root / DISPATCHER_HOOK).exists()


def test_centos_7_gets_network_scripts_route_files():
    """``@{nic:...}`` and ``@<...>`` are placeholders for device names that %pre fills in."""
    site = site_with_layout("vlan-on-long-card", "centos-7")
    text = render_node(site, site.resolved["node1"], Secrets("site")).text
    assert f"network-scripts/route-@<@{{nic:{LONG_NIC_NAME}}}.103>" in text
    assert "'10.0.0.0/8 via 10.20.0.254 dev @<" in text


def test_debian_sets_routes_on_vlan_device_with_short_enough_name(fake_server, site_data):
    """The VLAN device is named vlan103, because NIC.103 would exceed Linux's 15 characters."""
    set_up_as_node1(fake_server, Site.model_validate(site_data), LONG_NIC_NAME)
    rendered = render_preseed(networks__service={**NETWORK_WITH_ROUTES, "vlan": 103})
    FakeDebianInstaller(fake_server, rendered, "busybox").run_step("early")
    calls = fake_server.calls().splitlines()
    assert "vconfig set_name_type VLAN_PLUS_VID_NO_PAD" in calls
    assert "ip addr add 10.20.0.21/24 dev vlan103" in calls
    assert [call for call in calls if " route add 1" in call] == [
        f"ip route add {route} dev vlan103" for route in ROUTES
    ]


def test_debian_sets_the_options_of_a_bond(fake_server, site_data):
    """The fake sysfs has plain files, so a list such as ``slaves`` keeps only its last entry."""
    set_up_as_node1(fake_server, Site.model_validate(site_data), "eno1")
    first = "eno1"
    second = "ens1f1"
    bond = {"members": [first, second], "options": ARP_BOND_OPTIONS | {"primary": second}}
    rendered = render_preseed(
        hardware__hypervisor__bonds={"bond7": bond},
        hardware__hypervisor__attach={"service": {"device": "bond7"}},
    )
    fake_server.write("sys/class/net/bonding_masters", "\n")
    fake_server.write("sys/class/net/bond7/carrier", "1\n")
    fake_server.write("sys/class/net/bond7/bonding/mode", "")
    FakeDebianInstaller(fake_server, rendered, "busybox").run_step("early")
    written = (fake_server.root / "sys/class/net/bond7/bonding").iterdir()
    assert {file.name: file.read_text().strip() for file in written} == {
        "mode": "active-backup",
        "miimon": "100",
        "arp_interval": "500",
        "arp_ip_target": "+10.20.0.2",
        "primary": second,
        "slaves": f"+{second}",
    }
