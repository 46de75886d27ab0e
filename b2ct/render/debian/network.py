"""A Debian node's network during installation, and the files that only the installer writes.

The installer's netcfg supports neither bonds nor VLANs, but its kernel does. So b2ct's script
brings up the service link itself, from a list of directives, and netcfg never starts:

``card NAME`` up · ``bond NAME MODE [OPTION=VALUE…] CARD…`` · ``vlan PARENT TAG`` ·
``route DESTINATION ROUTER DEVICE`` ·
``address DEVICE ADDRESS/PREFIX`` · ``gateway ADDRESS DEVICE`` · ``dhcp DEVICE`` ·
``auto DEVICE`` (router advertisements) · ``dns ADDRESS`` · ``search DOMAIN``.
"""

from __future__ import annotations

from collections.abc import Iterable

from b2ct.derived.interfaces import (
    install_bond_members,
    install_links,
    link_ip_config,
    name_servers,
)
from b2ct.model import Link, ResolvedNode, Site
from b2ct.model.networks.network import Route
from b2ct.render.parts import vlan_device
from b2ct.render.views import UnknownServer
from b2ct.shared.network.bonding import in_order
from b2ct.shared.network.devices import IpConfig
from b2ct.shared.network.networkd import (
    NETDEV_PREFIX,
    NETWORK_PREFIX,
    networkd_file,
    route_sections,
)
from b2ct.shared.network.target_files import (
    TargetFile,
    nic_placeholder,
)


def install_directives(site: Site, node: ResolvedNode) -> tuple[str, ...]:
    """Return the directives that bring up a node's network during installation.

    A directive is a line such as ``vlan PARENT TAG``. b2ct's installer script runs them, because
    Debian's netcfg supports neither bonds nor VLANs.
    """
    (link,) = install_links(node)
    ip = link_ip_config(site, node, link)
    assert ip is not None
    lines: list[str] = []
    if bond := node.bonds.get(link.device):
        options = [
            f"{name}={nic_placeholder(value) if name == 'primary' else value}"
            for name, value in in_order(bond.options).items()
        ]
        members = map(nic_placeholder, install_bond_members(node, link.device))
        bond_arguments = " ".join([*options, *members])
        lines.append(f"bond {link.device} {bond.mode.value} {bond_arguments}")
        device = link.device
    else:
        device = nic_placeholder(link.device)
        lines.append(f"card {device}")
    if link.vlan is not None:
        lines.append(f"vlan {device} {link.vlan}")
        device = vlan_device(device, link.vlan)
    lines += _address_directives(link, ip, device)
    lines += _route_directives(link.routes, device)
    lines += [f"dns {server}" for server in name_servers(site, link.ip_versions)]
    return (*lines, f"search {' '.join(site.site.search_domains)}")


def _address_directives(link: Link, ip: IpConfig, device: str) -> list[str]:
    """Return the installer script's directives for a link's IP addresses and gateways.

    ``auto`` accepts IPv6 router advertisements, which a static address without a gateway needs too.
    """
    lines = []
    if ip.ipv4 == "dhcp":
        lines.append(f"dhcp {device}")
    elif ip.ipv4:
        lines.append(f"address {device} {ip.ipv4}")
        if link.network.ipv4 and link.network.ipv4.gateway:
            lines.append(f"gateway {link.network.ipv4.gateway} {device}")
    gateway6 = link.network.ipv6.gateway if link.network.ipv6 else None
    if ip.ipv6 == "auto":
        lines.append(f"auto {device}")
    elif ip.ipv6:
        lines.append(f"address {device} {ip.ipv6}")
        lines.append(f"gateway {gateway6} {device}" if gateway6 else f"auto {device}")
    return lines


def _route_directives(routes: Iterable[Route], device: str) -> list[str]:
    return [f"route {route.to} {route.via} {device}" for route in routes]


def profile_directives(site: Site, server: UnknownServer) -> tuple[str, ...]:
    """Return the installer script's network directives for a server that is not in site.yml.

    The script fills the ``@{…}`` placeholders with what the admin enters at the console. It keeps a
    line that starts with ``@static``, ``@dhcp`` or ``@gateway`` only if that applies.
    """
    lines = ["card @{card}"]
    device = server.device
    if server.vlan:
        lines.append(f"vlan @{{card}} {server.vlan}")
    if server.subnet:
        lines += [
            f"@static address {device} @{{address}}/{server.subnet.prefixlen}",
            f"@static @gateway gateway @{{gateway}} {device}",
            f"@dhcp dhcp {device}",
        ]
    else:
        lines.append(f"auto {device}")
    lines += _route_directives(server.routes, device)
    return (*lines, "dns @{dns}", f"search {' '.join(site.site.search_domains)}")


def hosts_file(site: Site, name: str, addresses: Iterable[str]) -> TargetFile:
    """Return /etc/hosts, where the node's name resolves to its address, as OpenNebula needs.

    An address may have the prefix ``@static ``. The installer then keeps its line only if the admin
    enters a static address at the console.
    """
    names = f"{name}.{site.site.domain} {name}"
    node_lines = [f"{address} {names}" for address in addresses]
    return TargetFile(
        "/etc/hosts",
        "0644",
        (
            "127.0.0.1 localhost",
            "::1 localhost ip6-localhost ip6-loopback",
            *(node_lines or [f"127.0.1.1 {names}"]),
        ),
    )


def node_addresses(node: ResolvedNode) -> tuple[str, ...]:
    """Return the static addresses that a node's name should resolve to."""
    return node.service_link.fixed if node.service_link else ()


def profile_network_files(server: UnknownServer) -> tuple[TargetFile, ...]:
    """Return the networkd files for the single NIC, and any VLAN, of a server not in site.yml.

    The installer fills the ``@{…}`` placeholders with what the admin enters at the console. It
    keeps a line that starts with ``@static``, ``@dhcp`` or ``@gateway`` only if that applies.
    """
    address_lines = ["[Network]", "IPv6AcceptRA=yes"]
    if server.subnet:
        address_lines = [
            "[Network]",
            "@dhcp DHCP=ipv4",
            f"@static Address=@{{address}}/{server.subnet.prefixlen}",
            "@static @gateway Gateway=@{gateway}",
            "IPv6AcceptRA=no",
            "LinkLocalAddressing=no",
            "@dhcp [DHCPv4]",
            "@dhcp ClientIdentifier=mac",
        ]
    address_lines += route_sections(server.routes)
    match_lines = [
        "[Match]",
        "PermanentMACAddress=@{mac}",
        "",
        "[Link]",
        f"MTUBytes={server.mtu}",
        "",
    ]
    if not server.vlan:
        return (
            networkd_file(NETWORK_PREFIX, "@{card}", "network", [*match_lines, *address_lines]),
        )
    vlan_name = server.device
    parent_lines = ["[Network]", f"VLAN={vlan_name}", "LinkLocalAddressing=no", "IPv6AcceptRA=no"]
    netdev = ["[NetDev]", f"Name={vlan_name}", "Kind=vlan", "", "[VLAN]", f"Id={server.vlan}"]
    return (
        networkd_file(NETWORK_PREFIX, "@{card}", "network", [*match_lines, *parent_lines]),
        networkd_file(NETDEV_PREFIX, vlan_name, "netdev", netdev),
        networkd_file(
            NETWORK_PREFIX,
            vlan_name,
            "network",
            ["[Match]", f"Name={vlan_name}", "", *address_lines],
        ),
    )
