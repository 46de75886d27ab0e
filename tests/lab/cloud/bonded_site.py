"""The variant ``networks``: local datastores, and each network driver on the management bond."""

from __future__ import annotations

from typing import Any

#: In the order of the VMs' NICs. The lab names its switch after the alphabetically first network,
#: which must be ``service``.
NETWORKS = ("service", "trunk", "vlan30", "vlan74", "vxlan")
#: The tag that guests may use on ``trunk``.
GUEST_VLAN = 41
STAGES = ("deploy", "isolation", "nic_migration", "redeploy", "network_restart", "last_vm")


def _vlan_network(tag: int) -> dict[str, Any]:
    vm_range = {"first": f"10.{tag}.0.10", "last": f"10.{tag}.0.29"}
    ipv4 = {"subnet": f"10.{tag}.0.0/24", "vm_ranges": [vm_range]}
    return {"purpose": "private", "vlan": tag, "ipv4": ipv4}


def use_bond(site: dict[str, Any]) -> None:
    """Change a site to use a bond on each host, with a virtual network for each driver."""
    for section in ("cluster", "rocci", "san"):
        del site[section]
    site["networks"] |= {
        "trunk": _vlan_network(40),
        "vlan30": _vlan_network(30),
        "vlan74": _vlan_network(74),
    }
    for name in site["opennebula"]["hosts"]:
        site["nodes"][name] |= {
            "nics": ["eno1", "eno2"],
            "bonds": {"bond0": {"members": ["eno1", "eno2"], "mode": "active-backup"}},
            "attach": {
                network: {"device": "bond0", "bridge": f"br-{network}"}
                for network in ("service", "trunk", "vlan30")
            },
        }
    site["opennebula"]["virtual_networks"] = {
        "trunk": {"attributes": {"VLAN_TAGGED_ID": GUEST_VLAN}},
        "vlan30": {"vn_mad": "802.1Q"},
        # OpenNebula creates and deletes the devices of these two.
        "vlan74": {"vn_mad": "802.1Q", "attributes": {"PHYDEV": "bond0"}},
        "vxlan": {"vn_mad": "vxlan", "ranges": [{"type": "IP4", "ip": "10.86.0.10", "size": 20}]},
    }
