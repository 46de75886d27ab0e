"""Rules about the VPNs: their subnets are unambiguous, and remote sites reach only VMs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from itertools import product
from typing import Final

from b2ct.check import el
from b2ct.check.report import Report
from b2ct.derived.equipment import infrastructure_endpoints, parse_ipv4
from b2ct.derived.reach import leased_subnets
from b2ct.derived.vpn import (
    nat_gateways,
    site_vpn_network,
    site_vpn_nodes,
    tunnel_subnets,
    workers_vpn_node,
)
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site
from b2ct.model.networks.vpn import Vpn

_VPN_SECTION: Final = "vpn"
_NETWORK_PATHS: Final[list[YamlPath]] = [("networks",)]
#: No subnet behind a VPN may overlap these. An endpoint may be in some, such as the link-local one.
_RESERVED_SUBNETS: Final = ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3")


def _endpoints(vpn: Vpn) -> dict[YamlPath, str | None]:
    """Return the endpoints of this site and its peers, by their path below ``vpn``."""
    local_endpoints: dict[YamlPath, str | None] = {
        (): vpn.endpoint,
        ("workers",): vpn.workers.endpoint,
    }
    return local_endpoints | {("sites", name): peer.endpoint for name, peer in vpn.sites.items()}


def _subnets_in_use(site: Site) -> Iterator[tuple[IPv4Network, str]]:
    """Yield (subnet, description) for all addresses that must not be routed into a VPN.

    Routes to a /8 or larger are skipped, because they only mean "private addresses".
    """
    for name, network in site.networks.items():
        if network.ipv4:
            yield network.ipv4.subnet, f"the network {name!r}"
            destinations = (ip_network(route.to) for route in network.ipv4.routes)
            for destination in destinations:
                if isinstance(destination, IPv4Network) and destination.prefixlen > 8:
                    yield destination, f"a route of the network {name!r}"
    yield from ((subnet, "a virtual network") for subnet in leased_subnets(site))
    hosts = [*map(str, site.site.dns.servers), *site.site.time_servers]
    hosts += [device.host for device in infrastructure_endpoints(site)]
    yield from ((IPv4Network(host), "a server of the site") for host in hosts if parse_ipv4(host))
    if vpn := site.vpn:
        urls = (cloud.endpoint_parts for cloud in site.clouds.values())
        endpoint_hosts = [*_endpoints(vpn).values(), *(url.hostname for url in urls if url)]
        yield from (
            (IPv4Network(endpoint), "an endpoint")
            for endpoint in endpoint_hosts
            if endpoint and parse_ipv4(endpoint)
        )
    yield from ((IPv4Network(subnet), "reserved addresses") for subnet in _RESERVED_SUBNETS)


def check_subnets(report: Report) -> None:
    """Check that no subnet behind a VPN overlaps another one, or any address of the site."""
    site = report.site
    vpn = report.site.vpn
    if vpn is None:
        return
    used_subnets = list(_subnets_in_use(site))
    remote_subnets: list[tuple[YamlPath, IPv4Network, str, str]] = [
        (
            (_VPN_SECTION, "sites", name, "subnets", index),
            subnet,
            f"the site {name!r}",
            "one of the two sites must give its network other addresses",
        )
        for name, peer in vpn.sites.items()
        for index, subnet in enumerate(peer.subnets)
    ]
    if site.clouds:
        hint = "choose other addresses: workers: {subnet: …}"
        remote_subnets.append(
            ((_VPN_SECTION, "workers", "subnet"), vpn.workers.subnet, "the workers", hint)
        )
    for path, subnet, owner, hint in remote_subnets:
        for used_subnet, description in used_subnets:
            if subnet.overlaps(used_subnet):
                message = f"{subnet} overlaps {description}, {str(used_subnet).removesuffix('/32')}"
                report.problem(path, message, hint, depends_on=_NETWORK_PATHS)
                break
        used_subnets.append((subnet, owner))


def check_clients(report: Report) -> None:
    """Check that replies to the clients of the site's services are not routed into a VPN."""
    site = report.site
    _check_client_list(report, ("monitoring", "readers"), site.monitoring.readers, site.nodes)
    _check_client_list(report, ("squid", "clients"), site.squid.clients, site.with_role(Role.CACHE))
    if site.rocci:
        nodes = [site.rocci.node] if site.rocci.node else site.with_role(Role.CONTROL)
        _check_client_list(report, ("rocci", "clients"), site.rocci.clients, nodes)
    if site.lvs:
        for name, service in site.lvs.services.items():
            path = ("lvs", "services", name, "clients")
            _check_client_list(report, path, service.clients, site.lvs.directors)


