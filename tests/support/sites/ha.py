"""A site with an HA pair."""

from __future__ import annotations

from tests.support.sites.site_texts import HEAD

#: A site with two Debian control nodes that differ only in name and addresses.
SITE = f"""\
{HEAD}networks:
  service:
    purpose: service
    ipv4: {{subnet: 10.20.0.0/24, gateway: 10.20.0.1}}
    service_addresses: {{control: 10.20.0.5}}
  replica:
    purpose: private
    ipv4: {{subnet: 10.40.0.0/24}}
install:
  release: debian-12
ha:
  address: control
  links: [replica, service]
  volumes:
    database: {{mount: /var/lib/mysql}}
hardware:
  box:
    nics: [eno1, eno2]
    attach:
      service: {{device: eno1}}
      replica: {{device: eno2}}
    disk: {{rule: {{type: ssd}}, size: 480GB}}
    volumes:
      root: {{size: 40GiB, mount: /}}
      database: {{purpose: drbd, size: 100GiB}}
nodes:
  control1:
    roles: [control]
    hardware: box
    serial: SN1
    macs: {{eno1: "52:54:00:20:00:11"}}
    addresses: {{service: 10.20.0.11, replica: 10.40.0.11}}
    fence: [{{agent: fence_ipmilan, options: {{ip: 10.20.0.111}}}}]
  control2:
    roles: [control]
    hardware: box
    serial: SN2
    macs: {{eno1: "52:54:00:20:00:12"}}
    addresses: {{service: 10.20.0.12, replica: 10.40.0.12}}
    fence: [{{agent: fence_ipmilan, options: {{ip: 10.20.0.112}}}}]
  node1:
    roles: [hypervisor]
    hardware: box
    serial: SN3
    macs: {{eno1: "52:54:00:20:00:21"}}
    addresses: {{service: 10.20.0.21}}
"""
