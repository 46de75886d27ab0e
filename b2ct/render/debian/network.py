"""The network of a node: files of systemd-networkd, and what the installation itself needs.

systemd-networkd is part of every Debian since it has systemd, knows bonds, VLANs and bridges
without further packages, and finds a card by its MAC address whatever its name. ifupdown
stays installed and keeps the loopback.

The installer's netcfg knows neither bonds nor VLANs. Its kernel does; so our script brings up
the service link itself, from a list of directives, and netcfg never starts:

``card NAME`` up · ``bond NAME MODE [OPTION=VALUE…] CARD…`` · ``vlan PARENT TAG`` ·
``route DESTINATION ROUTER DEVICE`` ·
``address DEVICE ADDRESS/PREFIX`` · ``gateway ADDRESS DEVICE`` · ``dhcp DEVICE`` ·
``auto DEVICE`` (router advertisements) · ``dns ADDRESS`` · ``search DOMAIN``.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from b2ct.derived.interfaces import (
    Interface,
    IpConfig,
    Layer,
    install_links,
    link_ip_config,
    name_servers,
)
from b2ct.model import Link, ResolvedNode, Site
from b2ct.model.networks.bonding import OPTIONS, in_order, with_defaults
from b2ct.model.networks.network import Route
from b2ct.render.parts import TargetFile, card, card_mac, infiniband_files, vlan_device
from b2ct.render.views import UnknownMachine

_FOLDER = "/etc/systemd/network"
#: Devices first, then what stands on them: networkd sorts by name.
_NETDEV_PREFIX = "20-b2ct"
_NETWORK_PREFIX = "30-b2ct"


def install_directives(site: Site, node: ResolvedNode) -> tuple[str, ...]:
    """Write what brings up the network of the installation."""
    (link,) = install_links(node)
    ip = link_ip_config(site, node, link)
    assert ip is not None
    lines: list[str] = []
    if bond := node.bonds.get(link.device):
        options = [
            f"{name}={card(value) if name == 'primary' else value}"
            for name, value in in_order(bond.options).items()
        ]
        words = " ".join([*options, *map(card, bond.members)])
        lines.append(f"bond {link.device} {bond.mode.value} {words}")
        device = link.device
    else:
        device = card(link.device)
        lines.append(f"card {device}")
    if link.vlan is not None:
        lines.append(f"vlan {device} {link.vlan}")
        device = vlan_device(device, link.vlan)
    lines += _address_directives(link, ip, device)
    lines += _route_directives(link.routes, device)
    lines += [f"dns {server}" for server in name_servers(site, link.ip_versions)]
    return (*lines, f"search {' '.join(site.site.search_domains)}")


def _address_directives(link: Link, ip: IpConfig, device: str) -> list[str]:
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


def profile_directives(site: Site, machine: UnknownMachine) -> tuple[str, ...]:
    """Write the same for a machine that the site does not know, by the dialog's answers."""
    lines = ["card @{card}"]
    device = machine.device
    if machine.vlan:
        lines.append(f"vlan @{{card}} {machine.vlan}")
    if machine.subnet:
        lines += [
            f"@static address {device} @{{address}}/{machine.subnet.prefixlen}",
            f"@static @gateway gateway @{{gateway}} {device}",
            f"@dhcp dhcp {device}",
        ]
    else:
        lines.append(f"auto {device}")
    lines += _route_directives(machine.routes, device)
    return (*lines, "dns @{dns}", f"search {' '.join(site.site.search_domains)}")


def network_files(interfaces: Sequence[Interface]) -> tuple[TargetFile, ...]:
    """Return the files with which systemd-networkd sets up the devices of a node."""
    devices = {interface.name: interface for interface in interfaces}
    files: list[TargetFile] = []
    for interface in interfaces:
        if interface.layer is not Layer.NIC:
            files.append(_file(_NETDEV_PREFIX, interface.name, "netdev", _netdev(interface)))
        attached = [f"VLAN={other.name}" for other in interfaces if other.parent == interface.name]
        if interface.controller:
            controller = devices[interface.controller]
            attached.insert(0, f"{controller.layer.value.capitalize()}={controller.name}")
            if controller.options.get("primary") == interface.name:
                attached.append("PrimarySlave=yes")
        lines = _network(interface, attached)
        files.append(_file(_NETWORK_PREFIX, interface.name, "network", lines))
    return (*files, *infiniband_files(interfaces))


def resolv_conf(servers: Iterable[str], search: Sequence[str]) -> TargetFile:
    """Return the file that names the name servers: systemd-networkd sets none."""
    lines = [f"nameserver {server}" for server in servers]
    if search:
        lines.append(f"search {' '.join(search)}")
    return TargetFile("/etc/resolv.conf", "0644", tuple(lines))


def hosts(site: Site, name: str, addresses: Iterable[str]) -> TargetFile:
    """Write /etc/hosts: a node's own name leads to its address, which OpenNebula relies on.

    ``@static `` before an address keeps its line where the dialog gave one.
    """
    names = f"{name}.{site.site.domain} {name}"
    own = [f"{address} {names}" for address in addresses]
    return TargetFile(
        "/etc/hosts",
        "0644",
        (
            "127.0.0.1 localhost",
            "::1 localhost ip6-localhost ip6-loopback",
            *(own or [f"127.0.1.1 {names}"]),
        ),
    )


def node_addresses(node: ResolvedNode) -> tuple[str, ...]:
    """Give the fixed addresses that a node's name leads to."""
    return node.service_link.fixed if node.service_link else ()


