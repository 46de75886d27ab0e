"""Routes, options of bonds and long card names in the installers' own scripts."""

from __future__ import annotations

import subprocess

import pytest

from b2ct.model import Site
from b2ct.render import NoHashes, render_node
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

HOOK = "etc/NetworkManager/dispatcher.d/pre-up.d/50-b2ct-routes"
ROUTES = ["10.0.0.0/8 via 10.20.0.254", "192.0.2.80/32 via 10.20.0.253"]


def node1(machine, site, card):
    """Make the machine node1, whose first card has another name here than in site.yml."""
    node = site.resolved["node1"]
    machine.dmi("PE", "R640", node.serial or "none")
    machine.nic(card, node.macs["eno1"])
    for number, name in enumerate(one for one in node.used_cards if one != "eno1"):
        machine.nic(name, f"52:54:00:00:00:0{number}")
    machine.key()
    machine.disk("nvme0n1", 894, serial="X")


def installed(machine, rendered):
    machine.start(script(rendered, "%pre"))
    assert machine.finish() == 0, machine.log()
    keyfiles = machine.root.glob("tmp/b2ct/root/etc/NetworkManager/system-connections/*")
    texts = {file.name: file.read_text() for file in keyfiles}
    assert rejected_keyfiles(texts | anaconda_keyfiles(machine.written("network.ks"), 9)) == {}
    return texts


def dispatched(machine, device):
    """Return the routes that the hook sets when NetworkManager has connected a device."""
    before = machine.calls()
    hook = machine.root / HOOK
    assert hook.stat().st_mode & 0o7777 == 0o700, "NetworkManager skips what others can write"
    subprocess.run([hook, device, "pre-up"], env={"PATH": str(machine.root / "bin")}, check=True)
    return machine.calls().removeprefix(before).splitlines()


def tagged(raw):
    raw["networks"]["service"] = {**NETWORK_WITH_ROUTES, "vlan": 103}
    raw["nodes"]["node1"] |= {"attach": {"service": {"device": "eno1"}}}
    return Site.model_validate(raw)


@pytest.mark.parametrize(("card", "device"), [("eno1", "eno1.103"), (LONG_NIC_NAME, "vlan103")])
def test_anaconda_gets_the_routes_on_a_device_that_can_exist(fake_server, site_data, card, device):
    site = tagged(site_data)
    node1(fake_server, site, card)
    installed(fake_server, render_node(site, site.resolved["node1"], NoHashes()))
    assert f"--interfacename={device} " in fake_server.written("network.ks")
    assert dispatched(fake_server, card) == []
    assert dispatched(fake_server, device) == [
        f"ip route replace {one} dev {device}" for one in ROUTES
    ]


def test_an_unknown_machine_with_a_long_card_name(fake_server, site_data):
    tagged(site_data)
    fake_server.nic(LONG_NIC_NAME, "52:54:00:20:09:99")
    fake_server.key()
    fake_server.disk("nvme0n1", 894)
    fake_server.cmdline("console=ttyS0")
    talk = InstallerDialog(fake_server.console("ttyS0"))
    fake_server.start(script(render_with_questions(site_data, "role"), "%pre"))
    talk.role()
    talk("Install?")
    assert fake_server.finish() == 0, fake_server.log()
    keyfile = fake_server.written(
        "root/etc/NetworkManager/system-connections/b2ct-vlan103.nmconnection"
    )
    assert "\ninterface-name=vlan103\n" in keyfile
    assert "\nroute1=10.0.0.0/8,10.20.0.254\n" in keyfile
    assert rejected_keyfiles({"vlan103": keyfile}) == {}
    assert len(dispatched(fake_server, "vlan103")) == 2


def test_the_installer_need_not_see_an_infiniband_card(fake_server):
    site = site_with_layout("infiniband", "almalinux-9")
    node1(fake_server, site, "eno1")
    texts = installed(fake_server, render_node(site, site.resolved["node1"], NoHashes()))
    assert "\ntype=infiniband\n" in texts["b2ct-ib0.nmconnection"]
    assert fake_server.written("root/etc/modules-load.d/b2ct-infiniband.conf") == "ib_ipoib\n"
    assert not (fake_server.root / HOOK).exists()


def test_centos_7_gets_files_of_routes():
    site = site_with_layout("vlan-on-long-card", "centos-7")
    text = render_node(site, site.resolved["node1"], NoHashes()).text
    assert f"network-scripts/route-@<@{{nic:{LONG_NIC_NAME}}}.103>" in text
    assert "'10.0.0.0/8 via 10.20.0.254 dev @<" in text


def test_debian_gets_the_routes_on_a_device_that_can_exist(fake_server, site_data):
    node1(fake_server, Site.model_validate(site_data), LONG_NIC_NAME)
    rendered = render_preseed(networks__service={**NETWORK_WITH_ROUTES, "vlan": 103})
    FakeDebianInstaller(fake_server, rendered, "busybox").run_step("early")
    calls = fake_server.calls().splitlines()
    assert "vconfig set_name_type VLAN_PLUS_VID_NO_PAD" in calls
    assert "ip addr add 10.20.0.21/24 dev vlan103" in calls
    assert [call for call in calls if " route add 1" in call] == [
        f"ip route add {one} dev vlan103" for one in ROUTES
    ]


def test_debian_sets_the_options_of_a_bond(fake_server, site_data):
    node1(fake_server, Site.model_validate(site_data), "eno1")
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
