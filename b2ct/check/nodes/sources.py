"""Rules about package repositories: OpenNebula's release line, credentials, and DRBD on EL."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from b2ct.check.report import RELEASE_PATHS, Report, short_list
from b2ct.derived.sources import needs_opennebula, split_login
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Family, Release, Site
from b2ct.model.nodes.risks import Risk
from b2ct.model.opennebula.lines import LINES, NEWEST, is_newer_than_table, lines_published_for

_VERSION_PATH: Final[YamlPath] = ("opennebula", "version")
_REPOSITORIES_PATH: Final[YamlPath] = ("install", "repositories")
#: From elrepo.repo of the package elrepo-release. The key v2 signs what was built since 2025.
ELREPO: Final = (
    "{name: elrepo, family: el, url: 'https://elrepo.org/linux/elrepo/el{major}/{arch}',"
    " gpg_key: 'https://www.elrepo.org/RPM-GPG-KEY-v2-elrepo.org'}"
)


def _cloud_releases(site: Site) -> dict[Release, list[str]]:
    """Return the names of the nodes that get OpenNebula's packages, by OS release."""
    names_by_release: dict[Release, list[str]] = {}
    for name, node in site.nodes.items():
        release = site.release_of(node)
        if needs_opennebula(node.roles) and not release.legacy:
            names_by_release.setdefault(release, []).append(name)
    return names_by_release


def check_opennebula_version(report: Report) -> None:
    """Check that the site sets its OpenNebula release line, and that the line exists.

    A release line is a version such as 7.0. An unset version, or one that is newer than b2ct knows,
    gets only a note.
    """
    opennebula = report.site.opennebula
    if not _cloud_releases(report.site):
        return
    if "version" not in opennebula.model_fields_set:
        report.note(
            _VERSION_PATH,
            f"it is not set, so the site gets OpenNebula {opennebula.version}",
            f'write version: "{opennebula.version}" if that runs already, else "{NEWEST.name}"',
        )
    elif is_newer_than_table(opennebula.version):
        report.note(
            _VERSION_PATH,
            f"b2ct does not know OpenNebula {opennebula.version}, and sets it up like"
            f" {NEWEST.name}",
            "check that OpenNebula publishes it for your releases, or update b2ct",
        )
    elif opennebula.version not in LINES:
        report_finding = report.note if opennebula.has_own_repository else report.problem
        report_finding(
            _VERSION_PATH,
            f"OpenNebula has no release line {opennebula.version}: that is the number of previews",
            f'write version: "{opennebula.line.name}"',
            depends_on=[("opennebula", "repository")],
        )


def check_packages_published(report: Report) -> None:
    """Check that OpenNebula publishes packages for each control node's and hypervisor's OS."""
    site = report.site
    opennebula = site.opennebula
    releases = _cloud_releases(site)
    common_lines = [
        line for line in LINES if all(line in lines_published_for(release) for release in releases)
    ]
    for release, names in releases.items():
        if opennebula.line.name in lines_published_for(release):
            continue
        message = (
            f"OpenNebula {opennebula.version} has no public packages for {release.title},"
            f" the release of {short_list(names)}"
        )
        hint = f"choose another release: this one has {', '.join(lines_published_for(release))}"
        if common_lines:
            hint = f'write version: "{common_lines[-1]}", or choose another release'
        if opennebula.has_own_repository:
            hint = f"check that your repository has them; if not, {hint}"
        may_be_available = opennebula.has_own_repository or is_newer_than_table(opennebula.version)
        # Site files without a version predate this rule and must still load; the precheck stops
        # them.
        report_finding = (
            report.note
            if may_be_available or "version" not in opennebula.model_fields_set
            else report.fault
        )
        report_finding(
            _VERSION_PATH, message, hint, depends_on=[*RELEASE_PATHS, ("opennebula", "repository")]
        )


