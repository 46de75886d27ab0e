"""Describe the site's virtual networks, and the NICs of all VMs.

Arguments: those of ``OnedSession``, then a JSON object with the owner of each network, by name.
"""

import json
from xml.etree.ElementTree import Element

from ..oned_session import OnedSession
from ..user_text import number_of, text_of
from ..vms import ACTIVE, RUNNING, Vm
from .trial_frontend import KEPT, MARK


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


def _running_nics(vm: Vm, admin: str) -> "list[dict[str, object]]":
    """Return the VM ID, NIC ID, tap name, driver and host of each NIC, if the VM is running.

    b2ct's test VM is left out: it may be starting just now, and its own check tests its rules.
    """
    is_test_vm = vm.owner_name == admin and vm.attribute(MARK) not in ("", KEPT)
    if is_test_vm or (vm.state, vm.lcm) != (ACTIVE, RUNNING):
        return []
    return [
        {
            "vm": vm.vm_id,
            "nic": number_of(nic, "NIC_ID"),
            "tap": text_of(nic, "TARGET"),
            "driver": text_of(nic, "VN_MAD"),
            "host": text_of(vm.last, "HOSTNAME"),
        }
        for nic in vm.element.findall("TEMPLATE/NIC")
    ]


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
    running_nics = []
    for vm in session.pool("one.vmpool.infoextended"):
        for nic in vm.findall("TEMPLATE/NIC"):
            nics.append(_describe_nic(vm, nic))
        running_nics += _running_nics(Vm(vm), session.client.user)
    description = {
        "networks": networks,
        "cards": nics,
        "running_nics": running_nics,
        "left_out": session.left_out,
    }
    print(json.dumps(description))
