"""Rules about the tunnels: each address has one meaning, and only virtual machines are reached."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from itertools import product
from typing import Final

from b2ct.check import el
from b2ct.check.report import Report
from b2ct.derived.equipment import equipment, ipv4
from b2ct.derived.reach import leased_subnets
from b2ct.derived.vpn import gateways, joined_network, sites_nodes, tunnel_subnets, workers_node
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site
from b2ct.model.networks.vpn import Vpn

_VPN: Final = "vpn"
_NETWORKS: Final[list[YamlPath]] = [("networks",)]
#: No subnet behind a tunnel may overlap these. An endpoint may be in some, such as link-local ones.
_RESERVED: Final = ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3")


def _endpoints(vpn: Vpn) -> dict[YamlPath, str | None]:
    """Return the endpoints of this site and its peers, by their place in the section."""
    own: dict[YamlPath, str | None] = {(): vpn.endpoint, ("workers",): vpn.workers.endpoint}
    return own | {("sites", name): peer.endpoint for name, peer in vpn.sites.items()}


def _in_use(site: Site) -> Iterator[tuple[IPv4Network, str]]:
    """Iterate over the addresses that a node must not send into a tunnel."""
    for name, one in site.networks.items():
        if one.ipv4:
            yield one.ipv4.subnet, f"the network {name!r}"
            routes = (ip_network(route.to) for route in one.ipv4.routes)
            for to in routes:
                if isinstance(to, IPv4Network) and to.prefixlen > 8:
                    yield to, f"a route of the network {name!r}"
    yield from ((one, "a virtual network") for one in leased_subnets(site))
    hosts = [*map(str, site.site.dns.servers), *site.site.time_servers]
    hosts += [one.host for one in equipment(site)]
    yield from ((IPv4Network(host), "a server of the site") for host in hosts if ipv4(host))
    if vpn := site.vpn:
        urls = (cloud.endpoint_parts for cloud in site.clouds.values())
        ends = [*_endpoints(vpn).values(), *(url.hostname for url in urls if url)]
        yield from ((IPv4Network(one), "an endpoint") for one in ends if one and ipv4(one))
    yield from ((IPv4Network(subnet), "reserved addresses") for subnet in _RESERVED)


def subnets(report: Report) -> None:
    """No subnet behind a tunnel overlaps another one, or anything of the site."""
    site = report.site
    vpn = report.site.vpn
    if vpn is None:
        return
    taken = list(_in_use(site))
    wanted: list[tuple[YamlPath, IPv4Network, str, str]] = [
        (
            (_VPN, "sites", name, "subnets", number),
            subnet,
            f"the site {name!r}",
            "one of the two sites must give its network other addresses",
        )
        for name, one in vpn.sites.items()
        for number, subnet in enumerate(one.subnets)
    ]
    if site.clouds:
        hint = "choose other addresses: workers: {subnet: …}"
        wanted.append(((_VPN, "workers", "subnet"), vpn.workers.subnet, "the workers", hint))
    for path, subnet, whose, hint in wanted:
        for other, what in taken:
            if subnet.overlaps(other):
                message = f"{subnet} overlaps {what}, {str(other).removesuffix('/32')}"
                report.problem(path, message, hint, depends_on=_NETWORKS)
                break
        taken.append((subnet, whose))


def clients(report: Report) -> None:
    """No answer to a client of the site's services is routed into a VPN."""
    site = report.site
    _clients(report, ("monitoring", "readers"), site.monitoring.readers, site.nodes)
    _clients(report, ("squid", "clients"), site.squid.clients, site.with_role(Role.CACHE))
    if site.rocci:
        nodes = [site.rocci.node] if site.rocci.node else site.with_role(Role.CONTROL)
        _clients(report, ("rocci", "clients"), site.rocci.clients, nodes)
    if site.lvs:
        for name, service in site.lvs.services.items():
            path = ("lvs", "services", name, "clients")
            _clients(report, path, service.clients, site.lvs.directors)


