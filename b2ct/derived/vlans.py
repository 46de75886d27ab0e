"""VLAN and VXLAN IDs: those that oned must not choose, and those that guests get or may use."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from b2ct.derived.once import once
from b2ct.derived.reach import network_below
from b2ct.derived.wiring import Wiring, hypervisor_links, wirings
from b2ct.derived.workers_resolved import with_workers
from b2ct.model import Site
from b2ct.model.opennebula.cloud import VLAN, VXLAN
from b2ct.model.resolved import LONGEST_NAME
from b2ct.node.network_drivers import BRIDGING

#: Attributes that list the VLANs which guests tag themselves.
TRUNK_ATTRIBUTES: Final = ("VLAN_TAGGED_ID", "CVLANS")
#: The defaults of oned.conf.
_RESERVED: Final = "0, 1, 4095"
_START: Final = 2
_ABOVE_VLANS: Final = 4096
#: oned adds a network's own ID to ``VXLAN_IDS/START``, and skips nothing. This many should be free.
_VXLAN_SPAN: Final = 100


def _site_vlans(site: Site) -> set[int]:
    return {network.vlan for network in site.networks.values() if network.vlan is not None}


def _fixed_ids(site: Site, driver: str, phydevs: set[str | None]) -> set[int]:
    """Return the IDs of the virtual networks that have this driver, or one of these devices."""
    return {
        wiring.vlan_id
        for wiring in wirings(site).values()
        if wiring.vlan_id and (wiring.driver == driver or wiring.phydev in phydevs)
    }


def reserved_ids(site: Site, wiring: Wiring) -> list[int]:
    """Return the IDs with which a network would take the VLAN or the device of another."""
    links = [link for link in hypervisor_links(site, *site.networks) if link.vlan]
    reserved = {link.vlan for link in links if link.vlan and link.device == wiring.phydev}
    if wiring.driver == VLAN:
        # The switch may put any VLAN on the trunk that the hypervisors do not get otherwise.
        reserved |= _site_vlans(site) - {link.vlan for link in links}
    return sorted(reserved | _fixed_ids(site, wiring.driver, {wiring.phydev}))


def _automatic_overlays(site: Site) -> list[Wiring]:
    return [
        wiring for wiring in wirings(site).values() if wiring.driver == VXLAN and wiring.automatic
    ]


def vxlan_ids(site: Site) -> range:
    """Return the first automatic VXLAN IDs: free ones, as far as the devices' names allow."""
    written = site.opennebula.settings.get("VXLAN_IDS")
    if isinstance(written, Mapping) and str(written.get("START")).isdecimal():
        start = int(str(written["START"]))
        return range(start, start + _VXLAN_SPAN)
    overlays = _automatic_overlays(site)

    def fits(number: int) -> bool:
        last = number + len(wirings(site))
        return all(len(f"{wiring.phydev}.{last}") <= LONGEST_NAME for wiring in overlays)

    start = _ABOVE_VLANS if fits(_ABOVE_VLANS) else _START
    used_ids = [vlan_id for wiring in overlays for vlan_id in reserved_ids(site, wiring)]
    for used in sorted(used_ids):
        if start <= used < start + _VXLAN_SPAN and fits(used + 1):
            start = used + 1
    return range(start, start + _VXLAN_SPAN)


def with_reserved_ids(site: Site, settings: Mapping[str, Any]) -> dict[str, Any]:
    """Add to the settings of oned.conf those that keep automatic IDs off the site's own."""
    merged = dict(settings)
    trunks = {wiring.phydev for wiring in wirings(site).values() if wiring.driver == VLAN}
    used = _site_vlans(site) | _fixed_ids(site, VLAN, trunks)
    vlans = settings.get("VLAN_IDS", {})
    if used and isinstance(vlans, Mapping):
        reserved = [vlans.get("RESERVED", _RESERVED), *sorted(used)]
        merged["VLAN_IDS"] = {**vlans, "RESERVED": ", ".join(map(str, reserved))}
    if _automatic_overlays(site):
        merged.setdefault("VXLAN_IDS", {"START": vxlan_ids(site).start})
    return merged


def guest_vlans(wiring: Wiring) -> list[str]:
    """Return the VLANs that a trunk declares, such as ``["30", "40-49"]``, if they are valid."""
    texts = filter(None, map(wiring.section.text, TRUNK_ATTRIBUTES))
    spans = []
    for part in ",".join(texts).replace(" ", "").split(","):
        if not re.fullmatch("[0-9]{1,4}(-[0-9]{1,4})?", part):
            return []
        ends = sorted({int(end) for end in part.split("-")})
        if ends[-1] >= _ABOVE_VLANS:
            return []
        spans.append("-".join(map(str, ends)))
    return spans


@once
def guest_trunks(site: Site) -> dict[str, list[str]]:
    """Return by bridge the VLANs that guests may tag. oned numbers a bridge that has no name."""
    trunks: dict[str, list[str]] = {}
    for _, wiring in sorted(wirings(site).items()):
        if spans := guest_vlans(wiring):
            trunks.setdefault(wiring.real_bridge or "onebr*", []).extend(spans)
    return trunks


def pci_nics(site: Site) -> Iterator[tuple[str, str]]:
    """Yield the names of template and virtual network for each NIC that is a PCI device."""
    for name, template in with_workers(site).templates.items():
        written = template.attributes.get("PCI")
        for device in written if isinstance(written, list) else [written]:
            if isinstance(device, Mapping) and str(device.get("TYPE")).upper() == "NIC":
                yield name, str(device.get("NETWORK"))


def sriov_vlan(site: Site, wiring: Wiring) -> int | None:
    """Return the tag for SR-IOV NICs on a bridged network, which bypass its VLAN interface.

    Sites without PCI devices get none, because a new VLAN_ID makes oned update every running VM.
    """
    has_devices = any(node.kernel.passthrough for node in site.resolved.values())
    if wiring.driver not in BRIDGING or not (has_devices or any(pci_nics(site))):
        return None
    below = network_below(site, wiring)
    if below is None:
        return None
    is_untagged = {link.vlan for link in hypervisor_links(site, below)} == {None}
    return None if is_untagged else site.networks[below].vlan
