"""Rules about the two ways to bypass a bridge's filters: VLAN trunks and SR-IOV NICs."""

from __future__ import annotations

from b2ct.check.networks.virtual_networks import virtual_network_path
from b2ct.check.report import Report, short_list
from b2ct.derived.vlans import TRUNK_ATTRIBUTES, guest_vlans, pci_nics
from b2ct.derived.wiring import wirings
from b2ct.model.nodes.risks import Risk
from b2ct.model.opennebula.cloud import VXLAN
from b2ct.shared.node.network_drivers import NAT_BRIDGE


def check_trunks(report: Report) -> None:
    """Note a VLAN trunk with invalid VLAN IDs, or whose VLANs other VMs could use as well.

    A trunk is a virtual network on which VMs may send tagged frames. The tags are allowed for its
    whole bridge, so the trunk needs a bridge of its own.
    """
    networks = wirings(report.site).values()
    for wiring in networks:
        key = next(filter(wiring.section.text, TRUNK_ATTRIBUTES), None)
        if key is None or wiring.driver.startswith("ovswitch"):
            continue
        path = virtual_network_path(report.site, wiring, "attributes", key)
        neighbours = [
            other.name
            for other in networks
            if other.real_bridge == wiring.real_bridge and guest_vlans(other) != guest_vlans(wiring)
        ]
        if not guest_vlans(wiring):
            message = "is not a list of VLAN IDs, so the hypervisors drop all tagged frames"
            report.note(path, message, 'write it like "30,40-49"')
        elif wiring.real_bridge is None:
            message = "VMs on every bridge that OpenNebula names may use these tags"
            report.note(path, message, "set bridge: (onevnet show prints the present one)")
        elif neighbours:
            message = f"VMs on {short_list(neighbours)} share its bridge, and may use these tags"
            report.note(path, message, "give the trunk a bridge of its own")


def check_sriov_networks(report: Report) -> None:
    """Check the virtual networks of the SR-IOV NICs that VM templates and workers request.

    Such a NIC sits directly on the physical port. So it cannot join an overlay (VXLAN or NAT), and
    it bypasses security groups and spoofing filters.
    """
    site = report.site
    for template, name in dict.fromkeys(pci_nics(site)):
        wiring = wirings(site).get(name)
        section = ("workers",) if template in site.workers else ("opennebula", "templates")
        path = (*section, template, "attributes", "PCI")
        if wiring and (wiring.driver == VXLAN or wiring.bridge == NAT_BRIDGE):
            report.problem(
                path,
                f"a PCI NIC cannot join the overlay {name!r}: it would be on the native VLAN",
                "use a network with a VLAN, or an ordinary NIC",
            )
        else:
            report.risk(
                Risk.PCI_NICS,
                path,
                "security groups, spoofing filters and isolation do not apply to a PCI NIC,"
                " and any user can ask for one",
                "use an ordinary NIC",
            )
