"""Rules about the nodes' addresses."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

from b2ct.check.named import report_missing
from b2ct.check.networks.leases import FENCE_ADDRESSES
from b2ct.check.networks.networks import Address, Side, all_sides
from b2ct.check.report import Report, short_list
from b2ct.check.setups import is_described
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Addresses, Node, Purpose, Site, as_addresses, merged_hardware

#: Fence agents that log in to the host of a virtual machine, which may be another node.
_ON_A_HOST: Final = ("fence_virsh", "fence_vbox", "fence_pve")


def node_addresses(report: Report) -> None:
    """A node's address is on a network that the node is attached to, is usable, and is unique."""
    site = report.site
    by_network = {(side.network, side.version): side for side in all_sides(report)}
    taken: dict[Address, YamlPath] = {}
    vips: dict[Address, YamlPath] = {
        address: ("networks", name, "service_addresses", vip)
        for name, net in site.networks.items()
        for vip, address in net.service_addresses.items()
    }
    for name, node in site.nodes.items():
        attached = _attached(site, node)
        for network, value in node.addresses.items():
            path: YamlPath = ("nodes", name, "addresses", network)
            if network not in site.networks:
                report_missing(report, "networks", path, network)
                continue
            if attached is not None and network not in attached:
                report.problem(
                    path,
                    f"{name} has an address on {network!r} but is not attached to it",
                    f"add attach: {{{network}: {{device: …}}}}, or remove the address",
                    depends_on=_attach_paths(name, node),
                )
            for version, address in as_addresses(value).fixed.items():
                side = by_network.get((network, version))
                if side is None:
                    report.problem(
                        path,
                        f"network {network!r} has no IPv{version} subnet for {address}",
                        f"add ipv{version}: {{subnet: …}} to the network",
                        depends_on=[("networks", network, f"ipv{version}")],
                    )
                    continue
                if not _usable(report, path, address, side, vips):
                    continue
                if address in taken:
                    _, owner, *_ = taken[address]
                    report.problem(
                        path,
                        f"{address} is taken by {owner} on line {report.line(taken[address])}",
                        "give each node an address of its own",
                    )
                taken.setdefault(address, path)
            _router_advertisements(report, path, as_addresses(value), network)


def other_machines(report: Report) -> None:
    """No node has the address of a management board, or of a server that it is not meant to be."""
    site = report.site
    own: list[tuple[Address, YamlPath]] = [
        (address, ("nodes", name, "addresses", network))
        for name, node in site.nodes.items()
        for network, value in node.addresses.items()
        for address in as_addresses(value).fixed.values()
    ]
    own += [
        (address, ("networks", name, "service_addresses", vip))
        for name, network in site.networks.items()
        for vip, address in network.service_addresses.items()
    ]
    places: dict[Address | None, list[YamlPath]] = {}
    for address, path in own:
        places.setdefault(address, []).append(path)
    for text, title, where, cannot_be in _others(site):
        other = _address(text)
        for path in places.get(other, ()):
            message = f"{other} is {title} on line {report.line(where)}"
            if cannot_be is None or (path[0] == "nodes" and path[1] in cannot_be):
                report.fault(path, message, "choose a free address", depends_on=[where])
            else:
                hint = "choose a free address, unless you set that server up there: b2ct does not"
                report.note(path, message, hint, depends_on=[where])


def _others(site: Site) -> Iterator[tuple[str, str, YamlPath, tuple[str, ...] | None]]:
    """Iterate over address, title, place, and the nodes that it cannot be; None for all."""
    for name, node in site.nodes.items():
        where: YamlPath = (
            ("nodes", name, "fence") if node.fence else ("hardware", node.hardware or "", "fence")
        )
        for device in site.resolved[name].fence:
            for key in FENCE_ADDRESSES:
                if key in device.options and device.agent not in _ON_A_HOST:
                    yield device.options[key], f"the fence device of {name}", where, None
    if site.san and site.san.iscsi:
        for portal in site.san.iscsi.portals:
            yield portal, "an iSCSI portal", ("san", "iscsi", "portals"), tuple(site.cluster_nodes)
    for server in site.site.dns.servers:
        yield str(server), "a name server", ("site", "dns", "servers"), ()
    for host in site.site.time_servers:
        yield host, "a time server", ("site", "time_servers"), ()


