"""Rules about static routes, and about sites with several routed service networks."""

from __future__ import annotations

from itertools import permutations

from b2ct.check.networks.networks import IpConfig, all_ip_configs, ip_configs_of
from b2ct.check.networks.virtual_networks import is_offered, virtual_network_path
from b2ct.check.report import Report, short_list
from b2ct.derived.wiring import Wiring, vxlan_underlay_links, wirings
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site
from b2ct.model.networks.network import Route
from b2ct.model.opennebula.cloud import VXLAN

_DEPENDS_ON: tuple[YamlPath, ...] = (("networks",), ("hardware",), ("nodes",))


def check_routes(report: Report) -> None:
    """Check that each static route leads out of its network, via a router inside it."""
    for ip_config in all_ip_configs(report):
        if ip_config.routes and report.site.networks[ip_config.network].nat:
            report.problem(
                (*ip_config.path, "routes"),
                "routes are for nodes, and a network with NAT has none",
                "write them at a network of the control node",
            )
        for position, route in enumerate(ip_config.routes):
            _check_route(report, ip_config, position, route)


def _check_route(report: Report, ip_config: IpConfig, position: int, route: Route) -> None:
    """Check a static route's IP version, destination and router."""
    path = (*ip_config.path, "routes", position)
    subnet_paths = [(*ip_config.path, "subnet")]
    if route.to.version != ip_config.version or route.via.version != ip_config.version:
        report.problem(
            path,
            f"a route under ipv{ip_config.version} has IPv{ip_config.version} addresses only",
            "correct them, or move the route",
        )
        return
    if route.to.prefixlen == 0:
        report.problem((*path, "to"), "this is the default route", "write its router as gateway:")
    elif route.is_inside(ip_config.subnet):
        report.problem(
            (*path, "to"),
            f"{route.to} is in this network, which needs no router",
            "remove the route, or correct it",
            depends_on=subnet_paths,
        )
    elif route.to in [other.to for other in ip_config.routes[:position]]:
        report.problem((*path, "to"), f"{route.to} has a route already", "remove one")
    if ip_config.version == 6 and route.via.is_link_local:
        return
    if reason := ip_config.why_unusable(route.via):
        hint = "write the router's own address in this subnet"
        report.problem((*path, "via"), reason, hint, depends_on=subnet_paths)
    elif vm_range := ip_config.vm_range_of(route.via):
        report.problem(
            (*path, "via"),
            f"{route.via} is in the VM range {vm_range.text} on line {report.line(vm_range.path)}",
            "shorten the range, or a VM will take the router's address",
        )


def check_node_routes(report: Report) -> None:
    """Check that no node has two routes to a destination, and its installer supports routes."""
    nodes_by_conflict: dict[tuple[str, str, str], list[str]] = {}
    for name, node in report.site.resolved.items():
        network_by_destination: dict[object, str] = {}
        for link in node.links:
            for route in link.routes:
                first_network = network_by_destination.setdefault(route.to, link.network_name)
                if first_network != link.network_name:
                    nodes_by_conflict.setdefault(
                        (str(route.to), first_network, link.network_name), []
                    ).append(name)
        if node.release.legacy and node.release.major == 6:
            for link in node.install_links:
                if link.routes:
                    report.problem(
                        ("nodes", name),
                        f"the installer of {node.release.title} does not support the routes of"
                        f" {link.network_name!r}",
                        "use a later release",
                        depends_on=_DEPENDS_ON,
                    )
    for (destination, first_network, second_network), names in nodes_by_conflict.items():
        report.problem(
            ("networks", second_network),
            f"{short_list(names)} would have two routes to {destination}, here and on"
            f" {first_network!r}",
            "remove one of them",
            depends_on=_DEPENDS_ON,
        )


