"""Rules about the nodes' addresses."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

from b2ct.check.named import report_missing
from b2ct.check.networks.leases import FENCE_ADDRESS_OPTIONS
from b2ct.check.networks.networks import Address, IpConfig, all_ip_configs
from b2ct.check.report import Report, short_list
from b2ct.check.setups import has_hardware_description
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Addresses, Node, Purpose, Site, as_addresses, merged_hardware

#: Fence agents that log in to the host of a virtual machine, which may be another node.
_HYPERVISOR_AGENTS: Final = ("fence_virsh", "fence_vbox", "fence_pve")


def check_node_addresses(report: Report) -> None:
    """Check that each node address is on an attached network, usable, and unique."""
    site = report.site
    ip_configs = {
        (ip_config.network, ip_config.version): ip_config for ip_config in all_ip_configs(report)
    }
    path_by_address: dict[Address, YamlPath] = {}
    vips: dict[Address, YamlPath] = {
        address: ("networks", name, "service_addresses", vip)
        for name, net in site.networks.items()
        for vip, address in net.service_addresses.items()
    }
    for name, node in site.nodes.items():
        attached = _attached_networks(site, node)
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
                ip_config = ip_configs.get((network, version))
                if ip_config is None:
                    report.problem(
                        path,
                        f"network {network!r} has no IPv{version} subnet for {address}",
                        f"add ipv{version}: {{subnet: …}} to the network",
                        depends_on=[("networks", network, f"ipv{version}")],
                    )
                    continue
                if not _check_usable(report, path, address, ip_config, vips):
                    continue
                if address in path_by_address:
                    _, owner, *_ = path_by_address[address]
                    report.problem(
                        path,
                        f"{address} is taken by {owner} on line"
                        f" {report.line(path_by_address[address])}",
                        "give each node an address of its own",
                    )
                path_by_address.setdefault(address, path)
            _check_slaac_prefix(report, path, as_addresses(value), network)


def check_foreign_addresses(report: Report) -> None:
    """Check that no node or VIP has the address of a BMC, or of a DNS, NTP or iSCSI server.

    Where a node could itself be that server, such as a name server, this is only a note.
    """
    site = report.site
    site_addresses: list[tuple[Address, YamlPath]] = []
    for name, node in site.nodes.items():
        for network_name, value in node.addresses.items():
            node_path = ("nodes", name, "addresses", network_name)
            site_addresses += [(fixed, node_path) for fixed in as_addresses(value).fixed.values()]
    site_addresses += [
        (address, ("networks", name, "service_addresses", vip))
        for name, network in site.networks.items()
        for vip, address in network.service_addresses.items()
    ]
    paths_by_address: dict[Address | None, list[YamlPath]] = {}
    for address, path in site_addresses:
        paths_by_address.setdefault(address, []).append(path)
    for address_text, title, foreign_path, excluded_nodes in _foreign_addresses(site):
        foreign_address = _parse_address(address_text)
        for path in paths_by_address.get(foreign_address, ()):
            message = f"{foreign_address} is {title} on line {report.line(foreign_path)}"
            if excluded_nodes is None or (path[0] == "nodes" and path[1] in excluded_nodes):
                report.fault(path, message, "choose a free address", depends_on=[foreign_path])
            else:
                hint = "choose a free address, unless you set that server up there: b2ct does not"
                report.note(path, message, hint, depends_on=[foreign_path])


def _foreign_addresses(site: Site) -> Iterator[tuple[str, str, YamlPath, tuple[str, ...] | None]]:
    """Yield the addresses of fence devices, iSCSI portals, DNS servers and time servers.

    Each item is (address, description, setting path, the nodes that must not have the address). The
    last is None if no node or VIP may have it.
    """
    for name, node in site.nodes.items():
        fence_path: YamlPath = (
            ("nodes", name, "fence") if node.fence else ("hardware", node.hardware or "", "fence")
        )
        for device in site.resolved[name].fence:
            for key in FENCE_ADDRESS_OPTIONS:
                if key in device.options and device.agent not in _HYPERVISOR_AGENTS:
                    yield device.options[key], f"the fence device of {name}", fence_path, None
    if site.san and site.san.iscsi:
        for portal in site.san.iscsi.portals:
            yield portal, "an iSCSI portal", ("san", "iscsi", "portals"), tuple(site.cluster_nodes)
    for server in site.site.dns.servers:
        yield str(server), "a name server", ("site", "dns", "servers"), ()
    for host in site.site.time_servers:
        yield host, "a time server", ("site", "time_servers"), ()


def _parse_address(text: str) -> Address | None:
    """Parse an IP address that may have a port; return None for a host name."""
    with contextlib.suppress(ValueError):
        return ip_address(text)
    with contextlib.suppress(ValueError):
        return ip_address(urlsplit(f"//{text}").hostname or "")
    return None


def _attached_networks(site: Site, node: Node) -> set[str] | None:
    """Return the networks that a node is attached to; None if its hardware is undescribed."""
    if not has_hardware_description(site, node):
        return None
    return set(merged_hardware(site, node).attach)


def _attach_paths(name: str, node: Node) -> list[YamlPath]:
    """Return the paths of the settings that decide which networks a node is attached to."""
    paths: list[YamlPath] = [("nodes", name, "attach"), ("nodes", name, "hardware")]
    if node.hardware:
        paths.append(("hardware", node.hardware, "attach"))
    return paths


def _check_usable(
    report: Report,
    path: YamlPath,
    address: Address,
    ip_config: IpConfig,
    vips: dict[Address, YamlPath],
) -> bool:
    """Return whether a node may have an address; report a problem if it may not.

    It must be a host address of the subnet, and neither the gateway, a virtual IP nor in a VM
    range.
    """
    reason = ip_config.why_unusable(address)
    vm_range = ip_config.vm_range_of(address)
    subnet_path = (*ip_config.path, "subnet")
    if reason:
        hint = "choose a free address inside"
        if address not in ip_config.subnet and ip_config.network in report.site.service_networks:
            hint += ", or see docs/guides/configure-networks.md, Add a routed subnet"
        report.problem(path, reason, hint, depends_on=[subnet_path])
    elif address == ip_config.gateway:
        line = report.line((*ip_config.path, "gateway"))
        hint = "choose a free address"
        network = report.site.networks[ip_config.network]
        if network.purpose is Purpose.PRIVATE and ip_config.vm_ranges and ip_config.version == 4:
            hint += (
                f"; for a router with NAT, write nat: true in {ip_config.network!r} instead,"
                " without vlan or attached nodes: a control node then has this address"
            )
        report.problem(path, f"{address} is the gateway of line {line}", hint)
    elif address in vips:
        report.problem(
            path,
            f"{address} is the virtual IP {vips[address][-1]!r}"
            f" of line {report.line(vips[address])}",
            "virtual IPs move between nodes: choose a free one for the node",
        )
    elif vm_range:
        report.problem(
            path,
            f"{address} is in the VM range {vm_range.text} of line {report.line(vm_range.path)}",
            "choose an address outside, or shorten the range",
            depends_on=[vm_range.path],
        )
    else:
        return True
    return False


def _check_slaac_prefix(report: Report, path: YamlPath, addresses: Addresses, network: str) -> None:
    """Check that a node with ``ipv6: auto`` is on a /64 subnet."""
    if addresses.ipv6 != "auto":
        return
    ip_config = report.site.networks[network].ipv6
    if ip_config is not None and ip_config.subnet.prefixlen != 64:
        report.problem(
            path,
            f"auto needs a /64, the network has {ip_config.subnet}",
            "write the node's address, or correct the subnet",
            depends_on=[("networks", network, "ipv6")],
        )


def check_service_address(report: Report) -> None:
    """Check that every node's address on the service network is known before installation.

    DHCP counts if the NIC's MAC address is known, because only then can the DHCP server reserve an
    address. The same holds for router advertisements.
    """
    site = report.site
    if site.service_network is None:
        return
    for name, node in site.nodes.items():
        attached = _attached_networks(site, node)
        if attached is None:
            continue
        attached_services = [network for network in site.service_networks if network in attached]
        addressed_services = [
            network for network in site.service_networks if network in node.addresses
        ]
        if len(attached_services) > 1:
            report.problem(
                ("nodes", name),
                f"is attached to the service networks {attached_services[0]!r} and"
                f" {attached_services[1]!r}",
                "a node has one: detach it from the other, or make that network private",
                depends_on=[("networks",), *_attach_paths(name, node)],
            )
            continue
        service_network = next(
            iter([*addressed_services, *attached_services]), site.service_network
        )
        path: YamlPath = ("nodes", name, "addresses", service_network)
        depends: list[YamlPath] = [("networks",), *_attach_paths(name, node), path]
        if service_network not in attached and service_network in node.addresses:
            continue  # reported as an address without attachment
        if service_network not in attached:
            report.problem(
                ("nodes", name),
                f"is not attached to the service network {service_network!r}",
                f"add attach: {{{service_network}: {{device: …}}}}",
                depends_on=depends,
            )
            continue
        value = node.addresses.get(service_network)
        addresses = as_addresses(value) if value is not None else Addresses(ipv4=None, ipv6=None)
        if addresses.ipv4 is None and addresses.ipv6 is None:
            report.problem(
                ("nodes", name),
                f"has no address on the service network {service_network!r}",
                f"add addresses: {{{service_network}: …}}",
                depends_on=[*depends, ("nodes", name, "addresses")],
            )
        elif not addresses.fixed and not _has_known_mac(site, node, service_network):
            report.problem(
                path,
                "a DHCP server cannot reserve an address for a NIC whose MAC address is unknown",
                "add the NIC's MAC address to macs:, or write the node's address",
                depends_on=[*depends, ("nodes", name, "macs")],
            )


def _has_known_mac(site: Site, node: Node, network: str) -> bool:
    """Return whether site.yml has the MAC of a node's NIC, or a bond member, on a network."""
    hardware = merged_hardware(site, node)
    device = hardware.attach[network].device
    bond = hardware.bonds.get(device)
    return any(nic in node.macs for nic in (bond.members if bond else (device,)))