def _address(text: str) -> Address | None:
    """Return the address in a text that may have a port; None for a name."""
    with contextlib.suppress(ValueError):
        return ip_address(text)
    with contextlib.suppress(ValueError):
        return ip_address(urlsplit(f"//{text}").hostname or "")
    return None


def _attached(site: Site, node: Node) -> set[str] | None:
    if not is_described(site, node):
        return None
    return set(merged_hardware(site, node).attach)


def _attach_paths(name: str, node: Node) -> list[YamlPath]:
    paths: list[YamlPath] = [("nodes", name, "attach"), ("nodes", name, "hardware")]
    if node.hardware:
        paths.append(("hardware", node.hardware, "attach"))
    return paths


def _usable(
    report: Report, path: YamlPath, address: Address, side: Side, vips: dict[Address, YamlPath]
) -> bool:
    reason = side.unusable(address)
    span = side.span_of(address)
    subnet = (*side.path, "subnet")
    if reason:
        hint = "choose a free address inside"
        if address not in side.subnet and side.network in report.site.service_networks:
            hint += ", or see docs/guides/configure-networks.md, Add a routed subnet"
        report.problem(path, reason, hint, depends_on=[subnet])
    elif address == side.gateway:
        line = report.line((*side.path, "gateway"))
        hint = "choose a free address"
        network = report.site.networks[side.network]
        if network.purpose is Purpose.PRIVATE and side.spans and side.version == 4:
            hint += (
                f"; for a router with NAT, write nat: true in {side.network!r} instead, without"
                " vlan or attached nodes: a control node then has this address"
            )
        report.problem(path, f"{address} is the gateway of line {line}", hint)
    elif address in vips:
        report.problem(
            path,
            f"{address} is the virtual IP {vips[address][-1]!r}"
            f" of line {report.line(vips[address])}",
            "virtual IPs move between nodes: choose a free one for the node",
        )
    elif span:
        report.problem(
            path,
            f"{address} is in the VM range {span.text} of line {report.line(span.path)}",
            "choose an address outside, or shorten the range",
            depends_on=[span.path],
        )
    else:
        return True
    return False


def _router_advertisements(
    report: Report, path: YamlPath, addresses: Addresses, network: str
) -> None:
    if addresses.ipv6 != "auto":
        return
    side = report.site.networks[network].ipv6
    if side is not None and side.subnet.prefixlen != 64:
        report.problem(
            path,
            f"auto needs a /64, the network has {side.subnet}",
            "write the node's address, or correct the subnet",
            depends_on=[("networks", network, "ipv6")],
        )


def service_address(report: Report) -> None:
    """Every node has an address on the service network that is known before its installation.

    DHCP counts when the card that asks is known by its MAC address: only then can the
    DHCP server keep an address for it. So do router advertisements.
    """
    site = report.site
    if site.service_network is None:
        return
    for name, node in site.nodes.items():
        attached = _attached(site, node)
        if attached is None:
            continue
        own = [one for one in site.service_networks if one in attached]
        named = [one for one in site.service_networks if one in node.addresses]
        if len(own) > 1:
            report.problem(
                ("nodes", name),
                f"is attached to the service networks {own[0]!r} and {own[1]!r}",
                "a node has one: detach it from the other, or make that network private",
                depends_on=[("networks",), *_attach_paths(name, node)],
            )
            continue
        service = next(iter([*named, *own]), site.service_network)
        path: YamlPath = ("nodes", name, "addresses", service)
        depends: list[YamlPath] = [("networks",), *_attach_paths(name, node), path]
        if service not in attached and service in node.addresses:
            continue  # reported as an address without attachment
        if service not in attached:
            report.problem(
                ("nodes", name),
                f"is not attached to the service network {service!r}",
                f"add attach: {{{service}: {{device: …}}}}",
                depends_on=depends,
            )
            continue
        value = node.addresses.get(service)
        addresses = as_addresses(value) if value is not None else Addresses(ipv4=None, ipv6=None)
        if addresses.ipv4 is None and addresses.ipv6 is None:
            report.problem(
                ("nodes", name),
                f"has no address on the service network {service!r}",
                f"add addresses: {{{service}: …}}",
                depends_on=[*depends, ("nodes", name, "addresses")],
            )
        elif not addresses.fixed and not _asker_is_known(site, node, service):
            report.problem(
                path,
                "a DHCP server cannot reserve an address for a NIC whose MAC address is unknown",
                "add the NIC's MAC address to macs:, or write the node's address",
                depends_on=[*depends, ("nodes", name, "macs")],
            )


