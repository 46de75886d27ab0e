"""Checks of the role ``vpn``: the site-to-site VPN runs on the gateway and carries bulk data."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.verify import companions, tunnels

GROUPS = ("vpn",)
UNITS = ("b2ct-tunnel-sites", "b2ct-vpn")
#: These checks depend on the other site's admin.
LATER = ("test_sites_answer", "test_large_transfer_and_closed_port")
NOT_NEEDED = ("test_large_transfer_and_closed_port",)


def _skip_unless_gateway(host: Host) -> None:
    if not host.service("b2ct-vm-gateway").is_running:
        pytest.skip("another node is the gateway now")


def test_tunnel_follows_the_gateway(host: Host, variables: Mapping[str, Any]) -> None:
    """The site-to-site VPN runs together with the gateway, and has its rules"""
    assert host.service("b2ct-tunnel-sites").is_enabled, "it will not start with the gateway"
    assert host.file("/etc/wireguard/b2ct-sites.key").mode == 0o600, "others can read its key"
    if host.service("b2ct-vm-gateway").is_running:
        peers = host.run("wg show b2ct-sites peers").stdout.split()
        assert sorted(peers) == sorted(
            peer_site["public_key"] for peer_site in variables["vpn_sites"]
        )
        assert host.run("nft list table inet b2ct_tunnel").rc == 0, "its rules are missing"
        assert host.service("b2ct-vpn").is_running, "b2ct-vpn does not run"


def test_sites_answer(host: Host) -> None:
    """Each other site has answered in the last three minutes"""
    _skip_unless_gateway(host)
    companions.last_round_is_good(host, "vpn")


def test_large_transfer_and_closed_port(host: Host, variables: Mapping[str, Any]) -> None:
    """A large transfer crosses each VPN tunnel in both directions, and a closed port is closed"""
    _skip_unless_gateway(host)
    sites = [peer_site for peer_site in variables["vpn_sites"] if peer_site["gateway"]]
    if not sites:
        pytest.skip("no other site has a gateway that answers")
    tunnels.assert_sound(host, {site["name"]: site["gateway"] for site in sites})
