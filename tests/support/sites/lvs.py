"""A site with virtual IPs that LVS balances."""

from __future__ import annotations

from tests.support.sites.site_texts import HEAD

#: Two control nodes are the LVS directors; two cache nodes and node1 are the real servers.
SITE = f"""\
{HEAD}networks:
  service:
    purpose: service
    ipv4: {{subnet: 10.20.0.0/24, gateway: 10.20.0.1}}
    service_addresses: {{control: 10.20.0.5, cache: 10.20.0.6}}
  public:
    purpose: public
    ipv4: {{subnet: 198.51.100.0/24}}
    ipv6: {{subnet: "2001:db8:40::/64"}}
    service_addresses: {{front: 198.51.100.5, six: "2001:db8:40::5"}}
install:
  release: debian-12
lvs:
  directors: [control1, control2]
  services:
    proxy: {{kind: squid, address: cache}}
    portal: {{kind: http, address: cache, port: 8080, servers: [cache, node1]}}
hardware:
  box:
    nics: [eno1, eno2]
    attach:
      service: {{device: eno1}}
      public: {{device: eno2}}
    disk: {{rule: {{type: ssd}}, size: 480GB}}
    volumes:
      root: {{size: 40GiB, mount: /}}
      squid: {{purpose: data, size: 100GiB, mount: /var/spool/squid}}
nodes:
  control1:
    roles: [control]
    hardware: box
    serial: SN1
    addresses: {{service: 10.20.0.11}}
  control2:
    roles: [control]
    hardware: box
    serial: SN2
    addresses: {{service: 10.20.0.12}}
  node1:
    roles: [hypervisor]
    hardware: box
    serial: SN3
    addresses: {{service: 10.20.0.21}}
  cache1:
    roles: [cache]
    hardware: box
    serial: SN4
    addresses: {{service: 10.20.0.31}}
  cache2:
    roles: [cache]
    hardware: box
    serial: SN5
    addresses: {{service: 10.20.0.32}}
"""

PORTAL = "    portal: {kind: http, address: cache, port: 8080, servers: [cache, node1]}\n"
