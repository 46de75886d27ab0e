"""Automatic VLAN and VXLAN IDs avoid the site's VLANs, and SR-IOV NICs get the right VLAN."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from b2ct.inventory import inventory
from b2ct.model import Site
from tests.support.sites.site_texts import notes_of, problems_of
from tests.support.sites.virtual_networks import (
    BRIDGED,
    OVERLAY,
    Edit,
    load_without_notes,
    network_variable,
    site_text_with,
    vlan,
    vxlan,
)

AUTOMATIC_VLAN = vlan("PHYDEV: eno2, AUTOMATIC_VLAN_ID: true")


def add_to_opennebula(line: str) -> Edit:
    """Return the edit that adds a line to the ``opennebula`` section."""
    return ("  security_groups:\n", f"  {line}\n  security_groups:\n")


def on_one_bond(name: str) -> Edit:
    """Return the edit that attaches the service and external networks to a bond of this name."""
    old = "bond1: {members: [eno3, eno4]}\n    attach:\n      service: {device: eno1, bridge: br0}"
    old += "\n      external: {device: eno2}"
    new = old.replace("bond1", name).replace("eno1, bridge: br0", name).replace("eno2", name)
    return old, new


def oned_settings(site: Site) -> dict[str, Any]:
    return inventory(site).host_variables["front"]["opennebula_frontend_settings"]


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ("", {"RESERVED": "0, 1, 4095, 9, 74"}),
        ("VLAN_IDS: {START: 74}", {"START": 74, "RESERVED": "0, 1, 4095, 9, 74"}),
        ("VLAN_IDS: {RESERVED: '0:5'}", {"RESERVED": "0:5, 9, 74"}),
    ],
)
def test_vlans_in_use_are_reserved(settings: str, expected: dict[str, Any], tmp_path: Path) -> None:
    """oned must not assign VLAN 9, of a virtual network, or 74, of a physical network.

    Both are appended to the site's VLAN_IDS/RESERVED, or else to oned's default of 0, 1 and 4095.
    """
    networks = f"{AUTOMATIC_VLAN}\n{vlan('PHYDEV: eno2, VLAN_ID: 9', 'fixed')}"
    site = load_without_notes(tmp_path, networks, add_to_opennebula(f"settings: {{{settings}}}"))
    assert oned_settings(site)["VLAN_IDS"] == expected
    assert network_variable(site, "t")["reserved_ids"] == [9, 74]


@pytest.mark.parametrize(
    ("bond", "other_network", "start"),
    [("bond0", "", 4096), ("bond0", vxlan("VLAN_ID: 4100"), 4101), ("bond-service", "", 75)],
)
def test_vxlan_ids_start_above_those_in_use(
    bond: str, other_network: str, start: int, tmp_path: Path
) -> None:
    """Automatic VXLAN IDs start above all VLAN IDs, and above any fixed VXLAN ID.

    A long bond name leaves space for only two digits in the VXLAN device's name. The IDs then start
    just above the site's VLAN 74.
    """
    site = load_without_notes(tmp_path, f"{OVERLAY}\n{other_network}", on_one_bond(bond))
    assert oned_settings(site)["VXLAN_IDS"] == {"START": start}
    assert 74 in network_variable(site, "overlay")["reserved_ids"]


def test_configured_vxlan_start_is_checked_for_clashes_and_name_length(tmp_path: Path) -> None:
    """IDs from 70 would reach the site's VLAN 74, and 100 makes the device name too long."""

    def starting_at(start: int) -> str:
        site = site_text_with(OVERLAY, on_one_bond("bond-service"))
        return site.replace(*add_to_opennebula(f"settings: {{VXLAN_IDS: {{START: {start}}}}}"))

    assert "an ID that the site uses (74)" in "".join(notes_of(tmp_path, starting_at(70)))
    assert "'bond-service.100' has 16 characters" in "".join(
        problems_of(tmp_path, starting_at(100))
    )


@pytest.mark.parametrize(
    ("attachment", "attributes", "expected"),
    [("", "", 74), ("", "VLAN_ID: 0", 0), (", tagged: false", "", None)],
)
def test_network_gets_its_vlan_id_if_hardware_has_passthrough(
    attachment: str, attributes: str, expected: int | None, tmp_path: Path
) -> None:
    """An SR-IOV NIC bypasses the bridge, so the virtual network itself must name VLAN 74.

    An explicit VLAN_ID is kept, and an untagged network gets none.
    """
    hardware = f"{{device: eno2, bridge: br-ext{attachment}}}\n    passthrough: ['15b3:1018']"
    site = load_without_notes(
        tmp_path, f"external: {{attributes: {{{attributes}}}}}", (BRIDGED[0], hardware)
    )
    assert network_variable(site, "external")["attributes"].get("VLAN_ID") == expected


def test_bridged_network_gets_no_vlan_id_without_passthrough(tmp_path: Path) -> None:
    site = load_without_notes(tmp_path, "external: {}", BRIDGED)
    assert "VLAN_ID" not in network_variable(site, "external")["attributes"]


def test_pci_nic_on_filtered_or_overlay_network_is_reported(tmp_path: Path) -> None:
    """A passed-through NIC is an unsafe choice, and an error on VXLAN."""

    def with_nic(network: str) -> str:
        attributes = f"CPU: 1, MEMORY: 64, PCI: {{TYPE: NIC, NETWORK: {network}, VENDOR: 15b3}}"
        return site_text_with(
            OVERLAY, add_to_opennebula(f"templates: {{t: {{attributes: {{{attributes}}}}}}}")
        )

    assert "do not apply to a PCI NIC" in "".join(notes_of(tmp_path, with_nic("service")))
    assert "cannot join the overlay" in "".join(problems_of(tmp_path, with_nic("overlay")))
