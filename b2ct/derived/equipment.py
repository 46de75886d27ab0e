"""The infrastructure servers and devices in site.yml, which VMs must not be able to reach."""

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
_PORT_BY_SCHEME: Final = {"http": HTTP_PORT, "ldap": 389, "ldaps": 636, "sftp": SSH_PORT}
#: Matches the attributes of OpenNebula's storage drivers that name servers, such as CEPH_HOST,
#: RESTIC_SFTP_SERVER, RESTIC_S3_ENDPOINT, BRIDGE_LIST and REPLICA_STORAGE_IP.
SERVER_ATTRIBUTE: Final = re.compile(r"(_HOST|_SERVER|_ENDPOINT|BRIDGE_LIST|_IP)$")
#: The port for each such attribute. All others name the HTTPS interface of a storage array.
_STORAGE_PORTS: Final = {
    "NFS_AUTO_HOST": NFS_PORT,
    "ISCSI_HOST": ISCSI_PORT,
    "CEPH_HOST": CEPH_PORT,
    **dict.fromkeys(("RSYNC_HOST", "RESTIC_SFTP_SERVER", "BRIDGE_LIST"), SSH_PORT),
    **dict.fromkeys(("REPLICA_HOST", "REPLICA_STORAGE_IP"), SSH_PORT),
}
#: Settings of slurm.conf, in lower case, with the default ports of slurmdbd and MariaDB.
_SLURM_PORTS: Final = {
    "accountingstoragehost": 6819,
    "accountingstoragebackuphost": 6819,
    "jobcomphost": 3306,
}


@dataclass(frozen=True)
class Endpoint:
    """A TCP port on a server or device.

    ``title`` names it in messages, such as "BMC of node1". ``host`` is an IP address or a DNS name.
    """

    title: str
    host: str
    port: int


def parse_ipv4(text: str) -> IPv4Address | None:
    """Parse an IPv4 address; return None for a host name or an IPv6 address."""
    try:
        return IPv4Address(text)
    except ValueError:
        return None


def parse_endpoint(title: str, address: str, default_port: int = HTTPS_PORT) -> Endpoint:
    """Parse a URL or ``host[:port]`` into an endpoint; its host is empty if malformed."""
    try:
        parts = urlsplit(address if "://" in address else f"//{address}")
        return Endpoint(
            title,
            parts.hostname or "",
            parts.port or _PORT_BY_SCHEME.get(parts.scheme, default_port),
        )
    except ValueError:
        return Endpoint(title, "", default_port)


def infrastructure_endpoints(site: Site) -> Iterator[Endpoint]:
    """Yield an endpoint for each node, fence device, BMC and server that site.yml names.

    VMs must not be able to reach these. A service that an external provider may run counts only if
    it has an IPv4 address, an unqualified name, or a name in the organisation's domain.
    """
    yield from _node_endpoints(site)
    yield from _storage_endpoints(site)
    for server in site.identity.ldap.servers if site.identity and site.identity.ldap else ():
        yield parse_endpoint("LDAP server", server)
    for key, value in site.batch.settings.items():
        if port := _SLURM_PORTS.get(key.lower()):
            yield parse_endpoint(f"Slurm's {key}", str(value), port)
    yield from (
        parse_endpoint("Nagios server", str(nagios_server))
        for nagios_server in site.monitoring.nagios
    )
    # Skip external providers: their services are part of the internet, and their addresses change.
    organisation_domain = ".".join(site.site.domain.split(".")[-2:])
    for service in _service_endpoints(site):
        if (
            parse_ipv4(service.host)
            or "." not in service.host
            or f".{service.host}".endswith(f".{organisation_domain}")
        ):
            yield service


def _node_endpoints(site: Site) -> Iterator[Endpoint]:
    """Yield each node's ssh addresses, its fence devices and its BMC."""
    for name, node in site.resolved.items():
        for link in node.links:
            if isinstance(link.ipv4, IPv4Interface):
                yield Endpoint(name, str(link.ipv4.ip), SSH_PORT)
        fence_hosts = (
            device.options.get("ip") or device.options.get("ipaddr") for device in node.fence
        )
        fence_endpoints = [
            parse_endpoint(f"fence device of {name}", host) for host in fence_hosts if host
        ]
        yield from fence_endpoints
        if node.board is not None and node.board.url:
            bmc = parse_endpoint(f"BMC of {name}", node.board.url)
            if (bmc.host, bmc.port) not in [
                (device.host, device.port) for device in fence_endpoints
            ]:
                yield bmc


def _storage_endpoints(site: Site) -> Iterator[Endpoint]:
    """Yield the iSCSI portals, and the NFS, Ceph, datastore and SFTP backup servers.

    A datastore's ``*_ENDPOINT`` may be a provider's, so :func:`_service_endpoints` yields it.
    """
    for portal in site.san.iscsi.portals if site.san and site.san.iscsi else ():
        yield parse_endpoint("iSCSI portal", portal, ISCSI_PORT)
    for name, mount in site.nfs.items():
        yield parse_endpoint(f"NFS server of {name}", mount.server, NFS_PORT)
    for monitor in site.ceph.monitors if site.ceph else ():
        yield parse_endpoint("monitor of Ceph", monitor, CEPH_PORT)
    yield from (
        server for key, server in _datastore_endpoints(site) if not key.endswith("_ENDPOINT")
    )
    backend, _, location = site.backup.repository.partition(":") if site.backup else ("", "", "")
    if backend == "sftp":
        # restic takes sftp://USER@HOST:PORT/FOLDER and sftp:USER@HOST:FOLDER.
        address = f"sftp:{location}" if location.startswith("//") else location.partition(":")[0]
        yield parse_endpoint("server of the backups", address, SSH_PORT)


def _datastore_endpoints(site: Site) -> Iterator[tuple[str, Endpoint]]:
    """Yield (attribute name, endpoint) for each datastore server that is not a node."""
    for name, store in site.opennebula.datastores.items():
        for key in filter(SERVER_ATTRIBUTE.search, store.attributes):
            for host in str(store.attributes[key]).split():
                if host not in site.nodes:
                    port = _STORAGE_PORTS.get(key, HTTPS_PORT)
                    yield key, parse_endpoint(f"server of the datastore {name}", host, port)


def _service_endpoints(site: Site) -> Iterator[Endpoint]:
    """Yield the servers that may belong either to the organisation or to an external provider.

    These are the S3 and REST storage servers, the mail servers, the webhook, the proxy and
    Keystorm.
    """
    yield from (server for key, server in _datastore_endpoints(site) if key.endswith("_ENDPOINT"))
    backend, _, location = site.backup.repository.partition(":") if site.backup else ("", "", "")
    if backend in ("rest", "s3"):
        yield parse_endpoint("server of the backups", location.removeprefix("//"))
    for mail in (site.monitoring.mail, site.idle.mail if site.idle else None):
        if mail is not None:
            yield parse_endpoint("mail server", mail.server)
    urls = {
        "webhook": site.monitoring.webhook,
        "proxy": site.site.proxy.url if site.site.proxy else None,
        "Keystorm": site.rocci.keystone,
    }
    # A webhook without a URL scheme is the name of a vault variable.
    yield from (parse_endpoint(title, url) for title, url in urls.items() if url and "://" in url)
