"""Which devices a change of the network files affects, and which devices ifupdown hands over."""

from __future__ import annotations

import pytest

from b2ct.model import Family
from b2ct.shared.network.files import (
    Activation,
    parse_devices,
    plan_activation,
    shadowing_files,
    strip_comments,
)
from b2ct.shared.network.ifupdown import COMMENT_PREFIX, comment_out_devices
from tests.support.network.changes import (
    BACKENDS,
    NIC_BY_MAC,
    for_both_families,
    network_file_texts,
)


def change(family: Family, before: dict[str, str], after: dict[str, str]) -> Activation:
    """Return the steps that activate a change from one set of network files to another."""
    backend = BACKENDS[family]
    return plan_activation(
        parse_devices(backend, before, NIC_BY_MAC), parse_devices(backend, after, NIC_BY_MAC)
    )


@for_both_families
def test_files_of_a_bond_with_vlans_parse_into_the_right_devices(family: Family) -> None:
    devices_by_name = parse_devices(
        BACKENDS[family], network_file_texts("vlan-on-lacp-bond", family), NIC_BY_MAC
    )
    assert {
        name: (device.kind, device.parent, device.controller)
        for name, device in devices_by_name.items()
    } == {
        "ens3": ("card", "", "bond0"),
        "eno2": ("card", "", "bond0"),
        "bond0": ("bond", "", ""),
        "bond0.20": ("vlan", "bond0", ""),
        "bond0.30": ("vlan", "bond0", ""),
    }


@for_both_families
def test_changed_comments_activate_nothing(family: Family) -> None:
    files = network_file_texts("vlan-on-lacp-bond", family)
    commented = {path: f"; another comment\n\n{text}" for path, text in files.items()}
    assert change(family, files, commented) == Activation()


@for_both_families
def test_changed_address_reactivates_only_its_own_device(family: Family) -> None:
    """The keyword argument replaces the address in the files. No device may be deleted."""
    before = network_file_texts("vlan-on-lacp-bond", family)
    after = network_file_texts("vlan-on-lacp-bond", family, **{"10.20.0.21": "10.20.0.99"})
    plan = change(family, before, after)
    assert [name for name, _uuid in plan.links] == ["bond0.20"]
    assert (plan.delete, plan.released) == ((), ())


@for_both_families
def test_changed_bond_mode_recreates_the_bond_and_its_vlans(family: Family) -> None:
    before = network_file_texts("vlan-on-lacp-bond", family)
    replacements = {"mode=802.3ad": "mode=active-backup", "Mode=802.3ad": "Mode=active-backup"}
    plan = change(family, before, network_file_texts("vlan-on-lacp-bond", family, **replacements))
    assert plan.delete == ("bond0", "bond0.20", "bond0.30")
    assert next(name for name, _uuid in plan.links) == "bond0"
    assert {name for name, _uuid in plan.links} == {
        "bond0",
        "eno2",
        "ens3",
        "bond0.20",
        "bond0.30",
    }


@for_both_families
def test_adding_or_removing_a_vlan_leaves_the_other_vlan_alone(family: Family) -> None:
    """``before`` lacks VLAN 30. ``delete`` lists the devices to remove or to create anew."""
    after = network_file_texts("vlan-on-lacp-bond", family)
    before = network_file_texts("vlan-on-lacp-bond", family, "bond0.30.", **{"VLAN=bond0.30\n": ""})
    plan = change(family, before, after)
    assert plan.delete == ("bond0.30",)
    assert {name for name, _uuid in plan.links} <= {"bond0", "bond0.30"}
    assert "bond0.30" in {name for name, _uuid in plan.links}
    removal_plan = change(family, after, before)
    assert removal_plan.delete == ("bond0.30",)


@for_both_families
def test_bridge_is_never_deleted_and_recreated(family: Family) -> None:
    before = network_file_texts("bridge-on-card", family)
    after = network_file_texts(
        "bridge-on-card", family, **{"stp=false": "stp=true", "STP=no": "STP=yes"}
    )
    assert change(family, before, after).delete == ()
    assert change(family, {}, after).delete == ()


@for_both_families
def test_nic_that_is_no_longer_configured_is_released(family: Family) -> None:
    """The third argument leaves out the files of eno2."""
    before = network_file_texts("two-default-routes", family)
    after = network_file_texts("two-default-routes", family, "eno2")
    assert change(family, before, after).released == ("eno2",)


def test_networkmanager_connections_are_activated_by_uuid() -> None:
    plan = change(Family.EL, {}, network_file_texts("vlan-on-lacp-bond", Family.EL))
    assert all(len(uuid) == 36 for _name, uuid in plan.links)


def test_strip_comments_removes_blank_lines_and_whole_line_comments() -> None:
    assert strip_comments("# a\n\n [x]\n;b\ny=1 # kept\n") == "[x]\ny=1 # kept\n"


@pytest.mark.parametrize(
    ("path", "text", "shadows"),
    [
        ("/run/systemd/network/10-netplan-eth0.network", "[Match]\nName=ens3\n", True),
        (
            "/run/systemd/network/10-x.network",
            "[Match]\nPermanentMACAddress=52:54:00:20:01:11\n",
            True,
        ),
        ("/etc/systemd/network/20-all.network", "[Match]\nName=en*\n", True),
        ("/etc/systemd/network/90-all.network", "[Match]\nName=en*\n", False),
        ("/etc/systemd/network/20-other.network", "[Match]\nName=wlan0\n", False),
        ("/etc/systemd/network/20-other.network", "[Match]\nMACAddress=02:00:00:00:00:01\n", False),
        ("/usr/lib/systemd/network/20-x.network", "[Match]\nKind=bridge\nName=*\n", False),
    ],
)
def test_earlier_networkd_file_that_matches_our_nic_is_reported(
    path: str, text: str, shadows: bool
) -> None:
    """networkd uses only the first matching file by name, which would hide b2ct's for ens3."""
    b2ct_files = network_file_texts("bridge-on-card", Family.DEBIAN)
    conflicts = list(shadowing_files(b2ct_files, {path: text}, NIC_BY_MAC))
    assert ((path, "ens3") in conflicts) is shadows


INTERFACES = """\
# The loopback
auto lo eno1
iface lo inet loopback

allow-hotplug eno1
iface eno1 inet static
    address 10.20.0.21/24
    # its router
    gateway 10.20.0.1

auto br0
iface br0 inet manual
    bridge_ports eno1 \\
        eno9
iface eno1.30 inet manual
iface eno7 inet dhcp
"""


def test_only_ifupdown_stanzas_that_involve_our_nics_are_commented_out() -> None:
    """b2ct takes over eno1, and with it the bridge and the VLAN on it, but not eno7."""
    takeover = comment_out_devices(INTERFACES, {"eno1", "eno2"})
    assert takeover.devices == ("br0", "eno1", "eno1.30")
    active_lines = [
        line for line in takeover.text.splitlines() if line and not line.startswith("#")
    ]
    assert active_lines == ["auto lo", "iface lo inet loopback", "iface eno7 inet dhcp"]
    assert f"{COMMENT_PREFIX}    gateway 10.20.0.1" in takeover.text
    assert comment_out_devices(takeover.text, {"eno1"}).devices == ()


def test_loopback_only_interfaces_file_of_the_installer_is_unchanged() -> None:
    text = "# See /etc/systemd/network\nauto lo\niface lo inet loopback\n"
    assert comment_out_devices(text, {"eno1"}).text == text
