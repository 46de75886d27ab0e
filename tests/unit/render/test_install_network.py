"""Tests of the kickstart's ``network`` lines: addresses, default route and name servers."""

from __future__ import annotations

import pytest

from b2ct.render.el.facts import FACTS
from b2ct.render.el.network_install import network_lines
from tests.support.sites.network_sites import site_with_layout

_COMMON_OPTIONS = "--mtu=1500 --onboot=yes --activate"
_LACP = (
    "--bondslaves=@{nic:eno1},@{nic:eno2}"
    " --bondopts=mode=802.3ad,lacp_rate=fast,miimon=100,xmit_hash_policy=layer3+4"
)
_SERVICE_ADDRESS = "--bootproto=static --ip=10.20.0.21 --netmask=255.255.255.0"
_PUBLIC_ADDRESS = (
    "--bootproto=static --ip=198.51.100.21 --netmask=255.255.255.0 --gateway=198.51.100.1"
)
_VLAN_40 = "--device=@{nic:eno2} --vlanid=40 --interfacename=@<@{nic:eno2}.40>"

EXPECTED_LINES = {
    "card-dhcp": [
        "--device=@{nic:eno1} --bootproto=dhcp --noipv6 --nameserver=192.0.2.53"
        " --mtu=9000 --onboot=yes --activate"
    ],
    "ipv6-only": [
        "--device=@{nic:eno1} --noipv4 --ipv6=2001:db8:20::21/64 --ipv6gateway=2001:db8:20::1"
        f" --nameserver=2001:db8::53 {_COMMON_OPTIONS}"
    ],
    "ipv6-only-without-gateway": [
        f"--device=@{{nic:eno1}} --noipv4 --ipv6=auto --nameserver=2001:db8::53 {_COMMON_OPTIONS}"
    ],
    "default-route-on-another-vlan": [
        f"--device=bond0 {_LACP} --noipv4 --noipv6 {_COMMON_OPTIONS}",
        f"--device=bond0 --vlanid=20 {_SERVICE_ADDRESS} --noipv6 --nodefroute {_COMMON_OPTIONS}",
        f"--device=bond0 --vlanid=40 {_PUBLIC_ADDRESS} --noipv6 --nameserver=192.0.2.53"
        f" {_COMMON_OPTIONS}",
    ],
    "ipv6-service-ipv4-default-route": [
        "--device=@{nic:eno1} --noipv4 --ipv6=2001:db8:20::21/64 --ipv6gateway=2001:db8:20::1"
        f" --nodefroute --nameserver=2001:db8::53 {_COMMON_OPTIONS}",
        f"{_VLAN_40} {_PUBLIC_ADDRESS} --noipv6 {_COMMON_OPTIONS}",
    ],
    "ipv4-name-server-ipv6-default-route": [
        f"--device=@{{nic:eno1}} {_SERVICE_ADDRESS} --noipv6 --nodefroute --nameserver=10.20.0.53"
        f" {_COMMON_OPTIONS}",
        f"{_VLAN_40} --noipv4 --ipv6=2001:db8:40::21/64 --ipv6gateway=2001:db8:40::1"
        f" {_COMMON_OPTIONS}",
    ],
}


@pytest.mark.parametrize("layout", EXPECTED_LINES)
def test_kickstart_network_lines_match_expected_for_each_layout(layout):
    site = site_with_layout(layout, "almalinux-9")
    hostname, *lines = network_lines(FACTS[9], site, site.resolved["node1"])
    assert hostname == "network --hostname=node1.cloud.example.org"
    assert lines == [f"network {options}" for options in EXPECTED_LINES[layout]]
