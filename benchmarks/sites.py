"""Create site files of any size for the benchmarks."""

from __future__ import annotations

from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

import yaml

EXAMPLE = Path(__file__).resolve().parents[1] / "inventories" / "example" / "site.yml"
REFERENCE = EXAMPLE.parents[1] / "reference" / "site.yml"
_EXAMPLE_NODES = 6
_FIRST_ADDRESS = int(IPv4Address("10.20.4.1"))
_NAT_NETWORK = """\
  inner:
    purpose: private
    nat: true
    ipv4:
      subnet: 10.50.0.0/22
      gateway: 10.50.0.1
      vm_ranges: [{first: 10.50.0.10, last: 10.50.3.254}]
"""


def site_text(count: int, *, nat: bool = False) -> str:
    """Return the example site.yml, extended with hypervisors to ``count`` nodes in total.

    :param nat: add a network with NAT, which connects each hypervisor to all others.
    """
    text = EXAMPLE.read_text().replace("subnet: 10.20.0.0/24", "subnet: 10.20.0.0/16")
    if nat:
        text = text.replace("\nnetworks:\n", f"\nnetworks:\n{_NAT_NETWORK}")
    return text + "".join(_hypervisor_yaml(index) for index in range(count - _EXAMPLE_NODES))


def _hypervisor_yaml(index: int) -> str:
    """Return the site.yml entry of a hypervisor with a unique serial, MACs and address."""
    mac_prefix = f"52:54:01:{index >> 8 & 255:02x}:{index & 255:02x}"
    nics = ("eno1", "ens1f0", "ens1f1")
    macs = ", ".join(f'{nic}: "{mac_prefix}:{position:02x}"' for position, nic in enumerate(nics))
    return (
        f"  hypervisor{index}:\n"
        f"    roles: [hypervisor]\n"
        f"    hardware: hypervisor\n"
        f"    serial: CZ{index:08d}\n"
        f"    macs: {{{macs}}}\n"
        f"    addresses: {{service: {IPv4Address(_FIRST_ADDRESS + index)}}}\n"
    )


def reference_site(nodes: int, users: int) -> dict[str, Any]:
    """Return the reference site (HA pair, SAN, Squid, rOCCI) with so many nodes and users.

    The users have passwords and quotas, and twenty of them form a group. At most 16 hypervisors
    use the SAN, which is the limit of GFS2.
    """
    site = yaml.safe_load(REFERENCE.read_text().replace("10.20.0.0/24", "10.20.0.0/16"))
    for number in range(3, nodes - 1):
        site["nodes"][f"node{number}"] = {
            "macs": {"eno1": f"52:54:01:00:{number >> 8:02x}:{number & 255:02x}"},
            "addresses": {"service": str(IPv4Address(_FIRST_ADDRESS + number))},
        }
    site["cluster"]["nodes"] = list(site["nodes"])[2:18]
    cloud = site["opennebula"]
    cloud["datastores"] = {name: {"tm_mad": "qcow2"} for name in ("system", "default")}
    for number in range(users):
        group = f"team{number // 20}"
        cloud.setdefault("groups", {}).setdefault(group, {"admins": [f"user{number}"]})
        cloud["users"][f"user{number}"] = {
            "groups": [group],
            "attributes": {"EMAIL": f"user{number}@example.org"},
            "quota": {"vm": {"VMS": 1 + number % 9}},
        }
    return site
