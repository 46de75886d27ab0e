"""Take the servers outside a lab out of its site file: the guests could write to them."""

from __future__ import annotations

import re
from collections.abc import Collection
from ipaddress import IPv4Interface, IPv6Interface, ip_address
from typing import Any, Final
from urllib.parse import urlsplit

from b2ct.derived.datastores import ceph_datastores
from b2ct.derived.equipment import SERVER_ATTRIBUTE
from b2ct.model import ResolvedNode, Role, Site

#: Stands for a server that a driver cannot do without. No name server resolves it (RFC 2606).
_NOWHERE: Final = "is-not-in-the-lab.invalid"
#: Settings of slurm.conf with another server: accounting, the log of jobs, further controllers.
_SLURM: Final = re.compile(
    r"AccountingStorage.*|JobComp.*|SlurmctldHost|Backup(Controller|Addr)", re.IGNORECASE
)


def cut_off(site: Site, data: dict[str, Any], guests: Collection[str]) -> tuple[str, ...]:
    """Change the data of a site file so that it names no such server, and return the places."""
    places = []
    for name, mount in site.nfs.items():
        if not _is_inside(site, mount.server, guests):
            del data["nfs"][name]
            places.append(f"nfs.{name}")
    of_ceph = {}
    if site.ceph and not all(_is_inside(site, one, guests) for one in site.ceph.monitors):
        # The datastores stay, for the images and templates that name them.
        of_ceph = ceph_datastores(site)
        del data["ceph"]
        places.append("ceph")
    for name, store in site.opennebula.datastores.items():
        attributes = _datastore(site, of_ceph.get(name, store.attributes), guests)
        if attributes != store.attributes:
            stores = data["opennebula"]["datastores"]
            stores[name] = stores[name] | {"attributes": attributes}
            places.append(f"opennebula.datastores.{name}")
    for key in filter(_SLURM.fullmatch, site.batch.settings):
        del data["batch"]["settings"][key]
        places.append(f"batch.settings.{key}")
    if site.backup:
        # The lab has the site's name and vault, so its backups would count as the site's.
        del data["backup"]
        places.append("backup")
    if site.usage and site.usage.apel:
        del data["usage"]["apel"]
        places.append("usage.apel")
    if site.idle and site.idle.mail:
        data["idle"] |= {"mail": None, "action": "report"}
        places.append("idle.mail")
    # With the site's key and mark, a lab would take over its tunnels and remove its machines.
    places += [name for name in ("ban_list", "clouds", "vpn") if data.pop(name, None)]
    # They may register the guests, which have the names of real nodes, with real servers.
    for section, key in (("install", "script"), ("site", "playbooks")):
        if data[section].pop(key, None):
            places.append(f"{section}.{key}")
    return tuple(places)


def _datastore(site: Site, written: dict[str, Any], guests: Collection[str]) -> dict[str, Any]:
    attributes = dict(written)
    if str(written.get("RESTIC_BACKEND")).upper() == "S3":
        attributes.setdefault("RESTIC_S3_ENDPOINT", _NOWHERE)  # the default is Amazon's
    for key in filter(SERVER_ATTRIBUTE.search, written):
        servers = str(written[key]).split()
        inside = [one for one in servers if _is_inside(site, one, guests)]
        if inside == servers:
            continue
        if key == "NFS_AUTO_HOST":
            # The datastore is then a folder on each guest.
            attributes = {k: v for k, v in attributes.items() if not k.startswith("NFS_AUTO_")}
        elif key == "BRIDGE_LIST" and not inside:
            hosts = (name for name in site.with_role(Role.HYPERVISOR) if name in guests)
            attributes[key] = next(hosts, _NOWHERE)
        else:
            attributes[key] = " ".join(inside) or _NOWHERE
    return attributes


def _is_inside(site: Site, server: str, guests: Collection[str]) -> bool:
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
        isinstance(own, IPv4Interface | IPv6Interface) and address in own.network
        for link in node.links
        for own in (link.ipv4, link.ipv6)
    )