def _clients(
    report: Report,
    path: YamlPath,
    listed: Sequence[IPv4Network | IPv6Network],
    nodes: Iterable[str],
) -> None:
    routed = {subnet for node in nodes for subnet in tunnel_subnets(report.site, node)}
    for (position, client), subnet in product(enumerate(listed), sorted(routed)):
        # As for routes, a whole /8 only says "private addresses".
        if client.version == 4 and client.prefixlen > 8 and client.overlaps(subnet):
            say = report.fault if client.prefixlen >= subnet.prefixlen else report.note
            say(
                (*path, position),
                f"{subnet} is routed into a VPN, so its clients get no answer",
                "correct it, or change vpn.workers.subnet or the peer's subnets",
                depends_on=[(_VPN,)],
            )


def endpoints(report: Report) -> None:
    """Each endpoint is one that another host can connect to."""
    vpn = report.site.vpn
    if vpn is None:
        return
    for path, host in _endpoints(vpn).items():
        if host is not None and _is_local(host):
            report.fault(
                (_VPN, *path, "endpoint"),
                f"the other end of the VPN cannot connect to {host}",
                "write the public name or address, not one to listen on",
            )


def _is_local(host: str) -> bool:
    try:
        address = ip_address(host)
    except ValueError:
        return host.partition(".")[0] == "localhost"
    return address.is_unspecified or address.is_loopback or address.is_multicast


def sites(report: Report) -> None:
    """The site has a network that can be joined, and each other site is told apart by its key."""
    site = report.site
    network = joined_network(report.site)
    others = site.vpn.sites if site.vpn else {}
    if others and network is None:
        report.problem(
            (_VPN, "sites"),
            "the VPN connects a network with nat: true, and the site has none",
            "add one;"
            " see docs/optional/connect-to-other-clouds.md, Connect two sites with a WireGuard VPN",
            depends_on=_NETWORKS,
        )
        return
    keys: dict[str, str] = {}
    for name, one in others.items():
        path: YamlPath = (_VPN, "sites", name)
        if (first := keys.setdefault(one.public_key, name)) != name:
            report.problem((*path, "public_key"), f"{first!r} has the same", "list a site once")
        if one.gateway and not any(one.gateway in subnet for subnet in one.subnets):
            report.problem(
                (*path, "gateway"), "it is in none of the subnets", "correct one of them"
            )
        for number, it in enumerate(one.allow):
            if network and not (it.to[0] in network.subnet and it.to[-1] in network.subnet):
                report.problem(
                    (*path, "allow", number, "to"),
                    f"another site can reach only VMs in {network.subnet}",
                    "name one of them: service, storage and BMC networks are never routed "
                    "over the VPN",
                    depends_on=_NETWORKS,
                )


def ends(report: Report) -> None:
    """Each tunnel has a node with WireGuard, a port, and an address that leads to it."""
    site = report.site
    vpn = report.site.vpn
    if vpn is None:
        return
    for name in sites_nodes(site):
        if el.lacks(release := site.release_of(site.nodes[name]), "wireguard-tools"):
            message = f"the gateway {name} has {release.title}, which lacks WireGuard"
            report.problem((_VPN, "sites"), message, "install a newer release there")
    node = workers_node(site)
    if node is None:
        return
    if vpn.workers.endpoint is None and gateways(site) != (node,):
        report.problem(
            (_VPN, "endpoint"),
            f"it leads to the gateway, but the workers' VPN always ends on {node}",
            f"add the name or address of {node}: workers: {{endpoint: …}}",
        )
    if vpn.port == vpn.workers.port and node in sites_nodes(site):
        report.problem(
            (_VPN, "workers", "port"), "the site-to-site VPN already uses it", "choose another port"
        )
    number = sum(cloud.number for cloud in site.clouds.values())
    room = max(vpn.workers.subnet.num_addresses - 3, 0)
    if number > room:
        message = f"{vpn.workers.subnet} has {room} addresses for {number} workers"
        report.problem((_VPN, "workers", "subnet"), message, "write a larger subnet")