def _asker_is_known(site: Site, node: Node, network: str) -> bool:
    hardware = merged_hardware(site, node)
    device = hardware.attach[network].device
    bond = hardware.bonds.get(device)
    return any(card in node.macs for card in (bond.members if bond else (device,)))


def routes(report: Report) -> None:
    """Every node can reach its name servers."""
    site = report.site
    stranded: dict[frozenset[str], list[str]] = {}
    for name, node in site.nodes.items():
        attached = _attached(site, node)
        if attached is None or any(network not in site.networks for network in attached):
            continue
        if (attached & set(node.addresses)).isdisjoint(site.service_networks):
            continue  # reported by the rule above
        if any(_has_route(site, node, network) for network in attached):
            continue
        static = [route.to for link in site.resolved[name].links for route in link.routes]
        if not all(
            _on_link(site, attached, server) or any(server in to for to in static)
            for server in site.site.dns.servers
        ):
            stranded.setdefault(frozenset(attached), []).append(name)
    for networks, names in stranded.items():
        report.problem(
            ("nodes", names[0]),
            f"{short_list(names)} cannot reach the name servers: none of the networks"
            f" {', '.join(sorted(networks))} has a gateway",
            "add gateway: to the service network",
            depends_on=[("networks",), ("site", "dns"), ("hardware",), ("nodes", names[0])],
        )


def name_servers(report: Report) -> None:
    """Every node has an address of a name server's IP version while it is installed."""
    site = report.site
    versions = {server.version for server in site.site.dns.servers}
    mute = [
        name
        for name, node in site.resolved.items()
        if node.install_links
        and not any(link.ip_versions & versions for link in node.install_links)
    ]
    if not mute:
        return
    (theirs,) = versions
    other = 4 if theirs == 6 else 6
    report.problem(
        ("nodes", mute[0]),
        f"{short_list(mute)} cannot ask a name server during the installation: site.dns.servers has"
        f" IPv{theirs} addresses only, and the installation runs over IPv{other}",
        f"add the IPv{other} address of a name server to site.dns.servers, or give each node an"
        f" IPv{theirs} address on network {site.service_network_of(mute[:1])!r}",
        depends_on=[("networks",), ("site", "dns"), ("hardware",), ("nodes", mute[0])],
    )


def _has_route(site: Site, node: Node, network: str) -> bool:
    net = site.networks[network]
    value = node.addresses.get(network)
    if value is None:
        return False
    addresses = as_addresses(value)
    if addresses.ipv4 == "dhcp" or addresses.ipv6 == "auto":
        return True
    routed4 = addresses.ipv4 is not None and net.ipv4 is not None and net.ipv4.gateway is not None
    # Without an IPv6 gateway of its own a network believes router advertisements.
    routed6 = addresses.ipv6 is not None and net.ipv6 is not None and net.ipv6.gateway is not None
    return routed4 or routed6


def _on_link(site: Site, networks: set[str], server: Address) -> bool:
    for name in networks:
        net = site.networks[name]
        for side in (net.ipv4, net.ipv6):
            if side is not None and server in side.subnet:
                return True
    return False
