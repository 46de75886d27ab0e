"""A release's packages, repositories and proxy settings, for install media and roles."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from string import Template
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from b2ct.derived.once import cache_per_site
from b2ct.model.nodes.install import Package, UrlType
from b2ct.model.nodes.proxy import matches_destination
from b2ct.model.nodes.releases import Family, Release, el_repositories
from b2ct.model.opennebula.lines import repository_address
from b2ct.model.resolved import ResolvedNode
from b2ct.model.service import Secret
from b2ct.model.site import Site
from b2ct.model.types import Role

OPENNEBULA_REPO: Final = "opennebula"
#: Roles configure these repositories themselves, and trust only a key with a known fingerprint.
PINNED_REPOS: Final = (OPENNEBULA_REPO, "cernvm")
_DEBIAN_SECURITY_URL: Final = "https://deb.debian.org/debian-security"


@dataclass(frozen=True)
class PackageSource:
    """A package repository other than the distribution's own.

    ``url`` never contains credentials. ``login`` is ``user:password``, or empty.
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
    """Return a URL without its ``user:password@``, and those credentials."""
    scheme, _, after_scheme = url.partition("://")
    authority, slash, path = after_scheme.partition("/")
    login, _, host = authority.rpartition("@")
    return f"{scheme}://{host}{slash}{path}", unquote(login)


def needs_opennebula(roles: Iterable[Role]) -> bool:
    """Return whether a node with these roles gets OpenNebula's packages."""
    return not {Role.CONTROL, Role.HYPERVISOR}.isdisjoint(roles)


def opennebula_source(site: Site, release: Release) -> PackageSource:
    """Return OpenNebula's repository for a release."""
    cloud = site.opennebula
    url, login = split_login(repository_address(cloud.repository, cloud.version, release))
    return PackageSource(
        name=OPENNEBULA_REPO,
        title=f"OpenNebula {cloud.version}",
        url=url,
        gpg_key=cloud.gpg_key,
        suite="stable",
        components=("opennebula",),
        signed_metadata=True,
        login=Secret(cloud.repository_login) if cloud.repository_login else login,
    )


def custom_sources(site: Site, release: Release) -> tuple[PackageSource, ...]:
    """Return the entries of ``install.repositories`` that apply to a release."""
    arch = "amd64" if release.family is Family.DEBIAN else "x86_64"

    def expand(text: str) -> str:
        return text.replace("{major}", str(release.major)).replace("{arch}", arch)

    return tuple(
        PackageSource(
            name=repository.name,
            title=repository.name,
            url=split_login(expand(repository.url))[0],
            gpg_key=expand(repository.gpg_key),
            suite=repository.suite,
            components=repository.components,
            signed_metadata=repository.signed_metadata,
            login=Secret(repository.login) if repository.login else split_login(repository.url)[1],
            url_type=repository.dnf_option,
        )
        for repository in site.install.repositories
        if repository.family in (None, release.family)
    )


def media_sources(site: Site, release: Release) -> tuple[PackageSource, ...]:
    """Return the repositories that the install media configure.

    The deployment adds the others, because install media carry no credentials and do not check key
    fingerprints.
    """
    return tuple(
        source
        for source in custom_sources(site, release)
        if source.name not in PINNED_REPOS
        and not source.login
        and not split_login(source.gpg_key)[1]
    )


def security_mirror(site: Site, release: Release) -> str:
    """Return the URL of the security updates for a Debian release."""
    mirror = site.install.mirrors.get(release.id)
    return (mirror.security if mirror else None) or _DEBIAN_SECURITY_URL


