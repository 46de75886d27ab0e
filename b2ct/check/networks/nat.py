"""Rules about a network with ``nat``, which only virtual machines use."""

from __future__ import annotations

from ipaddress import IPv4Interface

from b2ct.check.report import Report, short_list
from b2ct.derived.equipment import equipment, ipv4
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Network, Purpose, Role, merged_hardware
from b2ct.model.networks.network import Allowed


def networks(report: Report) -> None:
    """At most one network has NAT; it has a gateway and addresses, and nothing that needs nodes."""
    named = {name: net for name, net in report.site.networks.items() if net.nat}
    for name, network in named.items():
        path: YamlPath = ("networks", name)
        first = next(iter(named))
        if name != first:
            line = report.line(("networks", first, "nat"))
            report.problem(
                (*path, "nat"),
                f"a second network with NAT, beside {first!r} on line {line}",
                "keep one; it has enough addresses for all VMs",
            )
        _settings(report, path, network)
    for name, network in report.site.networks.items():
        if network.allow and not network.nat:
            report.problem(
                ("networks", name, "allow"),
                "b2ct is not the router of a network without nat, so it cannot filter there",
                "remove it, and use security groups or your router's rules",
            )
        if network.nat:
            for position, allowed in enumerate(network.allow):
                _allowed(report, ("networks", name, "allow", position), allowed)


def _allowed(report: Report, path: YamlPath, allowed: Allowed) -> None:
    if allowed.to.version == 6:
        report.problem((*path, "to"), "a network with NAT has no IPv6", "write an IPv4 address")
    elif allowed.ports is None and "protocol" in allowed.model_fields_set:
        report.problem(
            (*path, "protocol"),
            "without ports, all protocols would be open",
            "add ports, such as [1-65535], or remove it",
        )
    elif allowed.ports is None:
        inside = (
            one for one in equipment(report.site) if (ip := ipv4(one.host)) and ip in allowed.to
        )
        if titles := list(dict.fromkeys(one.title for one in inside)):
            report.note(
                path,
                f"every VM reaches all ports of {short_list(titles)}, with the control"
                " node's address as source",
                "name the ports, or a smaller subnet",
            )


def _settings(report: Report, path: YamlPath, network: Network) -> None:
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


def nodes(report: Report) -> None:
    """No node uses a network with NAT, and the nodes that connect it have fixed addresses."""
    site = report.site
    nat = [name for name, network in site.networks.items() if network.nat]
    if not nat:
        return
    if not site.with_role(Role.CONTROL):
        report.problem(
            ("networks", nat[0], "nat"),
            "no control node is there to be the gateway",
            "give a node the role control, or remove nat",
            depends_on=[("nodes",)],
        )
    for name, node in site.nodes.items():
        for network in nat:
            if network in merged_hardware(site, node).attach or network in node.addresses:
                report.problem(
                    ("nodes", name),
                    f"{name} is attached to {network!r}, which is for VMs only",
                    f"remove {network} from attach and addresses, or remove its nat",
                    depends_on=[("hardware",)],
                )
        link = site.resolved[name].service_link
        fixed = link is not None and isinstance(link.ipv4, IPv4Interface)
        if not fixed and {Role.CONTROL, Role.HYPERVISOR} & set(node.roles):
            report.problem(
                ("nodes", name),
                f"{name} has no fixed IPv4 address on the service network: {nat[0]!r} needs it",
                "write it under addresses",
                depends_on=[("hardware",), ("networks",)],
            )
