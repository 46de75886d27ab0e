"""The network of a machine that the site file does not list, from the answers of the dialog.

It is one card on the service network; Ansible sets up the others when the machine has been added
to the site file. Lines that begin with ``@static ``, ``@dhcp ``, ``@gateway `` or ``@nogateway ``
are kept by %pre only if they fit the answers. The files of known nodes (``network_files``) identify
connections by UUIDs, which need the node's name.
"""

from __future__ import annotations

from ipaddress import IPv4Network

from b2ct.model import Site
from b2ct.render.el.facts import Facts, NetworkFiles
from b2ct.render.el.network_files import keyfile_routes, route_files
from b2ct.render.el.network_install import nameserver_words, routes_script, vlan_words
from b2ct.render.parts import Fragment, TargetFile
from b2ct.render.views import UnknownMachine

_KEYFILES = "/etc/NetworkManager/system-connections"
_IFCFG = "/etc/sysconfig/network-scripts"


def network_lines(facts: Facts, site: Site, machine: UnknownMachine) -> tuple[str, ...]:
    """Write the ``network`` commands, for each way to get an address."""
    subnet = machine.subnet
    tagged = vlan_words("@{card}", machine.vlan) if machine.vlan else []
    device = " ".join(["--device=@{card}", *tagged])
    end = f"--mtu={machine.mtu} --onboot=yes --activate"
    options = " ".join([*nameserver_words(facts, site, {4 if subnet else 6}), end])
    lines = [f"network --hostname={machine.name}.{site.site.domain}"]
    if subnet:
        static = f"network {device} --bootproto=static --ip=@{{address}}"
        static += f" --netmask={subnet.netmask} --nameserver=@{{dns}} --noipv6 {end}"
        lines += [
            f"@static @gateway {static} --gateway=@{{gateway}}",
            f"@static @nogateway {static}",
            f"@dhcp network {device} --bootproto=dhcp --noipv6 {options}",
        ]
    else:
        lines.append(f"network {device} --noipv4 --ipv6=auto {options}")
    return tuple(lines)


def routes(machine: UnknownMachine) -> tuple[Fragment, ...]:
    """Return the script that gives the installer its static routes, if it has some."""
    return routes_script((machine.device, route) for route in machine.routes)


def network_files(facts: Facts, site: Site, machine: UnknownMachine) -> tuple[TargetFile, ...]:
    """Return the files of the card and of its VLAN, as the release reads them."""
    search = site.site.search_domains
    if facts.network_files is NetworkFiles.KEYFILE:
        return _keyfiles(machine, search)
    return (*_ifcfg(facts, machine, search), *route_files(machine.device, machine.routes))


def _keyfiles(machine: UnknownMachine, search: tuple[str, ...]) -> tuple[TargetFile, ...]:
    ethernet = (
        "[connection]",
        "id=@{card}",
        "type=ethernet",
        "",
        "[ethernet]",
        "mac-address=@{mac}",
        f"mtu={machine.mtu}",
        "",
    )
    path = f"{_KEYFILES}/b2ct-@{{card}}.nmconnection"
    addresses = _keyfile_addresses(machine, search)
    if not machine.vlan:
        return (TargetFile(path, "0600", (*ethernet, *addresses)),)
    nothing = ("[ipv4]", "method=disabled", "", "[ipv6]", "method=disabled")
    name = machine.device
    tagged = (
        *("[connection]", f"id={name}", "type=vlan", f"interface-name={name}", ""),
        *("[ethernet]", f"mtu={machine.mtu}", ""),
        *("[vlan]", f"id={machine.vlan}", "parent=@{card}", ""),
        *addresses,
    )
    return (
        TargetFile(path, "0600", (*ethernet, *nothing)),
        TargetFile(f"{_KEYFILES}/b2ct-{name}.nmconnection", "0600", tagged),
    )


def _keyfile_addresses(machine: UnknownMachine, search: tuple[str, ...]) -> tuple[str, ...]:
    subnet = machine.subnet
    static = keyfile_routes(machine.routes)
    if subnet is None:
        return ("[ipv4]", "method=disabled", "", "[ipv6]", "method=auto", *static)
    return (
        "[ipv4]",
        "@dhcp method=auto",
        "@static method=manual",
        f"@static address1=@{{address}}/{subnet.prefixlen}",
        "@static @gateway gateway=@{gateway}",
        "@static dns=@{dns_list}",
        f"@static dns-search={';'.join(search)};",
        *static,
        "",
        "[ipv6]",
        "method=disabled",
    )


def _ifcfg(
    facts: Facts, machine: UnknownMachine, search: tuple[str, ...]
) -> tuple[TargetFile, ...]:
    managed = () if facts.systemd else ("NM_CONTROLLED=no",)
    common = ("ONBOOT=yes", *managed, f"MTU={machine.mtu}")
    ethernet = ("DEVICE=@{card}", "TYPE=Ethernet", "HWADDR=@{mac}", *common)
    path = f"{_IFCFG}/ifcfg-@{{card}}"
    addresses = _ifcfg_addresses(machine.subnet, search)
    if not machine.vlan:
        return (TargetFile(path, "0644", (*ethernet, *addresses)),)
    name = machine.device
    tagged = (f"DEVICE={name}", "TYPE=Vlan", "VLAN=yes", "PHYSDEV=@{card}", *common)
    return (
        TargetFile(path, "0644", (*ethernet, "BOOTPROTO=none", "IPV6INIT=no")),
        TargetFile(f"{_IFCFG}/ifcfg-{name}", "0644", (*tagged, *addresses)),
    )


def _ifcfg_addresses(subnet: IPv4Network | None, search: tuple[str, ...]) -> tuple[str, ...]:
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
