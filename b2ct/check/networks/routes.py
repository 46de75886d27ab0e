"""Rules about static routes, and about sites with several routed service networks."""

from __future__ import annotations

from itertools import permutations

from b2ct.check.networks.networks import Side, all_sides, sides
from b2ct.check.networks.virtual_networks import is_offered, path_of
from b2ct.check.report import Report, short_list
from b2ct.derived.wiring import Wiring, tunnel_links, wirings
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site
from b2ct.model.networks.network import Route
from b2ct.model.opennebula.cloud import VXLAN

_PLACES: tuple[YamlPath, ...] = (("networks",), ("hardware",), ("nodes",))


def routes(report: Report) -> None:
    """A route leads out of its network, over a router that is in it."""
    for side in all_sides(report):
        if side.routes and report.site.networks[side.network].nat:
            report.problem(
                (*side.path, "routes"),
                "routes are for nodes, and a network with NAT has none",
                "write them at a network of the control node",
            )
        for position, route in enumerate(side.routes):
            _route(report, side, position, route)


def _route(report: Report, side: Side, position: int, route: Route) -> None:
    path = (*side.path, "routes", position)
    subnet = [(*side.path, "subnet")]
    if route.to.version != side.version or route.via.version != side.version:
        report.problem(
            path,
            f"a route under ipv{side.version} has IPv{side.version} addresses only",
            "correct them, or move the route",
        )
        return
    if route.to.prefixlen == 0:
        report.problem((*path, "to"), "this is the default route", "write its router as gateway:")
    elif route.is_inside(side.subnet):
        report.problem(
            (*path, "to"),
            f"{route.to} is in this network, which needs no router",
            "remove the route, or correct it",
            depends_on=subnet,
        )
    elif route.to in [other.to for other in side.routes[:position]]:
        report.problem((*path, "to"), f"{route.to} has a route already", "remove one")
    if side.version == 6 and route.via.is_link_local:
        return
    if reason := side.unusable(route.via):
        hint = "write the router's own address in this subnet"
        report.problem((*path, "via"), reason, hint, depends_on=subnet)
    elif span := side.span_of(route.via):
        report.problem(
            (*path, "via"),
            f"{route.via} is in the VM range {span.text} on line {report.line(span.path)}",
            "shorten the range, or a VM will take the router's address",
        )


def nodes(report: Report) -> None:
    """A node has one route to a destination, and its installer can set it."""
    twice: dict[tuple[str, str, str], list[str]] = {}
    for name, node in report.site.resolved.items():
        first: dict[object, str] = {}
        for link in node.links:
            for route in link.routes:
                one = first.setdefault(route.to, link.network_name)
                if one != link.network_name:
                    twice.setdefault((str(route.to), one, link.network_name), []).append(name)
        if node.release.legacy and node.release.major == 6:
            for link in node.install_links:
                if link.routes:
                    report.problem(
                        ("nodes", name),
                        f"the installer of {node.release.title} does not support the routes of"
                        f" {link.network_name!r}",
                        "use a later release",
                        depends_on=_PLACES,
                    )
    for (to, one, other), names in twice.items():
        report.problem(
            ("networks", other),
            f"{short_list(names)} would have two routes to {to}, here and on {one!r}",
            "remove one of them",
            depends_on=_PLACES,
        )


def between_service_networks(report: Report) -> None:
    """Each service network has a way to the others."""
    site = report.site
    for name, other in permutations(site.service_networks, 2):
        own = {side.version: side for side in sides(name, site.networks[name])}
        if not own:
            continue
        for far in sides(other, site.networks[other]):
            side = own.get(far.version)
            if side is None:
                report.problem(
                    ("networks", name),
                    f"has no IPv{far.version} subnet, but the service network {other!r} has one",
                    "give all service networks the same IP versions",
                )
            elif side.gateway is None and not any(one.leads_to(far.subnet) for one in side.routes):
                report.problem(
                    side.path,
                    f"has no router to {far.subnet} of the service network {other!r}",
                    f"add gateway:, or routes: [{{to: {far.subnet}, via: …}}]",
                )


def one_service_network(report: Report) -> None:
    """The failover pair, and the members of the cluster, share a service network."""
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
        found = site.by_service_network(names)
        if len(found) > 1:
            report.problem(
                (section,),
                f"{_split(found)}: {reason}",
                f"in {key} name nodes of one service network",
                depends_on=_PLACES,
            )


def _split(found: dict[str, list[str]]) -> str:
    return " and ".join(f"{network!r} has {short_list(names)}" for network, names in found.items())


def virtual_networks(report: Report) -> None:
    """No virtual network takes two service networks for one layer 2."""
    site = report.site
    if len(site.service_networks) < 2:
        return
    for one in wirings(site).values():
        offered = [name for name in site.with_role(Role.HYPERVISOR) if is_offered(site, one, name)]
        found = site.by_service_network(
            name for name in offered if _is_on_service_link(site, one, name)
        )
        own = {one.below} & {*site.service_networks} if one.driver != VXLAN else set()
        if len({*found, *own}) < 2:
            continue
        if one.driver == VXLAN:
            message = f"{_split(found)}: the multicast of VXLAN does not pass a router"
        else:
            message = (
                f"the bridge {one.bridge!r} is not one network ({_split(found)}), so VMs"
                " would get addresses that do not work there"
            )
        report.problem(
            path_of(site, one),
            message,
            "keep it to the hypervisors of one service network with clusters:, or use a network"
            " with nat: true",
            depends_on=[*_PLACES, ("opennebula",)],
        )


def _is_on_service_link(site: Site, one: Wiring, hypervisor: str) -> bool:
    link = site.resolved[hypervisor].service_link
    if link is None:
        return False
    if one.driver == VXLAN:
        multicast = (one.section.text("VXLAN_MODE") or "").lower() != "evpn"
        return multicast and tunnel_links(site, one.phydev).get(hypervisor) is link
    return link.bridge is not None and link.bridge == one.real_bridge
