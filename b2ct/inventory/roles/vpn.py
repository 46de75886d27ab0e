"""The role ``vpn``: the tunnel to other sites, on the gateway."""

from __future__ import annotations

from typing import Any

from b2ct.derived.vpn import host_and_port, site_vpn_network, site_vpn_nodes
from b2ct.inventory.secrets import VPN
from b2ct.model import ResolvedNode, Site
from b2ct.model.networks.network import Allowed
from b2ct.model.networks.vpn import OtherSite
from b2ct.model.ports import TUNNEL_ECHO_PORT
from b2ct.model.service import Ports, Secret


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the port of WireGuard, and the one that is reached through it."""
    if site.vpn is None or node.name not in site_vpn_nodes(site):
        return ()
    opened = [Ports("tunnel to other sites", (site.vpn.port,), (), "udp")]
    if others := [str(one.gateway) for one in site.vpn.sites.values() if one.gateway]:
        opened.append(Ports("trial of that tunnel", (TUNNEL_ECHO_PORT,), others))
    return tuple(opened)


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the other sites for a gateway."""
    vpn = site.vpn
    network = site_vpn_network(site)
    if vpn is None or network is None or node.name not in site_vpn_nodes(site):
        return {}
    return {
        "vpn_key": Secret(VPN),
        "vpn_mtu": vpn.mtu,
        "vpn_port": vpn.port,
        "vpn_gateway": f"{network.gateway}/{network.subnet.prefixlen}",
        "vpn_sites": [_site(name, one) for name, one in vpn.sites.items()],
    }


def _site(name: str, one: OtherSite) -> dict[str, Any]:
    return {
        "name": name,
        "endpoint": host_and_port(one.endpoint, one.port),
        "public_key": one.public_key,
        "subnets": list(map(str, one.subnets)),
        "gateway": str(one.gateway or ""),
        "allow": list(map(_rule, one.allow)),
    }


def _rule(allowed: Allowed) -> dict[str, Any]:
    is_limited = allowed.ports or "protocol" in allowed.model_fields_set
    protocol = allowed.protocol if is_limited else "all"
    return {"to": str(allowed.to), "protocol": protocol, "ports": list(allowed.ports or ())}
