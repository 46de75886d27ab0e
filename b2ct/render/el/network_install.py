"""Build the kickstart's ``network`` lines, which set up only what the installation needs.

All releases can bring up a NIC or a bond, and EL 7 and later also a VLAN. A VLAN on a bond needs a
separate line for the bond, because anaconda's rhel7-branch and rhel-8 read only one of the two from
a line. The installation needs no bridge: the address goes on the bridge's future port.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Set
from ipaddress import IPv4Interface

from b2ct.derived.interfaces import (
    install_bond_members,
    install_links,
    link_for_dns,
    link_ip_config,
    name_servers,
)
from b2ct.errors import B2ctError
from b2ct.model import Link, ResolvedNode, Site
from b2ct.model.networks.network import Route
from b2ct.render.el.facts import ReleaseFacts
from b2ct.render.parts import Fragment, vlan_device
from b2ct.shared.network.devices import IpConfig
from b2ct.shared.network.keyfiles import bond_options
from b2ct.shared.network.target_files import nic_placeholder


def network_lines(facts: ReleaseFacts, site: Site, node: ResolvedNode) -> tuple[str, ...]:
    """Return the kickstart ``network`` commands that bring up a node for its installation.

    NICs appear as placeholders that %pre fills. The last link gets the IPv4 default route, and the
    last link with IPv6 the IPv6 one.
    """
    lines = [f"network --hostname={node.fqdn}"]
    defined_bonds: set[str] = set()
    links = install_links(node)
    dns_link = link_for_dns(site, reversed(links))
    default_links = {4: links[-1], 6: next((link for link in reversed(links) if link.ipv6), None)}
    for link in links:
        if link.vlan is not None and not facts.vlan_at_install:
            raise B2ctError(
                f"{node.name}: the installer of EL {facts.major} does not support VLANs, "
                f"and network {link.network_name} is tagged on {link.device}",
                "use an untagged port for the service network (tagged: false), or a later release",
            )
        ip = link_ip_config(site, node, link)
        assert ip is not None
        default_route_versions = {
            version for version, default in default_links.items() if link is default
        }
        options = _address_options(facts, link, ip, default_route_versions)
        if link is dns_link:
            options += nameserver_options(facts, site, link.ip_versions)
        lines += _link_lines(node, link, options, defined_bonds)
    return tuple(lines)


def vlan_options(device: str, tag: int) -> list[str]:
    """Return the ``network`` command's options for a VLAN on ``device``.

    The interface is named explicitly if Anaconda's default, ``DEVICE.TAG``, could be too long for
    the kernel.
    """
    name = vlan_device(device, tag)
    options = [f"--vlanid={tag}"]
    if name != f"{device}.{tag}":
        options.append(f"--interfacename={name}")
    return options


def node_routes(node: ResolvedNode) -> tuple[Fragment, ...]:
    """Return the script that sets a node's static routes in the installer, if there are any."""
    routes = []
    for link in install_links(node):
        device = link.device if link.device in node.bonds else nic_placeholder(link.device)
        device = vlan_device(device, link.vlan) if link.vlan else device
        routes += [(device, route) for route in link.routes]
    return routes_script(routes)


def routes_script(routes: Iterable[tuple[str, Route]]) -> tuple[Fragment, ...]:
    """Return a NetworkManager-dispatcher(8) script that sets static routes in the installer.

    ``routes`` are pairs of device and route. The result is a tuple of one file, or empty if there
    are no routes.
    """
    lines = [
        f'[ "$1" != {device} ] || ip route replace {route.to} via {route.via} dev {device}'
        for device, route in routes
    ]
    return (Fragment("routes.sh", ("#!/bin/sh", *lines)),) if lines else ()


def _link_lines(
    node: ResolvedNode, link: Link, address_options: list[str], defined_bonds: set[str]
) -> list[str]:
    """Return a link's ``network`` line; for a VLAN on a bond, preceded by the bond's line.

    ``defined_bonds`` collects the bonds that already have a line.
    """
    mtu_option = f"--mtu={link.network.mtu}"
    bond = node.bonds.get(link.device)
    device = link.device if bond else nic_placeholder(link.device)
    device_options = [f"--device={device}"]
    lines: list[str] = []
    if bond and link.device not in defined_bonds:
        defined_bonds.add(link.device)
        members = ",".join(map(nic_placeholder, install_bond_members(node, link.device)))
        driver_options = bond_options(bond.mode, bond.options)
        # If there is a semicolon, Anaconda splits only there, so a value can contain commas.
        separator = ";" if any("," in option for option in driver_options) else ","
        bond_arguments = [f"--bondslaves={members}", f"--bondopts={separator.join(driver_options)}"]
        if link.vlan is None:
            device_options += bond_arguments
        else:
            bond_line = [
                "network",
                *device_options,
                *bond_arguments,
                "--noipv4 --noipv6",
                mtu_option,
            ]
            lines.append(" ".join([*bond_line, "--onboot=yes --activate"]))
    if link.vlan is not None:
        device_options += vlan_options(device, link.vlan)
    lines.append(
        " ".join(
            ["network", *device_options, *address_options, mtu_option, "--onboot=yes --activate"]
        )
    )
    return lines


def _address_options(
    facts: ReleaseFacts, link: Link, ip: IpConfig, default_route_versions: Container[int]
) -> list[str]:
    """Return the ``network`` command's options for a link's addresses and gateways.

    ``default_route_versions`` has the IP versions (4, 6) whose default route goes through this
    link.
    """
    options: list[str] = []
    net4 = link.network.ipv4
    net6 = link.network.ipv6
    if isinstance(ip.ipv4, IPv4Interface):
        options += ["--bootproto=static", f"--ip={ip.ipv4.ip}", f"--netmask={ip.ipv4.netmask}"]
        if 4 in default_route_versions and net4 and net4.gateway:
            options.append(f"--gateway={net4.gateway}")
    else:
        options.append("--bootproto=dhcp" if ip.ipv4 else "--noipv4")
    gateway6 = net6.gateway if net6 and facts.ipv6_gateway else None
    if ip.ipv6 is None:
        options.append("--noipv6")
    elif ip.ipv6 == "auto" or (6 in default_route_versions and not gateway6):
        # Given a static address, Anaconda would ignore router advertisements.
        options.append("--ipv6=auto")
    else:
        options.append(f"--ipv6={ip.ipv6}")
        if 6 in default_route_versions:
            options.append(f"--ipv6gateway={gateway6}")
    if 4 not in default_route_versions:
        options.append("--nodefroute")
    return options


def nameserver_options(facts: ReleaseFacts, site: Site, versions: Set[int]) -> list[str]:
    """Return ``--nameserver`` for a line with addresses of these IP versions."""
    # EL 6 takes IPv4 addresses only.
    servers = name_servers(site, versions if facts.systemd else versions & {4})
    return [f"--nameserver={','.join(map(str, servers))}"] if servers else []
