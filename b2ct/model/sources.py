"""The package repositories of a release or node: for media, roles and the precheck."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final
from urllib.parse import unquote

from b2ct.model.lines import repository_address
from b2ct.model.releases import Family, Release, trees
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

    def index(url: str, suite: str = "") -> str:
        return f"{url.rstrip('/')}/" + (
            f"dists/{suite}/Release" if debian else "repodata/repomd.xml"
        )

    if debian:
        security = index(security_mirror(site, release), f"{release.suite}-security")
        mirrors = [index(node.mirror, release.suite), security]
    else:
        mirrors = [index(f"{node.mirror}/{path}") for _, path in trees(release.major)]
    cloud = [opennebula_source(site, release)] if needs_opennebula(node.roles) else []
    found: dict[str, Secret | str] = dict(map(split_login, mirrors))
    return found | {
        index(source.url, source.suite): source.login
        for source in (*cloud, *own_sources(site, release))
    }
