"""Rules about the URLs to which b2ct appends a path: each must be its archive's top folder."""

from __future__ import annotations

import re
from string import Template
from typing import Final
from urllib.parse import urlsplit

from b2ct.check.report import Report
from b2ct.derived.sources import split_login
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Family, Release
from b2ct.model.nodes.install import UrlType
from b2ct.model.nodes.releases import DEBIAN_RELEASES, RELEASES, el_repositories

_SUITES: Final = "|".join(
    [*(release.suite for release in DEBIAN_RELEASES), "bullseye|(old)*stable|testing|unstable|sid"]
)
#: The paths inside an archive. A folder above it may itself be named dists, pool or os, so such a
#: name counts only at the end, or before what an archive has in it.
INSIDE_APT_ARCHIVE: Final = (
    rf"/dists(/({_SUITES})([-/].*)?)?|/pool(/(main|contrib|non-free|updates)([-/].*)?)?"
)
INSIDE_DNF_REPOSITORY: Final = r"/repodata(/[^/]*)?"
_INSIDE_EL_RELEASE: Final = (
    r"/(?i:BaseOS|AppStream|CRB|PowerTools|HighAvailability|ResilientStorage)"
    r"(/(x86_64\w*|aarch64|source|os|Packages|repodata)(/.*)?)?"
    r"|/(os|updates|extras|isos)(/x86_64(/.*)?)?|/x86_64/(os|kickstart)(/.*)?"
    rf"|/images/(pxeboot(/.*)?|install\.img)|/Packages|{INSIDE_DNF_REPOSITORY}"
)
_INSIDE_OPENNEBULA: Final = r"/[67]\.\d+(\.\d+)*(/(Debian|Ubuntu|AlmaLinux|RedHat|CentOS)(/.*)?)?"
_INSIDE_CVMFS: Final = rf"/apt({INSIDE_APT_ARCHIVE})?|/yum(/cvmfs(/.*)?)?"
#: A distribution's folder, perhaps with a release's in it. The group is the major release; a
#: longer number is the date of a snapshot.
_EL_FOLDER: Final = re.compile(
    r"/(?:almalinux|rocky|centos|centos-stream)(?:/(\d\d?)(?:[-.][-.\w]*)?)?$"
)
_INSTALL_MEDIA: Final = re.compile(r"\.(iso|img|repo|rpm|deb)$|/debian-cd(/|$)|/iso-(cd|dvd)$")


def top_folder(url: str, inner_path: str) -> str | None:
    """Return a URL without credentials and without an end that matches a pattern; else None."""
    parts = urlsplit(split_login(url)[0])
    match = re.search(rf"(?:{inner_path})$", parts.path)
    return parts._replace(path=parts.path[: match.start()]).geturl() if match else None


def check_distribution_mirrors(report: Report) -> None:
    """Check that each mirror's URL is the folder to which b2ct can append a release's paths."""
    for release_id, mirror in report.site.install.mirrors.items():
        release = RELEASES[release_id]
        for key, url in (("url", mirror.url), ("security", mirror.security)):
            path = ("install", "mirrors", release_id.value, key)
            if url and (problem := _mirror_problem(url, release, key)):
                report.install_fault(path, *problem)
            elif url and release.family is Family.EL:
                _check_release_folder(report, path, url, release)


def _check_release_folder(report: Report, path: YamlPath, url: str, release: Release) -> None:
    """Report a mirror's URL that ends above the release's folder, or in another release's."""
    match = _EL_FOLDER.search(urlsplit(url).path)
    hint = f"end it with the release's folder, as {release.url} does"
    if match and match[1] is None:
        # Only a note, because a private mirror may have a single release in this folder.
        report.note(path, "b2ct does not append the release's number", hint)
    elif match and int(match[1]) != release.major:
        report.install_fault(path, f"this is not the folder of {release.title}", hint)


def _mirror_problem(url: str, release: Release, key: str) -> tuple[str, str] | None:
    """Return the message and the hint if a URL is not the top folder of a release's mirror."""
    is_debian = release.family is Family.DEBIAN
    content = "dists" if is_debian else el_repositories(release.major)[0][0]
    example = f"{release.url}-security" if key == "security" else release.url
    general_hint = f"give the folder of one server that holds {content}, as {example} does"
    if "?" in url or UrlType.of(url) is not UrlType.BASEURL:
        return "a mirror cannot be a list of mirrors, or have a ?", general_hint
    plain_url = split_login(url)[0]
    expanded = _expand_dnf_variables(plain_url, release)
    folder = top_folder(expanded, INSIDE_APT_ARCHIVE if is_debian else _INSIDE_EL_RELEASE)
    corrected = folder or expanded
    if "$" in corrected:
        return "nothing replaces a $ variable in a mirror's address", general_hint
    if _INSTALL_MEDIA.search(urlsplit(corrected).path):
        return "this is the address of a file or of ISOs, not of a package mirror", general_hint
    hint = f"write {corrected}, the folder that holds {content}"
    if folder:
        return "b2ct appends the path inside the mirror itself, so it would be doubled", hint
    if expanded != plain_url:
        return "nothing replaces a $ variable in a mirror's address", hint
    return None


def _expand_dnf_variables(url: str, release: Release) -> str:
    """Return a URL from a .repo file with the values that dnf has for its variables."""
    return Template(url).safe_substitute(
        releasever=release.major,
        releasever_major=release.major,
        stream=f"{release.major}-stream",
        basearch="x86_64",
        arch="x86_64",
    )


def check_service_mirrors(report: Report) -> None:
    """Check that the repositories of OpenNebula and CVMFS are named by their top folders."""
    site = report.site
    for path, url, inner_path in (
        (("opennebula", "repository"), site.opennebula.repository, _INSIDE_OPENNEBULA),
        (("cvmfs", "package_repository"), site.cvmfs.package_repository, _INSIDE_CVMFS),
    ):
        if url and (folder := top_folder(url, inner_path)):
            message = "b2ct appends the path inside the repository itself, so it would be doubled"
            report.fault(path, message, f"write {folder}")
