"""A Debian node's network: its systemd-networkd files, and the network during installation.

systemd-networkd is part of every Debian release with systemd, supports bonds, VLANs and bridges
without extra packages, and finds a NIC by its MAC address whatever its name. ifupdown stays
installed and manages the loopback interface.

The installer's netcfg supports neither bonds nor VLANs, but its kernel does. So b2ct's script
brings up the service link itself, from a list of directives, and netcfg never starts:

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
from b2ct.render.parts import (
    TargetFile,
    infiniband_files,
    mac_placeholder,
    nic_placeholder,
    vlan_device,
)
from b2ct.render.views import UnknownServer

_NETWORKD_FOLDER = "/etc/systemd/network"
#: networkd sorts files by name: define the devices before the networks that use them.
_NETDEV_PREFIX = "20-b2ct"
_NETWORK_PREFIX = "30-b2ct"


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
        bond_arguments = " ".join([*options, *map(nic_placeholder, bond.members)])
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


def network_files(interfaces: Sequence[Interface]) -> tuple[TargetFile, ...]:
    """Return the files with which systemd-networkd sets up the devices of a node."""
    devices = {interface.name: interface for interface in interfaces}
    files: list[TargetFile] = []
    for interface in interfaces:
        if interface.layer is not Layer.NIC:
            files.append(
                _networkd_file(_NETDEV_PREFIX, interface.name, "netdev", _netdev_lines(interface))
            )
        attachment_lines = [
            f"VLAN={other.name}" for other in interfaces if other.parent == interface.name
        ]
        if interface.controller:
            controller = devices[interface.controller]
            attachment_lines.insert(0, f"{controller.layer.value.capitalize()}={controller.name}")
            if controller.options.get("primary") == interface.name:
                attachment_lines.append("PrimarySlave=yes")
        lines = _network_lines(interface, attachment_lines)
        files.append(_networkd_file(_NETWORK_PREFIX, interface.name, "network", lines))
    return (*files, *infiniband_files(interfaces))


def resolv_conf(servers: Iterable[str], search: Sequence[str]) -> TargetFile:
    """Return /etc/resolv.conf, which systemd-networkd does not write itself."""
    lines = [f"nameserver {server}" for server in servers]
    if search:
        lines.append(f"search {' '.join(search)}")
    return TargetFile("/etc/resolv.conf", "0644", tuple(lines))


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
        ]
    address_lines += _route_sections(server.routes)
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
            _networkd_file(_NETWORK_PREFIX, "@{card}", "network", [*match_lines, *address_lines]),
        )
    vlan_name = server.device
    parent_lines = ["[Network]", f"VLAN={vlan_name}", "LinkLocalAddressing=no", "IPv6AcceptRA=no"]
    netdev = ["[NetDev]", f"Name={vlan_name}", "Kind=vlan", "", "[VLAN]", f"Id={server.vlan}"]
    return (
        _networkd_file(_NETWORK_PREFIX, "@{card}", "network", [*match_lines, *parent_lines]),
        _networkd_file(_NETDEV_PREFIX, vlan_name, "netdev", netdev),
        _networkd_file(
            _NETWORK_PREFIX,
            vlan_name,
            "network",
            ["[Match]", f"Name={vlan_name}", "", *address_lines],
        ),
    )


def _networkd_file(prefix: str, name: str, kind: str, lines: Iterable[str]) -> TargetFile:
    return TargetFile(f"{_NETWORKD_FOLDER}/{prefix}-{name}.{kind}", "0644", tuple(lines))


def _netdev_lines(interface: Interface) -> list[str]:
    """Return the lines of the .netdev file of a bond, a VLAN or a bridge."""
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


def _network_lines(interface: Interface, attachment_lines: list[str]) -> list[str]:
    """Return the lines of an interface's systemd-networkd .network file.

    ``attachment_lines`` name the bond or bridge that it belongs to, and the VLANs on top of it.
    """
    if interface.mac:
        # All NICs of a bond share the bond's MAC address, so only the permanent one identifies a
        # NIC.
        match_line = f"PermanentMACAddress={mac_placeholder(interface.name)}"
    elif interface.layer is Layer.NIC and not interface.infiniband:
        match_line = f"Name={nic_placeholder(interface.name)}"
    else:
        match_line = f"Name={interface.name}"
    # The mode stays the kernel's default, datagram: networkd 252 ignores [IPoIB] here, despite its
    # manual.
    type_lines = ["Type=infiniband"] if interface.infiniband else []
    lines = ["[Match]", match_line, *type_lines, "", "[Link]", f"MTUBytes={interface.mtu}"]
    if interface.ip is None:
        lines.append("RequiredForOnline=no")
    lines += ["", "[Network]", *attachment_lines]
    if interface.ip is None:
        is_for_opennebula = not attachment_lines or (interface.uplink and not interface.controller)
        if is_for_opennebula and interface.layer is not Layer.BRIDGE:
            # OpenNebula adds this device to a bridge; a restart of networkd would remove it again.
            lines.append("KeepMaster=yes")
        lines += ["LinkLocalAddressing=no", "IPv6AcceptRA=no"]
        return lines
    return lines + _ip_lines(interface.ip) + _route_sections(interface.ip.routes)


def _route_sections(routes: Iterable[Route]) -> list[str]:
    lines = []
    for route in routes:
        lines += ["", "[Route]", f"Destination={route.to}", f"Gateway={route.via}"]
    return lines


def _ip_lines(ip: IpConfig) -> list[str]:
    """Return an interface's address, gateway, DHCP and IPv6 RA settings for a .network file."""
    lines = []
    if ip.ipv4 == "dhcp":
        lines.append("DHCP=ipv4")
    elif ip.ipv4:
        lines.append(f"Address={ip.ipv4}")
        if ip.gateway4:
            lines.append(f"Gateway={ip.gateway4}")
        # Otherwise networkd removes VIPs when it restarts, and after a loss of carrier makes a VIP
        # the source address of all connections.
        lines += ["KeepConfiguration=static", "IgnoreCarrierLoss=yes"]
    accepts_ra = ip.ipv6 == "auto" or (ip.ipv6 is not None and not ip.gateway6 and ip.default6)
    if ip.ipv6 and ip.ipv6 != "auto":
        lines.append(f"Address={ip.ipv6}")
        if ip.gateway6:
            lines.append(f"Gateway={ip.gateway6}")
    lines.append(f"IPv6AcceptRA={'yes' if accepts_ra else 'no'}")
    if ip.ipv6 is None:
        lines.append("LinkLocalAddressing=no")
    if ip.ipv4 == "dhcp":
        # Use the site's name servers, and DHCP's gateway only on the interface with the default
        # route.
        lines += ["", "[DHCPv4]", "UseDNS=no"]
        if not ip.default4:
            lines.append("UseGateway=no")
    if accepts_ra and not ip.default6:
        lines += ["", "[IPv6AcceptRA]", "UseGateway=no"]
    return lines
