"""The roles ``squid``, ``wpad`` and ``cvmfs_client``: the cache nodes and their clients."""

from __future__ import annotations

from typing import Any

from b2ct.derived.once import cache_per_site
from b2ct.derived.sources import no_proxy_entries, proxy_for
from b2ct.derived.stratum_ones import CDN_DOMAIN, acl_entry_matches, host_of, site_server_urls
from b2ct.derived.vpn import host_and_port
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.ports import HTTP_PORT, SQUID_ICP_PORT, SQUID_PORT, SQUID_SNMP_PORT
from b2ct.model.service import Ports


@cache_per_site
def cache_addresses(site: Site) -> dict[str, str]:
    """Return the addresses of the cache nodes on the service network, by name."""
    return {name: node.address for name, node in site.resolved.items() if Role.CACHE in node.roles}


def proxies(site: Site) -> list[str]:
    """Return the caches as ``address:port``."""
    return [host_and_port(address, SQUID_PORT) for address in cache_addresses(site).values()]


def stratum_ones(site: Site) -> list[str]:
    """Return the CVMFS Stratum 1 servers that the Squid caches may fetch from.

    These are ``cvmfs.stratum_ones`` (by default the known servers and the CDN), plus the servers of
    the site's own CVMFS domains.
    """
    chosen_hosts = site.cvmfs.stratum_ones
    if chosen_hosts is None:
        default_urls = (url for urls in site_server_urls(site).values() for url in urls)
        chosen_hosts = (*map(host_of, default_urls), CDN_DOMAIN)
    domain_hosts = (
        host_of(url) for domain in site.cvmfs.domains.values() for url in domain.servers
    )
    hosts = list(dict.fromkeys([*chosen_hosts, *domain_hosts]))
    # Squid rejects a list with a host and a domain that contains it.
    return [
        host
        for host in hosts
        if not any(other != host and acl_entry_matches(other, host) for other in hosts)
    ]


def allowed_hosts(site: Site) -> list[str]:
    """Return all hosts that the caches fetch from."""
    squid = site.squid
    conditions = site.belle2.conditions_servers
    hosts = [*stratum_ones(site), *conditions, *squid.images, *squid.packages, *squid.destinations]
    return list(dict.fromkeys(hosts))


def client_networks(site: Site) -> list[str]:
    """Return the networks that may use the caches: those of the site, and the configured ones."""
    return list(dict.fromkeys([*site.subnets, *map(str, site.squid.clients)]))


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the ports of a cache node, and of a control node that serves wpad.dat."""
    open_ports = list(_squid_ports(site, node)) if Role.CACHE in node.roles else []
    if Role.CONTROL in node.roles and site.squid.wpad and cache_addresses(site):
        open_ports.append(Ports("wpad", (HTTP_PORT,), tuple(client_networks(site))))
    return tuple(open_ports)


def _squid_ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return a cache node's ports: Squid for clients, ICP for other caches, and SNMP."""
    open_ports = [Ports("squid", (SQUID_PORT,), tuple(client_networks(site)))]
    if siblings := [
        address for name, address in cache_addresses(site).items() if name != node.name
    ]:
        open_ports.append(Ports("squid siblings", (SQUID_ICP_PORT,), tuple(siblings), "udp"))
    if site.squid.monitors:
        monitors = tuple(map(str, site.squid.monitors))
        open_ports.append(Ports("squid SNMP", (SQUID_SNMP_PORT,), monitors, "udp"))
    return tuple(open_ports)


def site_variables(site: Site) -> dict[str, Any]:
    """Return the settings of the caches and of their clients, which are the same everywhere."""
    squid = site.squid
    cvmfs = site.cvmfs
    worker_repositories = (
        name for pool in site.workers.values() for name in pool.needed_repositories
    )
    variables: dict[str, Any] = {
        "squid_flavour": squid.flavour.value,
        "squid_client_networks": client_networks(site),
        "squid_monitors": [str(subnet) for subnet in squid.monitors],
        "squid_stratum_ones": stratum_ones(site),
        "squid_conditions_servers": list(site.belle2.conditions_servers),
        "squid_image_hosts": list(squid.images),
        "squid_package_hosts": list(squid.packages),
        "squid_further_hosts": list(squid.destinations),
        "squid_tunnels": squid.tunnels,
        "squid_memory": squid.memory,
        "squid_maximum_object": squid.maximum_object,
        "wpad_proxies": proxies(site) if squid.wpad else [],
        "wpad_hosts": allowed_hosts(site),
        "wpad_names": [
            "wpad",
            "grid-wpad",
            f"wpad.{site.site.domain}",
            f"grid-wpad.{site.site.domain}",
        ],
        "cvmfs_client_repositories": list(
            dict.fromkeys([*cvmfs.repositories, *worker_repositories])
        ),
        "cvmfs_client_proxies": [f"http://{proxy}" for proxy in proxies(site)],
        "cvmfs_client_quota": cvmfs.quota,
        "cvmfs_client_cache": cvmfs.cache,
        "cvmfs_client_domains": {
            name: {"servers": list(domain.servers), "keys": list(domain.keys)}
            for name, domain in cvmfs.domains.items()
        },
    }
    if site.site.proxy:
        variables["squid_parent"] = site.site.proxy.url
        variables["squid_parent_direct"] = list(no_proxy_entries(site))
        if cvmfs.package_repository and not proxy_for(site, cvmfs.package_repository):
            variables["cvmfs_client_package_direct"] = True
    if squid.size is not None:
        variables["squid_cache_size"] = squid.size
    package_source = {
        "cvmfs_client_package_repository": cvmfs.package_repository,
        "cvmfs_client_key_url": cvmfs.gpg_key,
        "cvmfs_client_key_fingerprint": cvmfs.gpg_fingerprint,
    }
    return variables | {name: value for name, value in package_source.items() if value is not None}


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the name and the siblings of a cache node."""
    if Role.CACHE not in node.roles:
        return {}
    return {
        "squid_visible_name": node.fqdn,
        "squid_siblings": [
            address for name, address in cache_addresses(site).items() if name != node.name
        ],
    }
