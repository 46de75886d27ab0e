"""The role ``vpn``: the site-to-site VPN, on the gateway."""

from __future__ import annotations

from typing import Any

from b2ct.derived.vpn import host_and_port, site_vpn_network, site_vpn_nodes
from b2ct.inventory.secrets import VPN_KEY
from b2ct.model import ResolvedNode, Site
from b2ct.model.networks.network import Allowed
from b2ct.model.networks.vpn import OtherSite
from b2ct.model.ports import TUNNEL_ECHO_PORT
from b2ct.model.service import Ports, Secret


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the WireGuard port, and the echo port that tests the VPN from inside it."""
    if site.vpn is None or node.name not in site_vpn_nodes(site):
        return ()
    open_ports = [Ports("tunnel to other sites", (site.vpn.port,), (), "udp")]
    if remote_gateways := [
        str(remote_site.gateway) for remote_site in site.vpn.sites.values() if remote_site.gateway
    ]:
        open_ports.append(Ports("trial of that tunnel", (TUNNEL_ECHO_PORT,), remote_gateways))
    return tuple(open_ports)


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return a gateway's VPN settings, and the remote sites that it connects to."""
    vpn = site.vpn
    network = site_vpn_network(site)
    if vpn is None or network is None or node.name not in site_vpn_nodes(site):
        return {}
    return {
        "vpn_key": Secret(VPN_KEY),
        "vpn_mtu": vpn.mtu,
        "vpn_port": vpn.port,
        "vpn_gateway": f"{network.gateway}/{network.subnet.prefixlen}",
        "vpn_sites": [
            _remote_site_entry(name, remote_site) for name, remote_site in vpn.sites.items()
        ],
    }


def _remote_site_entry(name: str, remote_site: OtherSite) -> dict[str, Any]:
    return {
        "name": name,
        "endpoint": host_and_port(remote_site.endpoint, remote_site.port),
        "public_key": remote_site.public_key,
        "subnets": list(map(str, remote_site.subnets)),
        "gateway": str(remote_site.gateway or ""),
        "allow": list(map(_allow_rule, remote_site.allow)),
    }


def _allow_rule(allowed: Allowed) -> dict[str, Any]:
    """Return a remote site's ``allow`` rule in the role's format.

    A rule that gives neither ports nor a protocol allows all protocols.
    """
    is_limited = allowed.ports or "protocol" in allowed.model_fields_set
    protocol = allowed.protocol if is_limited else "all"
    return {"to": str(allowed.to), "protocol": protocol, "ports": list(allowed.ports or ())}
