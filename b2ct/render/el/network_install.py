"""The kickstart's ``network`` lines: what the installation itself needs, and no more.

All releases bring up a card or a bond; EL 7 and later a VLAN too, on a bond only when the
bond has a line of its own (rhel7-branch and rhel-8 of anaconda read one or the other from a
line). Bridges are not needed to install: the address sits on what the bridge will stand on.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Set
from ipaddress import IPv4Interface

from b2ct.derived.interfaces import (
    IpConfig,
    install_links,
    link_for_dns,
    link_ip_config,
    name_servers,
)
from b2ct.errors import B2ctError
from b2ct.model import Link, ResolvedNode, Site
from b2ct.model.networks.network import Route
from b2ct.render.el.facts import Facts
from b2ct.render.el.network_files import bond_options
from b2ct.render.parts import Fragment, card, vlan_device


def network_lines(facts: Facts, site: Site, node: ResolvedNode) -> tuple[str, ...]:
    """Write the ``network`` commands of a node, with placeholders for card names."""
    lines = [f"network --hostname={node.fqdn}"]
    bonds: set[str] = set()
    links = install_links(node)
    named = link_for_dns(site, reversed(links))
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
        routed = {version for version, default in default_links.items() if link is default}
        words = _address_words(facts, link, ip, routed)
        if link is named:
            words += nameserver_words(facts, site, link.ip_versions)
        lines += _link_lines(node, link, words, bonds)
    return tuple(lines)


def vlan_words(device: str, tag: int) -> list[str]:
    """Return the options for a VLAN; Anaconda's own name for it can be too long for the kernel."""
    name = vlan_device(device, tag)
    options = [f"--vlanid={tag}"]
    if name != f"{device}.{tag}":
        options.append(f"--interfacename={name}")
    return options


def node_routes(node: ResolvedNode) -> tuple[Fragment, ...]:
    """Return the script that gives a node's installer its static routes, if it has some."""
    routes = []
    for link in install_links(node):
        device = link.device if link.device in node.bonds else card(link.device)
        device = vlan_device(device, link.vlan) if link.vlan else device
        routes += [(device, route) for route in link.routes]
    return routes_script(routes)


def routes_script(routes: Iterable[tuple[str, Route]]) -> tuple[Fragment, ...]:
    """Return a script for NetworkManager-dispatcher(8) that sets routes, each on its device."""
    lines = [
        f'[ "$1" != {device} ] || ip route replace {route.to} via {route.via} dev {device}'
        for device, route in routes
    ]
    return (Fragment("routes.sh", ("#!/bin/sh", *lines)),) if lines else ()


def _link_lines(
    node: ResolvedNode, link: Link, address_words: list[str], bonds: set[str]
) -> list[str]:
    """Write the line of one link, after the line of the bond that a VLAN stands on.

    ``bonds`` collects the bonds that have a line already.
    """
    mtu = f"--mtu={link.network.mtu}"
    bond = node.bonds.get(link.device)
    device = link.device if bond else card(link.device)
    own = [f"--device={device}"]
    lines: list[str] = []
    if bond and link.device not in bonds:
        bonds.add(link.device)
        members = ",".join(card(member) for member in bond.members)
        words = bond_options(bond.mode, bond.options)
        # Anaconda splits at semicolons if there are any, so that a value can have commas.
        separator = ";" if any("," in option for option in words) else ","
        of_bond = [f"--bondslaves={members}", f"--bondopts={separator.join(words)}"]
        if link.vlan is None:
            own += of_bond
        else:
            bond_line = ["network", *own, *of_bond, "--noipv4 --noipv6", mtu]
            lines.append(" ".join([*bond_line, "--onboot=yes --activate"]))
    if link.vlan is not None:
        own += vlan_words(device, link.vlan)
    lines.append(" ".join(["network", *own, *address_words, mtu, "--onboot=yes --activate"]))
    return lines


def _address_words(facts: Facts, link: Link, ip: IpConfig, routed: Container[int]) -> list[str]:
    """Write the addresses of a link, which has the default route of the IP versions ``routed``."""
    words: list[str] = []
    net4 = link.network.ipv4
    net6 = link.network.ipv6
    if isinstance(ip.ipv4, IPv4Interface):
        words += ["--bootproto=static", f"--ip={ip.ipv4.ip}", f"--netmask={ip.ipv4.netmask}"]
        if 4 in routed and net4 and net4.gateway:
            words.append(f"--gateway={net4.gateway}")
    else:
        words.append("--bootproto=dhcp" if ip.ipv4 else "--noipv4")
    gateway6 = net6.gateway if net6 and facts.ipv6_gateway else None
    if ip.ipv6 is None:
        words.append("--noipv6")
    elif ip.ipv6 == "auto" or (6 in routed and not gateway6):
        # With an address of its own, Anaconda's line would ignore router advertisements.
        words.append("--ipv6=auto")
    else:
        words.append(f"--ipv6={ip.ipv6}")
        if 6 in routed:
            words.append(f"--ipv6gateway={gateway6}")
    if 4 not in routed:
        words.append("--nodefroute")
    return words


def nameserver_words(facts: Facts, site: Site, versions: Set[int]) -> list[str]:
    """Return ``--nameserver`` for a line with addresses of these IP versions."""
    # EL 6 takes IPv4 addresses only.
    servers = name_servers(site, versions if facts.systemd else versions & {4})
    return [f"--nameserver={','.join(map(str, servers))}"] if servers else []
