"""The state of Debian's package archive from which an image is built."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from pathlib import Path

from b2ct.downloads.catalogue import NetbootEntry, load_catalogue
from b2ct.downloads.download import Client, NotFoundError
from b2ct.downloads.netboot import archive_address
from b2ct.errors import B2ctError
from b2ct.model import Release
from b2ct.render.debian.facts import COMPONENTS, KEYRING

_DEBIAN_SECURITY_URL = "http://deb.debian.org/debian-security"


@dataclass(frozen=True)
class ThirdPartyRepo:
    """A third-party apt repository, with the keyring that must have signed it."""

    name: str
    address: str
    suite: str
    keyring: bytes


@dataclass(frozen=True)
class AptArchive:
    """The current state of a release's apt suites, with updates and security updates.

    ``state`` holds the signed ``InRelease`` files, whose signatures apt verifies.
    """

    suites: tuple[tuple[str, str], ...]  #: (mirror URL, suite name) pairs
    state: bytes
    date: datetime  #: when the newest ``InRelease`` was signed
    vendors: tuple[ThirdPartyRepo, ...] = ()
    components: str = COMPONENTS

    def sources(self, keyrings: Path) -> str:
        """Return apt's sources.list; write third-party keyrings into the folder ``keyrings``."""
        lines = [
            f"deb [signed-by={KEYRING}] {address} {suite} {self.components}\n"
            for address, suite in self.suites
        ]
        for repo in self.vendors:
            keyring = keyrings / f"{repo.name}.gpg"
            keyring.write_bytes(repo.keyring)
            lines.append(f"deb [signed-by={keyring}] {repo.address} {repo.suite} main\n")
        return "".join(lines)


def read_archive(release: Release, mirror: str | None = None) -> AptArchive:
    """Read the current ``InRelease`` files of a release, its updates and security updates.

    They come from ``mirror`` if given, else from the workstation's own apt mirror, else from
    Debian's.

    :raises B2ctError: the mirror is unreachable, or lacks the release.
    """
    mirror_url = mirror_address(release, mirror)
    return read_suites(mirror_url, release.suite, f"{release.suite}-updates")


def mirror_address(release: Release, mirror: str | None = None) -> str:
    """Return the URL of ``mirror``, else of the workstation's own mirror, else of Debian's."""
    entry = load_catalogue().get(release.base_id)
    assert isinstance(entry, NetbootEntry)
    return archive_address(entry, mirror).rstrip("/")


def read_suites(mirror_url: str, *suites: str, components: str = COMPONENTS) -> AptArchive:
    """Read the ``InRelease`` files of apt suites, and of the first one's security updates.

    :raises B2ctError: the mirror does not answer, or lacks a suite.
    """
    client = Client()
    in_releases = [
        (mirror_url, name, _download_in_release(client, mirror_url, name)) for name in suites
    ]
    in_releases.append(_read_security_suite(client, mirror_url, f"{suites[0]}-security"))
    state = b"".join(in_release for *_, in_release in in_releases)
    return AptArchive(
        suites=tuple((address, name) for address, name, _ in in_releases),
        state=state,
        date=max(_signing_dates(state.decode("utf-8", "replace")), default=datetime.now(UTC)),
        components=components,
    )


def _read_security_suite(client: Client, mirror_url: str, suite: str) -> tuple[str, str, bytes]:
    """Return the URL, name and ``InRelease`` of a security suite.

    Use the mirror if it has the suite, else Debian's own server.
    """
    security_url = f"{mirror_url}-security"
    try:
        return security_url, suite, client.get_small_file(f"{security_url}/dists/{suite}/InRelease")
    except NotFoundError:
        return (
            _DEBIAN_SECURITY_URL,
            suite,
            _download_in_release(client, _DEBIAN_SECURITY_URL, suite),
        )


def _download_in_release(client: Client, address: str, suite: str) -> bytes:
    try:
        return client.get_small_file(f"{address}/dists/{suite}/InRelease")
    except B2ctError as error:
        raise B2ctError(
            f"the package archive {address} has no usable {suite}: {error.message}",
            "check the network, or use another Debian mirror: b2ct image build SITE --mirror URL",
        ) from error


def _signing_dates(text: str) -> Iterator[datetime]:
    """Yield the ``Date`` of each ``InRelease`` file in a text."""
    for date in re.findall(r"^Date: (.+)$", text, re.MULTILINE):
        yield parsedate_to_datetime(date.replace("UTC", "+0000"))
