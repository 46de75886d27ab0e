"""Attributes that only admins may set, beyond those that OpenNebula's own oned.conf restricts.

A value that a user sets on a disk or NIC overrides that of its datastore or network
(Datastore::disk_attribute, VirtualNetwork::nic_attribute), and the drivers put many such values
unchecked into scripts that run as oneadmin. That holds for 6.10 and 7.x. Attributes that a volatile
disk or a new image needs are not listed here: the filter checks them, in ``guard/devices.py``.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import product
from typing import Any, Final

from b2ct.derived.datastores import datastores
from b2ct.derived.starts import CACHE_ATTRIBUTE, cache_percent
from b2ct.model import Site
from b2ct.node.programs.guard.devices import DATASTORE_KEYS, INHERITED_FROM_IMAGES

#: These choose the storage that a hypervisor opens for a guest, and the credentials for it.
_STORAGE_ATTRS: Final = (
    *("ISCSI_HOST", "ISCSI_USER", "ISCSI_USAGE", "ISCSI_IQN", "GLUSTER_HOST", "GLUSTER_VOLUME"),
)
#: A volatile disk inherits all the other Ceph attributes.
_RBD_ATTRS: Final = ("RBD_FORMAT",)
_CEPH_ATTRS: Final = (*(key for key in DATASTORE_KEYS if key != "DISK_TYPE"), *_RBD_ATTRS)
#: tm_mad/ssh/clone.replica puts this value into its script.
_REPLICA_ATTRS: Final = ("RECOVERY_SNAPSHOT_FREQ",)
#: Arguments of ip, bridge and ovs-vsctl, which run as root, and a NIC's VLAN and filter settings.
_NIC_ATTRS: Final = (
    *("PHYDEV", "VN_MAD", "BRIDGE_TYPE", "TARGET", "MTU", "CONF", "BRIDGE_CONF"),
    *("OVS_BRIDGE_CONF", "IP_LINK_CONF", "OUTER_VLAN_ID", "VLAN_TAGGED_ID", "CVLANS", "QINQ_TYPE"),
    *("VXLAN_MODE", "VXLAN_TEP", "VXLAN_MC", "TRUST", "SPOOFCHK"),
    *("FILTER_IP_SPOOFING", "FILTER_MAC_SPOOFING"),
)
#: OneFlow and Sunstone look for a login's group in each LOGIN_TOKEN/EGID of an account.
_USER_ATTRS: Final = ("LOGIN_TOKEN/TOKEN", "LOGIN_TOKEN/EGID", "LOGIN_TOKEN", "B2CT_BANNED")


def with_restrictions(site: Site, settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return oned.conf settings with b2ct's admin-only attributes added to the site's own.

    The ``*_RESTRICTED_ATTR`` lists keep users from setting values that OpenNebula's drivers use
    unchecked. With an image cache, disks also inherit its attribute from their datastore. The site
    may have written a setting in any letter case, and as one value or a list.
    """
    stores = datastores(site).values()
    drivers = {store.tm_mad for store in stores}
    replica_attrs = (
        _REPLICA_ATTRS
        if any("REPLICA_HOST" in store.section.attributes for store in stores)
        else ()
    )
    ceph_attrs = _CEPH_ATTRS if site.ceph or "ceph" in drivers else ()
    b2ct_lists = {
        "VM_RESTRICTED_ATTR": [
            *_vector_keys(
                ("DISK",), (*_STORAGE_ATTRS, *(_RBD_ATTRS if ceph_attrs else ()), *replica_attrs)
            ),
            *_vector_keys(("NIC", "NIC_ALIAS", "NIC_DEFAULT"), _NIC_ATTRS),
        ],
        "IMAGE_RESTRICTED_ATTR": _vector_keys(INHERITED_FROM_IMAGES, (*ceph_attrs, *replica_attrs)),
        "USER_RESTRICTED_ATTR": list(_USER_ATTRS),
    } | ({"INHERIT_DATASTORE_ATTR": list(CACHE_ATTRIBUTE)} if cache_percent(site) else {})
    merged = dict(settings)
    for name, values in b2ct_lists.items():
        if not values:
            continue
        key = next((setting for setting in settings if setting.upper() == name), name)
        site_value = settings.get(key, [])
        site_values = list(site_value) if isinstance(site_value, list | tuple) else [site_value]
        merged[key] = [*site_values, *(value for value in values if value not in site_values)]
    return merged


def _vector_keys(vectors: tuple[str, ...], keys: tuple[str, ...]) -> list[str]:
    """Return ``VECTOR/KEY`` for every combination of a vector attribute and a key."""
    return [f"{vector}/{key}" for vector, key in product(vectors, keys)]
