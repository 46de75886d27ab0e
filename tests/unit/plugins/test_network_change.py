"""What a change of network files means for the devices, and what ifupdown gives up."""

from __future__ import annotations

import pytest
from ansible_collections.b2ct.cloud.plugins.module_utils.network_files import (
    Activation,
    parse_devices,
    plan_activation,
    shadowing_files,
    strip_comments,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.network_ifupdown import (
    COMMENT_PREFIX,
    comment_out_devices,
)

from b2ct.model import Family
from tests.support.network.changes import (
    BACKENDS,
    NIC_BY_MAC,
    for_both_families,
    network_file_texts,
)


def change(family: Family, before: dict[str, str], after: dict[str, str]) -> Activation:
    backend = BACKENDS[family]
    return plan_activation(
        parse_devices(backend, before, NIC_BY_MAC), parse_devices(backend, after, NIC_BY_MAC)
    )


@for_both_families
def test_devices_of_a_bond_with_vlans(family: Family) -> None:
    found = parse_devices(
        BACKENDS[family], network_file_texts("vlan-on-lacp-bond", family), NIC_BY_MAC
    )
    assert {name: (d.kind, d.parent, d.controller) for name, d in found.items()} == {
        "ens3": ("card", "", "bond0"),
        "eno2": ("card", "", "bond0"),
        "bond0": ("bond", "", ""),
        "bond0.20": ("vlan", "bond0", ""),
        "bond0.30": ("vlan", "bond0", ""),
    }


@for_both_families
def test_nothing_is_done_where_nothing_differs(family: Family) -> None:
    files = network_file_texts("vlan-on-lacp-bond", family)
    commented = {path: f"; another comment\n\n{text}" for path, text in files.items()}
    assert change(family, files, commented) == Activation()


@for_both_families
def test_an_address_touches_its_own_device_only(family: Family) -> None:
    before = network_file_texts("vlan-on-lacp-bond", family)
    after = network_file_texts("vlan-on-lacp-bond", family, **{"10.20.0.21": "10.20.0.99"})
    found = change(family, before, after)
    assert [name for name, _uuid in found.links] == ["bond0.20"]
    assert (found.delete, found.released) == ((), ())


@for_both_families
def test_another_mode_makes_a_bond_anew_and_what_stands_on_it(family: Family) -> None:
    before = network_file_texts("vlan-on-lacp-bond", family)
    new = {"mode=802.3ad": "mode=active-backup", "Mode=802.3ad": "Mode=active-backup"}
    found = change(family, before, network_file_texts("vlan-on-lacp-bond", family, **new))
    assert found.delete == ("bond0", "bond0.20", "bond0.30")
    assert next(name for name, _uuid in found.links) == "bond0"
    assert {name for name, _uuid in found.links} == {
        "bond0",
        "eno2",
        "ens3",
        "bond0.20",
        "bond0.30",
    }


@for_both_families
def test_a_network_more_leaves_the_others_alone(family: Family) -> None:
    after = network_file_texts("vlan-on-lacp-bond", family)
    before = network_file_texts("vlan-on-lacp-bond", family, "bond0.30.", **{"VLAN=bond0.30\n": ""})
    found = change(family, before, after)
    assert found.delete == ("bond0.30",)
    assert {name for name, _uuid in found.links} <= {"bond0", "bond0.30"}
    assert "bond0.30" in {name for name, _uuid in found.links}
    back = change(family, after, before)
    assert back.delete == ("bond0.30",)


@for_both_families
def test_a_bridge_is_never_made_anew(family: Family) -> None:
    before = network_file_texts("bridge-on-card", family)
    after = network_file_texts(
        "bridge-on-card", family, **{"stp=false": "stp=true", "STP=no": "STP=yes"}
    )
    assert change(family, before, after).delete == ()
    assert change(family, {}, after).delete == ()


@for_both_families
def test_a_card_that_is_not_used_any_more_is_released(family: Family) -> None:
    before = network_file_texts("two-default-routes", family)
    after = network_file_texts("two-default-routes", family, "eno2")
    assert change(family, before, after).released == ("eno2",)


def test_every_connection_is_brought_up_by_its_uuid() -> None:
    found = change(Family.EL, {}, network_file_texts("vlan-on-lacp-bond", Family.EL))
    assert all(len(uuid) == 36 for _name, uuid in found.links)


def test_meaning_is_without_comments() -> None:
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
def test_files_that_come_before_ours_are_found(path: str, text: str, shadows: bool) -> None:
    ours = network_file_texts("bridge-on-card", Family.DEBIAN)
    found = list(shadowing_files(ours, {path: text}, NIC_BY_MAC))
    assert ((path, "ens3") in found) is shadows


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


def test_ifupdown_keeps_what_is_not_ours() -> None:
    taken = comment_out_devices(INTERFACES, {"eno1", "eno2"})
    assert taken.devices == ("br0", "eno1", "eno1.30")
    kept = [line for line in taken.text.splitlines() if line and not line.startswith("#")]
    assert kept == ["auto lo", "iface lo inet loopback", "iface eno7 inet dhcp"]
    assert f"{COMMENT_PREFIX}    gateway 10.20.0.1" in taken.text
    assert comment_out_devices(taken.text, {"eno1"}).devices == ()


def test_what_the_media_leave_to_ifupdown_stays_as_it_is() -> None:
    text = "# See /etc/systemd/network\nauto lo\niface lo inet loopback\n"
    assert comment_out_devices(text, {"eno1"}).text == text