def check_dns_reachable(report: Report) -> None:
    """Check that every node can reach its name servers."""
    site = report.site
    unrouted_by_networks: dict[frozenset[str], list[str]] = {}
    for name, node in site.nodes.items():
        attached = _attached_networks(site, node)
        if attached is None or any(network not in site.networks for network in attached):
            continue
        if (attached & set(node.addresses)).isdisjoint(site.service_networks):
            continue  # reported by check_service_address
        if any(_has_default_route(site, node, network) for network in attached):
            continue
        static_routes = [route.to for link in site.resolved[name].links for route in link.routes]
        for server in site.site.dns.servers:
            is_routed = any(server in destination for destination in static_routes)
            if not (is_routed or _is_on_link(site, attached, server)):
                unrouted_by_networks.setdefault(frozenset(attached), []).append(name)
                break
    for networks, names in unrouted_by_networks.items():
        report.problem(
            ("nodes", names[0]),
            f"{short_list(names)} cannot reach the name servers: none of the networks"
            f" {', '.join(sorted(networks))} has a gateway",
            "add gateway: to the service network",
            depends_on=[("networks",), ("site", "dns"), ("hardware",), ("nodes", names[0])],
        )


def check_dns_ip_version(report: Report) -> None:
    """Check that each node can query a name server during its installation.

    For that it needs an address of the same IP version as one of the name servers.
    """
    site = report.site
    dns_versions = {server.version for server in site.site.dns.servers}
    nodes_without_dns = [
        name
        for name, node in site.resolved.items()
        if node.install_links
        and not any(link.ip_versions & dns_versions for link in node.install_links)
    ]
    if not nodes_without_dns:
        return
    (dns_version,) = dns_versions
    install_version = 4 if dns_version == 6 else 6
    report.problem(
        ("nodes", nodes_without_dns[0]),
        f"{short_list(nodes_without_dns)} cannot ask a name server during the installation:"
        f" site.dns.servers has IPv{dns_version} addresses only, and the installation runs over"
        f" IPv{install_version}",
        f"add the IPv{install_version} address of a name server to site.dns.servers, or give each"
        f" node an IPv{dns_version} address on network"
        f" {site.service_network_of(nodes_without_dns[:1])!r}",
        depends_on=[("networks",), ("site", "dns"), ("hardware",), ("nodes", nodes_without_dns[0])],
    )


def _has_default_route(site: Site, node: Node, network: str) -> bool:
    """Return whether a node gets a default route on a network: dynamic, or by a gateway."""
    net = site.networks[network]
    value = node.addresses.get(network)
    if value is None:
        return False
    addresses = as_addresses(value)
    if addresses.ipv4 == "dhcp" or addresses.ipv6 == "auto":
        return True
    routed4 = addresses.ipv4 is not None and net.ipv4 is not None and net.ipv4.gateway is not None
    # A network without a configured IPv6 gateway relies on router advertisements.
    routed6 = addresses.ipv6 is not None and net.ipv6 is not None and net.ipv6.gateway is not None
    return routed4 or routed6


def _is_on_link(site: Site, networks: set[str], server: Address) -> bool:
    """Return whether a server's address is in the subnet of one of the networks."""
    for name in networks:
        for ip_config in site.networks[name].ip_settings.values():
            if server in ip_config.subnet:
                return True
    return False
