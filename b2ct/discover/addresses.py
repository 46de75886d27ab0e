"""Free addresses for new nodes, as the site file gives them out."""

from __future__ import annotations

from collections.abc import Iterable

from b2ct.check.networks.leases import held_addresses
from b2ct.check.networks.networks import Address, IpConfig, ip_configs_of
from b2ct.errors import B2ctError
from b2ct.model import Site, as_addresses


class FreeAddresses:
    """Hands out the addresses that a site file does not use, each once."""

    def __init__(self, site: Site, reserved: Iterable[Address] = ()) -> None:
        self._site = site
        self._taken: set[Address] = held_addresses(site) | set(reserved)

    def after(self, nodes: Iterable[str], network: str, version: int) -> Address:
        """Return the next free address after those of ``nodes`` on a network.

        :raises B2ctError: the subnet is full.
        """
        side = next(
            side
            for side in ip_configs_of(network, self._site.networks[network])
            if side.version == version
        )
        own = (self._site.nodes[node].addresses for node in nodes)
        fixed = [as_addresses(one[network]).fixed for one in own if network in one]
        last = max(addresses[version] for addresses in fixed if version in addresses)
        # Search above the highest address first, and then from the start of the subnet.
        for start in (int(last), int(side.subnet.network_address)):
            if found := self._free(side, start):
                self._taken.add(found)
                return found
        raise B2ctError(
            f"network {network!r} has no free address in {side.subnet}",
            "give it a larger subnet, or shorten a range of vm_ranges",
        )

    def _free(self, side: IpConfig, start: int) -> Address | None:
        number = start + 1
        end = int(side.subnet.broadcast_address)
        while number <= end:
            address = side.subnet[number - int(side.subnet.network_address)]
            span = side.vm_range_of(address)
            if span is not None:
                number = span.last + 1
            elif address in self._taken or address == side.gateway or side.why_unusable(address):
                number += 1
            else:
                return address
        return None
