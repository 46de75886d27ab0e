"""Rules about the proxy, the certificate authorities, and further packages."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Final
from urllib.parse import urlsplit

from b2ct.check.report import RELEASE_PATHS, Report, short_list
from b2ct.derived.sources import PINNED, own_sources, proxy_for
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Family, Role
from b2ct.text.suggest import did_you_mean

_PROXY: Final[YamlPath] = ("site", "proxy")
_PACKAGES: Final[YamlPath] = ("install", "packages")
_REPOSITORIES: Final[YamlPath] = ("install", "repositories")


def legacy(report: Report) -> None:
    """CentOS 6 and 7 get neither a proxy, nor authorities, nor packages of other repositories."""
    site = report.site
    old = short_list([release.title for release in site.releases if release.legacy])
    used: dict[YamlPath, object] = {_PROXY: site.site.proxy, ("site", "trust"): site.site.trust}
    for position, package in enumerate(site.install.packages):
        used[(*_PACKAGES, position, "repository")] = package.repository
    for path, value in used.items():
        if value and old:
            hint = "remove this setting, or put those nodes into a site of their own"
            message = f"this is not supported for {old}"
            report.problem(path, message, hint, depends_on=RELEASE_PATHS)


def proxy(report: Report) -> None:
    """The proxy must not be a node; dnf needs the same route to a key as to its packages."""
    site = report.site
    if site.site.proxy is None:
        return
    host = urlsplit(site.site.proxy.url).hostname
    for node in site.resolved.values():
        if host in (node.name, node.fqdn, node.address):
            report.problem(
                _PROXY,
                f"this is the node {node.name}, which would be its own proxy",
                "name the proxy of your institute; cache nodes then use it, too",
            )
    el = [release for release in site.releases if release.family is Family.EL]
    split = {
        source.name
        for release in el
        for source in own_sources(site, release)
        if proxy_for(site, source.url) != proxy_for(site, source.gpg_key)
    }
    for position, repository in enumerate(site.install.repositories):
        if repository.name in split and repository.name not in PINNED:
            report.problem(
                (*_REPOSITORIES, position, "gpg_key"),
                "only one of url and gpg_key is reached through the proxy, but dnf fetches both"
                " in the same way",
                "put the GPG key on the repository's server",
                depends_on=[_PROXY, ("networks",), *RELEASE_PATHS],
            )
    if (site.workers or site.cvmfs.clients) and not site.with_role(Role.CACHE):
        report.note(
            _PROXY,
            "CVMFS clients use only cache nodes as proxies, and the site has none",
            "give a node the role cache, or let the clients reach their servers directly",
            depends_on=[("nodes",)],
        )


def authorities(report: Report) -> None:
    """Each certificate of ``site.trust`` is that of an authority, and still valid."""
    for position, text in enumerate(report.site.site.trust):
        from cryptography import x509  # slow to load, and few sites need it

        for one in x509.load_pem_x509_certificates(text.encode()):
            path = ("site", "trust", position)
            name = one.subject.rfc4514_string()
            constraints = (
                extension.value
                for extension in one.extensions
                if isinstance(extension.value, x509.BasicConstraints)
            )
            if one.issuer != one.subject and not any(constraint.ca for constraint in constraints):
                hint = f"give the certificate of its CA, {one.issuer.rfc4514_string()}"
                report.fault(path, f"{name} is the certificate of a server or person", hint)
            elif one.not_valid_after_utc < datetime.now(UTC):
                when = f"{one.not_valid_after_utc:%Y-%m-%d}"
                report.note(path, f"{name} has expired on {when}", "get the present certificate")


def packages(report: Report) -> None:
    """Each further package is for some node, and says where it comes from if that is in doubt."""
    install = report.site.install
    families = {release.family for release in report.site.releases}
    repositories = {one.name: one for one in install.repositories if one.name not in PINNED}
    for position, package in enumerate(install.packages):
        path = (*_PACKAGES, position)
        source = repositories.get(package.repository or "")
        wanted = {package.family, source.family if source else None} - {None}
        if package.repository and source is None:
            report.problem(
                (*path, "repository"),
                f"packages cannot come from {package.repository!r}: it is not one of your"
                " install.repositories",
                did_you_mean(package.repository, repositories) if repositories else "add it there",
                depends_on=[_REPOSITORIES],
            )
        elif len(wanted) > 1:
            message = f"the repository {package.repository!r} is for the other family"
            report.problem((*path, "family"), message, "remove this setting")
        elif package.is_group and (Family.DEBIAN in wanted or Family.EL not in families):
            report.problem(
                path,
                f"{package.name!r} is a package group, and Debian has none",
                "name packages, such as build-essential",
                depends_on=RELEASE_PATHS,
            )
    plain = [package.name for package in install.packages if not package.is_group]
    # Who has written one entry in full knows these keys.
    if not plain or any(one.family or one.repository for one in install.packages):
        return
    if repositories:
        report.note(
            _PACKAGES,
            f"install media look for {short_list(plain)} only in the distribution",
            f"for a package of another repository write {{name: {plain[0]}, repository:"
            f" {next(iter(repositories))}}}",
        )
    if len(families) > 1:
        report.note(
            _PACKAGES,
            f"both apt and dnf will install {short_list(plain)}, and fail if they lack one",
            f"for a package of one family write {{name: {plain[0]}, family: el}}",
            depends_on=RELEASE_PATHS,
        )
