"""Rules about sites whose VMs the port filter cannot keep from the site's equipment."""

from __future__ import annotations

from b2ct.check.networks.virtual_networks import virtual_network_path
from b2ct.check.report import Report, short_list
from b2ct.derived.wiring import wirings
from b2ct.inventory.roles import open_ports
from b2ct.inventory.vm_reach import has_dynamic_address, is_for_vms
from b2ct.model import Role
from b2ct.model.nodes.risks import Risk
from b2ct.model.opennebula.cloud import VXLAN
from b2ct.shared.node.network_drivers import NAT_BRIDGE


def check_dynamic_servers(report: Report) -> None:
    """Refuse a node that serves bridged VMs from an address that site.yml does not give."""
    if not report.is_valid:
        return
    site = report.site
    networks = wirings(site).values()
    if networks and all(
        wiring.bridge == NAT_BRIDGE or wiring.driver == VXLAN for wiring in networks
    ):
        return
    if site.opennebula.isolate_vms is False or not site.with_role(Role.HYPERVISOR):
        return
    for node in filter(has_dynamic_address, site.resolved.values()):
        ports: list[str] = []
        for port_set in open_ports(site, node):
            ports += map(str, port_set.ports) if is_for_vms(site, port_set) else ()
        if ports:
            report.risk(
                Risk.DHCP_SERVICE_PORTS,
                ("nodes", node.name, "addresses"),
                f"VMs need its ports {short_list(list(dict.fromkeys(ports)))}, and without its"
                " address these must be open on every device of the service network",
                "write the node's address",
                depends_on=[("networks",)],
            )


def check_open_vswitch(report: Report) -> None:
    """Refuse a virtual network on Open vSwitch, whose frames nftables does not see."""
    for wiring in wirings(report.site).values():
        bridge_type = (wiring.section.text("BRIDGE_TYPE") or "").lower()
        if wiring.driver.startswith("ovswitch") or bridge_type.startswith("openvswitch"):
            report.risk(
                Risk.OPEN_VSWITCH,
                virtual_network_path(report.site, wiring),
                "VMs on Open vSwitch bypass the port filter, and can reach the site's equipment",
                "use the driver fw, 802.1Q or vxlan",
            )
