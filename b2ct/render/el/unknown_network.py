"""Build the network setup of a server that site.yml does not list, from the dialog's answers.

It has one NIC, on the service network; Ansible sets up the others once the server is in site.yml.
%pre keeps the lines that begin with ``@static ``, ``@dhcp ``, ``@gateway `` or ``@nogateway `` only
if they match the answers. The files of known nodes (``network_files``) cannot be used here: they
identify connections by UUIDs, which need the node's name.
"""

from __future__ import annotations

from ipaddress import IPv4Network

from b2ct.model import Site
from b2ct.render.el.facts import NetworkFiles, ReleaseFacts
from b2ct.render.el.network_files import route_files
from b2ct.render.el.network_install import nameserver_options, routes_script, vlan_options
from b2ct.render.parts import Fragment
from b2ct.render.views import UnknownServer
from b2ct.shared.network.keyfiles import keyfile_routes
from b2ct.shared.network.target_files import TargetFile

_KEYFILE_FOLDER = "/etc/NetworkManager/system-connections"
_IFCFG_FOLDER = "/etc/sysconfig/network-scripts"


def network_lines(facts: ReleaseFacts, site: Site, server: UnknownServer) -> tuple[str, ...]:
    """Return the kickstart ``network`` commands for a server that is not in site.yml.

    %pre fills the ``@{…}`` placeholders with what the admin enters at the console. It keeps only
    the line whose prefixes, such as ``@static`` or ``@dhcp``, match those answers.
    """
    subnet = server.subnet
    vlan_arguments = vlan_options("@{card}", server.vlan) if server.vlan else []
    device_options = " ".join(["--device=@{card}", *vlan_arguments])
    common_options = f"--mtu={server.mtu} --onboot=yes --activate"
    options = " ".join([*nameserver_options(facts, site, {4 if subnet else 6}), common_options])
    lines = [f"network --hostname={server.name}.{site.site.domain}"]
    if subnet:
        static_line = f"network {device_options} --bootproto=static --ip=@{{address}}"
        static_line += (
            f" --netmask={subnet.netmask} --nameserver=@{{dns}} --noipv6 {common_options}"
        )
        lines += [
            f"@static @gateway {static_line} --gateway=@{{gateway}}",
            f"@static @nogateway {static_line}",
            f"@dhcp network {device_options} --bootproto=dhcp --noipv6 {options}",
        ]
    else:
        lines.append(f"network {device_options} --noipv4 --ipv6=auto {options}")
    return tuple(lines)


def routes(server: UnknownServer) -> tuple[Fragment, ...]:
    """Return the script that sets the static routes in the installer, if there are any."""
    return routes_script((server.device, route) for route in server.routes)


def network_files(facts: ReleaseFacts, site: Site, server: UnknownServer) -> tuple[TargetFile, ...]:
    """Return the keyfiles or ifcfg files for the NIC and VLAN of a server not in site.yml."""
    search = site.site.search_domains
    if facts.network_files is NetworkFiles.KEYFILE:
        return _keyfiles(server, search)
    return (*_ifcfg_files(facts, server, search), *route_files(server.device, server.routes))


def _keyfiles(server: UnknownServer, search: tuple[str, ...]) -> tuple[TargetFile, ...]:
    """Return the NetworkManager keyfile of the NIC, and that of its VLAN if it is tagged.

    %pre fills in ``@{card}`` and ``@{mac}``, the name and MAC address of the chosen NIC.
    """
    ethernet = (
        "[connection]",
        "id=@{card}",
        "type=ethernet",
        "",
        "[ethernet]",
        "mac-address=@{mac}",
        f"mtu={server.mtu}",
        "",
    )
    path = f"{_KEYFILE_FOLDER}/b2ct-@{{card}}.nmconnection"
    addresses = _keyfile_addresses(server, search)
    if not server.vlan:
        return (TargetFile(path, "0600", (*ethernet, *addresses)),)
    no_addresses = ("[ipv4]", "method=disabled", "", "[ipv6]", "method=disabled")
    vlan_name = server.device
    vlan_lines = (
        *("[connection]", f"id={vlan_name}", "type=vlan", f"interface-name={vlan_name}", ""),
        *("[ethernet]", f"mtu={server.mtu}", ""),
        *("[vlan]", f"id={server.vlan}", "parent=@{card}", ""),
        *addresses,
    )
    return (
        TargetFile(path, "0600", (*ethernet, *no_addresses)),
        TargetFile(f"{_KEYFILE_FOLDER}/b2ct-{vlan_name}.nmconnection", "0600", vlan_lines),
    )


