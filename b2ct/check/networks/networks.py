"""Rules about the networks: subnets, gateways, virtual IPs, VM ranges and VLAN tags."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address

from b2ct.check.report import Report
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Network, Range4, Range6
from b2ct.model.networks.network import Route

Address = IPv4Address | IPv6Address
Subnet = IPv4Network | IPv6Network


@dataclass(frozen=True)
class VmAddressRange:
    """A range of addresses that VMs get, with its path in the site file."""

    path: YamlPath
    first: int
    last: int
    text: str


@dataclass(frozen=True)
class IpConfig:
    """The IPv4 or IPv6 configuration of a network, in one form for both versions."""

    network: str
    version: int
    subnet: Subnet
    gateway: Address | None
    vm_ranges: tuple[VmAddressRange, ...]
    routes: tuple[Route, ...] = ()

    @property
    def path(self) -> YamlPath:
        """The path of this configuration in the site file."""
        return ("networks", self.network, f"ipv{self.version}")

    def why_unusable(self, address: Address) -> str | None:
        """Return why no host in this subnet can have an address, or None if one can."""
        if address not in self.subnet:
            return f"{address} is outside of the subnet {self.subnet}"
        # RFC 3021: both addresses of a /31 are host addresses.
        if self.subnet.prefixlen >= self.subnet.max_prefixlen - 1:
            return None
        if address == self.subnet.network_address:
            return f"{address} is the address of the subnet {self.subnet} itself"
        if self.version == 4 and address == self.subnet.broadcast_address:
            return f"{address} is the broadcast address of {self.subnet}"
        return None

    def vm_range_of(self, address: Address) -> VmAddressRange | None:
        """Return the VM range that contains an address, or None."""
        for vm_range in self.vm_ranges:
            if vm_range.first <= int(address) <= vm_range.last:
                return vm_range
        return None


def ip_configs_of(name: str, network: Network) -> Iterator[IpConfig]:
    """Yield the IPv4 and IPv6 configurations of a network."""
    for version, ip_config in network.ip_settings.items():
        ranges: tuple[Range4 | Range6, ...] = ip_config.vm_ranges
        parsed_ranges = tuple(
            VmAddressRange(
                ("networks", name, f"ipv{version}", "vm_ranges", position),
                int(entry.first),
                int(entry.last),
                f"{entry.first} to {entry.last}",
            )
            for position, entry in enumerate(ranges)
        )
        yield IpConfig(
            name, version, ip_config.subnet, ip_config.gateway, parsed_ranges, ip_config.routes
        )


def all_ip_configs(report: Report) -> list[IpConfig]:
    """Return the IPv4 and IPv6 configurations of all networks."""
    return [
        ip_config
        for name, net in report.site.networks.items()
        for ip_config in ip_configs_of(name, net)
    ]


def check_service_network(report: Report) -> None:
    """Check that the site has a service network, and that each one has a subnet."""
    names = report.site.service_networks
    if not names:
        report.problem(
            ("networks",),
            "no network has purpose: service",
            "give it to the network of installation, ssh and storage",
        )
        return
    for name in names:
        if not report.site.networks[name].ip_settings:
            report.problem(
                ("networks", name),
                "the service network has no subnet",
                "add ipv4: {subnet: …} or ipv6: {subnet: …}",
            )


def check_subnets(report: Report) -> None:
    """Check that subnets are usable for hosts, and do not overlap."""
    for version in (4, 6):
        same_version = [
            ip_config for ip_config in all_ip_configs(report) if ip_config.version == version
        ]
        for ip_config in same_version:
            _check_subnet_for_hosts(report, ip_config)
        same_version.sort(
            key=lambda ip_config: (
                int(ip_config.subnet.network_address),
                ip_config.subnet.prefixlen,
            )
        )
        for position, lower in enumerate(same_version):
            for higher in same_version[position + 1 :]:
                if int(higher.subnet.network_address) > int(lower.subnet.broadcast_address):
                    break
                # Report the overlap at the subnet that comes later in the file.
                earlier, later = sorted(
                    (lower, higher), key=lambda ip_config: report.line(ip_config.path)
                )
                report.problem(
                    (*later.path, "subnet"),
                    f"{later.subnet} overlaps {earlier.subnet} of network {earlier.network!r}"
                    f" on line {report.line((*earlier.path, 'subnet'))}",
                    "give each network a subnet of its own",
                    depends_on=[(*earlier.path, "subnet")],
                )


def _check_subnet_for_hosts(report: Report, ip_config: IpConfig) -> None:
    """Report a subnet that is multicast, loopback or link-local, or has only one address."""
    subnet = ip_config.subnet
    for description, applies in (
        ("for multicast", subnet.is_multicast),
        ("of the loopback device", subnet.is_loopback),
        ("link-local", subnet.is_link_local),
    ):
        if applies:
            report.problem(
                (*ip_config.path, "subnet"),
                f"{subnet} is {description}, not for hosts",
                "write the subnet that your network really has",
            )
    if subnet.num_addresses < 2:
        report.problem(
            (*ip_config.path, "subnet"),
            f"{subnet} has one address",
            "correct the prefix length; b2ct does not support a rented server's single address",
        )


def check_gateways(report: Report) -> None:
    """Check that each gateway is a usable address of its subnet, or IPv6 link-local."""
    for ip_config in all_ip_configs(report):
        if ip_config.gateway is None or (
            ip_config.version == 6 and ip_config.gateway.is_link_local
        ):
            continue
        reason = ip_config.why_unusable(ip_config.gateway)
        if reason:
            hint = "write the router's own address in this subnet"
            if ip_config.gateway not in ip_config.subnet:
                hint += ", because b2ct does not support a gateway outside it"
            report.problem(
                (*ip_config.path, "gateway"),
                reason,
                hint,
                depends_on=[(*ip_config.path, "subnet")],
            )


def check_virtual_ips(report: Report) -> None:
    """Check that each virtual IP is usable, unique, and neither a gateway nor in a VM range."""
    path_by_address: dict[Address, YamlPath] = {}
    for name, net in report.site.networks.items():
        by_version = {ip_config.version: ip_config for ip_config in ip_configs_of(name, net)}
        for vip, address in net.service_addresses.items():
            path = ("networks", name, "service_addresses", vip)
            if address in path_by_address:
                report.problem(
                    path,
                    f"{address} is already used, on line {report.line(path_by_address[address])}",
                    "give each service an address of its own",
                )
            path_by_address.setdefault(address, path)
            ip_config = by_version.get(address.version)
            if ip_config is None:
                report.problem(
                    path,
                    f"this network has no IPv{address.version} subnet for {address}",
                    f"add ipv{address.version}: with its subnet, or correct the address",
                    depends_on=[("networks", name, f"ipv{address.version}")],
                )
                continue
            _check_vip_usable(report, path, address, ip_config)


def _check_vip_usable(
    report: Report, path: YamlPath, address: Address, ip_config: IpConfig
) -> None:
    """Report a virtual IP that is unusable in its subnet, the gateway, or in a VM range."""
    reason = ip_config.why_unusable(address)
    vm_range = ip_config.vm_range_of(address)
    if reason:
        report.problem(
            path, reason, "choose a free one inside", depends_on=[(*ip_config.path, "subnet")]
        )
    elif address == ip_config.gateway:
        report.problem(path, f"{address} is the gateway's address", "choose a free one")
    elif vm_range:
        report.problem(
            path,
            f"{address} is in the VM range {vm_range.text} on line {report.line(vm_range.path)}",
            "choose one outside, or shorten the range",
            depends_on=[vm_range.path],
        )


def check_vm_ranges(report: Report) -> None:
    """Check that each VM range is ordered, in its subnet, and overlaps no range or gateway."""
    for ip_config in all_ip_configs(report):
        for position, vm_range in enumerate(ip_config.vm_ranges):
            depends = [(*ip_config.path, "subnet")]
            if vm_range.first > vm_range.last:
                report.problem(
                    vm_range.path,
                    f"the range {vm_range.text} ends before it starts",
                    "swap first and last",
                )
                continue
            low = int(ip_config.subnet.network_address)
            high = int(ip_config.subnet.broadcast_address)
            if vm_range.first < low or vm_range.last > high:
                report.problem(
                    vm_range.path,
                    f"the range {vm_range.text} is outside of the subnet {ip_config.subnet}",
                    "keep both ends inside",
                    depends_on=depends,
                )
                continue
            has_reserved_address = vm_range.first == low or (
                ip_config.version == 4 and vm_range.last == high
            )
            if (
                has_reserved_address
                and ip_config.subnet.prefixlen < ip_config.subnet.max_prefixlen - 1
            ):
                report.problem(
                    vm_range.path,
                    f"the range {vm_range.text} holds the subnet's own or its broadcast address",
                    "shorten it by one address",
                    depends_on=depends,
                )
            if (
                ip_config.gateway is not None
                and vm_range.first <= int(ip_config.gateway) <= vm_range.last
            ):
                report.problem(
                    vm_range.path,
                    f"the range {vm_range.text} holds the gateway {ip_config.gateway}",
                    "shorten the range",
                    depends_on=[(*ip_config.path, "gateway")],
                )
            for other_range in ip_config.vm_ranges[:position]:
                if vm_range.first <= other_range.last and other_range.first <= vm_range.last:
                    report.problem(
                        vm_range.path,
                        f"the range {vm_range.text} overlaps {other_range.text}"
                        f" on line {report.line(other_range.path)}",
                        "make them one range, or keep them apart",
                        depends_on=[other_range.path],
                    )


def check_vlans(report: Report) -> None:
    """Check that VLAN tags are unique, except among service networks, which share no wire."""
    network_by_vlan: dict[int, str] = {}
    for name, net in report.site.networks.items():
        if net.vlan is None:
            continue
        if net.vlan in network_by_vlan and not {name, network_by_vlan[net.vlan]} <= set(
            report.site.service_networks
        ):
            line = report.line(("networks", network_by_vlan[net.vlan], "vlan"))
            report.problem(
                ("networks", name, "vlan"),
                f"VLAN {net.vlan} already belongs to network {network_by_vlan[net.vlan]!r}, on"
                f" line {line}",
                "correct one of the two tags",
            )
        network_by_vlan.setdefault(net.vlan, name)


def check_dns_ntp_servers(report: Report) -> None:
    """Check that DNS and time servers have usable, distinct addresses outside the VM ranges."""
    site_section = report.site.site
    servers: list[tuple[YamlPath, Address]] = [
        (("site", "dns", "servers", position), address)
        for position, address in enumerate(site_section.dns.servers)
    ]
    for position, server in enumerate(site_section.time_servers):
        with contextlib.suppress(ValueError):  # a host name, not an address
            servers.append((("site", "time_servers", position), ip_address(server)))
    path_by_address: dict[tuple[str | int, Address], YamlPath] = {}
    ip_configs = all_ip_configs(report)
    for path, address in servers:
        setting = path[1]  # dns or time_servers
        if (setting, address) in path_by_address:
            report.problem(path, f"{address} is named twice", "remove one")
        path_by_address.setdefault((setting, address), path)
        if address.is_multicast or address.is_unspecified or address.is_loopback:
            report.problem(
                path, f"{address} cannot be the address of a server", "write the server's own"
            )
            continue
        for ip_config in ip_configs:
            if address.version != ip_config.version or address not in ip_config.subnet:
                continue
            vm_range = ip_config.vm_range_of(address)
            reason = ip_config.why_unusable(address)
            if reason:
                report.problem(path, reason, "write the server's own address")
            elif vm_range:
                report.problem(
                    path,
                    f"{address} is in the VM range {vm_range.text} on line"
                    f" {report.line(vm_range.path)}",
                    "shorten the range, or a VM will take the address",
                )
