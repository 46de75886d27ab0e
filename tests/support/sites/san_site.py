"""A small SAN site whose BMCs have addresses, not names."""

from tests.support.sites.site_texts import SSH_KEY

WWID = "3600508b400105e210000900000490000"
IPMI = "{agent: fence_ipmilan, options: {ip: 10.30.0.2N, username: b2ct, lanplus: true}}"
_HEAD = f"""\
plugin: b2ct.cloud.site
site:
  name: case
  domain: cloud.example.org
  admins: [{{name: ada, ssh_keys: ["{SSH_KEY}"]}}]
  dns: {{servers: [192.0.2.53]}}
  time_servers: [ntp.example.org]
install: {{release: debian-13}}
opennebula: {{version: "7.4"}}
networks:
  service: {{purpose: service, ipv4: {{subnet: 10.20.0.0/24, gateway: 10.20.0.1}}}}
cluster: {{name: case}}
san:
  transport: fc
  luns: {{disk1: {{wwid: "{WWID}"}}}}
hardware:
  server:
    nics: [eno1]
    attach: {{service: {{device: eno1}}}}
    disk: {{rule: {{type: nvme, min_size: 900GB}}}}
    volumes: {{root: {{size: 40GiB, mount: /}}}}
node_defaults: {{roles: [hypervisor], hardware: server}}
nodes:
  control1:
    roles: [control]
    macs: {{eno1: "52:54:00:20:00:11"}}
    addresses: {{service: 10.20.0.11}}
"""
_HYPERVISOR = """\
  nodeN:
    fence: [FENCE]
    macs: {eno1: "52:54:00:20:00:2N"}
    addresses: {service: 10.20.0.2N}
"""


def san_site(fence: str = IPMI) -> str:
    """Return the site with two hypervisors; in their fence devices, N is the node's number."""
    node = _HYPERVISOR.replace("FENCE", fence)
    return _HEAD + node.replace("N", "1") + node.replace("N", "2")
