"""The networks of a site in a lab, which has neither InfiniBand nor further routers."""

from __future__ import annotations

from typing import Any, Final

from b2ct.model import Network, Purpose, Site

_JUMBO_MTU: Final = 9000


def lab_networks(site: Site) -> dict[str, Network]:
    """Return the networks that differ in a lab, by name.

    One of InfiniBand is Ethernet, and the routes of a service network lead over its gateway.
    """
    changed = {name: _in_lab(network) for name, network in site.networks.items()}
    return {name: one for name, one in changed.items() if one != site.networks[name]}


def _in_lab(network: Network) -> Network:
    changes: dict[str, Any] = {}
    if network.infiniband is not None:
        changes |= {"infiniband": None, "mtu": min(network.mtu, _JUMBO_MTU)}
    for version, side in network.sides.items():
        if network.purpose is Purpose.SERVICE and side.gateway and side.routes:
            routes = tuple(one.model_copy(update={"via": side.gateway}) for one in side.routes)
            changes[f"ipv{version}"] = side.model_copy(update={"routes": routes})
    return network.model_copy(update=changes)
