"""Build the network files of an installed node: NetworkManager keyfiles, or ifcfg files.

The kickstart's ``network`` command brings up only what the installation needs; on most releases it
cannot create bridges on VLANs on bonds. So %post replaces the installer's files with these, which
do not depend on the installer's abilities.

The ``network`` role writes the same keyfiles on a running host (``plugins/filter``).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from b2ct.derived.interfaces import Interface, IpConfig, Layer
from b2ct.model import BondMode
from b2ct.model.networks.bonding import with_defaults
from b2ct.model.networks.network import Route
from b2ct.render.el.facts import NetworkFiles, ReleaseFacts
from b2ct.render.parts import (
    TargetFile,
    infiniband_files,
    mac_placeholder,
    nic_placeholder,
    vlan_device,
)

_IFCFG_FOLDER: Final = "/etc/sysconfig/network-scripts"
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


def bond_options(mode: BondMode, site_options: Mapping[str, str]) -> list[str]:
    """Return the bonding driver's options as ``NAME=VALUE``, the mode first."""
    options = {"mode": mode.value, **with_defaults(mode, site_options)}
    if "primary" in options:
        options["primary"] = nic_placeholder(options["primary"])
    return [f"{name}={value}" for name, value in options.items()]


def route_files(device: str, routes: Sequence[Route]) -> tuple[TargetFile, ...]:
    """Return the files with the static routes of a device that has an ifcfg file."""
    files = []
    for version, file_prefix in ((4, "route"), (6, "route6")):
        version_routes = (route for route in routes if route.to.version == version)
        if lines := tuple(f"{route.to} via {route.via} dev {device}" for route in version_routes):
            files.append(TargetFile(f"{_IFCFG_FOLDER}/{file_prefix}-{device}", "0644", lines))
    return tuple(files)


def keyfile_routes(routes: Sequence[Route]) -> list[str]:
    """Return the lines of a keyfile for the static routes of one IP version."""
    return [f"route{number}={route.to},{route.via}" for number, route in enumerate(routes, 1)]


def network_files(facts: ReleaseFacts, interfaces: Sequence[Interface]) -> tuple[TargetFile, ...]:
    """Return the files of every interface, in the release's format: keyfile or ifcfg."""
    if facts.network_files is NetworkFiles.KEYFILE:
        return keyfiles(interfaces)
    devices = {interface.name: interface for interface in interfaces}
    return tuple(
        file for interface in interfaces for file in _ifcfg_files(facts, interface, devices)
    )


def keyfiles(interfaces: Sequence[Interface]) -> tuple[TargetFile, ...]:
    """Return the NetworkManager keyfiles that set up a node's interfaces."""
    devices = {interface.name: interface for interface in interfaces}
    connections = (_keyfile(interface, devices) for interface in interfaces)
    return (*connections, *infiniband_files(interfaces))


def _device_name(interface: Interface) -> str:
    """Return an interface's device name; for an Ethernet NIC, the placeholder that %pre fills."""
    is_ethernet = interface.layer is Layer.NIC and not interface.infiniband
    return nic_placeholder(interface.name) if is_ethernet else interface.name


_KEYFILE_TYPES = {
    Layer.NIC: "ethernet",
    Layer.BOND: "bond",
    Layer.VLAN: "vlan",
    Layer.BRIDGE: "bridge",
}


def _keyfile(interface: Interface, devices: Mapping[str, Interface]) -> TargetFile:
    """Return the NetworkManager connection file of one interface."""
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
        lines.append(f"interface-name={_device_name(interface)}")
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
    if interface.mode:
        lines += ["", "[bond]", *bond_options(interface.mode, interface.options)]
    if interface.parent:
        parent = devices[interface.parent].uuid
        lines += ["", "[vlan]", f"id={interface.vlan}", f"parent={parent}"]
    if interface.layer is Layer.BRIDGE:
        lines += ["", "[bridge]", "stp=false"]
    if not interface.controller:
        lines += ["", "[ipv4]", *_keyfile_ipv4(interface.ip)]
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


_IFCFG_TYPES = {
    Layer.NIC: "Ethernet",
    Layer.BOND: "Bond",
    Layer.VLAN: "Vlan",
    Layer.BRIDGE: "Bridge",
}


def _ifcfg_files(
    facts: ReleaseFacts, interface: Interface, devices: Mapping[str, Interface]
) -> tuple[TargetFile, ...]:
    """Return the ifcfg file of one interface, and its route files."""
    device = _device_name(interface)
    parent = _device_name(devices[interface.parent]) if interface.parent else None
    if parent and interface.vlan:
        # The network scripts require a VLAN to be named after its parent's kernel name, or after
        # its tag alone.
        device = vlan_device(parent, interface.vlan)
    lines = [f"DEVICE={device}", f"TYPE={_IFCFG_TYPES[interface.layer]}", "ONBOOT=yes"]
    if facts.systemd:
        lines += [f"NAME={interface.name}", f"UUID={interface.uuid}"]
    else:
        # EL 6's NetworkManager does not support bridges, so the network service manages all
        # devices.
        lines.append("NM_CONTROLLED=no")
    lines.append(f"MTU={interface.mtu}")
    if interface.mac:
        lines.append(f"HWADDR={mac_placeholder(interface.name)}")
    if interface.mode:
        options = " ".join(bond_options(interface.mode, interface.options))
        lines += ["BONDING_MASTER=yes", f'BONDING_OPTS="{options}"']
    if parent:
        lines += ["VLAN=yes", f"PHYSDEV={parent}", f"VLAN_ID={interface.vlan}"]
    if interface.layer is Layer.BRIDGE:
        lines += ["STP=no", "DELAY=0"]
    if interface.controller and devices[interface.controller].layer is Layer.BOND:
        lines += [f"MASTER={interface.controller}", "SLAVE=yes"]
    elif interface.controller:
        lines.append(f"BRIDGE={interface.controller}")
    lines += _ifcfg_ip(interface.ip)
    routes = route_files(device, interface.ip.routes if interface.ip else ())
    return (TargetFile(f"{_IFCFG_FOLDER}/ifcfg-{device}", "0644", tuple(lines)), *routes)


def _ifcfg_ip(ip: IpConfig | None) -> list[str]:
    """Return the address, gateway and DNS lines of an ifcfg file."""
    if ip is None:
        return ["BOOTPROTO=none", "IPV6INIT=no"]
    lines = [f"BOOTPROTO={'dhcp' if ip.ipv4 == 'dhcp' else 'none'}"]
    if ip.ipv4 and ip.ipv4 != "dhcp":
        lines += [f"IPADDR={ip.ipv4.ip}", f"NETMASK={ip.ipv4.netmask}"]
    if ip.gateway4:
        lines.append(f"GATEWAY={ip.gateway4}")
    lines.append(f"DEFROUTE={'yes' if ip.default4 else 'no'}")
    if ip.ipv6 is None:
        lines.append("IPV6INIT=no")
    else:
        uses_autoconf = ip.ipv6 == "auto" or (ip.gateway6 is None and ip.default6)
        lines += ["IPV6INIT=yes", f"IPV6_AUTOCONF={'yes' if uses_autoconf else 'no'}"]
        if ip.ipv6 != "auto":
            lines.append(f"IPV6ADDR={ip.ipv6}")
        if ip.gateway6:
            lines.append(f"IPV6_DEFAULTGW={ip.gateway6}")
    if ip.dns:
        lines.append("PEERDNS=no")
        lines += [f"DNS{index}={server}" for index, server in enumerate(ip.dns, 1)]
    if ip.search:
        lines.append(f'DOMAIN="{" ".join(ip.search)}"')
    return lines
