"""Render the systemd-networkd files of a Debian node.

systemd-networkd is part of every Debian release with systemd, supports bonds, VLANs and bridges
without extra packages, and finds a NIC by its MAC address whatever its name. ifupdown stays
installed and manages the loopback interface.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from .bonding import OPTIONS, in_order, with_defaults
from .devices import Interface, IpConfig, Layer, Route, mac_sources
from .target_files import TargetFile, infiniband_files, mac_placeholder, nic_placeholder

_NETWORKD_FOLDER = "/etc/systemd/network"
#: networkd sorts files by name: define the devices before the networks that use them.
NETDEV_PREFIX = "20-b2ct"
NETWORK_PREFIX = "30-b2ct"


def networkd_files(interfaces: Sequence[Interface]) -> tuple[TargetFile, ...]:
    """Return the files with which systemd-networkd sets up the devices of a node."""
    devices = {interface.name: interface for interface in interfaces}
    files: list[TargetFile] = []
    nic_by_device = mac_sources(interfaces)
    for interface in interfaces:
        nic = nic_by_device.get(interface.name)
        mac_lines = [f"MACAddress={mac_placeholder(nic)}"] if nic else []
        if interface.layer is not Layer.NIC:
            lines = _netdev_lines(interface, mac_lines)
            files.append(networkd_file(NETDEV_PREFIX, interface.name, "netdev", lines))
        attachment_lines = [
            f"VLAN={other.name}" for other in interfaces if other.parent == interface.name
        ]
        if interface.controller:
            controller = devices[interface.controller]
            attachment_lines.insert(0, f"{controller.layer.value.capitalize()}={controller.name}")
            if controller.options.get("primary") == interface.name:
                attachment_lines.append("PrimarySlave=yes")
        lines = _network_lines(interface, attachment_lines, mac_lines)
        files.append(networkd_file(NETWORK_PREFIX, interface.name, "network", lines))
    return (*files, *infiniband_files(interfaces))


def resolv_conf(servers: Iterable[str], search: Sequence[str]) -> TargetFile:
    """Return /etc/resolv.conf, which systemd-networkd does not write itself."""
    lines = [f"nameserver {server}" for server in servers]
    if search:
        lines.append(f"search {' '.join(search)}")
    return TargetFile("/etc/resolv.conf", "0644", tuple(lines))


def networkd_file(prefix: str, name: str, kind: str, lines: Iterable[str]) -> TargetFile:
    """Return the file of a device; ``kind`` is netdev or network."""
    return TargetFile(f"{_NETWORKD_FOLDER}/{prefix}-{name}.{kind}", "0644", tuple(lines))


def _netdev_lines(interface: Interface, mac_lines: list[str]) -> list[str]:
    """Return the lines of the .netdev file of a bond, a VLAN or a bridge."""
    kind = interface.layer.value
    lines = ["[NetDev]", f"Name={interface.name}", f"Kind={kind}", *mac_lines]
    if interface.layer is Layer.BOND and interface.mode:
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


def _network_lines(
    interface: Interface, attachment_lines: list[str], mac_lines: list[str]
) -> list[str]:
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
    if interface.layer is Layer.BRIDGE:
        # A bridge that exists is never created again, so its .netdev file would wait for a reboot.
        lines += mac_lines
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
    return lines + _ip_lines(interface, interface.ip) + route_sections(interface.ip.routes)


def route_sections(routes: Iterable[Route]) -> list[str]:
    """Return the sections of a .network file for static routes."""
    lines = []
    for route in routes:
        lines += ["", "[Route]", f"Destination={route.to}", f"Gateway={route.via}"]
    return lines


def _ip_lines(interface: Interface, ip: IpConfig) -> list[str]:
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
        if not interface.infiniband:
            # As the installer does. The default is derived from the machine ID.
            lines.append("ClientIdentifier=mac")
        if not ip.default4:
            lines.append("UseGateway=no")
    if accepts_ra and not ip.default6:
        lines += ["", "[IPv6AcceptRA]", "UseGateway=no"]
    return lines
