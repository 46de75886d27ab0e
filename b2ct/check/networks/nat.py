"""Rules about a network with ``nat``, which only virtual machines use."""

from __future__ import annotations

from ipaddress import IPv4Interface

from b2ct.check.report import Report, short_list
from b2ct.derived.equipment import infrastructure_endpoints, parse_ipv4
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Network, Purpose, Role, merged_hardware
from b2ct.model.networks.network import Allowed


def check_networks(report: Report) -> None:
    """Check that at most one network has NAT, its settings, and all ``allow`` rules."""
    nat_networks = {name: net for name, net in report.site.networks.items() if net.nat}
    for name, network in nat_networks.items():
        path: YamlPath = ("networks", name)
        first_name = next(iter(nat_networks))
        if name != first_name:
            line = report.line(("networks", first_name, "nat"))
            report.problem(
                (*path, "nat"),
                f"a second network with NAT, beside {first_name!r} on line {line}",
                "keep one; it has enough addresses for all VMs",
            )
        _check_nat_settings(report, path, network)
    for name, network in report.site.networks.items():
        for position, allowed in enumerate(network.allow):
            path = ("networks", name, "allow", position)
            if allowed.to.version in network.ip_settings:
                _check_allow_entry(report, path, allowed)
            else:
                report.problem(
                    (*path, "to"),
                    f"this network has no IPv{allowed.to.version}",
                    "write an address that its VMs can use",
                )


def _check_allow_entry(report: Report, path: YamlPath, allowed: Allowed) -> None:
    """Check an ``allow`` entry, which lets a network's VMs reach a subnet.

    An entry without ports gets a note if it exposes the site's own equipment to the VMs.
    """
    if allowed.ports is None and "protocol" in allowed.model_fields_set:
        report.problem(
            (*path, "protocol"),
            "without ports, all protocols would be open",
            "add ports, such as [1-65535], or remove it",
        )
    elif allowed.ports is None:
        exposed_devices = (
            device
            for device in infrastructure_endpoints(report.site)
            if (ip := parse_ipv4(device.host)) and ip in allowed.to
        )
        if titles := list(dict.fromkeys(device.title for device in exposed_devices)):
            report.note(
                path,
                f"each of its VMs reaches all ports of {short_list(titles)}",
                "name the ports, or a smaller subnet",
            )


def _check_nat_settings(report: Report, path: YamlPath, network: Network) -> None:
    """Check that a NAT network is private, has a gateway and ranges, and no VLAN, IPv6 or VIP."""
    if network.purpose is not Purpose.PRIVATE:
        report.problem(
            (*path, "purpose"), "a network with NAT is private", "write purpose: private"
        )
    for key in ("vlan", "ipv6", "service_addresses"):
        if getattr(network, key):
            report.problem(
                (*path, key), "a network with NAT cannot have this", "remove it, or remove nat"
            )
    if network.ipv4 is None or network.ipv4.gateway is None or not network.ipv4.vm_ranges:
        report.problem(
            path,
            "a network with NAT needs addresses for VMs, and one for their gateway",
            "write ipv4: {subnet: 10.213.0.0/22, gateway: 10.213.0.1, vm_ranges:"
            " [{first: 10.213.0.10, last: 10.213.3.254}]}",
        )


def check_nodes(report: Report) -> None:
    """Check the nodes of a site that has a NAT network, which is for VMs only.

    No node may be attached to it. A control node must exist to be its gateway, and the control
    nodes and hypervisors need fixed IPv4 addresses on the service network to carry it.
    """
    site = report.site
    nat_networks = [name for name, network in site.networks.items() if network.nat]
    if not nat_networks:
        return
    if not site.with_role(Role.CONTROL):
        report.problem(
            ("networks", nat_networks[0], "nat"),
            "no control node is there to be the gateway",
            "give a node the role control, or remove nat",
            depends_on=[("nodes",)],
        )
    for name, node in site.nodes.items():
        for network in nat_networks:
            if network in merged_hardware(site, node).attach or network in node.addresses:
                report.problem(
                    ("nodes", name),
                    f"{name} is attached to {network!r}, which is for VMs only",
                    f"remove {network} from attach and addresses, or remove its nat",
                    depends_on=[("hardware",)],
                )
        if node.hardware and node.hardware not in site.hardware:
            continue  # another rule reports that
        link = site.resolved[name].service_link
        has_fixed_ipv4 = link is not None and isinstance(link.ipv4, IPv4Interface)
        if not has_fixed_ipv4 and {Role.CONTROL, Role.HYPERVISOR} & set(node.roles):
            report.problem(
                ("nodes", name),
                f"{name} has no fixed IPv4 address on the service network:"
                f" {nat_networks[0]!r} needs it",
                "write it under addresses",
                depends_on=[("hardware",), ("networks",), ("node_defaults",)],
            )
