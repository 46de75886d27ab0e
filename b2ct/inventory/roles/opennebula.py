"""The roles ``opennebula_frontend`` and ``opennebula_node``: control nodes and hypervisors."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any
from urllib.parse import urlsplit

from b2ct.derived import host_failure, starts
from b2ct.derived.datastore_folders import (
    datastore_dirs,
    datastore_location,
    linked_volume,
    nfs_mounts,
)
from b2ct.derived.datastores import datastores
from b2ct.derived.once import cache_per_site
from b2ct.derived.pair import front_end_pair, front_end_url
from b2ct.derived.sources import no_proxy_entries, opennebula_source
from b2ct.derived.vlans import with_reserved_ids
from b2ct.inventory.shared import shared_list
from b2ct.model import OpenNebulaDatabase, ResolvedNode, Role, Site
from b2ct.model.clusters.san import SanDriver
from b2ct.model.paths import DATASTORES, TLS_FOLDER
from b2ct.model.ports import (
    CONSOLE_PORTS,
    HTTP_PORT,
    HTTPS_PORT,
    MIGRATION_PORTS,
    ONE_MONITOR_PORT,
)
from b2ct.model.service import Ports, Secret
from b2ct.model.vault_values import secret_keys, with_secrets

#: The name of the certificate for the front-end and a control node's other TLS services.
CERTIFICATE = "opennebula"


@cache_per_site
def control_nodes(site: Site) -> tuple[ResolvedNode, ...]:
    """Return the control nodes; the first one is the active front-end and has the CA."""
    return tuple(site.resolved[name] for name in site.with_role(Role.CONTROL))


def frontend_names(site: Site, node: ResolvedNode) -> list[str]:
    """Return all names and addresses of a control node's web front-end."""
    addresses = [address for link in node.links for address in link.fixed]
    vips = [
        str(address)
        for network in site.networks.values()
        for address in network.service_addresses.values()
    ]
    names = (*site.opennebula.names, node.fqdn, node.name, *addresses, *vips)
    return list(dict.fromkeys(names))


def _repository_variables(site: Site, node: ResolvedNode, role: str) -> dict[str, Any]:
    """Return the variables of a role for OpenNebula's package repository."""
    opennebula = site.opennebula
    source = opennebula_source(site, node.release)
    return {
        f"{role}_version": opennebula.version,
        f"{role}_repository": source.url,
        f"{role}_gpg_key": opennebula.gpg_key,
        f"{role}_gpg_fingerprint": opennebula.gpg_fingerprint,
    } | ({"opennebula_repository_login": source.login} if source.login else {})


@cache_per_site
def _ssh_peers(site: Site) -> list[str]:
    """Return the nodes between which OpenNebula uses ssh."""
    return shared_list("opennebula_peers", list(site.with_role(Role.CONTROL, Role.HYPERVISOR)))


@cache_per_site
def _has_hypervisor_with_dhcp(site: Site) -> bool:
    hypervisors = [site.resolved[name] for name in site.with_role(Role.HYPERVISOR)]
    links = [link for node in hypervisors for link in node.links if link.is_service]
    has_dhcp = any(link.ipv4 == "dhcp" for link in links)
    return has_dhcp or not all(node.service_address for node in hypervisors)


@cache_per_site
def _hypervisor_addresses(site: Site) -> Sequence[str]:
    """Return the addresses that may send monitoring data and VMs, which nothing authenticates.

    If any hypervisor gets its address from DHCP, the whole service subnets are returned.
    """
    if _has_hypervisor_with_dhcp(site):
        return site.service_subnets
    hypervisors = [site.resolved[name] for name in site.with_role(Role.HYPERVISOR)]
    links = [link for node in hypervisors for link in node.links if link.is_service]
    return shared_list("hypervisors", [address for link in links for address in link.fixed])


