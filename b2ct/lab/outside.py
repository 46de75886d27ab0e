"""Remove servers outside the lab from its site file, so that guests cannot write to them."""

from __future__ import annotations

import re
from collections.abc import Collection
from ipaddress import IPv4Interface, IPv6Interface, ip_address
from typing import Any, Final
from urllib.parse import urlsplit

from b2ct.derived.datastores import ceph_datastores
from b2ct.derived.equipment import SERVER_ATTRIBUTE
from b2ct.model import ResolvedNode, Role, Site

#: Replaces a server that a driver requires. No name server resolves it (RFC 2606).
_UNRESOLVABLE_HOST: Final = "is-not-in-the-lab.invalid"
#: slurm.conf settings that name another server: accounting, job log, further controllers.
_SLURM_SERVER_SETTING: Final = re.compile(
    r"AccountingStorage.*|JobComp.*|SlurmctldHost|Backup(Controller|Addr)", re.IGNORECASE
)


def remove_outside_servers(
    site: Site, data: dict[str, Any], guests: Collection[str]
) -> tuple[str, ...]:
    """Remove the settings through which a lab could write to real servers outside it.

    ``data`` is the site file's raw YAML, and is changed in place. ``guests`` are the nodes that run
    in the lab. Return the dotted paths of the changed settings.
    """
    changed_paths = []
    for name, mount in site.nfs.items():
        if not _is_inside_lab(site, mount.server, guests):
            del data["nfs"][name]
            changed_paths.append(f"nfs.{name}")
    ceph_attributes = {}
    if site.ceph and not all(
        _is_inside_lab(site, monitor, guests) for monitor in site.ceph.monitors
    ):
        # Keep the datastores, because images and templates refer to them.
        ceph_attributes = ceph_datastores(site)
        del data["ceph"]
        changed_paths.append("ceph")
    for name, store in site.opennebula.datastores.items():
        attributes = _lab_datastore_attributes(
            site, ceph_attributes.get(name, store.attributes), guests
        )
        if attributes != store.attributes:
            stores = data["opennebula"]["datastores"]
            stores[name] = stores[name] | {"attributes": attributes}
            changed_paths.append(f"opennebula.datastores.{name}")
    for key in filter(_SLURM_SERVER_SETTING.fullmatch, site.batch.settings):
        del data["batch"]["settings"][key]
        changed_paths.append(f"batch.settings.{key}")
    if site.backup:
        # The lab has the site's name and vault, so its backups would count as the site's.
        del data["backup"]
        changed_paths.append("backup")
    if site.usage and site.usage.apel:
        del data["usage"]["apel"]
        changed_paths.append("usage.apel")
    if site.idle and site.idle.mail:
        data["idle"] |= {"mail": None, "action": "report"}
        changed_paths.append("idle.mail")
    # With the site's VPN key and VM tag, a lab would take over the site's VPNs and delete its
    # remote VMs.
    changed_paths += [name for name in ("ban_list", "clouds", "vpn") if data.pop(name, None)]
    # Scripts and playbooks may register the guests, which have real nodes' names, with real
    # servers.
    for section, key in (("install", "script"), ("site", "playbooks")):
        if data[section].pop(key, None):
            changed_paths.append(f"{section}.{key}")
    return tuple(changed_paths)


def _lab_datastore_attributes(
    site: Site, original: dict[str, Any], guests: Collection[str]
) -> dict[str, Any]:
    """Return a datastore's attributes with servers outside the lab removed or replaced.

    If no server remains in an attribute, it gets a name that never resolves, because the driver
    needs a value. An emptied ``BRIDGE_LIST`` gets one of the lab's hypervisors instead, if there is
    one.
    """
    attributes = dict(original)
    if str(original.get("RESTIC_BACKEND")).upper() == "S3":
        attributes.setdefault("RESTIC_S3_ENDPOINT", _UNRESOLVABLE_HOST)  # the default is Amazon's
    for key in filter(SERVER_ATTRIBUTE.search, original):
        servers = str(original[key]).split()
        lab_servers = [server for server in servers if _is_inside_lab(site, server, guests)]
        if lab_servers == servers:
            continue
        if key == "NFS_AUTO_HOST":
            # The datastore is then a folder on each guest.
            attributes = {
                name: value
                for name, value in attributes.items()
                if not name.startswith("NFS_AUTO_")
            }
        elif key == "BRIDGE_LIST" and not lab_servers:
            hypervisors = (name for name in site.with_role(Role.HYPERVISOR) if name in guests)
            attributes[key] = next(hypervisors, _UNRESOLVABLE_HOST)
        else:
            attributes[key] = " ".join(lab_servers) or _UNRESOLVABLE_HOST
    return attributes


def _is_inside_lab(site: Site, server: str, guests: Collection[str]) -> bool:
    """Return whether a server is a guest, or is on a directly attached subnet of each guest."""
    nodes = [node for name, node in site.resolved.items() if name in guests]
    return any(server in (node.name, node.fqdn) for node in nodes) or all(
        is_on_link(node, server) for node in nodes
    )


def is_on_link(node: ResolvedNode, server: str) -> bool:
    """Return whether a node reaches a server without a gateway, and so inside the lab.

    :param server: an address or a name, with or without a port.
    """
    try:
        address = ip_address(urlsplit(f"//{server}").hostname or "")
    except ValueError:
        return False
    return any(
        isinstance(interface, IPv4Interface | IPv6Interface) and address in interface.network
        for link in node.links
        for interface in (link.ipv4, link.ipv6)
    )
