"""The packages and repositories of a release, and the way to them: for media and roles."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from string import Template
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from b2ct.derived.once import once
from b2ct.model.nodes.install import Package, UrlType
from b2ct.model.nodes.proxy import is_among
from b2ct.model.nodes.releases import Family, Release, trees
from b2ct.model.opennebula.lines import repository_address
from b2ct.model.resolved import ResolvedNode
from b2ct.model.service import Secret
from b2ct.model.site import Site
from b2ct.model.types import Role

OPENNEBULA: Final = "opennebula"
#: Roles write the repositories with these names, and trust only the key with a known fingerprint.
PINNED: Final = (OPENNEBULA, "cernvm")
_SECURITY: Final = "https://deb.debian.org/debian-security"


@dataclass(frozen=True)
class Source:
    """A repository besides the distribution's.

    ``url`` never has a login. ``login`` is ``user:password``, or empty.
    """

    name: str
    title: str
    url: str
    gpg_key: str
    suite: str
    components: tuple[str, ...]
    signed_metadata: bool
    login: Secret | str
    url_type: UrlType = UrlType.BASEURL


def split_login(url: str) -> tuple[str, str]:
    """Return an address without its ``user:password@``, and that login."""
    scheme, _, rest = url.partition("://")
    server, slash, path = rest.partition("/")
    login, _, host = server.rpartition("@")
    return f"{scheme}://{host}{slash}{path}", unquote(login)


def needs_opennebula(roles: Iterable[Role]) -> bool:
    """Return whether a node with these roles gets OpenNebula's packages."""
    return not {Role.CONTROL, Role.HYPERVISOR}.isdisjoint(roles)


def opennebula_source(site: Site, release: Release) -> Source:
    """Return OpenNebula's repository for a release."""
    cloud = site.opennebula
    url, login = split_login(repository_address(cloud.repository, cloud.version, release))
    return Source(
        name=OPENNEBULA,
        title=f"OpenNebula {cloud.version}",
        url=url,
        gpg_key=cloud.gpg_key,
        suite="stable",
        components=("opennebula",),
        signed_metadata=True,
        login=Secret(cloud.repository_login) if cloud.repository_login else login,
    )


def own_sources(site: Site, release: Release) -> tuple[Source, ...]:
    """Return those of ``install.repositories`` that are for a release."""
    arch = "amd64" if release.family is Family.DEBIAN else "x86_64"

    def fill(text: str) -> str:
        return text.replace("{major}", str(release.major)).replace("{arch}", arch)

    return tuple(
        Source(
            name=one.name,
            title=one.name,
            url=split_login(fill(one.url))[0],
            gpg_key=fill(one.gpg_key),
            suite=one.suite,
            components=one.components,
            signed_metadata=one.signed_metadata,
            login=Secret(one.login) if one.login else split_login(one.url)[1],
            url_type=one.dnf_option,
        )
        for one in site.install.repositories
        if one.family in (None, release.family)
    )


def media_sources(site: Site, release: Release) -> tuple[Source, ...]:
    """Return the repositories that a medium configures.

    The deployment adds the others: a medium carries no login, and checks no key's fingerprint.
    """
    return tuple(
        source
        for source in own_sources(site, release)
        if source.name not in PINNED and not source.login and not split_login(source.gpg_key)[1]
    )


def security_mirror(site: Site, release: Release) -> str:
    """Return the address of the security updates of a release of Debian."""
    mirror = site.install.mirrors.get(release.id)
    return (mirror.security if mirror else None) or _SECURITY


def indexes(site: Site, node: ResolvedNode) -> dict[str, Secret | str]:
    """Return the file that apt or dnf reads first of each repository of a node, with its login."""
    release = node.release
    debian = release.family is Family.DEBIAN

    def index(url: str, suite: str = "", url_type: UrlType = UrlType.BASEURL) -> str:
        if debian:
            # A suite that ends in a slash is a folder of a flat repository: sources.list(5).
            folder = suite.lstrip("./") if suite.endswith("/") else f"dists/{suite}/"
            return f"{url.rstrip('/')}/{folder}Release"
        major = str(release.major)
        url = Template(url).safe_substitute(
            basearch="x86_64",
            arch="x86_64",
            releasever=major,
            releasever_major=major,
            stream=f"{major}-stream",
        )
        if url_type is not UrlType.BASEURL:
            return url
        folder, mark, query = url.partition("?")
        return f"{folder.rstrip('/')}/repodata/repomd.xml{mark}{query}"

    if debian:
        security = index(security_mirror(site, release), f"{release.suite}-security")
        mirrors = [index(node.mirror, release.suite), security]
    else:
        mirrors = [index(f"{node.mirror}/{path}") for _, path in trees(release.major)]
    cloud = [opennebula_source(site, release)] if needs_opennebula(node.roles) else []
    found: dict[str, Secret | str] = dict(map(split_login, mirrors))
    return found | {
        index(source.url, source.suite, source.url_type): source.login
        for source in (*cloud, *own_sources(site, release))
    }


def own_packages(site: Site, release: Release) -> tuple[Package, ...]:
    """Return those of ``install.packages`` that are for a release."""
    sources = {None, *(source.name for source in own_sources(site, release))}
    return tuple(
        package
        for package in site.install.packages
        if package.family in (None, release.family)
        and package.repository in sources
        and not (package.is_group and release.family is Family.DEBIAN)
    )


def distribution_packages(site: Site, release: Release) -> tuple[str, ...]:
    """Return the names of the site's further packages that the distribution itself has."""
    return tuple(one.name for one in own_packages(site, release) if one.repository is None)


@once
def direct(site: Site) -> tuple[str, ...]:
    """Return the domains, hosts and subnets that are reached without the site's proxy.

    Those servers of this file that are among them are listed once more, as hosts: apt knows
    neither domains nor subnets, and curl before 7.86 no subnets.
    """
    if site.site.proxy is None:
        return ()
    cloud = site.opennebula
    install = site.install
    inside = ["localhost", "127.0.0.1", "::1", f".{site.site.domain}", *cloud.names]
    inside += [*site.subnets, *site.site.proxy.direct]
    addresses = [
        *(url for mirror in install.mirrors.values() for url in (mirror.url, mirror.security)),
        *(one.url for release in site.releases for one in own_sources(site, release)),
        *(cloud.repository, site.cvmfs.package_repository),
        *(image.path for image in cloud.images.values()),
    ]
    web = (url for url in addresses if url and url.startswith(("http://", "https://")))
    hosts = (urlsplit(url).hostname or "" for url in web if is_among(url, inside))
    return tuple(dict.fromkeys([*inside, *hosts]))


def proxy_for(site: Site, url: str) -> str:
    """Return the address of the proxy through which nodes reach an address; empty if none."""
    proxy = site.site.proxy
    return "" if proxy is None or is_among(url, direct(site)) else proxy.url


def package_access(site: Site, release: Release) -> dict[str, Any]:
    """Return the options of the module ``package_access`` for the nodes of a release."""
    mirror = site.install.mirrors.get(release.id) if release.family is Family.EL else None
    return {
        "proxy": site.site.proxy.url if site.site.proxy else "",
        "direct": list(direct(site)),
        "trust": list(site.site.trust),
        # Every user of a node can read the vendor's files, so they get no login.
        "mirror": mirror.url if mirror and not split_login(mirror.url)[1] else "",
    }
