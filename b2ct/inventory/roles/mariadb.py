"""The role ``mariadb``: the nodes with OpenNebula's database."""

from __future__ import annotations

from typing import Any, Final

from b2ct.inventory.roles.opennebula import control_nodes
from b2ct.model import DatabaseMode, HaService, OpenNebulaDatabase, ResolvedNode, Site
from b2ct.model.ports import GALERA_PORTS, MARIADB_PORT
from b2ct.model.service import Ports, Secret

#: The name of the Galera members' certificate; the role's default path ends with it.
CERTIFICATE: Final = "galera"


def database_members(site: Site) -> tuple[str, ...]:
    """Return the nodes of the group ``database``: the servers, and the arbitrator last."""
    if site.opennebula.database is not OpenNebulaDatabase.MARIADB:
        return ()
    arbitrator = site.mariadb.arbitrator
    return (*site.database_nodes, *([arbitrator] if arbitrator else []))


def galera_certificate(site: Site, node: ResolvedNode) -> dict[str, Any] | None:
    """Return the certificate of a member of the Galera cluster, for the role ``tls``."""
    if site.mariadb.mode is not DatabaseMode.GALERA or node.name not in database_members(site):
        return None
    return {
        "name": CERTIFICATE,
        "hosts": list(dict.fromkeys((node.fqdn, node.address))),
        "group": "b2ct-galera",
        "reload": ["b2ct-galera-certificate.service"],
    }


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return a database member's ports, open for the front-ends and the other members."""
    members = database_members(site)
    if node.name not in members:
        return ()
    peer_addresses = [site.resolved[name].address for name in members if name != node.name]
    frontend_addresses = [other.address for other in control_nodes(site) if other != node]
    open_ports = []
    if frontend_addresses and node.name in site.database_nodes:
        open_ports.append(Ports("database", (MARIADB_PORT,), tuple(frontend_addresses)))
    if peer_addresses and site.mariadb.mode is DatabaseMode.GALERA:
        open_ports.append(Ports("Galera", GALERA_PORTS, tuple(peer_addresses)))
    return tuple(open_ports)


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the variables of a member of the database."""
    members = database_members(site)
    if node.name not in members:
        return {}
    section = site.mariadb
    variables: dict[str, Any] = {
        "mariadb_member": "server" if node.name in site.database_nodes else "arbitrator",
        "mariadb_galera": section.mode is DatabaseMode.GALERA,
        "mariadb_buffer_pool": section.buffer_pool,
        "mariadb_backup_time": section.backup.time,
        "mariadb_backup_keep": section.backup.keep,
        "mariadb_password": Secret("vault_opennebula_db_password"),
    }
    if site.ha is not None and HaService.MARIADB in site.ha.services:
        variables["mariadb_failover"] = True
    if section.mode is DatabaseMode.GALERA:
        addresses = {name: site.resolved[name].address for name in members}
        variables |= {
            "mariadb_galera_name": site.site.name,
            "mariadb_galera_servers": {name: addresses[name] for name in site.database_nodes},
            "mariadb_galera_members": list(addresses.values()),
            "mariadb_galera_address": node.address,
        }
    return variables