def _keyfile_addresses(server: UnknownServer, search: tuple[str, ...]) -> tuple[str, ...]:
    """Return a keyfile's IP sections for a server that is not in site.yml.

    %pre keeps the ``@dhcp`` or the ``@static`` lines, and fills the ``@{…}`` placeholders,
    according to the admin's answers. Without an IPv4 subnet, only IPv6 autoconfiguration is used.
    """
    subnet = server.subnet
    route_lines = keyfile_routes(server.routes)
    if subnet is None:
        return ("[ipv4]", "method=disabled", "", "[ipv6]", "method=auto", *route_lines)
    return (
        "[ipv4]",
        "@dhcp method=auto",
        "@static method=manual",
        f"@static address1=@{{address}}/{subnet.prefixlen}",
        "@static @gateway gateway=@{gateway}",
        "@static dns=@{dns_list}",
        f"@static dns-search={';'.join(search)};",
        *route_lines,
        "",
        "[ipv6]",
        "method=disabled",
    )


def _ifcfg_files(
    facts: ReleaseFacts, server: UnknownServer, search: tuple[str, ...]
) -> tuple[TargetFile, ...]:
    """Return the ifcfg file of the NIC, and that of its VLAN if it is tagged.

    %pre fills in ``@{card}`` and ``@{mac}``, the name and MAC address of the chosen NIC. On EL 6,
    which has no systemd, NetworkManager must not manage the devices.
    """
    nm_lines = () if facts.systemd else ("NM_CONTROLLED=no",)
    common = ("ONBOOT=yes", *nm_lines, f"MTU={server.mtu}")
    ethernet = ("DEVICE=@{card}", "TYPE=Ethernet", "HWADDR=@{mac}", *common)
    path = f"{_IFCFG_FOLDER}/ifcfg-@{{card}}"
    addresses = _ifcfg_addresses(server.subnet, search)
    if not server.vlan:
        return (TargetFile(path, "0644", (*ethernet, *addresses)),)
    vlan_name = server.device
    vlan_lines = (f"DEVICE={vlan_name}", "TYPE=Vlan", "VLAN=yes", "PHYSDEV=@{card}", *common)
    return (
        TargetFile(path, "0644", (*ethernet, "BOOTPROTO=none", "IPV6INIT=no")),
        TargetFile(f"{_IFCFG_FOLDER}/ifcfg-{vlan_name}", "0644", (*vlan_lines, *addresses)),
    )


def _ifcfg_addresses(subnet: IPv4Network | None, search: tuple[str, ...]) -> tuple[str, ...]:
    """Return an ifcfg file's IP settings for a server that is not in site.yml.

    %pre keeps the ``@dhcp`` or the ``@static`` lines, and fills the ``@{…}`` placeholders,
    according to the admin's answers. Without an IPv4 subnet, only IPv6 autoconfiguration is used.
    """
    if subnet is None:
        return ("BOOTPROTO=none", "IPV6INIT=yes", "IPV6_AUTOCONF=yes")
    return (
        "@dhcp BOOTPROTO=dhcp",
        "@static BOOTPROTO=none",
        "@static IPADDR=@{address}",
        f"@static NETMASK={subnet.netmask}",
        "@static @gateway GATEWAY=@{gateway}",
        "@static DNS1=@{dns1}",
        f'@static DOMAIN="{" ".join(search)}"',
        "IPV6INIT=no",
    )
