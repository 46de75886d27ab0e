"""The lists and mappings from site.yml that ``group_vars`` and ``host_vars`` may only extend.

Ansible replaces a variable as a whole, so an admin who meant to add a ban would lift all others.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase
from typing import Final

from b2ct.inventory import Inventory

#: Only these may lose entries: they choose software, outside servers, clients or tuning.
#: A lost entry of another may let somebody in, endanger data or cut off a node.
REPLACEABLE: Final = (
    *("precheck_*", "cvmfs_client_*", "squid_*", "wpad_*", "*_proxy_direct"),
    *("base_packages", "base_repositories", "base_time_servers", "network_dns_*"),
    *("batch_settings", "opennebula_frontend_scheduler_settings"),
    *("monitoring_mail", "monitoring_nrpe_hosts", "monitoring_page_networks", "rocci_clients"),
    *("opennebula_objects_images", "opennebula_objects_templates"),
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
    is_replaceable = any(fnmatchcase(name, pattern) for pattern in REPLACEABLE)
    if is_replaceable or override in ([], {}):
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
