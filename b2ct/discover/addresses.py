"""Allocate free IP addresses to new nodes, continuing the sequence in site.yml."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from b2ct.check.networks.leases import held_addresses
from b2ct.check.networks.networks import Address, IpConfig, ip_configs_of
from b2ct.discover.bmc import addresses_in
from b2ct.discover.names import name_prefix
from b2ct.errors import B2ctError
from b2ct.model import Site, as_addresses


class FreeAddresses:
    """Allocates IP addresses that site.yml does not use, each only once."""

    def __init__(self, site: Site, reserved: Iterable[Address] = ()) -> None:
        self._site = site
        self._taken: set[Address] = held_addresses(site).union(reserved, _device_addresses(site))

    def for_copy_of(
        self, copied_name: str, from_list: Mapping[str, Mapping[int, str]]
    ) -> dict[str, Any]:
        """Return a new node's addresses by network, in the syntax of site.yml.

        An address from the server list wins. Otherwise the copied node's "dhcp" or "auto" is kept,
        and its static address is replaced by the next free one after those of the same name series.
        """
        nodes = self._site.nodes
        series = [name for name in nodes if name_prefix(name) == name_prefix(copied_name)]
        addresses: dict[str, Any] = {}
        copied_addresses = nodes[copied_name].addresses
        for network in dict.fromkeys([*copied_addresses, *from_list]):
            ipv4 = ipv6 = None
            if network in copied_addresses:
                setting = as_addresses(copied_addresses[network])
                ipv4, ipv6 = setting.ipv4, setting.ipv6
            by_family: dict[str, str] = {}
            for version, address in ((4, ipv4), (6, ipv6)):
                if version in from_list.get(network, ()):
                    by_family[f"ipv{version}"] = from_list[network][version]
                elif isinstance(address, str):
                    by_family[f"ipv{version}"] = address
                elif address is not None:
                    by_family[f"ipv{version}"] = str(self._allocate_after(series, network, version))
            is_single_value = len(by_family) == 1 and by_family.get("ipv6") != "auto"
            addresses[network] = next(iter(by_family.values())) if is_single_value else by_family
        return addresses

    def _allocate_after(self, nodes: Iterable[str], network: str, version: int) -> Address:
        """Allocate the next free address after the highest one of ``nodes`` on a network.

        :raises B2ctError: the subnet is full.
        """
        ip_settings = next(
            ip_settings
            for ip_settings in ip_configs_of(network, self._site.networks[network])
            if ip_settings.version == version
        )
        node_addresses = (self._site.nodes[node].addresses for node in nodes)
        static_addresses = [
            as_addresses(by_network[network]).fixed
            for by_network in node_addresses
            if network in by_network
        ]
        highest = max(addresses[version] for addresses in static_addresses if version in addresses)
        # Search above the highest address first, and then from the start of the subnet.
        for start in (int(highest), int(ip_settings.subnet.network_address)):
            if address := self._first_free_after(ip_settings, start):
                self._taken.add(address)
                return address
        raise B2ctError(
            f"network {network!r} has no free address in {ip_settings.subnet}",
            "give it a larger subnet, or shorten a range of vm_ranges",
        )

    def _first_free_after(self, ip_settings: IpConfig, start: int) -> Address | None:
        """Return the first usable address above ``start``, outside the VM ranges; or None."""
        candidate = start + 1
        end = int(ip_settings.subnet.broadcast_address)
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
