"""Virtual networks: what is derived from site.yml, and what `b2ct check` refuses."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from b2ct.derived.interfaces import interfaces
from b2ct.derived.wiring import hypervisors_of
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.shared.network.networkd import networkd_files
from tests.support.sites.site_texts import notes_of, problems_of
from tests.support.sites.virtual_networks import (
    BRIDGED,
    NO_EDIT,
    OVERLAY,
    Edit,
    load_without_notes,
    network_variable,
    site_text_with,
    vlan,
    vxlan,
)

KEEP_BRIDGE = "keep_empty_bridge=true"
VALIDATE_VLAN = "validate_vlan_id=true"


@pytest.mark.parametrize(
    ("network", "edit", "expected"),
    [
        (
            "service: {}",
            NO_EDIT,
            {"FILTER_IP_SPOOFING": "YES", "FILTER_MAC_SPOOFING": "YES", "CONF": KEEP_BRIDGE},
        ),
        (
            "service: {attributes: {FILTER_IP_SPOOFING: 'NO'}}",
            NO_EDIT,
            {"FILTER_IP_SPOOFING": "NO"},
        ),
        (
            "service: {ranges: [{type: ETHER, size: 9}]}",
            NO_EDIT,
            {"FILTER_IP_SPOOFING": None, "FILTER_MAC_SPOOFING": "YES"},
        ),
        ("service: {vn_mad: bridge}", NO_EDIT, {"FILTER_MAC_SPOOFING": None, "CONF": KEEP_BRIDGE}),
        (
            "service: {attributes: {PHYDEV: eno1, CONF: a=b}}",
            NO_EDIT,
            {"CONF": f"a=b,{KEEP_BRIDGE}"},
        ),
        ("other: {bridge: br0, attributes: {PHYDEV: eno1}}", NO_EDIT, {"CONF": KEEP_BRIDGE}),
        (
            "external: {vn_mad: 802.1Q}",
            NO_EDIT,
            {
                "PHYDEV": "eno2",
                "VLAN_ID": 74,
                "MTU": 1500,
                "CONF": f"{KEEP_BRIDGE},{VALIDATE_VLAN}",
            },
        ),
        (
            "external: {vn_mad: 802.1Q}",
            BRIDGED,
            {"PHYDEV": "eno2", "CONF": f"{KEEP_BRIDGE},{VALIDATE_VLAN}"},
        ),
        (
            "external: {vn_mad: 802.1Q, attributes: {PHYDEV: bond1}}",
            NO_EDIT,
            {"PHYDEV": "bond1", "VLAN_ID": 74, "CONF": VALIDATE_VLAN},
        ),
        (
            OVERLAY,
            NO_EDIT,
            {"PHYDEV": "br0", "AUTOMATIC_VLAN_ID": "YES", "MTU": 1450, "GUEST_MTU": 1450},
        ),
        (OVERLAY, ("purpose: service", "purpose: service\n    mtu: 9000"), {"GUEST_MTU": 1500}),
        (
            "overlay: {vn_mad: vxlan, attributes: {VLAN_ID: 86}}",
            NO_EDIT,
            {"VLAN_ID": 86, "AUTOMATIC_VLAN_ID": None, "CONF": VALIDATE_VLAN},
        ),
    ],
)
def test_virtual_network_attributes_are_derived_from_the_site(
    network: str, edit: Edit, expected: dict[str, Any], tmp_path: Path
) -> None:
    """Check the OpenNebula attributes that b2ct derives for a virtual network.

    ``network`` is its YAML, and ``edit`` an (old, new) change to the rest of site.yml. None in
    ``expected`` means that the attribute is not set.
    """
    attributes = network_variable(
        load_without_notes(tmp_path, network, edit), network.partition(":")[0]
    )["attributes"]
    assert {key: attributes.get(key) for key in expected} == expected


def test_default_network_driver_is_fw(tmp_path: Path) -> None:
    network = network_variable(load_without_notes(tmp_path, OVERLAY), "service")
    assert (network["vn_mad"], network["bridge"]) == ("fw", "br0")


@pytest.mark.parametrize(
    ("device", "added"), [("bond1", {"bond1", "eno3", "eno4"}), ("eno5", {"eno5"})]
)
def test_vlan_trunk_device_is_configured_only_on_hypervisors(
    device: str, added: set[str], tmp_path: Path
) -> None:
    """An 802.1Q network's PHYDEV is set up on kvm1, without an address, but not on front.

    Devices that OpenNebula may add to a bridge get ``KeepMaster=yes``, so that systemd-networkd
    leaves them there.
    """
    network = f"t: {{vn_mad: 802.1Q, attributes: {{PHYDEV: {device}, VLAN_ID: 9, MTU: 9000}}}}"
    site = load_without_notes(tmp_path, network)
    front, kvm1 = (
        {
            interface["name"]: interface
            for interface in inventory(site).host_variables[name]["network_interfaces"]
        }
        for name in ("front", "kvm1")
    )
    assert set(kvm1) - set(front) == added
    assert {(kvm1[name]["mtu"], kvm1[name].get("ipv4")) for name in added} == {(9000, None)}
    assert added - {"bond1"} <= set(site.resolved["kvm1"].used_nics)
    files = networkd_files(interfaces(site, site.resolved["kvm1"]))
    keep_master_files = [file.path for file in files if "KeepMaster=yes" in file.lines]
    assert sorted(path.rpartition("-")[2] for path in keep_master_files) == sorted(
        [f"{device}.network", "eno2.74.network"]
    )


@pytest.mark.parametrize(
    ("attributes", "port"), [("", "8472"), ("IP_LINK_CONF: dstport=4790", "4790")]
)
def test_firewall_opens_vxlan_port_only_between_hypervisors(
    attributes: str, port: str, tmp_path: Path
) -> None:
    site = load_without_notes(tmp_path, f"overlay: {{vn_mad: vxlan, attributes: {{{attributes}}}}}")
    hosts = inventory(site).host_variables

    def vxlan_rules(name: str) -> list[tuple[Any, ...]]:
        rules = hosts[name]["base_firewall_rules"]
        return [(r["protocol"], r["ports"], r["sources"]) for r in rules if "VXLAN" in r["name"]]

    assert vxlan_rules("kvm1") == [("udp", [port], ["192.0.2.22"]), ("igmp", [], [])]
    assert vxlan_rules("front") == []


def test_unused_bond_gets_a_note(tmp_path: Path) -> None:
    """The note disappears once a VLAN network uses bond1 as its PHYDEV."""

    def count_unused_notes(networks: str) -> int:
        site_notes = notes_of(tmp_path, site_text_with(networks))
        return sum("hardware.server.bonds.bond1: nothing uses it" in note for note in site_notes)

    assert (count_unused_notes(OVERLAY), count_unused_notes(vlan("PHYDEV: bond1, VLAN_ID: 9"))) == (
        1,
        0,
    )


def test_network_is_carried_only_by_hypervisors_with_its_device(tmp_path: Path) -> None:
    """kvm2 is edited to have the NIC eno6, which kvm1 lacks, and to lack the bridge br0."""
    edit = (
        "    serial: S2\n",
        "    serial: S2\n    nics: [eno6]\n    attach: {service: {device: eno1}}\n",
    )
    networks = "t: {vn_mad: 802.1Q, attributes: {PHYDEV: eno6, VLAN_ID: 9}}\nexternal: {}\nown: {}"
    all_notes = "\n".join(notes_of(tmp_path, site_text_with(networks, edit)))
    assert "'eno6' is missing on kvm1" in all_notes
    assert "'br0' is missing on kvm2" in all_notes
    site = load_site(tmp_path / "site.yml")
    assert [hypervisors_of(site, name) for name in ("service", "t", "external", "own")] == [
        ("kvm1",),
        ("kvm2",),
        (),
        ("kvm1", "kvm2"),
    ]


def with_range(settings: str, name: str = "service") -> str:
    """Return the YAML of a virtual network with one address range that has these settings."""
    return f"{name}: {{ranges: [{{{settings}}}]}}"


def with_rule(settings: str) -> Edit:
    """Return the edit that replaces the ssh rule by an inbound rule with these settings."""
    return (
        '{protocol: tcp, direction: inbound, ports: "22"}',
        f"{{direction: inbound, {settings}}}",
    )


ADD_EXTERNAL_ADDRESS = ("{service: 192.0.2.21}", "{service: 192.0.2.21, external: 198.51.100.21}")
IP6_RANGE = "type: IP6_STATIC, prefix_length: 64"
PROBLEMS: list[tuple[str, Edit, str]] = [
    ("t: {vn_mad: 802.1q}", NO_EDIT, "unknown network driver '802.1q'; did you mean '802.1Q'?"),
    ("t: {vn_mad: dummy}", NO_EDIT, "the driver dummy needs a bridge"),
    (vlan("PHYDEV: bond1"), NO_EDIT, "needs an ID"),
    (vlan("VLAN_ID: 9"), NO_EDIT, "needs a device"),
    (vlan("PHYDEV: bond1, VLAN_ID: 4095"), NO_EDIT, "VLAN_ID: is not a number from 1 to 4094"),
    (vlan("PHYDEV: eno3, VLAN_ID: 9"), NO_EDIT, "'eno3' is part of 'bond1'; write PHYDEV: bond1"),
    (vlan("PHYDEV: eno2, VLAN_ID: 9, MTU: 9000"), NO_EDIT, "allows an MTU of 1500, not 9000"),
    (vlan("VLAN_ID: 75", "external"), NO_EDIT, "its network 'external' has VLAN 74"),
    (
        vlan("", "external"),
        ADD_EXTERNAL_ADDRESS,
        "on kvm1, OpenNebula would put 'eno2.74' into a bridge",
    ),
    (vlan("PHYDEV: eno2, VLAN_ID: 74"), BRIDGED, "take 'eno2.74' out of the bridge 'br-ext'"),
    (vlan("PHYDEV: bond1", "external"), BRIDGED, "join 'bond1.74' with the network of the bridge"),
    (
        vlan("", "external"),
        ("    serial: S2\n", "    serial: S2\n    attach: {external: {device: eno5}}\n"),
        "no common device on 'external'",
    ),
    ("service: {attributes: {PHYDEV: eno1}}", (", bridge: br0", ""), "cuts off its address"),
    ("service: {attributes: {PHYDEV: br0}}", NO_EDIT, "'br0' is a bridge itself"),
    ("service: {attributes: {PHYDEV: eno5}}", NO_EDIT, "join 'eno5' with the network"),
    ("t: {attributes: {PHYDEV: eno1}}", NO_EDIT, "take 'eno1' out of the bridge 'br0'"),
    ("service: {attributes: {CONF: keep_empty_bridge=false}}", NO_EDIT, "would delete a device"),
    ("service: {attributes: {CONF: '{{ vault_conf }}'}}", NO_EDIT, "cannot come from the vault"),
    ("service: {vn_mad: vxlan}", NO_EDIT, "with the network of the bridge 'br0'"),
    ("external: {bridge: br0}", NO_EDIT, "'br0' is the bridge of 'service', not of 'external'"),
    (vxlan("PHYDEV: eno1"), NO_EDIT, "'eno1' has no IPv4 address"),
    (vxlan("PHYDEV: bond1"), NO_EDIT, "PHYDEV: has no IPv4 address"),
    (vxlan("MTU: 1500"), NO_EDIT, "allows an MTU of 1450, not 1500"),
    (vxlan("VLAN_ID: 100000"), ("br0", "br-service"), "'br-service.100000' has 17 characters"),
    (f"{vxlan('VLAN_ID: 9')}\n{vlan('PHYDEV: bond1, VLAN_ID: 9')}", NO_EDIT, "bridge 'onebr.9'"),
    # Security groups.
    ("service: {vn_mad: bridge, security_groups: [ssh]}", NO_EDIT, "bridge filters nothing"),
    ("t: {vn_mad: ovswitch, attributes: {FILTER_IP_SPOOFING: true}}", NO_EDIT, "filters nothing"),
    (
        "service: {vn_mad: bridge}",
        (
            "  security_groups:\n",
            "  templates: {t: {attributes: {CPU: 1, MEMORY: 64,"
            " NIC: {NETWORK: service, SECURITY_GROUPS: 100}}}}\n  security_groups:\n",
        ),
        "so SECURITY_GROUPS has no effect",
    ),
    ("service: {}", with_rule("protocol: icmp, ports: '1'"), "icmp has no ports"),
    ("service: {}", with_rule("protocol: tcp, ports: '9:8'"), "ends before it starts"),
    ("service: {}", with_rule(f"protocol: tcp, ports: '{'1:2,' * 7}3:4'"), "more than 15 ports"),
    ("service: {}", with_rule("protocol: tcp, first: 10.0.0.1"), "first and size belong together"),
    ("service: {}", with_rule("protocol: tcp, first: 10.0.0.0/8, size: 1"), "is not an IP address"),
    # Addresses.
    (with_range("type: IP4, ip: 192.0.2.20, size: 2"), NO_EDIT, "192.0.2.21, the address of kvm1"),
    (
        with_range("type: IP4, ip: 192.0.2.20, size: 2", "t"),
        NO_EDIT,
        "192.0.2.21, the address of kvm1",
    ),
    (with_range("type: IP4, ip: 192.0.2.1, size: 2"), NO_EDIT, "192.0.2.1, the gateway"),
    (with_range("type: IP4, ip: 192.0.2.4, size: 2"), NO_EDIT, "the virtual IP 'control'"),
    (with_range("type: IP4, ip: 192.0.2.50, size: 9"), NO_EDIT, "192.0.2.53, a name server"),
    (
        with_range("type: IP4, ip: 192.0.2.60, size: 9"),
        ("ntp.example.org", "192.0.2.68"),
        "time server",
    ),
    (with_range("type: IP4, ip: 192.0.2.120, size: 9"), NO_EDIT, "the fence device of kvm1"),
    (OVERLAY, ("192.0.2.121", "192.0.2.247"), "192.0.2.247, the fence device of kvm1"),
    ("service: {attributes: {GATEWAY: 192.0.2.200}}", NO_EDIT, "192.0.2.200, the gateway"),
    (with_range("type: IP4, ip: 192.0.2.250, size: 6"), NO_EDIT, "is the broadcast address"),
    (with_range("type: IP4, ip: 192.0.2.0, size: 1"), NO_EDIT, "the address of the subnet"),
    (
        with_range("type: IP4, ip: 192.0.2.250, size: 60"),
        NO_EDIT,
        "192.0.3.53 is outside of the subnet",
    ),
    (
        "t: {attributes: {NETWORK_MASK: 255.255.255.0},"
        " ranges: [{type: IP4, ip: 10.1.0.2, size: 254}]}",
        NO_EDIT,
        "10.1.0.255 is the broadcast address",
    ),
    (
        with_range("type: IP4, ip: 192.0.2.247, size: 2", "t"),
        NO_EDIT,
        "overlaps the range 192.0.2.200",
    ),
    ("a: {network: service}\nb: {network: service}", NO_EDIT, "192.0.2.247 of 'a' on line"),
    (
        with_range(f"{IP6_RANGE}, ip6: '2001:db8:2::1', size: 9"),
        NO_EDIT,
        "2001:db8:2::1, the gateway",
    ),
    (with_range(f"{IP6_RANGE}, ip6: '2001:db8:3::1', size: 9"), NO_EDIT, "outside of the subnet"),
    (with_range("type: ETHER, mac: '52:54:00:00:00:20', size: 9"), NO_EDIT, "of eno1 of kvm1"),
    (
        with_range("type: ETHER, mac: '02:00:c0:00:02:c0', size: 9", "t"),
        NO_EDIT,
        "02:00:c0:00:02:c8 to",
    ),
    (with_range("type: ETHER, mac: '01:00:00:00:00:01', size: 9"), NO_EDIT, "is for multicast"),
    (with_range("type: ETHER, mac: '02:00:00', size: 9"), NO_EDIT, "is not a MAC address"),
    (with_range("type: IP4, ip: 192.0.2.300, size: 9"), NO_EDIT, "is not an IPv4 address"),
    (with_range("type: IP4, ip: 255.255.255.250, size: 9"), NO_EDIT, "runs past the last address"),
    (with_range("type: IP4, size: 9"), NO_EDIT, "ip is missing"),
    (
        with_range("type: IP6_STATIC, ip6: '2001:db8:2::9', size: 9"),
        NO_EDIT,
        "prefix_length is missing",
    ),
]


@pytest.mark.parametrize(
    ("networks", "edit", "message"), PROBLEMS, ids=[case[2] for case in PROBLEMS]
)
def test_invalid_virtual_network_is_refused_with_one_problem(
    networks: str, edit: Edit, message: str, tmp_path: Path
) -> None:
    (problem,) = problems_of(tmp_path, site_text_with(networks, edit))
    assert message in problem


ACCEPT_OVS: Edit = ("\nsite:\n", "\nsite:\n  accepted_risks: [open_vswitch]\n")
NOTES: list[tuple[str, Edit, str]] = [
    (vlan("PHYDEV: bond2, VLAN_ID: 9"), NO_EDIT, "no hypervisor has a device 'bond2'"),
    ("service: {attributes: {VLAN_TAGGED_ID: '5:9'}}", NO_EDIT, "is not a list of VLAN IDs"),
    ("t: {attributes: {PHYDEV: bond1, VLAN_TAGGED_ID: 5}}", NO_EDIT, "VMs on every bridge"),
    ("t: {bridge: br0, attributes: {CVLANS: 5}}", NO_EDIT, "VMs on service share its bridge"),
    (vxlan("VXLAN_MODE: evpn"), NO_EDIT, "b2ct does not set up EVPN"),
    ("t: {vn_mad: dummy, bridge: b, security_groups: [ssh]}", NO_EDIT, "dummy filters nothing"),
    ("t: {vn_mad: ovswitch}", ACCEPT_OVS, "b2ct does not set up Open vSwitch"),
    ("service: {attributes: {VN_MAD: bridge}}", NO_EDIT, "VN_MAD: is replaced by 'fw'"),
    ("service: {bridge: br9}", NO_EDIT, "the hypervisors have no bridge 'br9'"),
    ("service: {security_groups: [default, ssh]}", NO_EDIT, "the other groups close nothing"),
    ("service: {security_groups: []}", NO_EDIT, "OpenNebula allows everything"),
    ("service: {security_groups: [ssh]}", ("outbound", "inbound"), "no rule is outbound"),
    (f"{OVERLAY}\n{OVERLAY.replace('overlay', 'two')}", NO_EDIT, "no router or VM is on both"),
]


@pytest.mark.parametrize(("networks", "edit", "message"), NOTES, ids=[case[2] for case in NOTES])
def test_questionable_virtual_network_gets_one_note(
    networks: str, edit: Edit, message: str, tmp_path: Path
) -> None:
    (note,) = (
        candidate
        for candidate in notes_of(tmp_path, site_text_with(networks, edit))
        if "virtual_networks" in candidate
    )
    assert message in note
