"""Rules about the cache and CVMFS: who may use it, what it may fetch, and whether it fits."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final
from urllib.parse import urlsplit

from b2ct.check.report import Report, short_list
from b2ct.derived.stratum_ones import (
    CONFIG_REPOSITORY,
    covers,
    domain_of,
    host_of,
    port_of,
    site_servers,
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
_FOLDERS: Final = {
    SquidFlavour.DISTRIBUTION: "/var/spool/squid",
    SquidFlavour.FRONTIER: "/var/cache/squid",
}
#: The part of its own partition that squid may fill; the rest is for its index and the
#: file system (Squid's own advice).
_OWN_SHARE: Final = 0.8
#: The same where it shares a partition with the system, as the role ``squid`` does it.
_SYSTEM_SHARE: Final = 0.5
_SYSTEM: Final = ("/", "/var", "/var/spool", "/var/cache")
_LEAST: Final = 1 << 30
#: Shortest prefixes: a larger network than this belongs to more than one site.
_WIDEST: Final = {4: 8, 6: 24}


def _room(volumes: Mapping[str, Volume], folder: str) -> tuple[str, int | None, int]:
    """Return where squid's cache is: mount point, size (None: rest), usable per cent."""
    mount = ""
    size = None
    for volume in volumes.values():
        here = volume.mount
        if here is None or not f"{folder}/".startswith(here.rstrip("/") + "/"):
            continue
        if len(here) > len(mount):
            mount = here
            size = volume.size if isinstance(volume.size, int) else None
    share = _SYSTEM_SHARE if mount in _SYSTEM else _OWN_SHARE
    return mount, size, round(share * 100)


def size(report: Report) -> None:
    """The disk cache fits on the volume that it will lie on, and is worth having."""
    configured = report.site.squid.size
    if configured is not None and configured < _LEAST:
        report.problem(
            ("squid", "size"),
            f"{format_size(configured)} is too little for a disk cache",
            "give 1GiB or more, or remove this setting",
        )
        return
    folder = _FOLDERS[report.site.squid.flavour]
    for name in report.site.with_role(Role.CACHE):
        node = report.site.nodes[name]
        mount, volume, percent = _room(merged_hardware(report.site, node).volumes, folder)
        if volume is None:
            continue
        most = volume * percent // 100
        where = f"{mount} of {name} has {format_size(volume)}"
        if configured is not None and configured > most:
            report.problem(
                ("squid", "size"),
                f"{format_size(configured)} does not fit: {where}, of which the cache may fill"
                f" {percent} %, that is {format_size(most)}",
                f"write less, or give the node a larger volume at {folder}",
                depends_on=[("nodes", name), ("hardware",)],
            )
        elif mount in _SYSTEM:
            report.note(
                ("nodes", name),
                f"its cache shares {mount} with the system",
                f"give it a volume of its own: mount: {folder}",
                depends_on=[("hardware",)],
            )


def clients(report: Report) -> None:
    """Nobody opens the cache, or its statistics, to the world."""
    for key, subnets in (
        ("clients", report.site.squid.clients),
        ("monitors", report.site.squid.monitors),
    ):
        for position, subnet in enumerate(subnets):
            if subnet.prefixlen < _WIDEST[subnet.version]:
                report.problem(
                    ("squid", key, position),
                    f"{subnet} is larger than any site: an open proxy is abused within hours",
                    "name the networks of the nodes and VMs that use the cache",
                )


def destinations(report: Report) -> None:
    """A host stands once in each list, and tunnels have somewhere to go."""
    site = report.site
    lists: tuple[tuple[YamlPath, Iterable[str]], ...] = (
        (("squid", "images"), site.squid.images),
        (("squid", "packages"), site.squid.packages),
        (("squid", "destinations"), site.squid.destinations),
        (("cvmfs", "stratum_ones"), site.cvmfs.stratum_ones or ()),
        (("belle2", "conditions_servers"), site.belle2.conditions_servers),
    )
    for path, hosts in lists:
        seen: dict[str, int] = {}
        for position, host in enumerate(hosts):
            above = next((other for other in seen if covers(other, host)), None)
            if above is not None:
                report.problem(
                    (*path, position),
                    f"{host!r} is covered by {above!r}"
                    f" on line {report.line((*path, seen[above]))} already",
                    "remove one of the two",
                )
            seen.setdefault(host, position)
    squid = site.squid
    if squid.tunnels and not (squid.images or squid.packages or squid.destinations):
        report.problem(
            ("squid", "tunnels"),
            "no host is named that clients could tunnel to",
            "name hosts in images, packages or destinations, or remove this setting",
        )