@cache_per_site
def _node_addresses(site: Site) -> list[str]:
    """Return the fixed addresses of all nodes, and that of the HA front-end."""
    addresses: list[str] = []
    for node in site.resolved.values():
        for link in node.links:
            addresses += link.fixed
    if ha_pair := front_end_pair(site):
        addresses.append(str(ha_pair.address.ip))
    return shared_list("node_addresses", addresses)


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the ports that OpenNebula needs on a node.

    A control node opens nginx's ports to everyone, and the monitoring port to the hypervisors. A
    hypervisor opens the ports for live migration and for VM consoles.
    """
    open_ports: list[Ports] = []
    if Role.CONTROL in node.roles:
        open_ports.append(Ports("OpenNebula", (HTTP_PORT, HTTPS_PORT), ()))
        if senders := _hypervisor_addresses(site):
            open_ports += [
                Ports("monitoring of hypervisors", (ONE_MONITOR_PORT,), senders),
                Ports("monitoring of hypervisors", (ONE_MONITOR_PORT,), senders, "udp"),
            ]
    if Role.HYPERVISOR in node.roles:
        open_ports.append(Ports("live migration", (MIGRATION_PORTS,), _hypervisor_addresses(site)))
        if frontend_addresses := tuple(control.address for control in control_nodes(site)):
            open_ports.append(Ports("consoles", (CONSOLE_PORTS,), frontend_addresses))
    return tuple(open_ports)


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return a node's variables for its roles as front-end, hypervisor, or both."""
    variables = _frontend_variables(site, node) if Role.CONTROL in node.roles else {}
    if Role.HYPERVISOR in node.roles:
        variables |= {
            **_repository_variables(site, node, "opennebula_node"),
            "opennebula_node_frontends": [control.name for control in control_nodes(site)],
            "opennebula_node_peers": _ssh_peers(site),
            "opennebula_node_addresses": _node_addresses(site),
        }
        if _has_hypervisor_with_dhcp(site):
            variables["opennebula_node_dhcp_subnets"] = list(site.service_subnets)
        if (datastore_folders := datastore_dirs(site, node.name)) != [DATASTORES]:
            variables["opennebula_node_datastore_folders"] = datastore_folders
        if volume := linked_volume(site, node.name):
            variables["opennebula_node_datastore_volume"] = volume
        if site.san and site.san.driver is SanDriver.LVM and node.name in site.cluster_nodes:
            variables["opennebula_node_lvm"] = True
        if node.name in host_failure.lvm_hosts(site):
            variables["opennebula_node_hold_volumes"] = True
        if node.name in host_failure.cluster_hosts(site):
            variables["opennebula_node_fence_history"] = True
        if starts.cache_percent(site):
            variables["opennebula_node_image_cache"] = True
        if any(network.bridge == "virbr0" for network in site.opennebula.virtual_networks.values()):
            variables["opennebula_node_keep_default_network"] = True
        mounts_nfs_on_demand = any(store.mounts_nfs for store in datastores(site).values())
        if nfs_mounts(site)[node.name] or mounts_nfs_on_demand:
            variables["opennebula_node_nfs"] = True
    return variables


