"""A site with a cluster, fencing and a SAN."""

from __future__ import annotations

from tests.support.sites.site_texts import BASE

FENCE = "    fence: [{agent: fence_ipmilan, options: {ip: 'bmc-{node}.example.org'}}]\n"
CLUSTER = "cluster:\n  name: unit\n"
SAN = """\
san:
  transport: attached
  luns:
    disk1: {wwid: "3600508b400105e210000900000490000"}
    disk2: {wwid: "3600508b400105e2100009000004a0000"}
"""
SHARED_DATASTORE = "opennebula:\n  datastores:\n    system: {tm_mad: qcow2}\n"
#: The base site with a second hypervisor, fencing for all nodes, and a valid SAN.
VALID_SAN_SITE = (
    BASE.replace("    volumes:\n", FENCE + "    volumes:\n")
    .replace("hardware:\n", CLUSTER + SAN + SHARED_DATASTORE + "hardware:\n", 1)
    .rstrip()
    + """
  node2:
    roles: [hypervisor]
    hardware: box
    serial: SN0003
    macs: {eno1: "52:54:00:20:01:21", ens1f0: "52:54:00:20:01:22", ens1f1: "52:54:00:20:01:23"}
    addresses: {service: 10.20.0.22}
"""
)
FENCE_AGENT = "agent: fence_ipmilan, options: {ip: 'bmc-{node}.example.org'}"
