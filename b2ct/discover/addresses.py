"""Allocate free IP addresses to new nodes, continuing the sequence in site.yml."""

from __future__ import annotations

from collections.abc import Iterable

from b2ct.check.networks.leases import held_addresses
from b2ct.check.networks.networks import Address, IpConfig, ip_configs_of
from b2ct.errors import B2ctError
from b2ct.model import Site, as_addresses


class FreeAddresses:
    """Allocates IP addresses that site.yml does not use, each only once."""

    def __init__(self, site: Site, reserved: Iterable[Address] = ()) -> None:
        self._site = site
        self._taken: set[Address] = held_addresses(site) | set(reserved)

    def allocate_after(self, nodes: Iterable[str], network: str, version: int) -> Address:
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
