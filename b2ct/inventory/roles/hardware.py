"""The role ``hardware``, and the filters with which OpenNebula finds the PCI devices."""

from __future__ import annotations

from typing import Any, Final

from b2ct.derived.once import cache_per_site
from b2ct.model import ResolvedNode, Role, Site

#: No device has this ID. An empty filter would let all pass.
_NONE: Final = "0:0"


@cache_per_site
def passed_through(site: Site) -> list[str]:
    """Return the models of all hypervisors: OpenNebula's probe has one filter for the site."""
    return sorted({one for node in site.resolved.values() for one in node.kernel.passthrough})


def host_filter(site: Site, name: str) -> dict[str, str]:
    """Return the attribute that narrows the site's filter to a host's own, if b2ct sets one."""
    host = site.opennebula.hosts.get(name)
    given = host is not None and "PCI_FILTER" in host.attributes
    if given or not passed_through(site) or not site.opennebula.line.host_pci_filter:
        return {}
    return {"PCI_FILTER": ",".join(site.resolved[name].kernel.passthrough) or _NONE}


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the variables that differ from the defaults."""
    own = node.kernel.passthrough
    models = passed_through(site)
    exposed = Role.HYPERVISOR in node.roles and not host_filter(site, node.name)
    offered = [one for one in models if one not in own] if exposed else []
    used_macs = [node.macs[nic] for nic in node.used_cards if nic in node.macs]
    cards = [*node.used_cards, *used_macs]
    variables = {
        "hardware_kernel_arguments": list(node.kernel.arguments),
        "hardware_passthrough": list(own),
        "hardware_offered_devices": offered,
        "hardware_needed_cards": cards if own or offered else [],
        "opennebula_frontend_pci_devices": models if Role.CONTROL in node.roles else [],
    }
    return {name: value for name, value in variables.items() if value}
