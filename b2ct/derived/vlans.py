"""VLAN and VXLAN IDs: those that oned must not assign, and those that guests get or may use."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from b2ct.derived.once import cache_per_site
from b2ct.derived.reach import underlying_network
from b2ct.derived.wiring import Wiring, hypervisor_links, wirings
from b2ct.derived.workers_resolved import with_workers
from b2ct.model import Site
from b2ct.model.opennebula.cloud import VLAN, VXLAN
from b2ct.model.resolved import MAX_INTERFACE_NAME
from b2ct.shared.node.network_drivers import BRIDGING

#: Attributes that list the VLANs which guests tag themselves.
TRUNK_ATTRIBUTES: Final = ("VLAN_TAGGED_ID", "CVLANS")
#: The defaults of oned.conf.
_DEFAULT_RESERVED: Final = "0, 1, 4095"
_DEFAULT_START: Final = 2
_VLAN_ID_LIMIT: Final = 4096
#: oned uses ``VXLAN_IDS/START`` plus the network's ID, and skips no used IDs. So this many IDs
#: after the start should be free.
_VXLAN_SPAN: Final = 100


def _site_vlans(site: Site) -> set[int]:
    return {network.vlan for network in site.networks.values() if network.vlan is not None}


def _fixed_ids(site: Site, driver: str, phydevs: set[str | None]) -> set[int]:
    """Return the explicit VLAN IDs of the virtual networks with this driver or these PHYDEVs."""
    return {
        wiring.vlan_id
        for wiring in wirings(site).values()
        if wiring.vlan_id and (wiring.driver == driver or wiring.phydev in phydevs)
    }


def reserved_ids(site: Site, wiring: Wiring) -> list[int]:
    """Return the IDs that would make a virtual network clash with another VLAN or device."""
    links = [link for link in hypervisor_links(site, *site.networks) if link.vlan]
    reserved = {link.vlan for link in links if link.vlan and link.device == wiring.phydev}
    if wiring.driver == VLAN:
        # A site VLAN that the hypervisors do not get elsewhere may also be on this switch trunk.
        reserved |= _site_vlans(site) - {link.vlan for link in links}
    return sorted(reserved | _fixed_ids(site, wiring.driver, {wiring.phydev}))


def _auto_id_vxlans(site: Site) -> list[Wiring]:
    """Return the VXLAN virtual networks whose ID oned assigns automatically."""
    return [
        wiring for wiring in wirings(site).values() if wiring.driver == VXLAN and wiring.automatic
    ]


def vxlan_ids(site: Site) -> range:
    """Return the range of the first VXLAN IDs that oned assigns automatically.

    Unless site.yml sets its start, the range begins above all VLAN IDs, and then moves past IDs
    that are in use. It stays lower where the device name ``PHYDEV.ID`` would become too long.
    """
    configured = site.opennebula.settings.get("VXLAN_IDS")
    if isinstance(configured, Mapping) and str(configured.get("START")).isdecimal():
        start = int(str(configured["START"]))
        return range(start, start + _VXLAN_SPAN)
    vxlans = _auto_id_vxlans(site)

    def fits_device_name(first_id: int) -> bool:
        """Return whether all ``PHYDEV.ID`` device names are short enough if IDs start here."""
        last_id = first_id + len(wirings(site))
        return all(len(f"{wiring.phydev}.{last_id}") <= MAX_INTERFACE_NAME for wiring in vxlans)

    start = _VLAN_ID_LIMIT if fits_device_name(_VLAN_ID_LIMIT) else _DEFAULT_START
    used_ids = [vlan_id for wiring in vxlans for vlan_id in reserved_ids(site, wiring)]
    for used_id in sorted(used_ids):
        if start <= used_id < start + _VXLAN_SPAN and fits_device_name(used_id + 1):
            start = used_id + 1
    return range(start, start + _VXLAN_SPAN)


def with_reserved_ids(site: Site, settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return oned.conf's settings, extended so that automatic IDs avoid the site's VLANs."""
    merged = dict(settings)
    trunks = {wiring.phydev for wiring in wirings(site).values() if wiring.driver == VLAN}
    used_ids = _site_vlans(site) | _fixed_ids(site, VLAN, trunks)
    vlan_settings = settings.get("VLAN_IDS", {})
    if used_ids and isinstance(vlan_settings, Mapping):
        reserved = [vlan_settings.get("RESERVED", _DEFAULT_RESERVED), *sorted(used_ids)]
        merged["VLAN_IDS"] = {**vlan_settings, "RESERVED": ", ".join(map(str, reserved))}
    if _auto_id_vxlans(site):
        merged.setdefault("VXLAN_IDS", {"START": vxlan_ids(site).start})
    return merged


def guest_vlans(wiring: Wiring) -> list[str]:
    """Return the VLANs that guests may tag on a network, such as ``["30", "40-49"]``.

    The list is empty if the network is not a trunk, or if any of its entries is invalid.
    """
    attribute_values = filter(None, map(wiring.section.text, TRUNK_ATTRIBUTES))
    vlan_ranges = []
    for part in ",".join(attribute_values).replace(" ", "").split(","):
        if not re.fullmatch("[0-9]{1,4}(-[0-9]{1,4})?", part):
            return []
        bounds = sorted({int(bound) for bound in part.split("-")})
        if bounds[-1] >= _VLAN_ID_LIMIT:
            return []
        vlan_ranges.append("-".join(map(str, bounds)))
    return vlan_ranges


@cache_per_site
def guest_trunks(site: Site) -> dict[str, list[str]]:
    """Return the VLANs that guests may tag, by bridge.

    The key ``onebr*`` stands for the bridges whose names oned will choose.
    """
    trunks: dict[str, list[str]] = {}
    for _, wiring in sorted(wirings(site).items()):
        if vlan_ranges := guest_vlans(wiring):
            trunks.setdefault(wiring.real_bridge or "onebr*", []).extend(vlan_ranges)
    return trunks


def pci_nics(site: Site) -> Iterator[tuple[str, str]]:
    """Yield (template name, virtual network name) for each NIC that is a PCI device."""
    for name, template in with_workers(site).templates.items():
        pci_attribute = template.attributes.get("PCI")
        for device in pci_attribute if isinstance(pci_attribute, list) else [pci_attribute]:
            if isinstance(device, Mapping) and str(device.get("TYPE")).upper() == "NIC":
                yield name, str(device.get("NETWORK"))


def sriov_vlan(site: Site, wiring: Wiring) -> int | None:
    """Return the tag for SR-IOV NICs on a bridged network, which bypass its VLAN interface.

    Sites without PCI devices get none, because a new VLAN_ID makes oned update every running VM.
    """
    has_passthrough = any(node.kernel.passthrough for node in site.resolved.values())
    if wiring.driver not in BRIDGING or not (has_passthrough or any(pci_nics(site))):
        return None
    site_network = underlying_network(site, wiring)
    if site_network is None:
        return None
    is_untagged = {link.vlan for link in hypervisor_links(site, site_network)} == {None}
    return None if is_untagged else site.networks[site_network].vlan