def _source_urls(site: Site) -> Iterator[tuple[YamlPath, str | None, str]]:
    """Yield (path in site.yml, URL, login setting) for each package or GPG key URL.

    The login setting is the one that takes credentials, so that the URL need not contain them. It
    is empty if there is none.
    """
    yield ("opennebula", "repository"), site.opennebula.repository, "repository_login"
    yield ("opennebula", "gpg_key"), site.opennebula.gpg_key, "repository_login"
    for position, repository in enumerate(site.install.repositories):
        yield (*_REPOSITORIES_PATH, position, "url"), repository.url, "login"
        yield (*_REPOSITORIES_PATH, position, "gpg_key"), repository.gpg_key, "login"
    for release_id, mirror in site.install.mirrors.items():
        yield ("install", "mirrors", release_id.value, "url"), mirror.url, ""
        yield ("install", "mirrors", release_id.value, "security"), mirror.security, ""
    yield ("cvmfs", "package_repository"), site.cvmfs.package_repository, ""
    yield ("cvmfs", "gpg_key"), site.cvmfs.gpg_key, ""


def check_url_credentials(report: Report) -> None:
    """Refuse package and GPG key URLs that contain a password or token."""
    for path, url, login_setting in _source_urls(report.site):
        if url is None or not split_login(url)[1]:
            continue
        if login_setting:
            report.risk(
                Risk.PASSWORD_IN_URL,
                path,
                "the address contains a password or token, which every reader of this file sees",
                "move user:password to vault.yml, for example as vault_repository_login, and write"
                f" {login_setting}: vault_repository_login here",
            )
        else:
            report.risk(
                Risk.PASSWORD_IN_URL,
                path,
                "the address contains a password or token, so b2ct builds no USB key, ISO "
                "or image that"
                " needs it",
                "use a mirror that admits the site's addresses without credentials",
            )


def check_repository_family(report: Report) -> None:
    """Note repositories without a ``family`` in a site that has both Debian and EL."""
    if len({release.family for release in report.site.releases}) < 2:
        return
    for position, repository in enumerate(report.site.install.repositories):
        if repository.family is None:
            report.note(
                (*_REPOSITORIES_PATH, position),
                f"both apt and dnf will read {repository.name!r}, and fail if it is not for them",
                "add family: el, or family: debian",
                depends_on=[*RELEASE_PATHS],
            )


def check_drbd_repository(report: Report) -> None:
    """Check that an HA pair on EL has a repository that provides DRBD.

    That is ELRepo or a repository with drbd in its name or URL. ELRepo builds no module for CentOS
    Stream.
    """
    site = report.site
    if site.ha is None or not site.ha.volumes:
        return
    el_nodes = [
        name
        for name in site.ha_nodes
        if name in site.nodes and site.release_of(site.nodes[name]).family is Family.EL
    ]
    repositories_text = " ".join(
        f"{repository.name} {repository.url}" for repository in site.install.repositories
    ).lower()
    on_stream = [
        name for name in el_nodes if site.release_of(site.nodes[name]).vendor == "centos-stream"
    ]
    if on_stream and "drbd" not in repositories_text:
        report.fault(
            ("ha", "volumes"),
            f"ELRepo builds no DRBD module for the kernels of CentOS Stream, which"
            f" {short_list(on_stream)} would run",
            "use AlmaLinux, Rocky Linux, RHEL or Debian for the HA pair; or add a repository with"
            " your own build, and drbd in its name",
            depends_on=[_REPOSITORIES_PATH, *RELEASE_PATHS],
        )
    elif el_nodes and not any(keyword in repositories_text for keyword in ("elrepo", "drbd")):
        report.note(
            ("ha", "volumes"),
            f"{short_list(el_nodes)} will look for DRBD in ELRepo, which install.repositories does"
            " not name",
            f"add {ELREPO}; for Secure Boot see docs/core/set-up-high-availability.md, DRBD on"
            " Enterprise Linux",
            depends_on=[_REPOSITORIES_PATH, *RELEASE_PATHS],
        )
