"""The role ``hardware``, and the filters with which OpenNebula finds the PCI devices."""

from __future__ import annotations

from typing import Any, Final

from b2ct.derived.once import cache_per_site
from b2ct.model import ResolvedNode, Role, Site

#: No PCI device has this ID. An empty filter would match every device.
_NO_DEVICE_FILTER: Final = "0:0"


@cache_per_site
def site_passthrough_ids(site: Site) -> list[str]:
    """Return the IDs of the PCI devices that any hypervisor passes through to VMs.

    They are combined because OpenNebula's PCI probe has one filter for the whole site.
    """
    return sorted({pci_id for node in site.resolved.values() for pci_id in node.kernel.passthrough})


def host_pci_filter(site: Site, name: str) -> dict[str, str]:
    """Return the ``PCI_FILTER`` attribute that limits a host to its own PCI devices.

    Return {} if the admin has set the attribute, the site passes no device through, or the
    OpenNebula version has no per-host filter.
    """
    host = site.opennebula.hosts.get(name)
    set_by_admin = host is not None and "PCI_FILTER" in host.attributes
    if set_by_admin or not site_passthrough_ids(site) or not site.opennebula.line.host_pci_filter:
        return {}
    return {"PCI_FILTER": ",".join(site.resolved[name].kernel.passthrough) or _NO_DEVICE_FILTER}


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return a node's kernel arguments and PCI passthrough settings, omitting empty ones.

    A hypervisor without its own PCI filter would also offer the device models that other hosts pass
    through (``hardware_offered_devices``). ``hardware_needed_cards`` lists the NICs that the node
    itself needs, so that the role can refuse to hand them to VMs.
    """
    own_ids = node.kernel.passthrough
    site_ids = site_passthrough_ids(site)
    uses_site_filter = Role.HYPERVISOR in node.roles and not host_pci_filter(site, node.name)
    other_hosts_ids = (
        [pci_id for pci_id in site_ids if pci_id not in own_ids] if uses_site_filter else []
    )
    used_macs = [node.macs[nic] for nic in node.used_nics if nic in node.macs]
    used_nics = [*node.used_nics, *used_macs]
    variables = {
        "hardware_kernel_arguments": list(node.kernel.arguments),
        "hardware_passthrough": list(own_ids),
        "hardware_offered_devices": other_hosts_ids,
        "hardware_needed_cards": used_nics if own_ids or other_hosts_ids else [],
        "opennebula_frontend_pci_devices": site_ids if Role.CONTROL in node.roles else [],
    }
    return {name: value for name, value in variables.items() if value}
