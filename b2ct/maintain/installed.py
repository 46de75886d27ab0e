"""Ask servers that already have a system what a new site must know about them."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Interface, ip_address
from typing import Any, Final

from b2ct.bmc.systems import parse_os_release, with_any_host_key
from b2ct.discover.cells import any_parses
from b2ct.errors import Problem, ProblemsError
from b2ct.model import RELEASES
from b2ct.model.types import DomainName, HostName, Mac
from b2ct.new.defaults import name_servers_in, timezone_at
from b2ct.new.field import fits_type
from b2ct.new.nics import Uplink, check_bond_mode, check_nic
from b2ct.new.servers import InstalledSystem, Server
from b2ct.remote.connection import CommandTimeoutError, Connection, NodeBackend, NotReachableError
from b2ct.remote.hosts import ANSWER_S, MAX_CONNECTIONS, in_sections, parse_sections
from b2ct.shared.node.user_text import printable

#: An ordinary user's PATH lacks ip on Enterprise Linux.
_IP: Final = "PATH=$PATH:/usr/sbin:/sbin ip"
_SCRIPT: Final = in_sections(
    {
        "os": "cat /etc/os-release",
        "name": "uname -n",
        "fqdn": "hostname -f",
        "login": "id -un",
        "connection": 'echo "$SSH_CONNECTION"',
        "sudo": "command -v sudo",
        "free_sudo": "sudo -n true && echo yes",
        "links": f"{_IP} -details -json address show",
        "routes": f"{_IP} -4 -json route show default",
        "resolver": "cat /etc/resolv.conf /run/systemd/resolve/resolv.conf",
        "timezone": "readlink /etc/localtime",
        "end": "",
    }
)
#: A device, as ``ip -json`` describes it.
_Link = Mapping[str, Any]


def with_installed_systems(
    servers: Sequence[Server], user: str | None, host: str = ""
) -> list[Server]:
    """Return the servers with what they say about themselves over SSH; nothing is changed there.

    ``host`` is for a server without an address. No host key is stored: `b2ct up` shows it first.

    :raises ProblemsError: for each server that does not answer, or cannot become a node.
    """

    def ask(server: Server) -> Server | Problem:
        address = str(server.addresses[0]) if server.addresses else host
        if not address:
            return server.problem("an installed server needs its address", "enter it")
        try:
            return _described(server, _run_script(Connection(address, user=user, become=False)))
        except ValueError as error:
            message, _, hint = printable(str(error), len(str(error))).partition("; ")
            return server.problem(f"{address}: {message}", hint.removeprefix("hint: "))

    with ThreadPoolExecutor(MAX_CONNECTIONS) as pool:
        results = list(pool.map(ask, servers))
    if problems := [result for result in results if isinstance(result, Problem)]:
        raise ProblemsError(problems)
    return [result for result in results if isinstance(result, Server)]


def _run_script(connection: Connection) -> dict[str, str]:
    try:
        result = NodeBackend(with_any_host_key(connection), None, ANSWER_S).run(
            f"exec 2>/dev/null; {_SCRIPT}"
        )
    except NotReachableError as error:
        raise ValueError(str(error)) from None
    except CommandTimeoutError:
        raise ValueError(f"no answer within {ANSWER_S:.0f} s") from None
    outputs = parse_sections(result.stdout)
    if "end" not in outputs:
        raise ValueError(f"its answer is not complete; try: {connection.manual_ssh_command}")
    return outputs


def _described(server: Server, outputs: Mapping[str, str]) -> Server:
    """Return a server with the facts in its answer; a name from the list is kept.

    :raises ValueError: with the problem and its remedy.
    """
    if outputs["login"] != "root" and not outputs["sudo"]:
        raise ValueError("sudo is not installed; log in as root, with --installed root@ADDRESS")
    if not outputs["links"]:
        raise ValueError("it does not list its NICs; install iproute2 there")
    links = {link["ifname"]: link for link in json.loads(outputs["links"]) if "ifname" in link}
    routes = json.loads(outputs["routes"] or "[]")
    link, address = _service_address(server, outputs["connection"], links, routes)
    interface = IPv4Interface((address["local"], address["prefixlen"]))
    gateways = (route.get("gateway") for route in routes if route.get("dev") == link["ifname"])
    gateway = next(map(IPv4Address, filter(None, gateways)), None)
    if interface.network.num_addresses == 1 or (gateway and gateway not in interface.network):
        raise ValueError(f"b2ct does not support the address {interface} with a gateway outside it")
    uplink = _uplink(link, links)
    macs = {nic: _permanent_mac(links[nic]) for nic in uplink.nics}
    name = outputs["name"].lower().partition(".")[0]
    has_name = name != "localhost" and any_parses(fits_type(HostName), [name])
    return replace(
        server,
        name=server.name or (name if has_name else "control1"),
        addresses=(interface.ip, *server.addresses[1:]),
        subnet=interface.network,
        gateway=gateway,
        macs={nic: mac for nic, mac in macs.items() if any_parses(fits_type(Mac), [mac])},
        system=InstalledSystem(
            release=_release(parse_os_release(outputs["os"])),
            uplink=uplink,
            login=outputs["login"],
            needs_sudo_password=outputs["login"] != "root" and not outputs["free_sudo"],
            has_dhcp=bool(address.get("dynamic")),
            domain=_domain(outputs["fqdn"] or outputs["name"]),
            name_servers=tuple(dict.fromkeys(name_servers_in(outputs["resolver"].splitlines()))),
            timezone=timezone_at(outputs["timezone"]),
        ),
    )


def _service_address(
    server: Server, connection: str, links: Mapping[str, _Link], routes: Sequence[Mapping[str, Any]]
) -> tuple[_Link, Mapping[str, Any]]:
    """Return the device and the IPv4 address at which the server is reached.

    After a login over IPv6 or at localhost, that is the address on the default route's device.
    """
    candidates = [
        (link, address)
        for link in links.values()
        for address in link.get("addr_info", ())
        if address.get("family") == "inet" and address.get("scope") == "global"
    ]
    # SSH_CONNECTION has the client's address and port, and then the server's.
    reached_at = [*map(str, server.addresses), *connection.split()[2:3], "::1"][0]
    reached_ip = ip_address(reached_at)
    if reached_ip.version == 4 and not reached_ip.is_loopback:
        found = [(link, address) for link, address in candidates if address["local"] == reached_at]
    else:
        devices = {route.get("dev") for route in routes}
        found = [(link, address) for link, address in candidates if link["ifname"] in devices]
    if not found:
        own = ", ".join(address["local"] for _link, address in candidates) or "no IPv4 address"
        raise ValueError(f"the server itself has {own}; b2ct must reach it at its own IPv4 address")
    return found[0]


def _kind(link: _Link) -> str:
    return str(link.get("linkinfo", {}).get("info_kind", ""))


def _uplink(link: _Link, links: Mapping[str, _Link]) -> Uplink:
    """Return the NIC or bond below a device, and its VLAN tag."""
    ports = [other for other in links.values() if other.get("master") == link["ifname"]]
    details = link.get("linkinfo", {}).get("info_data", {})
    if _kind(link) == "bridge":
        outer_ports = [port for port in ports if _kind(port) not in ("tun", "veth")] or ports
        if len(outer_ports) != 1:
            raise ValueError(f"the bridge {link['ifname']} does not have exactly one NIC or bond")
        return _uplink(outer_ports[0], links)
    if _kind(link) == "vlan" and link.get("link") in links:
        return replace(_uplink(links[link["link"]], links), vlan=int(details["id"]))
    if _kind(link) == "bond":
        nics = tuple(check_nic(port["ifname"]) for port in ports)
        return Uplink("bond0", nics, check_bond_mode(details["mode"]), None)
    return Uplink(check_nic(link["ifname"]), (link["ifname"],), "", None)


def _permanent_mac(link: _Link) -> str:
    """Return a NIC's own MAC address, which a bond replaces with another."""
    in_bond = link.get("linkinfo", {}).get("info_slave_data", {}).get("perm_hwaddr")
    return str(link.get("permaddr") or in_bond or link.get("address", ""))


def _release(os_release: Mapping[str, str]) -> str:
    """Return the ID of a system's release; refuse one that a new site cannot use."""
    distribution = os_release.get("ID", "")
    major = os_release.get("VERSION_ID", "").partition(".")[0]
    wanted = f"{'centos-stream' if distribution == 'centos' else distribution}-{major}"
    current = [release.id.value for release in RELEASES.values() if not release.legacy]
    if wanted not in current:
        title = os_release.get("PRETTY_NAME", "an unknown system")
        raise ValueError(f"it runs {title}; a new site needs one of: {', '.join(current)}")
    return wanted


def _domain(fqdn: str) -> str:
    domain = fqdn.lower().partition(".")[2]
    return domain if domain != "localdomain" and any_parses(fits_type(DomainName), [domain]) else ""
