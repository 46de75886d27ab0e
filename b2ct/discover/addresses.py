"""Allocate free IP addresses to new nodes, continuing the sequence in site.yml."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from ipaddress import IPv4Interface
from typing import Any

from b2ct.check.networks.leases import held_addresses
from b2ct.check.networks.networks import Address, IpConfig, ip_configs_of
from b2ct.discover.bmc import addresses_in
from b2ct.discover.names import name_prefix
from b2ct.errors import B2ctError
from b2ct.model import ResolvedNode, Site, as_addresses


class FreeAddresses:
    """Allocates IP addresses that site.yml does not use, each only once."""

    def __init__(self, site: Site, reserved: Iterable[Address] = ()) -> None:
        self._site = site
        self._reserved = set(reserved)
        self._taken = held_addresses(site).union(self._reserved, _device_addresses(site))
        self._last_allocated: dict[tuple[str, str, int], Address] = {}

    def is_first_from(self, node: ResolvedNode, offset: int) -> bool:
        """Return whether a node has the first service address from an offset on that was free."""
        link = node.service_link
        if link is None or not isinstance(link.ipv4, IPv4Interface):
            return False
        ip_settings = self._ip_settings(link.network_name, 4)
        subnet = ip_settings.subnet
        start = int(subnet[offset % subnet.num_addresses])
        own = int(link.ipv4.ip)
        if own < start:  # the search has wrapped around the end of the subnet
            if self._first_free_after(ip_settings, start - 1):
                return False
            start = int(subnet.network_address)
        return self._first_free_after(ip_settings, start - 1, own) is None

    def for_copy_of(
        self,
        copied: ResolvedNode,
        from_list: Mapping[str, Mapping[int, str]],
        *,
        keep: bool = False,
    ) -> dict[str, Any]:
        """Return a new node's addresses by network, in the syntax of site.yml.

        An address from the server list wins. Otherwise the copied node's "dhcp" or "auto" is kept,
        and its static address is replaced by the next free one after those of the same name series.
        With ``keep``, the server takes that node's place, and its static addresses unless reserved.
        """
        addresses: dict[str, Any] = {}
        written = self._site.nodes[copied.name].addresses
        copied_addresses = {
            network: written[network] for network in written if copied.link_on(network)
        }
        for network in dict.fromkeys([*copied_addresses, *from_list]):
            ipv4 = ipv6 = None
            if network in copied_addresses:
                setting = as_addresses(copied_addresses[network])
                ipv4, ipv6 = setting.ipv4, setting.ipv6
            by_family: dict[str, str] = {}
            for version, address in ((4, ipv4), (6, ipv6)):
                if version in from_list.get(network, ()):
                    by_family[f"ipv{version}"] = from_list[network][version]
                elif address is None:
                    continue
                elif isinstance(address, str) or (keep and address not in self._reserved):
                    by_family[f"ipv{version}"] = str(address)
                else:
                    allocated = self._allocate_after(name_prefix(copied.name), network, version)
                    by_family[f"ipv{version}"] = str(allocated)
            is_single_value = len(by_family) == 1 and by_family.get("ipv6") != "auto"
            addresses[network] = next(iter(by_family.values())) if is_single_value else by_family
        return addresses

    def _ip_settings(self, network: str, version: int) -> IpConfig:
        all_settings = ip_configs_of(network, self._site.networks[network])
        return next(ip_settings for ip_settings in all_settings if ip_settings.version == version)

    def _highest(self, series: str, network: str, version: int) -> Address:
        """Return the highest address on a network among the nodes of a name series."""
        static_addresses = [
            as_addresses(node.addresses[network]).fixed
            for name, node in self._site.nodes.items()
            if name_prefix(name) == series and network in node.addresses
        ]
        return max(addresses[version] for addresses in static_addresses if version in addresses)

    def _allocate_after(self, series: str, network: str, version: int) -> Address:
        """Allocate the next free address on a network after those of a name series.

        :raises B2ctError: the subnet is full.
        """
        ip_settings = self._ip_settings(network, version)
        key = (series, network, version)
        highest = self._last_allocated.get(key) or self._highest(*key)
        # Search above the highest address first, and then from the start of the subnet.
        for start in (int(highest), int(ip_settings.subnet.network_address)):
            if address := self._first_free_after(ip_settings, start):
                self._taken.add(address)
                self._last_allocated[key] = address
                return address
        raise B2ctError(
            f"network {network!r} has no free address in {ip_settings.subnet}",
            "give it a larger subnet, or shorten a range of vm_ranges",
        )

    def _first_free_after(
        self, ip_settings: IpConfig, start: int, end: int | None = None
    ) -> Address | None:
        """Return the first usable address above ``start`` and up to ``end``; or None."""
        candidate = start + 1
        end = end or int(ip_settings.subnet.broadcast_address)
        while candidate <= end:
            address = ip_settings.subnet[candidate - int(ip_settings.subnet.network_address)]
            vm_range = ip_settings.vm_range_of(address)
            if vm_range is not None:
                candidate = vm_range.last + 1
            elif (
                address in self._taken
                or address == ip_settings.gateway
                or ip_settings.why_unusable(address)
            ):
                candidate += 1
            else:
                return address
        return None


def _device_addresses(site: Site) -> list[Address]:
    """Return the addresses of the iSCSI portals and the fence devices."""
    hosts = list(site.san.iscsi.portals if site.san and site.san.iscsi else ())
    for node in site.resolved.values():
        hosts += [device.options.get("ip", "") for device in node.fence]
    return list(addresses_in(" ".join(hosts)))
