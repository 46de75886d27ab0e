"""The lists and mappings from site.yml that ``group_vars`` and ``host_vars`` may only extend.

Ansible replaces a variable as a whole, so an admin who meant to add a ban would lift all others.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from b2ct.inventory import Inventory

#: A lost entry of one of these lets somebody in, leaves data unprotected, or cuts off nodes,
#: devices or people.
PROTECTIONS: Final = frozenset(
    {
        *("ban_list_subjects", "ban_list_users", "grid_banned", "jail_bridges", "jail_networks"),
        *("base_keep_volumes", "base_mount_options", "base_updates_groups", "monitoring_backups"),
        *("base_firewall_guest_bridges", "base_firewall_guest_links", "base_firewall_guest_ports"),
        *("base_firewall_guest_trunks", "vm_network_closed_subnets"),
        *("opennebula_node_closed_subnets", "opennebula_node_dhcp_subnets"),
        *("opennebula_node_equipment", "opennebula_node_addresses", "base_firewall_node_subnets"),
        *("opennebula_frontend_closed_networks", "opennebula_frontend_node_networks"),
        *("opennebula_frontend_allow_list", "opennebula_frontend_settings"),
        *("cluster_sbd_disks", "opennebula_objects_default_quota"),
        *("cluster_fencing", "fence_nodes", "opennebula_frontend_fenced_hosts"),
        *("opennebula_frontend_cluster_hosts", "opennebula_frontend_peers"),
        *("opennebula_objects_backup_jobs", "opennebula_objects_hooks"),
        *("opennebula_objects_quotas", "opennebula_objects_security_groups"),
        *("base_admins", "base_firewall_rules", "base_hosts", "batch_users", "nfs_client_mounts"),
    }
)
#: The first of these keys that an entry has identifies it.
_LABEL_KEYS: Final = ("name", "user", "group", "address", "path")
#: b2ct adds these to oned's settings only to start VMs faster, so an override may omit them.
_TUNING_PREFIXES: Final = ("MAX_ACTIONS_PER_", "SCHED_")
_EXTRAS: Final = {
    "base_firewall_rules": "base_firewall_extra_rules",
    "base_hosts": "base_hosts_extra",
}
HINT: Final = (
    "a variable is replaced as a whole: make the change in site.yml, or repeat those entries"
    " (an empty value turns the protection off)"
)


def _labels(value: object) -> list[str]:
    """Return what identifies each entry of a list or mapping; nothing for any other value."""
    if not isinstance(value, Mapping | list | tuple):
        return []
    labels = []
    for entry in value:
        label = entry
        if isinstance(entry, Mapping):
            label = next(filter(None, map(entry.get, _LABEL_KEYS)), sorted(entry))
        labels.append(str(label))
    return labels


def dropped_protection(
    site_inventory: Inventory, hosts: Iterable[str], name: str, override: object
) -> str:
    """Return a message if overriding a variable for ``hosts`` drops a protection, else ""."""
    if name not in PROTECTIONS or override in ([], {}):
        return ""
    kept = set(_labels(override))
    dropped: dict[str, None] = {}
    site_value = site_inventory.site_variables.get(name)
    for host in hosts:
        value = site_inventory.host_variables.get(host, {}).get(name, site_value)
        dropped |= dict.fromkeys(label for label in _labels(value) if label not in kept)
    if name == "opennebula_frontend_settings":
        dropped = dict.fromkeys(key for key in dropped if not key.startswith(_TUNING_PREFIXES))
    if not dropped:
        return ""
    message = f"{name} drops what site.yml gives: {', '.join(dropped)}"
    return f"{message} (put your own in {_EXTRAS[name]})" if name in _EXTRAS else message
