"""Attributes that only admins may set, beyond those that OpenNebula's own oned.conf restricts.

A value that a user gives a disk or a card wins over that of its datastore or network
(Datastore::disk_attribute, VirtualNetwork::nic_attribute), and the drivers put many of them
unchecked into scripts that run as oneadmin. That is so in 6.10 and in 7.x. Those that a volatile
disk or a new image needs are not here: the filter checks them, in ``guard/devices.py``.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import product
from typing import Any, Final

from b2ct.derived.datastores import datastores
from b2ct.derived.starts import CACHE_ATTRIBUTE, cache_percent
from b2ct.model import Site
from b2ct.node.programs.guard.devices import INHERITED_FROM_IMAGES, OF_DATASTORES

#: Each says which storage a hypervisor opens for a guest, and with which login.
_STORAGE: Final = (
    *("ISCSI_HOST", "ISCSI_USER", "ISCSI_USAGE", "ISCSI_IQN", "GLUSTER_HOST", "GLUSTER_VOLUME"),
)
#: Of Ceph's attributes, a volatile disk inherits all others.
_RBD: Final = ("RBD_FORMAT",)
_CEPH: Final = (*(key for key in OF_DATASTORES if key != "DISK_TYPE"), *_RBD)
#: tm_mad/ssh/clone.replica puts it into its script.
_REPLICA: Final = ("RECOVERY_SNAPSHOT_FREQ",)
#: Arguments of ip, bridge and ovs-vsctl, which run as root, and what picks a card's VLAN or filter.
_CARD: Final = (
    *("PHYDEV", "VN_MAD", "BRIDGE_TYPE", "TARGET", "MTU", "CONF", "BRIDGE_CONF"),
    *("OVS_BRIDGE_CONF", "IP_LINK_CONF", "OUTER_VLAN_ID", "VLAN_TAGGED_ID", "CVLANS", "QINQ_TYPE"),
    *("VXLAN_MODE", "VXLAN_TEP", "VXLAN_MC", "TRUST", "SPOOFCHK"),
    *("FILTER_IP_SPOOFING", "FILTER_MAC_SPOOFING"),
)
#: OneFlow and Sunstone look for a login's group in each LOGIN_TOKEN/EGID of an account.
_USER: Final = ("LOGIN_TOKEN/TOKEN", "LOGIN_TOKEN/EGID", "LOGIN_TOKEN", "B2CT_BANNED")


def with_restrictions(site: Site, settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return settings of oned.conf with b2ct's lists of attributes after the site's own."""
    stores = datastores(site).values()
    drivers = {one.tm_mad for one in stores}
    replica = _REPLICA if any("REPLICA_HOST" in one.section.attributes for one in stores) else ()
    ceph = _CEPH if site.ceph or "ceph" in drivers else ()
    own = {
        "VM_RESTRICTED_ATTR": [
            *_keys(("DISK",), (*_STORAGE, *(_RBD if ceph else ()), *replica)),
            *_keys(("NIC", "NIC_ALIAS", "NIC_DEFAULT"), _CARD),
        ],
        "IMAGE_RESTRICTED_ATTR": _keys(INHERITED_FROM_IMAGES, (*ceph, *replica)),
        "USER_RESTRICTED_ATTR": list(_USER),
    } | ({"INHERIT_DATASTORE_ATTR": list(CACHE_ATTRIBUTE)} if cache_percent(site) else {})
    merged = dict(settings)
    for name, values in own.items():
        if not values:
            continue
        key = next((one for one in settings if one.upper() == name), name)
        site_value = settings.get(key, [])
        site_values = list(site_value) if isinstance(site_value, list | tuple) else [site_value]
        merged[key] = [*site_values, *(value for value in values if value not in site_values)]
    return merged


def _keys(vectors: tuple[str, ...], keys: tuple[str, ...]) -> list[str]:
    return [f"{vector}/{key}" for vector, key in product(vectors, keys)]
