"""Package sources of the installed system: deb822 files, always signed, each with its key."""

from __future__ import annotations

from collections.abc import Mapping

from b2ct.derived.sources import PackageSource, security_mirror
from b2ct.model import Release, Site
from b2ct.render.debian.facts import COMPONENTS, KEYRING
from b2ct.shared.network.target_files import TargetFile

_FOLDER = "/etc/apt/sources.list.d"


def debian_source(site: Site, mirror: str, release: Release) -> TargetFile:
    """Return the sources file for the release, its updates and its security updates."""
    suite = release.suite
    lines = (
        *_debian_stanza(mirror, f"{suite} {suite}-updates"),
        "",
        *_debian_stanza(security_mirror(site, release), f"{suite}-security"),
    )
    return TargetFile(f"{_FOLDER}/debian.sources", "0644", lines)


def _debian_stanza(url: str, suites: str) -> tuple[str, ...]:
    """Return a deb822 stanza for suites that the Debian archive key signs."""
    return (
        "Types: deb",
        f"URIs: {url}",
        f"Suites: {suites}",
        f"Components: {COMPONENTS}",
        f"Signed-By: {KEYRING}",
    )


def repository_file(repository: PackageSource) -> TargetFile:
    """Return the sources file of an additional repository."""
    lines = (
        "Enabled: yes",
        "Types: deb",
        f"URIs: {repository.url}",
        f"Suites: {repository.suite}",
        f"Components: {' '.join(repository.components)}",
        "Architectures: amd64",
        f"Signed-By: /etc/apt/keyrings/{repository.name}.asc",
    )
    return TargetFile(f"{_FOLDER}/{repository.name}.sources", "0644", lines)


def key_urls(repositories: tuple[PackageSource, ...]) -> Mapping[str, str]:
    """Return the URL of each repository's signing key, by repository name."""
    return {repository.name: repository.gpg_key for repository in repositories}
