"""Build the network files of an installed node: NetworkManager keyfiles, or ifcfg files.

The kickstart's ``network`` command brings up only what the installation needs; on most releases it
cannot create bridges on VLANs on bonds. So %post replaces the installer's files with these, which
do not depend on the installer's abilities.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from b2ct.render.el.facts import NetworkFiles, ReleaseFacts
from b2ct.render.parts import vlan_device
from b2ct.shared.network.devices import Interface, IpConfig, Layer, Route, mac_sources
from b2ct.shared.network.keyfiles import bond_options, device_name, keyfiles
from b2ct.shared.network.target_files import (
    TargetFile,
    mac_placeholder,
)

_IFCFG_FOLDER: Final = "/etc/sysconfig/network-scripts"


def route_files(device: str, routes: Sequence[Route]) -> tuple[TargetFile, ...]:
    """Return the files with the static routes of a device that has an ifcfg file."""
    files = []
    for version, file_prefix in ((4, "route"), (6, "route6")):
        version_routes = (route for route in routes if route.to.version == version)
        if lines := tuple(f"{route.to} via {route.via} dev {device}" for route in version_routes):
            files.append(TargetFile(f"{_IFCFG_FOLDER}/{file_prefix}-{device}", "0644", lines))
    return tuple(files)


def network_files(facts: ReleaseFacts, interfaces: Sequence[Interface]) -> tuple[TargetFile, ...]:
    """Return the files of every interface, in the release's format: keyfile or ifcfg."""
    if facts.network_files is NetworkFiles.KEYFILE:
        return keyfiles(interfaces)
    devices = {interface.name: interface for interface in interfaces}
    files: list[TargetFile] = []
    nic_by_device = mac_sources(interfaces)
    for interface in interfaces:
        files += _ifcfg_files(facts, interface, devices, nic_by_device.get(interface.name))
    return tuple(files)


_IFCFG_TYPES = {
    Layer.NIC: "Ethernet",
    Layer.BOND: "Bond",
    Layer.VLAN: "Vlan",
    Layer.BRIDGE: "Bridge",
}


def _ifcfg_files(
    facts: ReleaseFacts,
    interface: Interface,
    devices: Mapping[str, Interface],
    mac_source: str | None,
) -> tuple[TargetFile, ...]:
    """Return the ifcfg file of one interface, and its route files."""
    device = device_name(interface)
    parent = device_name(devices[interface.parent]) if interface.parent else None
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
    if mac_source:
        lines.append(f"MACADDR={mac_placeholder(mac_source)}")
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
