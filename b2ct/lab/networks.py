"""A site's networks adapted to a lab, which has neither InfiniBand nor extra routers."""

from __future__ import annotations

from typing import Any, Final

from b2ct.model import Network, Purpose, Site

_JUMBO_MTU: Final = 9000


def lab_networks(site: Site) -> dict[str, Network]:
    """Return the networks that differ in a lab, by name.

    InfiniBand networks become Ethernet, and the routes of a service network go through its gateway.
    """
    adapted = {name: _adapted_to_lab(network) for name, network in site.networks.items()}
    return {name: network for name, network in adapted.items() if network != site.networks[name]}


def _adapted_to_lab(network: Network) -> Network:
    """Return a network with Ethernet for InfiniBand, and service routes via its gateway."""
    changes: dict[str, Any] = {}
    if network.infiniband is not None:
        changes |= {"infiniband": None, "mtu": min(network.mtu, _JUMBO_MTU)}
    for version, ip_config in network.ip_settings.items():
        if network.purpose is Purpose.SERVICE and ip_config.gateway and ip_config.routes:
            routes = tuple(
                route.model_copy(update={"via": ip_config.gateway}) for route in ip_config.routes
            )
            changes[f"ipv{version}"] = ip_config.model_copy(update={"routes": routes})
    return network.model_copy(update=changes)
