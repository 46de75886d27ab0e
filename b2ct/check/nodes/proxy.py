"""Rules about the proxy, trusted CAs, and extra packages."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Final
from urllib.parse import urlsplit

from b2ct.check.report import RELEASE_PATHS, Report, short_list
from b2ct.derived.sources import PINNED_REPOS, custom_sources, proxy_for
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Family, Role
from b2ct.shared.suggest import did_you_mean

_PROXY_PATH: Final[YamlPath] = ("site", "proxy")
_PACKAGES_PATH: Final[YamlPath] = ("install", "packages")
_REPOSITORIES_PATH: Final[YamlPath] = ("install", "repositories")


def check_legacy_support(report: Report) -> None:
    """Check that CentOS 6 and 7 get no proxy, extra CAs or packages of other repositories."""
    site = report.site
    legacy_titles = short_list([release.title for release in site.releases if release.legacy])
    values_by_path: dict[YamlPath, object] = {
        _PROXY_PATH: site.site.proxy,
        ("site", "trust"): site.site.trust,
    }
    for position, package in enumerate(site.install.packages):
        values_by_path[(*_PACKAGES_PATH, position, "repository")] = package.repository
    for path, value in values_by_path.items():
        if value and legacy_titles:
            hint = "remove this setting, or put those nodes into a site of their own"
            message = f"this is not supported for {legacy_titles}"
            report.problem(path, message, hint, depends_on=RELEASE_PATHS)


def check_proxy(report: Report) -> None:
    """Check that the proxy is not a node, and that its clients can use it.

    dnf must reach a repository and its GPG key by the same route, and CVMFS needs a cache node.
    """
    site = report.site
    if site.site.proxy is None:
        return
    host = urlsplit(site.site.proxy.url).hostname
    for node in site.resolved.values():
        if host in (node.name, node.fqdn, node.address):
            report.problem(
                _PROXY_PATH,
                f"this is the node {node.name}, which would be its own proxy",
                "name the proxy of your institute; cache nodes then use it, too",
            )
    el_releases = [release for release in site.releases if release.family is Family.EL]
    mixed_route_repos = {
        source.name
        for release in el_releases
        for source in custom_sources(site, release)
        if proxy_for(site, source.url) != proxy_for(site, source.gpg_key)
    }
    for position, repository in enumerate(site.install.repositories):
        if repository.name in mixed_route_repos and repository.name not in PINNED_REPOS:
            report.problem(
                (*_REPOSITORIES_PATH, position, "gpg_key"),
                "only one of url and gpg_key is reached through the proxy, but dnf fetches both"
                " in the same way",
                "put the GPG key on the repository's server",
                depends_on=[_PROXY_PATH, ("networks",), *RELEASE_PATHS],
            )
    if (site.workers or site.cvmfs.clients) and not site.with_role(Role.CACHE):
        report.note(
            _PROXY_PATH,
            "CVMFS clients use only cache nodes as proxies, and the site has none",
            "give a node the role cache, or let the clients reach their servers directly",
            depends_on=[("nodes",)],
        )


def check_trusted_cas(report: Report) -> None:
    """Check that each certificate in ``site.trust`` belongs to a CA and has not expired.

    A self-signed certificate counts as a CA. Expiry gets only a note.
    """
    for position, pem in enumerate(report.site.site.trust):
        from cryptography import x509  # slow to load, and few sites need it

        for certificate in x509.load_pem_x509_certificates(pem.encode()):
            path = ("site", "trust", position)
            subject = certificate.subject.rfc4514_string()
            constraints = (
                extension.value
                for extension in certificate.extensions
                if isinstance(extension.value, x509.BasicConstraints)
            )
            if certificate.issuer != certificate.subject and not any(
                constraint.ca for constraint in constraints
            ):
                hint = f"give the certificate of its CA, {certificate.issuer.rfc4514_string()}"
                report.fault(path, f"{subject} is the certificate of a server or person", hint)
            elif certificate.not_valid_after_utc < datetime.now(UTC):
                expiry_date = f"{certificate.not_valid_after_utc:%Y-%m-%d}"
                report.note(
                    path, f"{subject} has expired on {expiry_date}", "get the present certificate"
                )


def check_packages(report: Report) -> None:
    """Check that each of ``install.packages`` fits its repository and the nodes' OS families.

    If no entry names its family or repository, and the site has several families or extra
    repositories, note where the packages will be looked for.
    """
    install = report.site.install
    families = {release.family for release in report.site.releases}
    repositories = {
        repository.name: repository
        for repository in install.repositories
        if repository.name not in PINNED_REPOS
    }
    for position, package in enumerate(install.packages):
        path = (*_PACKAGES_PATH, position)
        source = repositories.get(package.repository or "")
        target_families = {package.family, source.family if source else None} - {None}
        if package.repository and source is None:
            report.problem(
                (*path, "repository"),
                f"packages cannot come from {package.repository!r}: it is not one of your"
                " install.repositories",
                did_you_mean(package.repository, repositories) if repositories else "add it there",
                depends_on=[_REPOSITORIES_PATH],
            )
        elif len(target_families) > 1:
            message = f"the repository {package.repository!r} is for the other family"
            report.problem((*path, "family"), message, "remove this setting")
        elif package.is_group and (Family.DEBIAN in target_families or Family.EL not in families):
            report.problem(
                path,
                f"{package.name!r} is a package group, and Debian has none",
                "name packages, such as build-essential",
                depends_on=RELEASE_PATHS,
            )
    package_names = [
        package.name for package in install.packages if not (package.is_group or package.excluded)
    ]
    # An admin who wrote ``family`` or ``repository`` in one entry needs no note about them.
    if not package_names or any(
        package.family or package.repository for package in install.packages
    ):
        return
    if repositories:
        report.note(
            _PACKAGES_PATH,
            f"install media look for {short_list(package_names)} only in the distribution",
            f"for a package of another repository write {{name: {package_names[0]}, repository:"
            f" {next(iter(repositories))}}}",
        )
    if len(families) > 1:
        report.note(
            _PACKAGES_PATH,
            f"both apt and dnf will install {short_list(package_names)}, and fail if they lack one",
            f"for a package of one family write {{name: {package_names[0]}, family: el}}",
            depends_on=RELEASE_PATHS,
        )
