"""Describe the site's virtual networks, and the NICs of all VMs.

Arguments: those of ``OnedSession``, then a JSON object with the owner of each network, by name.
"""

import json
from xml.etree.ElementTree import Element

from ..oned_session import OnedSession
from ..user_text import text_of
from ..vms import ACTIVE, Vm


def _describe_network(
    network: Element, group_names: "dict[str | None, str | None]"
) -> "dict[str, object]":
    """Return a network's settings, its security groups by name, and its cluster IDs."""
    keys = ("ID", "VN_MAD", "BRIDGE", "PHYDEV", "VLAN_ID")
    group_ids = text_of(network, "TEMPLATE/SECURITY_GROUPS").split(",")
    return {
        **{key: network.findtext(key) for key in keys},
        "attributes": {child.tag: child.text for child in network.findall("TEMPLATE/*")},
        "groups": [group_names.get(group_id, group_id) for group_id in group_ids if group_id],
        "clusters": [cluster.text for cluster in network.findall("CLUSTERS/ID")],
    }


def _describe_nic(vm: Element, nic: Element) -> "list[str | None]":
    """Return [VM ID, network ID, driver, bridge] for a NIC.

    For a NIC in a reservation, the ID is that of the parent network.
    """
    network_id = nic.findtext("PARENT_NETWORK_ID") or nic.findtext("NETWORK_ID")
    return [vm.findtext("ID"), network_id, nic.findtext("VN_MAD"), nic.findtext("BRIDGE")]


def main() -> None:
    """Print the site's networks and all VMs' NICs as JSON; a missing network is null."""
    session = OnedSession()
    groups = session.pool("one.secgrouppool.info")
    group_names = {group.findtext("ID"): group.findtext("NAME") for group in groups}
    all_networks = list(session.pool("one.vnpool.info"))
    ownership = session.ownership()
    networks = {}
    for name, owner in json.loads(session.arguments[0]).items():
        network = ownership.find("network", all_networks, name, owner)
        networks[name] = None if network is None else _describe_network(network, group_names)
    nics = []
    busy_hosts = set()
    for vm in session.pool("one.vmpool.infoextended"):
        for nic in vm.findall("TEMPLATE/NIC"):
            nics.append(_describe_nic(vm, nic))
        if Vm(vm).state == ACTIVE:
            busy_hosts.add(text_of(Vm(vm).last, "HOSTNAME"))
    description = {
        "networks": networks,
        "cards": nics,
        "busy_hosts": sorted(busy_hosts),
        "left_out": session.left_out,
    }
    print(json.dumps(description))
