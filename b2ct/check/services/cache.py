"""Rules about the Squid cache and CVMFS: allowed clients and destinations, and the cache's size."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final
from urllib.parse import urlsplit

from b2ct.check.report import Report, short_list
from b2ct.derived.stratum_ones import (
    CONFIG_REPOSITORY,
    acl_entry_matches,
    domain_of,
    host_of,
    port_of,
    site_server_urls,
)
from b2ct.documents.yaml_path import YamlPath
from b2ct.inventory.roles.cache import allowed_hosts
from b2ct.model import (
    Family,
    Role,
    SquidFlavour,
    Volume,
    format_size,
    merged_hardware,
)
from b2ct.model.ports import SQUID_DESTINATION_PORTS

#: Where each flavour keeps its objects.
_CACHE_DIR_BY_FLAVOUR: Final = {
    SquidFlavour.DISTRIBUTION: "/var/spool/squid",
    SquidFlavour.FRONTIER: "/var/cache/squid",
}
#: The fraction of a dedicated volume that Squid may fill; the rest is for its index and the file
#: system (Squid's own advice).
_OWN_VOLUME_SHARE: Final = 0.8
#: The fraction of a volume that it shares with the system, as in the role ``squid``.
_SYSTEM_VOLUME_SHARE: Final = 0.5
_SYSTEM_MOUNTS: Final = ("/", "/var", "/var/spool", "/var/cache")
_MIN_CACHE_BYTES: Final = 1 << 30
#: The shortest allowed prefix by IP version: a larger network belongs to more than one site.
_MIN_PREFIX_LENGTH: Final = {4: 8, 6: 24}


def _cache_volume(volumes: Mapping[str, Volume], cache_dir: str) -> tuple[str, int | None, int]:
    """Return (mount point, size, usable percentage) of the volume that holds ``cache_dir``.

    The size is None if it is unknown, as with ``size: rest``. Squid may fill less of a volume that
    it shares with the system.
    """
    mount = ""
    size = None
    for volume in volumes.values():
        volume_mount = volume.mount
        if volume_mount is None or not f"{cache_dir}/".startswith(volume_mount.rstrip("/") + "/"):
            continue
        if len(volume_mount) > len(mount):
            mount = volume_mount
            size = volume.size if isinstance(volume.size, int) else None
    share = _SYSTEM_VOLUME_SHARE if mount in _SYSTEM_MOUNTS else _OWN_VOLUME_SHARE
    return mount, size, round(share * 100)


def check_size(report: Report) -> None:
    """Check that Squid's disk cache is at least 1 GiB, and fits on each cache node's volume."""
    cache_size = report.site.squid.size
    if cache_size is not None and cache_size < _MIN_CACHE_BYTES:
        report.problem(
            ("squid", "size"),
            f"{format_size(cache_size)} is too little for a disk cache",
            "give 1GiB or more, or remove this setting",
        )
        return
    cache_dir = _CACHE_DIR_BY_FLAVOUR[report.site.squid.flavour]
    for name in report.site.with_role(Role.CACHE):
        node = report.site.nodes[name]
        mount, volume_size, percent = _cache_volume(
            merged_hardware(report.site, node).volumes, cache_dir
        )
        if volume_size is None:
            continue
        max_size = volume_size * percent // 100
        volume_text = f"{mount} of {name} has {format_size(volume_size)}"
        if cache_size is not None and cache_size > max_size:
            report.problem(
                ("squid", "size"),
                f"{format_size(cache_size)} does not fit: {volume_text}, of which the cache may"
                f" fill {percent} %, that is {format_size(max_size)}",
                f"write less, or give the node a larger volume at {cache_dir}",
                depends_on=[("nodes", name), ("hardware",)],
            )
        elif mount in _SYSTEM_MOUNTS:
            report.note(
                ("nodes", name),
                f"its cache shares {mount} with the system",
                f"give it a volume of its own: mount: {cache_dir}",
                depends_on=[("hardware",)],
            )


def check_client_subnets(report: Report) -> None:
    """Check that neither the cache nor its statistics are open to overly large subnets."""
    for key, subnets in (
        ("clients", report.site.squid.clients),
        ("monitors", report.site.squid.monitors),
    ):
        for position, subnet in enumerate(subnets):
            if subnet.prefixlen < _MIN_PREFIX_LENGTH[subnet.version]:
                report.problem(
                    ("squid", key, position),
                    f"{subnet} is larger than any site: an open proxy is abused within hours",
                    "name the networks of the nodes and VMs that use the cache",
                )


def check_destinations(report: Report) -> None:
    """Check that no list of hosts that Squid may reach has an entry that another one covers.

    Also check that ``squid.tunnels`` has at least one host to tunnel to.
    """
    site = report.site
    host_lists: tuple[tuple[YamlPath, Iterable[str]], ...] = (
        (("squid", "images"), site.squid.images),
        (("squid", "packages"), site.squid.packages),
        (("squid", "destinations"), site.squid.destinations),
        (("cvmfs", "stratum_ones"), site.cvmfs.stratum_ones or ()),
        (("belle2", "conditions_servers"), site.belle2.conditions_servers),
    )
    for path, hosts in host_lists:
        position_by_host: dict[str, int] = {}
        for position, host in enumerate(hosts):
            covering_entry = next(
                (
                    earlier_host
                    for earlier_host in position_by_host
                    if acl_entry_matches(earlier_host, host)
                ),
                None,
            )
            if covering_entry is not None:
                report.problem(
                    (*path, position),
                    f"{host!r} is covered by {covering_entry!r}"
                    f" on line {report.line((*path, position_by_host[covering_entry]))} already",
                    "remove one of the two",
                )
            position_by_host.setdefault(host, position)
    squid = site.squid
    if squid.tunnels and not (squid.images or squid.packages or squid.destinations):
        report.problem(
            ("squid", "tunnels"),
            "no host is named that clients could tunnel to",
            "name hosts in images, packages or destinations, or remove this setting",
        )


def check_flavour(report: Report) -> None:
    """Check that frontier-squid is used only on EL, and with an extra repository for it."""
    if report.site.squid.flavour is not SquidFlavour.FRONTIER:
        return
    site = report.site
    non_el_nodes = [
        name
        for name in site.with_role(Role.CACHE)
        if site.release_of(site.nodes[name]).family is not Family.EL
    ]
    if non_el_nodes:
        report.problem(
            ("squid", "flavour"),
            f"frontier-squid is packaged for EL only, {short_list(non_el_nodes)} runs"
            " another release",
            "choose distribution, or an EL release for the node",
            depends_on=[("nodes", non_el_nodes[0], "release"), ("install", "release")],
        )
    elif not site.install.repositories:
        report.problem(
            ("squid", "flavour"),
            "install.repositories is empty, and no distribution has frontier-squid",
            "add the repository that has it, with its gpg_key",
            depends_on=[("install", "repositories")],
        )


def check_cvmfs(report: Report) -> None:
    """Check that CVMFS clients have a cache node, and that no repository is listed twice."""
    site = report.site
    section = site.cvmfs
    if section.clients and not site.with_role(Role.CACHE):
        report.note(
            ("cvmfs", "clients"),
            "no node has the role cache, so the clients will ask the stratum-1 servers directly",
            "give a node roles: [cache]",
            depends_on=[("nodes",)],
        )
    seen_repositories: set[str] = set()
    for position, repository in enumerate(section.repositories):
        if repository in seen_repositories:
            report.problem(
                ("cvmfs", "repositories", position), f"{repository!r} is named twice", "remove one"
            )
        seen_repositories.add(repository)


def check_stratum_ones(report: Report) -> None:
    """Note CVMFS servers that the cache refuses: one refusal makes a client bypass it."""
    site = report.site
    if not site.with_role(Role.CACHE):
        return
    allowed_entries = allowed_hosts(site)
    urls_by_repository = site_server_urls(site)
    refused_hosts: dict[str, list[str]] = {}
    for repository, urls in urls_by_repository.items():
        refused_hosts[repository] = [
            host
            for host in map(host_of, urls)
            if not any(acl_entry_matches(entry, host) for entry in allowed_entries)
        ]
    refused_config_hosts = refused_hosts.pop(CONFIG_REPOSITORY, [])
    _note_refused_servers(
        report, f"{CONFIG_REPOSITORY}, which has the clients' configuration", refused_config_hosts
    )
    affected_repositories = [name for name, hosts in refused_hosts.items() if hosts]
    _note_refused_servers(
        report,
        short_list(affected_repositories),
        [host for name in affected_repositories for host in refused_hosts[name]],
    )
    # Any of these hosts may be the server of a repository that b2ct does not know.
    if site.cvmfs.stratum_ones or site.squid.destinations:
        return
    repository_lists: dict[YamlPath, Iterable[str]] = {
        ("cvmfs", "repositories"): site.cvmfs.repositories
    }
    for name, workers in site.workers.items():
        repository_lists["workers", name, "repositories"] = workers.repositories or ()
    for path, repositories in repository_lists.items():
        for position, name in enumerate(repositories):
            if not urls_by_repository[name]:
                report.note(
                    (*path, position),
                    f"b2ct knows no server of {name}, so the cache may refuse it",
                    "add its servers to squid.destinations; if the clients do not know them"
                    f" either, write them under cvmfs.domains as {domain_of(name)}",
                    depends_on=[("cvmfs",), ("squid",)],
                )


def _note_refused_servers(report: Report, repositories: str, hosts: list[str]) -> None:
    """Note that ``cvmfs.stratum_ones`` omits these hosts of the repositories, if any."""
    if hosts:
        report.note(
            ("cvmfs", "stratum_ones"),
            f"it replaces b2ct's list, so the cache refuses servers of {repositories}, and clients"
            " go past the cache",
            "remove this setting and put your own hosts into squid.destinations, or add"
            f" {', '.join(dict.fromkeys(hosts))}",
            depends_on=[("cvmfs",), ("squid",)],
        )


def check_domain_servers(report: Report) -> None:
    """Note servers in ``cvmfs.domains`` whose URL scheme or port the cache refuses."""
    if not report.site.with_role(Role.CACHE):
        return
    for name, domain in report.site.cvmfs.domains.items():
        for position, url in enumerate(domain.servers):
            parts = urlsplit(url)
            if parts.scheme != "http" or port_of(url) not in SQUID_DESTINATION_PORTS:
                ports = ", ".join(map(str, SQUID_DESTINATION_PORTS))
                report.note(
                    ("cvmfs", "domains", name, "servers", position),
                    f"the cache refuses {parts.scheme}://{parts.netloc}, so clients go past it",
                    f"use http, with one of the ports {ports}",
                )


def check_has_cache_node(report: Report) -> None:
    """Note a ``squid`` section in a site that has no cache node."""
    site = report.site
    squid_settings = site.squid.model_fields_set
    if squid_settings and not site.with_role(Role.CACHE):
        report.note(
            ("squid",),
            "no node has the role cache, so this section is not used",
            "give a node roles: [cache], or remove the section",
            depends_on=[("nodes",)],
        )
