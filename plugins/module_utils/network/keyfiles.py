"""Render the NetworkManager keyfiles of an Enterprise Linux node."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from .bonding import with_defaults
from .devices import BondMode, Interface, IpConfig, Layer, Route, mac_sources
from .target_files import TargetFile, infiniband_files, mac_placeholder, nic_placeholder

#: Without this file, NetworkManager would configure every other NIC with DHCP.
UNUSED_NICS_DOWN: Final = TargetFile(
    "/etc/NetworkManager/conf.d/10-b2ct.conf",
    "0644",
    (
        "[main]",
        "# Cards that site.yml does not use stay down.",
        "no-auto-default=*",
        "",
        "[device-b2ct]",
        "# VIPs survive a short loss of carrier.",
        "carrier-wait-timeout=15000",
    ),
)
_KEYFILE_TYPES = {
    Layer.NIC: "ethernet",
    Layer.BOND: "bond",
    Layer.VLAN: "vlan",
    Layer.BRIDGE: "bridge",
}


def keyfiles(interfaces: Sequence[Interface]) -> tuple[TargetFile, ...]:
    """Return the NetworkManager keyfiles that set up a node's interfaces."""
    devices = {interface.name: interface for interface in interfaces}
    nic_by_device = mac_sources(interfaces)
    connections = (
        _keyfile(interface, devices, nic_by_device.get(interface.name)) for interface in interfaces
    )
    return (*connections, *infiniband_files(interfaces))


def bond_options(mode: BondMode, site_options: Mapping[str, str]) -> list[str]:
    """Return the bonding driver's options as ``NAME=VALUE``, the mode first."""
    options = {"mode": mode.value, **with_defaults(mode, site_options)}
    if "primary" in options:
        options["primary"] = nic_placeholder(options["primary"])
    return [f"{name}={value}" for name, value in options.items()]


def keyfile_routes(routes: Sequence[Route]) -> list[str]:
    """Return the lines of a keyfile for the static routes of one IP version."""
    return [f"route{number}={route.to},{route.via}" for number, route in enumerate(routes, 1)]


def device_name(interface: Interface) -> str:
    """Return an interface's device name; for an Ethernet NIC, the placeholder that %pre fills."""
    is_ethernet = interface.layer is Layer.NIC and not interface.infiniband
    return nic_placeholder(interface.name) if is_ethernet else interface.name


def _keyfile(
    interface: Interface, devices: Mapping[str, Interface], mac_source: str | None
) -> TargetFile:
    """Return one interface's connection file; ``mac_source`` is the NIC whose address it takes."""
    lines = [
        "[connection]",
        f"id={interface.name}",
        f"uuid={interface.uuid}",
        f"type={'infiniband' if interface.infiniband else _KEYFILE_TYPES[interface.layer]}",
        # Take precedence over other connections for the same device.
        "autoconnect-priority=100",
    ]
    if not interface.mac:
        # A NIC with a known MAC address is matched by that address instead, whatever its name.
        lines.append(f"interface-name={device_name(interface)}")
    if interface.controller:
        lines.append(f"master={interface.controller}")
        lines.append(f"slave-type={devices[interface.controller].layer.value}")
    if interface.infiniband:
        lines += ["", "[infiniband]", f"transport-mode={interface.infiniband}"]
    else:
        lines += ["", "[ethernet]"]
    lines.append(f"mtu={interface.mtu}")
    if interface.mac:
        lines.append(f"mac-address={mac_placeholder(interface.name)}")
    if mac_source:
        lines.append(f"cloned-mac-address={mac_placeholder(mac_source)}")
    if interface.mode:
        lines += ["", "[bond]", *bond_options(interface.mode, interface.options)]
    if interface.parent:
        parent = devices[interface.parent].uuid
        lines += ["", "[vlan]", f"id={interface.vlan}", f"parent={parent}"]
    if interface.layer is Layer.BRIDGE:
        lines += ["", "[bridge]", "stp=false"]
    if not interface.controller:
        lines += ["", "[ipv4]", *_keyfile_ipv4(interface.ip)]
        if interface.ip and interface.ip.ipv4 == "dhcp" and not interface.infiniband:
            lines.append("dhcp-client-id=mac")
        lines += ["", "[ipv6]", *_keyfile_ipv6(interface.ip)]
    path = f"/etc/NetworkManager/system-connections/b2ct-{interface.name}.nmconnection"
    return TargetFile(path, "0600", tuple(lines))


def _keyfile_ipv4(ip: IpConfig | None) -> list[str]:
    """Return the lines of a keyfile's ``[ipv4]`` section."""
    if ip is None or ip.ipv4 is None:
        return ["method=disabled"]
    servers = [str(server) for server in ip.dns if server.version == 4]
    lines = ["method=auto"] if ip.ipv4 == "dhcp" else ["method=manual", f"address1={ip.ipv4}"]
    if ip.gateway4:
        lines.append(f"gateway={ip.gateway4}")
    if not ip.default4:
        lines.append("never-default=true")
    return lines + keyfile_routes(ip.routes_of(4)) + _keyfile_dns(servers, ip.search)


def _keyfile_ipv6(ip: IpConfig | None) -> list[str]:
    """Return the lines of a keyfile's ``[ipv6]`` section."""
    if ip is None or ip.ipv6 is None:
        return ["method=disabled"]
    servers = [str(server) for server in ip.dns if server.version == 6]
    # "auto" with an address keeps that address, and also accepts router advertisements.
    is_manual = ip.ipv6 != "auto" and (ip.gateway6 is not None or not ip.default6)
    lines = [f"method={'manual' if is_manual else 'auto'}"]
    if ip.ipv6 != "auto":
        lines.append(f"address1={ip.ipv6}")
    if ip.gateway6:
        lines.append(f"gateway={ip.gateway6}")
    if not ip.default6:
        lines.append("never-default=true")
    return lines + keyfile_routes(ip.routes_of(6)) + _keyfile_dns(servers, ip.search)


def _keyfile_dns(servers: list[str], search: tuple[str, ...]) -> list[str]:
    """Return a keyfile's DNS lines. The given name servers replace automatically learnt ones."""
    lines = []
    if servers:
        lines += ["ignore-auto-dns=true", f"dns={';'.join(servers)};"]
    if search:
        lines.append(f"dns-search={';'.join(search)};")
    return lines
