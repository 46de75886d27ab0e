"""The servers and devices that site.yml names, and that virtual machines have no business with."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface
from typing import Final
from urllib.parse import urlsplit

from b2ct.model.ports import HTTP_PORT, HTTPS_PORT, NFS_PORT
from b2ct.model.site import Site

SSH_PORT: Final = 22
ISCSI_PORT: Final = 3260
CEPH_PORT: Final = 6789
_SCHEMES: Final = {"http": HTTP_PORT, "ldap": 389, "ldaps": 636, "sftp": SSH_PORT}
#: How the attributes with servers end in OpenNebula's datastore and transfer drivers, such as
#: CEPH_HOST, RESTIC_SFTP_SERVER, RESTIC_S3_ENDPOINT, BRIDGE_LIST and REPLICA_STORAGE_IP.
SERVER_ATTRIBUTE: Final = re.compile(r"(_HOST|_SERVER|_ENDPOINT|BRIDGE_LIST|_IP)$")
#: The others are the web interfaces of storage arrays.
_STORAGE_PORTS: Final = {
    "NFS_AUTO_HOST": NFS_PORT,
    "ISCSI_HOST": ISCSI_PORT,
    "CEPH_HOST": CEPH_PORT,
    **dict.fromkeys(("RSYNC_HOST", "RESTIC_SFTP_SERVER", "BRIDGE_LIST"), SSH_PORT),
    **dict.fromkeys(("REPLICA_HOST", "REPLICA_STORAGE_IP"), SSH_PORT),
}
#: Settings of slurm.conf, in small letters, with the usual ports of slurmdbd and MariaDB.
_SLURM_PORTS: Final = {
    "accountingstoragehost": 6819,
    "accountingstoragebackuphost": 6819,
    "jobcomphost": 3306,
}


@dataclass(frozen=True)
class Endpoint:
    """A TCP port of a machine. ``host`` is an address or a name."""

    title: str
    host: str
    port: int


def ipv4(text: str) -> IPv4Address | None:
    """Return an IPv4 address; None for a name or an IPv6 address."""
    try:
        return IPv4Address(text)
    except ValueError:
        return None


def endpoint(title: str, address: str, port: int = HTTPS_PORT) -> Endpoint:
    """Return the server of a web address, or of ``host[:port]``; without a host if malformed."""
    try:
        parts = urlsplit(address if "://" in address else f"//{address}")
        return Endpoint(title, parts.hostname or "", parts.port or _SCHEMES.get(parts.scheme, port))
    except ValueError:
        return Endpoint(title, "", port)


def equipment(site: Site) -> Iterator[Endpoint]:
    """Iterate over the nodes, their devices and the site's servers, each with a port."""
    yield from _nodes(site)
    yield from _storage(site)
    for server in site.identity.ldap.servers if site.identity and site.identity.ldap else ():
        yield endpoint("LDAP server", server)
    for key, value in site.batch.settings.items():
        if port := _SLURM_PORTS.get(key.lower()):
            yield endpoint(f"Slurm's {key}", str(value), port)
    yield from (endpoint("Nagios server", str(one)) for one in site.monitoring.nagios)
    # A provider's service is part of the internet, and its addresses change.
    organisation = ".".join(site.site.domain.split(".")[-2:])
    for one in _services(site):
        if ipv4(one.host) or "." not in one.host or f".{one.host}".endswith(f".{organisation}"):
            yield one


def _nodes(site: Site) -> Iterator[Endpoint]:
    for name, node in site.resolved.items():
        for link in node.links:
            if isinstance(link.ipv4, IPv4Interface):
                yield Endpoint(name, str(link.ipv4.ip), SSH_PORT)
        hosts = (one.options.get("ip") or one.options.get("ipaddr") for one in node.fence)
        devices = [endpoint(f"fence device of {name}", host) for host in hosts if host]
        yield from devices
        if node.board is not None and node.board.url:
            board = endpoint(f"BMC of {name}", node.board.url)
            if (board.host, board.port) not in [(one.host, one.port) for one in devices]:
                yield board


def _storage(site: Site) -> Iterator[Endpoint]:
    for portal in site.san.iscsi.portals if site.san and site.san.iscsi else ():
        yield endpoint("iSCSI portal", portal, ISCSI_PORT)
    for name, mount in site.nfs.items():
        yield endpoint(f"NFS server of {name}", mount.server, NFS_PORT)
    for monitor in site.ceph.monitors if site.ceph else ():
        yield endpoint("monitor of Ceph", monitor, CEPH_PORT)
    yield from (one for key, one in _of_datastores(site) if not key.endswith("_ENDPOINT"))
    kind, _, place = site.backup.repository.partition(":") if site.backup else ("", "", "")
    if kind == "sftp":
        # restic takes sftp://USER@HOST:PORT/FOLDER and sftp:USER@HOST:FOLDER.
        address = f"sftp:{place}" if place.startswith("//") else place.partition(":")[0]
        yield endpoint("server of the backups", address, SSH_PORT)


def _of_datastores(site: Site) -> Iterator[tuple[str, Endpoint]]:
    for name, store in site.opennebula.datastores.items():
        for key in filter(SERVER_ATTRIBUTE.search, store.attributes):
            for host in str(store.attributes[key]).split():
                if host not in site.nodes:
                    port = _STORAGE_PORTS.get(key, HTTPS_PORT)
                    yield key, endpoint(f"server of the datastore {name}", host, port)


def _services(site: Site) -> Iterator[Endpoint]:
    """Iterate over the servers that may be the organisation's own, or a provider's."""
    yield from (one for key, one in _of_datastores(site) if key.endswith("_ENDPOINT"))
    kind, _, place = site.backup.repository.partition(":") if site.backup else ("", "", "")
    if kind in ("rest", "s3"):
        yield endpoint("server of the backups", place.removeprefix("//"))
    for mail in (site.monitoring.mail, site.idle.mail if site.idle else None):
        if mail is not None:
            yield endpoint("mail server", mail.server)
    addresses = {
        "webhook": site.monitoring.webhook,
        "proxy": site.site.proxy.url if site.site.proxy else None,
        "Keystorm": site.rocci.keystone,
    }
    # A webhook without a scheme is a variable of the vault.
    yield from (endpoint(title, url) for title, url in addresses.items() if url and "://" in url)
