"""Facts about a site and its nodes, as the variables ``b2ct_*`` and ``ansible_host``."""

from __future__ import annotations

from typing import Any, Final

from b2ct.inventory.shared import shared_mapping
from b2ct.model import RELEASES, Disk, Link, ResolvedNode, Site

#: Only this Python has the dnf or apt bindings. Ansible would prefer any newer Python that it
#: finds.
_SYSTEM_PYTHON: Final = "/usr/bin/python3"


def site_facts(site: Site) -> dict[str, Any]:
    """Return the facts about the whole site: variables of the group ``all``."""
    general = site.site.model_dump(mode="json", exclude={"playbooks"})
    service_network = site.service_network
    return {
        "b2ct_site": general["name"],
        "b2ct_domain": general["domain"],
        "b2ct_timezone": general["timezone"],
        "b2ct_keyboard": general["keyboard"],
        "b2ct_language": general["language"],
        "b2ct_admins": general["admins"],
        "b2ct_dns_servers": general["dns"]["servers"],
        "b2ct_dns_search": list(site.site.search_domains),
        "b2ct_time_servers": general["time_servers"],
        "b2ct_service_network": service_network,
        "b2ct_networks": {
            name: network.model_dump(mode="json") for name, network in site.networks.items()
        },
        "b2ct_service_addresses": {
            vip: str(address)
            for network in site.networks.values()
            for vip, address in network.service_addresses.items()
        },
        "b2ct_repositories": [
            repository.model_dump(mode="json") for repository in site.install.repositories
        ],
        "b2ct_packages": [
            package.name for package in site.install.packages if not package.excluded
        ],
        "b2ct_opennebula": {
            key: shared_mapping(f"b2ct_opennebula.{key}", part) if isinstance(part, dict) else part
            for key, part in site.opennebula.model_dump(mode="json").items()
        },
    }


def host_facts(node: ResolvedNode) -> dict[str, Any]:
    """Return the Ansible host variables that describe one node: ``b2ct_*`` and its address.

    Except on legacy releases, the Python interpreter is set explicitly. Ansible would otherwise
    prefer a newer Python, which lacks the dnf or apt bindings.
    """
    release = RELEASES[node.release.id]
    default_link = node.default_link
    return {
        "ansible_host": node.address,
        "b2ct_fqdn": node.fqdn,
        "b2ct_kind": node.kind.value,
        "b2ct_roles": [role.value for role in node.roles],
        "b2ct_release": release.id.value,
        "b2ct_mirror": node.mirror,
        "b2ct_serial": node.serial,
        "b2ct_nics": list(node.nics),
        "b2ct_macs": dict(node.macs),
        "b2ct_bonds": {name: bond.model_dump(mode="json") for name, bond in node.bonds.items()},
        "b2ct_links": {link.network_name: _link_facts(link) for link in node.links},
        "b2ct_default_network": default_link.network_name if default_link else None,
        "b2ct_disk": _disk_facts(node.disk) if node.disk else None,
        "b2ct_disks": {name: _disk_facts(disk) for name, disk in node.disks.items()},
        "b2ct_volumes": {
            name: volume.model_dump(mode="json", exclude={"keep", "disk", "options"})
            | volume.model_dump(mode="json", include={"disk", "options"}, exclude_defaults=True)
            for name, volume in node.volumes.items()
        },
        "b2ct_fence": fence_levels(node),
    } | ({} if release.legacy else {"ansible_python_interpreter": release.python or _SYSTEM_PYTHON})


def fence_levels(node: ResolvedNode) -> list[dict[str, Any]]:
    """Return a node's fencing devices in the order in which they are tried, without secrets."""
    return [
        {
            "name": device.name,
            "agent": device.agent,
            "level": device.level,
            "plug": device.plug or node.name,
            "options": dict(device.options),
        }
        for device in node.fence
    ]


def _disk_facts(disk: Disk) -> dict[str, Any]:
    """Return a disk's settings as plain data, without unset fields or empty RAID members."""
    excluded_fields = set() if disk.members else {"members"}
    return disk.model_dump(mode="json", exclude_none=True, exclude=excluded_fields)


def _link_facts(link: Link) -> dict[str, Any]:
    """Return a node's connection to one network as an entry of ``b2ct_links``."""
    return {
        "purpose": link.network.purpose.value,
        "device": link.device,
        "vlan": link.vlan,
        "bridge": link.bridge,
        "interface": link.interface,
        "mtu": link.network.mtu,
        "ipv4": _ip_facts(link.ipv4, link.network.ipv4),
        "ipv6": _ip_facts(link.ipv6, link.network.ipv6),
    }


def _ip_facts(address: Any, network: Any) -> dict[str, Any] | None:  # noqa: ANN401 - of either version
    """Return a link's IPv4 or IPv6 settings, or None if it does not use that IP version.

    ``address`` is a static address with its prefix, or the name of a method such as ``dhcp``.
    ``network`` holds the network's settings for the same IP version.
    """
    if address is None:
        return None
    gateway = str(network.gateway) if network is not None and network.gateway else None
    if isinstance(address, str):
        return {"method": address, "address": None, "prefix": None, "gateway": gateway}
    return {
        "method": "static",
        "address": str(address.ip),
        "prefix": address.network.prefixlen,
        "gateway": gateway,
    }