def repository_indexes(site: Site, node: ResolvedNode) -> dict[str, Secret | str]:
    """Map the URL of each of a node's repository indexes (apt or dnf) to its credentials."""
    release = node.release
    is_debian = release.family is Family.DEBIAN

    def index_url(url: str, suite: str = "", url_type: UrlType = UrlType.BASEURL) -> str:
        """Return the URL of the first file that apt or dnf downloads from a repository.

        A dnf metalink or mirror list is itself that file.
        """
        if is_debian:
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
        folder, separator, query = url.partition("?")
        return f"{folder.rstrip('/')}/repodata/repomd.xml{separator}{query}"

    if is_debian:
        security_index = index_url(security_mirror(site, release), f"{release.suite}-security")
        mirror_indexes = [index_url(node.mirror, release.suite), security_index]
    else:
        mirror_indexes = [
            index_url(f"{node.mirror}/{path}") for _, path in el_repositories(release.major)
        ]
    opennebula_sources = [opennebula_source(site, release)] if needs_opennebula(node.roles) else []
    mirror_logins: dict[str, Secret | str] = dict(map(split_login, mirror_indexes))
    return mirror_logins | {
        index_url(source.url, source.suite, source.url_type): source.login
        for source in (*opennebula_sources, *custom_sources(site, release))
    }


def custom_packages(site: Site, release: Release) -> tuple[Package, ...]:
    """Return the entries of ``install.packages`` that a release installs.

    An entry is left out if it, or its repository, is for another OS family. Debian gets no package
    groups.
    """
    source_names = {None, *(source.name for source in custom_sources(site, release))}
    return tuple(
        package
        for package in site.install.packages
        if package.family in (None, release.family)
        and not package.excluded
        and package.repository in source_names
        and not (package.is_group and release.family is Family.DEBIAN)
    )


def excluded_packages(site: Site) -> tuple[str, ...]:
    """Return the packages, or patterns of them, that Enterprise Linux's installer leaves out."""
    packages = site.install.packages
    return tuple(
        package.excluded
        for package in packages
        if package.excluded and package.family is not Family.DEBIAN
    )


def distribution_packages(site: Site, release: Release) -> tuple[str, ...]:
    """Return the names in ``install.packages`` that come from the distribution itself."""
    return tuple(
        package.name for package in custom_packages(site, release) if package.repository is None
    )


@cache_per_site
def no_proxy_entries(site: Site) -> tuple[str, ...]:
    """Return the domains, hosts and subnets that are reached without the site's proxy.

    The servers in site.yml that match one of these are also listed by host name, because apt
    understands neither domains nor subnets, and curl before 7.86 no subnets.
    """
    if site.site.proxy is None:
        return ()
    cloud = site.opennebula
    install = site.install
    no_proxy = ["localhost", "127.0.0.1", "::1", f".{site.site.domain}", *cloud.names]
    no_proxy += [*site.subnets, *site.site.proxy.direct]
    urls = [
        *(url for mirror in install.mirrors.values() for url in (mirror.url, mirror.security)),
        *(source.url for release in site.releases for source in custom_sources(site, release)),
        *(cloud.repository, site.cvmfs.package_repository),
        *(image.path for image in cloud.images.values()),
    ]
    http_urls = (url for url in urls if url and url.startswith(("http://", "https://")))
    hosts = (
        urlsplit(url).hostname or "" for url in http_urls if matches_destination(url, no_proxy)
    )
    return tuple(dict.fromkeys([*no_proxy, *hosts]))


def proxy_for(site: Site, url: str) -> str:
    """Return the URL of the proxy that nodes use for ``url``; empty if they connect directly."""
    proxy = site.site.proxy
    return "" if proxy is None or matches_destination(url, no_proxy_entries(site)) else proxy.url


def package_access(site: Site, release: Release) -> dict[str, Any]:
    """Return the options of the Ansible module ``package_access`` for the nodes of a release.

    They are the proxy, the hosts that bypass it, the trusted CA certificates, and on Enterprise
    Linux the package mirror.
    """
    mirror = site.install.mirrors.get(release.id) if release.family is Family.EL else None
    return {
        "proxy": site.site.proxy.url if site.site.proxy else "",
        "direct": list(no_proxy_entries(site)),
        "trust": list(site.site.trust),
        # Omit a mirror with credentials: every user on a node can read the distribution's repo
        # files.
        "mirror": mirror.url if mirror and not split_login(mirror.url)[1] else "",
    }
