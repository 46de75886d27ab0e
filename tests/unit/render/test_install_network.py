"""The kickstart's ``network`` lines: addresses, the default route, and name servers to ask."""

from __future__ import annotations

import pytest

from b2ct.render.el.facts import FACTS
from b2ct.render.el.network_install import network_lines
from tests.support.sites.network_sites import site_with_layout

_END = "--mtu=1500 --onboot=yes --activate"
_LACP = (
    "--bondslaves=@{nic:eno1},@{nic:eno2}"
    " --bondopts=mode=802.3ad,lacp_rate=fast,miimon=100,xmit_hash_policy=layer3+4"
)
_SERVICE = "--bootproto=static --ip=10.20.0.21 --netmask=255.255.255.0"
_PUBLIC = "--bootproto=static --ip=198.51.100.21 --netmask=255.255.255.0 --gateway=198.51.100.1"
_VLAN_40 = "--device=@{nic:eno2} --vlanid=40 --interfacename=@<@{nic:eno2}.40>"

LINES = {
    "card-dhcp": [
        "--device=@{nic:eno1} --bootproto=dhcp --noipv6 --nameserver=192.0.2.53"
        " --mtu=9000 --onboot=yes --activate"
    ],
    "ipv6-only": [
        "--device=@{nic:eno1} --noipv4 --ipv6=2001:db8:20::21/64 --ipv6gateway=2001:db8:20::1"
        f" --nameserver=2001:db8::53 {_END}"
    ],
    "ipv6-only-without-gateway": [
        f"--device=@{{nic:eno1}} --noipv4 --ipv6=auto --nameserver=2001:db8::53 {_END}"
    ],
    "default-route-on-another-vlan": [
        f"--device=bond0 {_LACP} --noipv4 --noipv6 {_END}",
        f"--device=bond0 --vlanid=20 {_SERVICE} --noipv6 --nodefroute {_END}",
        f"--device=bond0 --vlanid=40 {_PUBLIC} --noipv6 --nameserver=192.0.2.53 {_END}",
    ],
    "ipv6-service-ipv4-default-route": [
        "--device=@{nic:eno1} --noipv4 --ipv6=2001:db8:20::21/64 --ipv6gateway=2001:db8:20::1"
        f" --nodefroute --nameserver=2001:db8::53 {_END}",
        f"{_VLAN_40} {_PUBLIC} --noipv6 {_END}",
    ],
    "ipv4-name-server-ipv6-default-route": [
        f"--device=@{{nic:eno1}} {_SERVICE} --noipv6 --nodefroute --nameserver=10.20.0.53 {_END}",
        f"{_VLAN_40} --noipv4 --ipv6=2001:db8:40::21/64 --ipv6gateway=2001:db8:40::1 {_END}",
    ],
}


@pytest.mark.parametrize("name", LINES)
def test_lines(name):
    site = site_with_layout(name, "almalinux-9")
    hostname, *lines = network_lines(FACTS[9], site, site.resolved["node1"])
    assert hostname == "network --hostname=node1.cloud.example.org"
    assert lines == [f"network {words}" for words in LINES[name]]
