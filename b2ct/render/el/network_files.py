"""The network of an installed node as files: NetworkManager keyfiles, or ifcfg files.

The kickstart's ``network`` command brings up what the installation itself needs; bridges on
VLANs on bonds are beyond it on most releases. So %post removes what the installer wrote and
puts these files in its place: they are the same text whatever the installer can do.

The role ``network`` writes the same keyfiles on a host that runs (``plugins/filter``).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from b2ct.derived.interfaces import Interface, IpConfig, Layer
from b2ct.model import BondMode
from b2ct.model.networks.bonding import with_defaults
from b2ct.model.networks.network import Route
from b2ct.render.el.facts import Facts, NetworkFiles
from b2ct.render.parts import TargetFile, card, card_mac, infiniband_files, vlan_device

_SCRIPTS: Final = "/etc/sysconfig/network-scripts"
#: Without it, NetworkManager would set up every further card by DHCP.
UNUSED_CARDS_DOWN: Final = TargetFile(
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


def bond_options(mode: BondMode, own: Mapping[str, str]) -> list[str]:
    """Return the bonding driver's options as ``NAME=VALUE``, the mode first."""
    options = {"mode": mode.value, **with_defaults(mode, own)}
    if "primary" in options:
        options["primary"] = card(options["primary"])
    return [f"{name}={value}" for name, value in options.items()]


def route_files(device: str, routes: Sequence[Route]) -> tuple[TargetFile, ...]:
    """Return the files with the static routes of a device that has an ifcfg file."""
    files = []
    for version, name in ((4, "route"), (6, "route6")):
        own = (one for one in routes if one.to.version == version)
        if lines := tuple(f"{one.to} via {one.via} dev {device}" for one in own):
            files.append(TargetFile(f"{_SCRIPTS}/{name}-{device}", "0644", lines))
    return tuple(files)


def keyfile_routes(routes: Sequence[Route]) -> list[str]:
    """Return the lines of a keyfile for the static routes of one IP version."""
    return [f"route{number}={one.to},{one.via}" for number, one in enumerate(routes, 1)]


def network_files(facts: Facts, interfaces: Sequence[Interface]) -> tuple[TargetFile, ...]:
    """Return the files of every interface, as the release reads them."""
    if facts.network_files is NetworkFiles.KEYFILE:
        return keyfiles(interfaces)
    devices = {interface.name: interface for interface in interfaces}
    return tuple(file for interface in interfaces for file in _ifcfg(facts, interface, devices))


def keyfiles(interfaces: Sequence[Interface]) -> tuple[TargetFile, ...]:
    """Return the connections of NetworkManager that set up the devices of a node."""
    devices = {interface.name: interface for interface in interfaces}
    connections = (_keyfile(interface, devices) for interface in interfaces)
    return (*connections, *infiniband_files(interfaces))


def _device(interface: Interface) -> str:
    is_ethernet = interface.layer is Layer.NIC and not interface.infiniband
    return card(interface.name) if is_ethernet else interface.name


_KEYFILE_TYPES = {
    Layer.NIC: "ethernet",
    Layer.BOND: "bond",
    Layer.VLAN: "vlan",
    Layer.BRIDGE: "bridge",
}


def _keyfile(interface: Interface, devices: Mapping[str, Interface]) -> TargetFile:
    lines = [
        "[connection]",
        f"id={interface.name}",
        f"uuid={interface.uuid}",
        f"type={'infiniband' if interface.infiniband else _KEYFILE_TYPES[interface.layer]}",
        # Connections that others have made for the same device give way.
        "autoconnect-priority=100",
    ]
    if not interface.mac:
        # A card that is known by its MAC address is found by it, whatever its name.
        lines.append(f"interface-name={_device(interface)}")
    if interface.controller:
        lines.append(f"master={interface.controller}")
        lines.append(f"slave-type={devices[interface.controller].layer.value}")
    if interface.infiniband:
        lines += ["", "[infiniband]", f"transport-mode={interface.infiniband}"]
    else:
        lines += ["", "[ethernet]"]
    lines.append(f"mtu={interface.mtu}")
    if interface.mac:
        lines.append(f"mac-address={card_mac(interface.name)}")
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
    if ip is None or ip.ipv6 is None:
        return ["method=disabled"]
    servers = [str(server) for server in ip.dns if server.version == 6]
    # "auto" with an address keeps the address and believes router advertisements.
    manual = ip.ipv6 != "auto" and (ip.gateway6 is not None or not ip.default6)
    lines = [f"method={'manual' if manual else 'auto'}"]
    if ip.ipv6 != "auto":
        lines.append(f"address1={ip.ipv6}")
    if ip.gateway6:
        lines.append(f"gateway={ip.gateway6}")
    if not ip.default6:
        lines.append("never-default=true")
    return lines + keyfile_routes(ip.routes_of(6)) + _keyfile_dns(servers, ip.search)


def _keyfile_dns(servers: list[str], search: tuple[str, ...]) -> list[str]:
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


def _ifcfg(
    facts: Facts, interface: Interface, devices: Mapping[str, Interface]
) -> tuple[TargetFile, ...]:
    device = _device(interface)
    parent = _device(devices[interface.parent]) if interface.parent else None
    if parent and interface.vlan:
        # The network scripts demand that a VLAN is called after the kernel's name of its parent,
        # or after its tag alone.
        device = vlan_device(parent, interface.vlan)
    lines = [f"DEVICE={device}", f"TYPE={_IFCFG_TYPES[interface.layer]}", "ONBOOT=yes"]
    if facts.systemd:
        lines += [f"NAME={interface.name}", f"UUID={interface.uuid}"]
    else:
        # EL 6's NetworkManager knows no bridges; the network service brings up everything.
        lines.append("NM_CONTROLLED=no")
    lines.append(f"MTU={interface.mtu}")
    if interface.mac:
        lines.append(f"HWADDR={card_mac(interface.name)}")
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
    return (TargetFile(f"{_SCRIPTS}/ifcfg-{device}", "0644", tuple(lines)), *routes)


def _ifcfg_ip(ip: IpConfig | None) -> list[str]:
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
        auto = ip.ipv6 == "auto" or (ip.gateway6 is None and ip.default6)
        lines += ["IPV6INIT=yes", f"IPV6_AUTOCONF={'yes' if auto else 'no'}"]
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