def check_service_routing(report: Report) -> None:
    """Check that each service network has a gateway or a route to each of the others."""
    site = report.site
    for name, other_name in permutations(site.service_networks, 2):
        configs_by_version = {
            ip_config.version: ip_config for ip_config in ip_configs_of(name, site.networks[name])
        }
        if not configs_by_version:
            continue
        for remote_config in ip_configs_of(other_name, site.networks[other_name]):
            ip_config = configs_by_version.get(remote_config.version)
            if ip_config is None:
                report.problem(
                    ("networks", name),
                    f"has no IPv{remote_config.version} subnet, but the service network"
                    f" {other_name!r} has one",
                    "give all service networks the same IP versions",
                )
            elif ip_config.gateway is None and not any(
                route.leads_to(remote_config.subnet) for route in ip_config.routes
            ):
                report.problem(
                    ip_config.path,
                    f"has no router to {remote_config.subnet} of the service network"
                    f" {other_name!r}",
                    f"add gateway:, or routes: [{{to: {remote_config.subnet}, via: …}}]",
                )


def check_same_service_network(report: Report) -> None:
    """Check that the HA pair, and likewise the cluster, is within one service network."""
    site = report.site
    groups = (
        ("ha", site.ha_nodes, "a virtual IP cannot move across a router", "ha.nodes"),
        (
            "cluster",
            site.cluster_nodes if site.cluster else (),
            "b2ct does not set up a cluster over a router",
            "cluster.nodes",
        ),
    )
    for section, names, reason, key in groups:
        nodes_by_network = site.by_service_network(names)
        if len(nodes_by_network) > 1:
            report.problem(
                (section,),
                f"{_describe_split(nodes_by_network)}: {reason}",
                f"in {key} name nodes of one service network",
                depends_on=_DEPENDS_ON,
            )


def _describe_split(nodes_by_network: dict[str, list[str]]) -> str:
    """Return a text that says which nodes each service network has."""
    return " and ".join(
        f"{network!r} has {short_list(names)}" for network, names in nodes_by_network.items()
    )


def check_virtual_networks(report: Report) -> None:
    """Check that no virtual network treats two routed service networks as one layer 2.

    A router separates service networks, so neither a bridge nor VXLAN's multicast can connect the
    VMs of hypervisors on different ones.
    """
    site = report.site
    if len(site.service_networks) < 2:
        return
    for wiring in wirings(site).values():
        hypervisors = [
            name for name in site.with_role(Role.HYPERVISOR) if is_offered(site, wiring, name)
        ]
        nodes_by_network = site.by_service_network(
            name for name in hypervisors if _is_on_service_link(site, wiring, name)
        )
        underlying_networks = (
            {wiring.below} & {*site.service_networks} if wiring.driver != VXLAN else set()
        )
        if len({*nodes_by_network, *underlying_networks}) < 2:
            continue
        if wiring.driver == VXLAN:
            message = (
                f"{_describe_split(nodes_by_network)}: the multicast of VXLAN does not"
                " pass a router"
            )
        else:
            message = (
                f"the bridge {wiring.bridge!r} is not one network"
                f" ({_describe_split(nodes_by_network)}), so VMs would get addresses that do not"
                " work there"
            )
        report.problem(
            virtual_network_path(site, wiring),
            message,
            "keep it to the hypervisors of one service network with clusters:, or use a network"
            " with nat: true",
            depends_on=[*_DEPENDS_ON, ("opennebula",)],
        )


def _is_on_service_link(site: Site, wiring: Wiring, hypervisor: str) -> bool:
    """Return whether a virtual network needs layer 2 on a hypervisor's service network.

    It does if it uses that network's bridge, or is a VXLAN whose multicast runs over that network.
    VXLAN with EVPN needs no multicast.
    """
    link = site.resolved[hypervisor].service_link
    if link is None:
        return False
    if wiring.driver == VXLAN:
        multicast = (wiring.section.text("VXLAN_MODE") or "").lower() != "evpn"
        return multicast and vxlan_underlay_links(site, wiring.phydev).get(hypervisor) is link
    return link.bridge is not None and link.bridge == wiring.real_bridge
