"""Rules to ensure that apt, dnf and the installers can use the package settings in ``install``."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from b2ct.check import el
from b2ct.check.nodes.mirrors import INSIDE_APT_ARCHIVE, INSIDE_DNF_REPOSITORY, top_folder
from b2ct.check.report import RELEASE_PATHS, Report
from b2ct.derived.sources import PINNED_REPOS, split_login
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Family, Site
from b2ct.model.nodes.install import Repository, UrlType
from b2ct.model.nodes.risks import Risk

#: Repository settings that only one family's package manager supports.
_FAMILY_BY_SETTING: Final = {
    "suite": Family.DEBIAN,
    "components": Family.DEBIAN,
    "url_type": Family.EL,
}
#: Section names in the distributions' files in /etc/yum.repos.d, most of them disabled.
_EL_REPO_NAMES: Final = (
    *("baseos", "appstream", "crb", "powertools", "extras", "ha", "highavailability"),
    *("resilientstorage", "rt", "nfv"),
)
#: el.txt lists these repositories where a role must enable them. BaseOS or AppStream may have the
#: package too.
_ADD_ON_REPOS: Final = ("HighAvailability", "ResilientStorage")
_PACKAGE_FILE: Final = r"/[^/]*\.(repo|rpm|deb)"


def _target_families(site: Site, family: Family | None) -> set[Family]:
    """Return the site's OS families to which an entry with this ``family`` applies."""
    return {release.family for release in site.releases if family in (None, release.family)}


def _repositories(site: Site) -> Iterator[tuple[YamlPath, Repository, set[Family]]]:
    """Yield each configured repository with its setting path and the families that use it."""
    for position, repository in enumerate(site.install.repositories):
        yield (
            ("install", "repositories", position),
            repository,
            _target_families(site, repository.family),
        )


def _folder_above(repository: Repository, *, debian: bool) -> str | None:
    """Return the repository's top folder if its URL points inside it, else None."""
    inner_paths = [INSIDE_DNF_REPOSITORY, _PACKAGE_FILE]
    if debian:
        inner_paths.append(rf"/dists(/{re.escape(repository.suite)}(/.*)?)?")
    if debian and repository.components:
        inner_paths.append(INSIDE_APT_ARCHIVE)
    return top_folder(repository.url, "|".join(inner_paths))


def check_urls(report: Report) -> None:
    """Check that each repository's URL has a form that its package managers understand."""
    for path, repository, families in _repositories(report.site):
        for_debian = Family.DEBIAN in families
        is_mirror_list = repository.dnf_option is not UrlType.BASEURL
        if for_debian and (is_mirror_list or "?" in repository.url):
            message = "apt reads neither dnf's lists of mirrors nor an address with a ?"
            hint = "give the folder that holds dists, or add family: el"
        elif for_debian and re.search(r"\$[a-z]", f"{repository.url} {repository.gpg_key}"):
            message = "apt does not replace dnf's variables in url and gpg_key"
            hint = "write {major} and {arch}, or add family: el"
        elif is_mirror_list and (repository.login or split_login(repository.url)[1]):
            message = "dnf would send the credentials to every mirror of this list"
            hint = "give the folder that holds repodata on one server"
        elif not is_mirror_list and (folder := _folder_above(repository, debian=for_debian)):
            message = "this is not the top folder of a repository"
            hint = f"write {folder}, if that holds {'dists' if for_debian else 'repodata'}"
        elif not is_mirror_list and repository.url_type is None and "?" in repository.url:
            message = "this may be a list of mirrors, or a folder"
            hint = "add url_type: metalink, mirrorlist or baseurl"
        else:
            continue
        report.fault((*path, "url"), message, hint, depends_on=[path, *RELEASE_PATHS])


def check_suites(report: Report) -> None:
    """Check that a flat apt repository has no components, and any other has some.

    A flat repository is one whose suite ends in a slash. If this rule is broken, apt reads no
    source at all.
    """
    for path, repository, families in _repositories(report.site):
        if Family.DEBIAN in families and repository.suite.endswith("/") == bool(
            repository.components
        ):
            report.fault(
                (*path, "suite" if repository.components else "components"),
                "apt takes a suite that ends in a slash only without components, and any other"
                " only with them",
                "for a flat repository write both the slash and components: [], else neither",
                depends_on=[path, *RELEASE_PATHS],
            )


def check_ignored_settings(report: Report) -> None:
    """Note repositories and settings that would be ignored, or clash with built-in ones."""
    for path, repository, families in _repositories(report.site):
        notes_by_setting: dict[str, tuple[str, str]] = {}
        for key, family in _FAMILY_BY_SETTING.items():
            if key in repository.model_fields_set and families and family not in families:
                notes_by_setting[key] = (
                    f"only nodes of the family {family.value} read this",
                    "remove it",
                )
        if not families:
            notes_by_setting["family"] = (
                "no node is of this family",
                "correct it, or remove the repository",
            )
        if repository.name in PINNED_REPOS:
            notes_by_setting["name"] = (
                "b2ct writes the repository of this name itself, and ignores this entry",
                "set opennebula.repository or cvmfs.package_repository, or choose another name",
            )
        elif Family.EL in families and repository.name in _EL_REPO_NAMES:
            notes_by_setting["name"] = (
                "the distribution may have a repository of this name, and dnf reads only one of"
                " the two, even if that is disabled",
                f"choose another name, such as site_{repository.name}",
            )
        elif Family.DEBIAN in families and repository.name == "debian":
            report.risk(
                Risk.DEBIAN_SOURCES_REPLACED,
                (*path, "name"),
                "its file replaces that of Debian's own sources, with the security updates",
                "choose another name; a mirror of Debian belongs under install.mirrors",
                depends_on=[path, *RELEASE_PATHS],
            )
        for key, (message, hint) in notes_by_setting.items():
            report.note((*path, key), message, hint, depends_on=[path, *RELEASE_PATHS])


def check_packages_available(report: Report) -> None:
    """Check that each of ``install.packages`` is for some node, and that Anaconda can find it.

    Anaconda stops at a missing package, and has only BaseOS and AppStream unless the entry names a
    repository. Only the packages that ``data/el.txt`` lists can be checked.
    """
    site = report.site
    for position, package in enumerate(site.install.packages):
        path = ("install", "packages", position)
        name = package.name
        if not _target_families(site, package.family):
            hint = "correct it, or remove the package"
            report.note(
                (*path, "family"), "no node is of this family", hint, depends_on=RELEASE_PATHS
            )
        if (
            package.repository
            or package.family is Family.DEBIAN
            or name not in el.el_facts("package")
        ):
            continue
        for release in site.releases:
            if release.family is not Family.EL or release.major not in el.EL_MAJORS:
                continue
            repo_name = el.package_repository(name, release.major)
            if repo_name is None:
                report.note(
                    path,
                    f"{release.title} has no package {name}: its installer stops, unless another"
                    " package provides that name",
                    "remove it, or name the repository of install.repositories that has it",
                    depends_on=RELEASE_PATHS,
                )
            elif repo_name not in ("BaseOS", "AppStream"):
                is_certain = repo_name not in _ADD_ON_REPOS
                report_finding = report.install_fault if is_certain else report.note
                report_finding(
                    path,
                    f"the installer of {release.title} {'would' if is_certain else 'may'} stop:"
                    f" it has only BaseOS and AppStream, and {name}"
                    f" {'is' if is_certain else 'may be only'} in {repo_name}",
                    f"list a repository that has it under install.repositories, and write"
                    f" {{name: {name}, repository: ITS_NAME}}",
                    depends_on=RELEASE_PATHS,
                )