def _check_client_list(
    report: Report,
    path: YamlPath,
    client_subnets: Sequence[IPv4Network | IPv6Network],
    nodes: Iterable[str],
) -> None:
    """Report client subnets that overlap a subnet that ``nodes`` route into a VPN.

    It is an error if all of a subnet's clients are affected, and a note if only some are.
    """
    vpn_subnets = {subnet for node in nodes for subnet in tunnel_subnets(report.site, node)}
    for (position, client), subnet in product(enumerate(client_subnets), sorted(vpn_subnets)):
        # As with routes, a whole /8 only means "private addresses".
        if client.version == 4 and client.prefixlen > 8 and client.overlaps(subnet):
            report_finding = report.fault if client.prefixlen >= subnet.prefixlen else report.note
            report_finding(
                (*path, position),
                f"{subnet} is routed into a VPN, so its clients get no answer",
                "correct it, or change vpn.workers.subnet or the peer's subnets",
                depends_on=[(_VPN_SECTION,)],
            )


def check_endpoints(report: Report) -> None:
    """Check that each VPN endpoint is an address that a remote host can connect to."""
    vpn = report.site.vpn
    if vpn is None:
        return
    for path, host in _endpoints(vpn).items():
        if host is not None and _is_unconnectable(host):
            report.fault(
                (_VPN_SECTION, *path, "endpoint"),
                f"the other end of the VPN cannot connect to {host}",
                "write the public name or address, not one to listen on",
            )


def _is_unconnectable(host: str) -> bool:
    """Return whether a host is localhost, or a loopback, wildcard or multicast address."""
    try:
        address = ip_address(host)
    except ValueError:
        return host.partition(".")[0] == "localhost"
    return address.is_unspecified or address.is_loopback or address.is_multicast


def check_peer_sites(report: Report) -> None:
    """Check the peers of the site-to-site VPN, which connects this site's NAT network.

    That network must exist. Each peer needs a distinct public key and a gateway inside its own
    subnets, and its ``allow`` entries must stay inside the NAT network.
    """
    site = report.site
    network = site_vpn_network(report.site)
    peers = site.vpn.sites if site.vpn else {}
    if peers and network is None:
        report.problem(
            (_VPN_SECTION, "sites"),
            "the VPN connects a network with nat: true, and the site has none",
            "add one;"
            " see docs/optional/connect-to-other-clouds.md, Connect two sites with a WireGuard VPN",
            depends_on=_NETWORK_PATHS,
        )
        return
    peer_by_key: dict[str, str] = {}
    for name, peer in peers.items():
        path: YamlPath = (_VPN_SECTION, "sites", name)
        if (first_peer := peer_by_key.setdefault(peer.public_key, name)) != name:
            report.problem(
                (*path, "public_key"), f"{first_peer!r} has the same", "list a site once"
            )
        if peer.gateway and not any(peer.gateway in subnet for subnet in peer.subnets):
            report.problem(
                (*path, "gateway"), "it is in none of the subnets", "correct one of them"
            )
        for index, allowed in enumerate(peer.allow):
            if network and not (
                allowed.to[0] in network.subnet and allowed.to[-1] in network.subnet
            ):
                report.problem(
                    (*path, "allow", index, "to"),
                    f"another site can reach only VMs in {network.subnet}",
                    "name one of them: service, storage and BMC networks are never routed "
                    "over the VPN",
                    depends_on=_NETWORK_PATHS,
                )


def check_vpn_nodes(report: Report) -> None:
    """Check the nodes on which the site-to-site VPN and the remote workers' VPN end.

    The former needs a release with WireGuard. The latter needs an endpoint that leads to its node,
    its own port, and an address for each worker besides three reserved ones.
    """
    site = report.site
    vpn = report.site.vpn
    if vpn is None:
        return
    for name in site_vpn_nodes(site):
        if el.lacks_package(release := site.release_of(site.nodes[name]), "wireguard-tools"):
            message = f"the gateway {name} has {release.title}, which lacks WireGuard"
            report.problem((_VPN_SECTION, "sites"), message, "install a newer release there")
    node = workers_vpn_node(site)
    if node is None:
        return
    if vpn.workers.endpoint is None and nat_gateways(site) != (node,):
        report.problem(
            (_VPN_SECTION, "endpoint"),
            f"it leads to the gateway, but the workers' VPN always ends on {node}",
            f"add the name or address of {node}: workers: {{endpoint: …}}",
        )
    if vpn.port == vpn.workers.port and node in site_vpn_nodes(site):
        report.problem(
            (_VPN_SECTION, "workers", "port"),
            "the site-to-site VPN already uses it",
            "choose another port",
        )
    worker_count = sum(cloud.number for cloud in site.clouds.values())
    address_count = max(vpn.workers.subnet.num_addresses - 3, 0)
    if worker_count > address_count:
        message = f"{vpn.workers.subnet} has {address_count} addresses for {worker_count} workers"
        report.problem((_VPN_SECTION, "workers", "subnet"), message, "write a larger subnet")
