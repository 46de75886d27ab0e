"""Rules that apt, dnf and the installers can use what ``install`` says about packages."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final
from urllib.parse import urlsplit

from b2ct.check import el
from b2ct.check.report import RELEASE_PATHS, Report
from b2ct.derived.sources import PINNED, split_login
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Family, Site
from b2ct.model.nodes.install import Repository, UrlType

#: The keys of a repository that the other family's program does not have.
_ONLY_FOR: Final = {"suite": Family.DEBIAN, "components": Family.DEBIAN, "url_type": Family.EL}
#: Sections in the vendors' files of /etc/yum.repos.d, most of them disabled.
_OF_EL: Final = (
    *("baseos", "appstream", "crb", "powertools", "extras", "ha", "highavailability"),
    *("resilientstorage", "rt", "nfv"),
)
#: el.txt names these where a role must enable them. BaseOS or AppStream may have the package too.
_ADD_ONS: Final = ("HighAvailability", "ResilientStorage")
_NOT_A_FOLDER: Final = re.compile(r"(/repodata(/repomd\.xml)?|\.repo|\.rpm|\.deb)$")


def _families(site: Site, family: Family | None) -> set[Family]:
    """Return the families of the nodes that get an entry with this ``family``."""
    return {release.family for release in site.releases if family in (None, release.family)}


def _repositories(site: Site) -> Iterator[tuple[YamlPath, Repository, set[Family]]]:
    for position, one in enumerate(site.install.repositories):
        yield ("install", "repositories", position), one, _families(site, one.family)


def _is_below_top(one: Repository, *, debian: bool) -> bool:
    """Return whether the address is a part of a repository. Any folder above may be named dists."""
    path = urlsplit(one.url).path
    in_dists = path.endswith("/dists") or f"/dists/{one.suite}/" in f"{path}/"
    return bool(_NOT_A_FOLDER.search(path)) or (debian and in_dists)


def addresses(report: Report) -> None:
    """The address of a repository is of a form that its readers know."""
    for path, one, families in _repositories(report.site):
        debian = Family.DEBIAN in families
        listed = one.dnf_option is not UrlType.BASEURL
        if debian and (listed or "?" in one.url):
            message = "apt reads neither dnf's lists of mirrors nor an address with a ?"
            hint = "give the folder that holds dists, or add family: el"
        elif debian and re.search(r"\$[a-z]", f"{one.url} {one.gpg_key}"):
            message = "apt does not replace dnf's variables in url and gpg_key"
            hint = "write {major} and {arch}, or add family: el"
        elif listed and (one.login or split_login(one.url)[1]):
            message = "dnf would send the credentials to every mirror of this list"
            hint = "give the folder that holds repodata on one server"
        elif not listed and _is_below_top(one, debian=debian):
            message = "this is not the top folder of a repository"
            hint = "give the folder that holds repodata, for apt the one that holds dists"
        elif not listed and one.url_type is None and "?" in one.url:
            message = "this may be a list of mirrors, or a folder"
            hint = "add url_type: metalink, mirrorlist or baseurl"
        else:
            continue
        report.fault((*path, "url"), message, hint, depends_on=[path, *RELEASE_PATHS])


def mirrors(report: Report) -> None:
    """A mirror is a folder, to which b2ct can add the paths of the release."""
    for ident, mirror in report.site.install.mirrors.items():
        for key, url in (("url", mirror.url), ("security", mirror.security)):
            if url and ("?" in url or UrlType.of(url) is not UrlType.BASEURL):
                report.fault(
                    ("install", "mirrors", ident.value, key),
                    "a mirror cannot be a list of mirrors, or have a ?",
                    "give the folder of one server that holds BaseOS, for Debian dists",
                )


def suites(report: Report) -> None:
    """A flat repository has no components, any other has some; else apt reads no source at all."""
    for path, one, families in _repositories(report.site):
        if Family.DEBIAN in families and one.suite.endswith("/") == bool(one.components):
            report.fault(
                (*path, "suite" if one.components else "components"),
                "apt takes a suite that ends in a slash only without components, and any other"
                " only with them",
                "for a flat repository write both the slash and components: [], else neither",
                depends_on=[path, *RELEASE_PATHS],
            )


def unread(report: Report) -> None:
    """Each repository and each of its keys reaches a program that reads it."""
    for path, one, families in _repositories(report.site):
        found: dict[str, tuple[str, str]] = {}
        for key, family in _ONLY_FOR.items():
            if key in one.model_fields_set and families and family not in families:
                found[key] = f"only nodes of the family {family.value} read this", "remove it"
        if not families:
            found["family"] = "no node is of this family", "correct it, or remove the repository"
        if one.name in PINNED:
            found["name"] = (
                "b2ct writes the repository of this name itself, and ignores this entry",
                "set opennebula.repository or cvmfs.package_repository, or choose another name",
            )
        elif Family.EL in families and one.name in _OF_EL:
            found["name"] = (
                "the distribution may have a repository of this name, and dnf reads only one of"
                " the two, even if that is disabled",
                f"choose another name, such as site_{one.name}",
            )
        elif Family.DEBIAN in families and one.name == "debian":
            found["name"] = (
                "its file replaces that of Debian's own sources, with the security updates",
                "choose another name; a mirror of Debian belongs under install.mirrors",
            )
        for key, (message, hint) in found.items():
            report.note((*path, key), message, hint, depends_on=[path, *RELEASE_PATHS])


def packages(report: Report) -> None:
    """Some node gets each package, and Anaconda, which stops at a missing one, can find it."""
    site = report.site
    for position, package in enumerate(site.install.packages):
        path = ("install", "packages", position)
        name = package.name
        if not _families(site, package.family):
            hint = "correct it, or remove the package"
            report.note(
                (*path, "family"), "no node is of this family", hint, depends_on=RELEASE_PATHS
            )
        if package.repository or package.family is Family.DEBIAN or name not in el.facts("package"):
            continue
        for release in site.releases:
            if release.family is not Family.EL or release.major not in el.MAJORS:
                continue
            place = el.repository(name, release.major)
            if place is None:
                report.note(
                    path,
                    f"{release.title} has no package {name}: its installer stops, unless another"
                    " package provides that name",
                    "remove it, or name the repository of install.repositories that has it",
                    depends_on=RELEASE_PATHS,
                )
            elif place not in ("BaseOS", "AppStream"):
                sure = place not in _ADD_ONS
                report_finding = report.fault if sure else report.note
                report_finding(
                    path,
                    f"the installer of {release.title} {'would' if sure else 'may'} stop: it has"
                    f" only BaseOS and AppStream, and {name} {'is' if sure else 'may be only'}"
                    f" in {place}",
                    f"list a repository that has it under install.repositories, and write"
                    f" {{name: {name}, repository: ITS_NAME}}",
                    depends_on=RELEASE_PATHS,
                )