def profile_network_files(machine: UnknownMachine) -> tuple[TargetFile, ...]:
    """Write the one card of a machine that the site does not know."""
    address = ["[Network]", "IPv6AcceptRA=yes"]
    if machine.subnet:
        address = [
            "[Network]",
            "@dhcp DHCP=ipv4",
            f"@static Address=@{{address}}/{machine.subnet.prefixlen}",
            "@static @gateway Gateway=@{gateway}",
            "IPv6AcceptRA=no",
            "LinkLocalAddressing=no",
        ]
    address += _routes(machine.routes)
    match = ["[Match]", "PermanentMACAddress=@{mac}", "", "[Link]", f"MTUBytes={machine.mtu}", ""]
    if not machine.vlan:
        return (_file(_NETWORK_PREFIX, "@{card}", "network", [*match, *address]),)
    name = machine.device
    nothing = ["[Network]", f"VLAN={name}", "LinkLocalAddressing=no", "IPv6AcceptRA=no"]
    netdev = ["[NetDev]", f"Name={name}", "Kind=vlan", "", "[VLAN]", f"Id={machine.vlan}"]
    return (
        _file(_NETWORK_PREFIX, "@{card}", "network", [*match, *nothing]),
        _file(_NETDEV_PREFIX, name, "netdev", netdev),
        _file(_NETWORK_PREFIX, name, "network", ["[Match]", f"Name={name}", "", *address]),
    )


def _file(prefix: str, name: str, kind: str, lines: Iterable[str]) -> TargetFile:
    return TargetFile(f"{_FOLDER}/{prefix}-{name}.{kind}", "0644", tuple(lines))


def _netdev(interface: Interface) -> list[str]:
    kind = interface.layer.value
    lines = ["[NetDev]", f"Name={interface.name}", f"Kind={kind}"]
    if interface.layer is Layer.BOND:
        assert interface.mode is not None
        lines += ["", "[Bond]", f"Mode={interface.mode.value}"]
        bond_options = in_order(with_defaults(interface.mode, interface.options))
        for name, value in bond_options.items():
            if template := OPTIONS[name].networkd:
                lines.append(template.format(value.replace(",", " ")))
    elif interface.layer is Layer.VLAN:
        lines += ["", "[VLAN]", f"Id={interface.vlan}"]
    elif interface.layer is Layer.BRIDGE:
        lines += ["", "[Bridge]", "STP=no", "ForwardDelaySec=0"]
    return lines


def _network(interface: Interface, attached: list[str]) -> list[str]:
    """Return the lines of a .network file; ``attached`` are its bond, its bridge and its VLANs."""
    if interface.mac:
        # All cards of a bond have the bond's address: only the permanent one identifies a card.
        match = f"PermanentMACAddress={card_mac(interface.name)}"
    elif interface.layer is Layer.NIC and not interface.infiniband:
        match = f"Name={card(interface.name)}"
    else:
        match = f"Name={interface.name}"
    # The mode stays the kernel's, datagram: networkd 252 ignores [IPoIB] here, despite its manual.
    kind = ["Type=infiniband"] if interface.infiniband else []
    lines = ["[Match]", match, *kind, "", "[Link]", f"MTUBytes={interface.mtu}"]
    if interface.ip is None:
        lines.append("RequiredForOnline=no")
    lines += ["", "[Network]", *attached]
    if interface.ip is None:
        is_free = not attached or (interface.uplink and not interface.controller)
        if is_free and interface.layer is not Layer.BRIDGE:
            # OpenNebula puts it into a bridge; a restart of networkd would take it out again.
            lines.append("KeepMaster=yes")
        lines += ["LinkLocalAddressing=no", "IPv6AcceptRA=no"]
        return lines
    return lines + _ip(interface.ip) + _routes(interface.ip.routes)


def _routes(routes: Iterable[Route]) -> list[str]:
    lines = []
    for route in routes:
        lines += ["", "[Route]", f"Destination={route.to}", f"Gateway={route.via}"]
    return lines


def _ip(ip: IpConfig) -> list[str]:
    lines = []
    if ip.ipv4 == "dhcp":
        lines.append("DHCP=ipv4")
    elif ip.ipv4:
        lines.append(f"Address={ip.ipv4}")
        if ip.gateway4:
            lines.append(f"Gateway={ip.gateway4}")
        # Otherwise networkd removes VIPs when it restarts, and makes one the source address of all
        # connections after a loss of carrier.
        lines += ["KeepConfiguration=static", "IgnoreCarrierLoss=yes"]
    listens = ip.ipv6 == "auto" or (ip.ipv6 is not None and not ip.gateway6 and ip.default6)
    if ip.ipv6 and ip.ipv6 != "auto":
        lines.append(f"Address={ip.ipv6}")
        if ip.gateway6:
            lines.append(f"Gateway={ip.gateway6}")
    lines.append(f"IPv6AcceptRA={'yes' if listens else 'no'}")
    if ip.ipv6 is None:
        lines.append("LinkLocalAddressing=no")
    if ip.ipv4 == "dhcp":
        # Name servers are the site's; a route only where the default one may run.
        lines += ["", "[DHCPv4]", "UseDNS=no"]
        if not ip.default4:
            lines.append("UseGateway=no")
    if listens and not ip.default6:
        lines += ["", "[IPv6AcceptRA]", "UseGateway=no"]
    return lines