def _frontend_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return a control node's variables for the role ``opennebula_frontend``.

    The first control node is the active front-end, and the others are on standby. Variables of
    optional features are set only if the site uses them, so that the role's defaults apply
    otherwise.
    """
    opennebula = site.opennebula
    controls = control_nodes(site)
    settings = (
        site.identity.oned_settings(opennebula.settings) if site.identity else opennebula.settings
    )
    settings = starts.with_scheduler_settings(site, settings)
    settings = with_reserved_ids(site, settings)
    variables: dict[str, Any] = {
        **_repository_variables(site, node, "opennebula_frontend"),
        "opennebula_frontend_active": node.name == controls[0].name,
        "opennebula_frontend_names": frontend_names(site, node),
        "opennebula_frontend_url": front_end_url(site),
        "opennebula_frontend_certificate": f"{TLS_FOLDER}/{CERTIFICATE}",
        "opennebula_frontend_address": node.address,
        "opennebula_frontend_password": Secret("vault_oneadmin_password"),
        "opennebula_frontend_settings": with_secrets(starts.with_cache_attribute(site, settings)),
        "opennebula_frontend_scheduler_settings": starts.scheduler_limits(site),
        "opennebula_frontend_dummy_drivers": any(
            host.drivers == "dummy" for host in opennebula.hosts.values()
        ),
        "opennebula_frontend_node_networks": list(site.service_subnets),
        "opennebula_frontend_closed_networks": _closed_networks(site),
        "opennebula_frontend_image_sources": list(opennebula.image_sources),
        "opennebula_frontend_upload_limit_gib": opennebula.upload_limit_gib,
        "opennebula_frontend_peers": _ssh_peers(site),
    }
    failure_handling = {
        "opennebula_frontend_fenced_hosts": host_failure.fenced_hosts(site),
        "opennebula_frontend_cluster_hosts": host_failure.cluster_hosts(site),
        "opennebula_frontend_lvm_hosts": host_failure.lvm_hosts(site),
    }
    variables |= {name: hosts for name, hosts in failure_handling.items() if hosts}
    if opennebula.allow_list:
        variables["opennebula_frontend_allow_list"] = dict(opennebula.allow_list)
    if opennebula.server_accounts:
        variables["opennebula_frontend_server_accounts"] = dict(opennebula.server_accounts)
    if secret_keys(opennebula.settings):
        variables["opennebula_frontend_secret_settings"] = True
    if datastore_location(site) != DATASTORES:
        variables["opennebula_frontend_datastore_folder"] = datastore_location(site)
    if volume := linked_volume(site, node.name):
        variables["opennebula_frontend_datastore_volume"] = volume
    if site.site.proxy:
        bypass_hosts = _proxy_bypass_hosts(site)
        variables["opennebula_frontend_proxy"] = site.site.proxy.url
        variables["opennebula_frontend_proxy_direct"] = [*no_proxy_entries(site), *bypass_hosts]
    if site.workers or site.ec2:
        variables["opennebula_frontend_workers"] = True
    if paced := starts.paced_workers(site):
        variables["opennebula_frontend_paced_workers"] = paced
        variables["opennebula_frontend_opportunistic_workers"] = starts.opportunistic_workers(site)
    if percent := starts.cache_percent(site):
        variables["opennebula_frontend_image_cache_percent"] = percent
    ha_pair = front_end_pair(site)
    if ha_pair is not None:
        variables |= {
            "opennebula_frontend_failover_address": str(ha_pair.address.ip),
            "opennebula_frontend_failover_hosts": [member.name for member in ha_pair.nodes],
            "opennebula_frontend_address": str(ha_pair.address.ip),
        }
    if opennebula.database is OpenNebulaDatabase.MARIADB:
        database_nodes = site.database_nodes
        variables["opennebula_frontend_db_backend"] = "mysql"
        # The local server if there is one, else the first: Galera's members have the same data.
        variables["opennebula_frontend_db_server"] = (
            "localhost"
            if node.name in database_nodes or not database_nodes
            else site.resolved[database_nodes[0]].address
        )
        variables["opennebula_frontend_db_password"] = Secret("vault_opennebula_db_password")
    return variables


def _closed_networks(site: Site) -> list[str]:
    """Return the site's subnets, and its BMCs and fence devices, which may lie outside them."""
    equipment = set()
    for node in site.resolved.values():
        equipment |= {device.options.get("ip") for device in node.fence}
        if node.board:
            equipment.add(urlsplit(node.board.url).hostname)
    return [*site.subnets, *sorted(filter(None, equipment))]


def _proxy_bypass_hosts(site: Site) -> list[str]:
    """Return the names and addresses of the site that the front-end reaches without the proxy.

    They are listed one by one, because curl on EL 8 and 9 does not understand subnets. Pure
    hypervisors are left out: they serve no files, and oned need not restart for each new one.
    """
    hosts = []
    for node in site.resolved.values():
        if set(node.roles) != {Role.HYPERVISOR}:
            hosts += [node.name, node.address]
    for network in site.networks.values():
        hosts += [str(vip) for vip in network.service_addresses.values()]
    return hosts
