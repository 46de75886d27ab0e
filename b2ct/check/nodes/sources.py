"""Rules about package repositories: OpenNebula's release line, logins, and DRBD on EL."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from b2ct.check.report import RELEASE_PATHS, Report, short_list
from b2ct.derived.sources import needs_opennebula, split_login
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Family, Release, Site
from b2ct.model.opennebula.lines import LINES, NEWEST, is_newer_than_table, published_for

_VERSION: Final[YamlPath] = ("opennebula", "version")
_REPOSITORIES: Final[YamlPath] = ("install", "repositories")
#: From elrepo.repo of the package elrepo-release. The key v2 signs what was built since 2025.
ELREPO: Final = (
    "{name: elrepo, family: el, url: 'https://elrepo.org/linux/elrepo/el{major}/{arch}',"
    " gpg_key: 'https://www.elrepo.org/RPM-GPG-KEY-v2-elrepo.org'}"
)


def _cloud_releases(site: Site) -> dict[Release, list[str]]:
    """Return the nodes that get OpenNebula's packages, by their release."""
    found: dict[Release, list[str]] = {}
    for name, node in site.nodes.items():
        release = site.release_of(node)
        if needs_opennebula(node.roles) and not release.legacy:
            found.setdefault(release, []).append(name)
    return found


def version(report: Report) -> None:
    """The site names its release line of OpenNebula, and that line exists."""
    cloud = report.site.opennebula
    if not _cloud_releases(report.site):
        return
    if "version" not in cloud.model_fields_set:
        report.note(
            _VERSION,
            f"it is not set, so the site gets OpenNebula {cloud.version}",
            f'write version: "{cloud.version}" if that runs already, else "{NEWEST.name}"',
        )
    elif is_newer_than_table(cloud.version):
        report.note(
            _VERSION,
            f"b2ct does not know OpenNebula {cloud.version}, and sets it up like {NEWEST.name}",
            "check that OpenNebula publishes it for your releases, or update b2ct",
        )
    elif cloud.version not in LINES:
        say = report.note if cloud.has_own_repository else report.problem
        say(
            _VERSION,
            f"OpenNebula has no release line {cloud.version}: that is the number of previews",
            f'write version: "{cloud.line.name}"',
            depends_on=[("opennebula", "repository")],
        )


def published(report: Report) -> None:
    """The vendor publishes the release line for each control node and hypervisor."""
    site = report.site
    cloud = site.opennebula
    releases = _cloud_releases(site)
    common = [line for line in LINES if all(line in published_for(release) for release in releases)]
    for release, names in releases.items():
        if cloud.line.name in published_for(release):
            continue
        message = (
            f"OpenNebula {cloud.version} has no public packages for {release.title},"
            f" the release of {short_list(names)}"
        )
        hint = f"choose another release: this one has {', '.join(published_for(release))}"
        if common:
            hint = f'write version: "{common[-1]}", or choose another release'
        if cloud.has_own_repository:
            hint = f"check that your repository has them; if not, {hint}"
        possible = cloud.has_own_repository or is_newer_than_table(cloud.version)
        # Files without a version are older than this rule, and must open: the precheck stops them.
        say = report.note if possible or "version" not in cloud.model_fields_set else report.fault
        say(_VERSION, message, hint, depends_on=[*RELEASE_PATHS, ("opennebula", "repository")])


def _addresses(site: Site) -> Iterator[tuple[YamlPath, str | None, str]]:
    """Yield the addresses of packages and keys, each with the key that takes a login instead."""
    yield ("opennebula", "repository"), site.opennebula.repository, "repository_login"
    yield ("opennebula", "gpg_key"), site.opennebula.gpg_key, "repository_login"
    for position, repository in enumerate(site.install.repositories):
        yield (*_REPOSITORIES, position, "url"), repository.url, "login"
        yield (*_REPOSITORIES, position, "gpg_key"), repository.gpg_key, "login"
    for ident, mirror in site.install.mirrors.items():
        yield ("install", "mirrors", ident.value, "url"), mirror.url, ""
        yield ("install", "mirrors", ident.value, "security"), mirror.security, ""
    yield ("cvmfs", "package_repository"), site.cvmfs.package_repository, ""
    yield ("cvmfs", "gpg_key"), site.cvmfs.gpg_key, ""


def logins(report: Report) -> None:
    """No address contains a password or token."""
    for path, address, key in _addresses(report.site):
        if address is None or not split_login(address)[1]:
            continue
        if key:
            report.note(
                path,
                "the address contains a password or token, which every reader of this file sees",
                "move user:password to vault.yml, for example as vault_repository_login, and write"
                f" {key}: vault_repository_login here",
            )
        else:
            report.note(
                path,
                "the address contains a password or token, so b2ct builds no USB key, ISO "
                "or image that"
                " needs it",
                "use a mirror that admits the site's addresses without credentials",
            )


def families(report: Report) -> None:
    """In a site with Debian and EL, each repository says which of them it is for."""
    if len({release.family for release in report.site.releases}) < 2:
        return
    for position, repository in enumerate(report.site.install.repositories):
        if repository.family is None:
            report.note(
                (*_REPOSITORIES, position),
                f"both apt and dnf will read {repository.name!r}, and fail if it is not for them",
                "add family: el, or family: debian",
                depends_on=[*RELEASE_PATHS],
            )


def drbd(report: Report) -> None:
    """A failover pair on EL has a repository with DRBD."""
    site = report.site
    if site.ha is None or not site.ha.volumes:
        return
    names = [
        name
        for name in site.ha_nodes
        if name in site.nodes and site.release_of(site.nodes[name]).family is Family.EL
    ]
    known = " ".join(f"{one.name} {one.url}" for one in site.install.repositories).lower()
    on_stream = [
        name for name in names if site.release_of(site.nodes[name]).vendor == "centos-stream"
    ]
    if on_stream and "drbd" not in known:
        report.fault(
            ("ha", "volumes"),
            f"ELRepo builds no DRBD module for the kernels of CentOS Stream, which"
            f" {short_list(on_stream)} would run",
            "use AlmaLinux, Rocky Linux, RHEL or Debian for the HA pair; or add a repository with"
            " your own build, and drbd in its name",
            depends_on=[_REPOSITORIES, *RELEASE_PATHS],
        )
    elif names and not any(word in known for word in ("elrepo", "drbd")):
        report.note(
            ("ha", "volumes"),
            f"{short_list(names)} will look for DRBD in ELRepo, which install.repositories does"
            " not name",
            f"add {ELREPO}; for Secure Boot see docs/core/set-up-high-availability.md, DRBD on"
            " Enterprise Linux",
            depends_on=[_REPOSITORIES, *RELEASE_PATHS],
        )