def flavour(report: Report) -> None:
    """frontier-squid exists for EL only, and in no repository of the distribution."""
    if report.site.squid.flavour is not SquidFlavour.FRONTIER:
        return
    site = report.site
    strangers = [
        name
        for name in site.with_role(Role.CACHE)
        if site.release_of(site.nodes[name]).family is not Family.EL
    ]
    if strangers:
        report.problem(
            ("squid", "flavour"),
            f"frontier-squid is packaged for EL only, {short_list(strangers)} runs another release",
            "choose distribution, or an EL release for the node",
            depends_on=[("nodes", strangers[0], "release"), ("install", "release")],
        )
    elif not site.install.repositories:
        report.problem(
            ("squid", "flavour"),
            "install.repositories is empty, and no distribution has frontier-squid",
            "add the repository that has it, with its gpg_key",
            depends_on=[("install", "repositories")],
        )


def cvmfs(report: Report) -> None:
    """CVMFS clients have a cache to ask, and every repository is named once."""
    site = report.site
    section = site.cvmfs
    if section.clients and not site.with_role(Role.CACHE):
        report.note(
            ("cvmfs", "clients"),
            "no node has the role cache, so the clients will ask the stratum-1 servers directly",
            "give a node roles: [cache]",
            depends_on=[("nodes",)],
        )
    seen: set[str] = set()
    for position, repository in enumerate(section.repositories):
        if repository in seen:
            report.problem(
                ("cvmfs", "repositories", position), f"{repository!r} is named twice", "remove one"
            )
        seen.add(repository)


def servers(report: Report) -> None:
    """The cache allows every server of every repository: one refusal sends a client past it."""
    site = report.site
    if not site.with_role(Role.CACHE):
        return
    allowed = allowed_hosts(site)
    known = site_servers(site)
    refused: dict[str, list[str]] = {}
    for repository, urls in known.items():
        refused[repository] = [
            host for host in map(host_of, urls) if not any(covers(entry, host) for entry in allowed)
        ]
    of_configuration = refused.pop(CONFIG_REPOSITORY, [])
    _refused(report, f"{CONFIG_REPOSITORY}, which has the clients' configuration", of_configuration)
    names = [name for name, hosts in refused.items() if hosts]
    _refused(report, short_list(names), [host for name in names for host in refused[name]])
    # Any of these hosts may be the server of a repository that b2ct does not know.
    if site.cvmfs.stratum_ones or site.squid.destinations:
        return
    lists: dict[YamlPath, Iterable[str]] = {("cvmfs", "repositories"): site.cvmfs.repositories}
    for name, one in site.workers.items():
        lists["workers", name, "repositories"] = one.repositories or ()
    for path, repositories in lists.items():
        for position, name in enumerate(repositories):
            if not known[name]:
                report.note(
                    (*path, position),
                    f"b2ct knows no server of {name}, so the cache may refuse it",
                    "add its servers to squid.destinations; if the clients do not know them"
                    f" either, write them under cvmfs.domains as {domain_of(name)}",
                    depends_on=[("cvmfs",), ("squid",)],
                )


def _refused(report: Report, repositories: str, hosts: list[str]) -> None:
    if hosts:
        report.note(
            ("cvmfs", "stratum_ones"),
            f"it replaces b2ct's list, so the cache refuses servers of {repositories}, and clients"
            " go past the cache",
            "remove this setting and put your own hosts into squid.destinations, or add"
            f" {', '.join(dict.fromkeys(hosts))}",
            depends_on=[("cvmfs",), ("squid",)],
        )


def own_servers(report: Report) -> None:
    """The cache can fetch from the servers of the site's own domains."""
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


def without_clients(report: Report) -> None:
    """Settings of the cache are used: some node has the role cache."""
    site = report.site
    keys = site.squid.model_fields_set
    if keys and not site.with_role(Role.CACHE):
        report.note(
            ("squid",),
            "no node has the role cache, so this section is not used",
            "give a node roles: [cache], or remove the section",
            depends_on=[("nodes",)],
        )
