"""The state of Debian's package archive from which an image is built."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from pathlib import Path

from b2ct.errors import B2ctError
from b2ct.model import Release
from b2ct.render.debian.facts import COMPONENTS, KEYRING
from b2ct.vendor.catalogue import NetbootEntry, load_catalogue
from b2ct.vendor.download import Client, NotFoundError
from b2ct.vendor.netboot import archive_address

_SECURITY = "http://deb.debian.org/debian-security"


@dataclass(frozen=True)
class Vendor:
    """A package repository besides Debian's, with the keyring that must have signed it."""

    name: str
    address: str
    suite: str
    keyring: bytes


@dataclass(frozen=True)
class Archive:
    """A release with its updates and security updates, as they are now.

    ``state`` holds the signed ``InRelease`` files, whose signatures apt verifies.
    """

    suites: tuple[tuple[str, str], ...]  #: address and name
    state: bytes
    date: datetime  #: when the newest ``InRelease`` was signed
    vendors: tuple[Vendor, ...] = ()
    components: str = COMPONENTS

    def sources(self, keyrings: Path) -> str:
        """Return apt's list of sources; write the keyrings of the vendors into a folder."""
        lines = [
            f"deb [signed-by={KEYRING}] {address} {suite} {self.components}\n"
            for address, suite in self.suites
        ]
        for vendor in self.vendors:
            keyring = keyrings / f"{vendor.name}.gpg"
            keyring.write_bytes(vendor.keyring)
            lines.append(f"deb [signed-by={keyring}] {vendor.address} {vendor.suite} main\n")
        return "".join(lines)


def read_archive(release: Release, mirror: str | None = None) -> Archive:
    """Read the state of the given mirror, else that of this machine's own, else of Debian's.

    :raises B2ctError: it does not answer, or lacks the release.
    """
    main = mirror_address(release, mirror)
    return read_suites(main, release.suite, f"{release.suite}-updates")


def mirror_address(release: Release, mirror: str | None = None) -> str:
    """Return the given mirror, else this machine's own, else Debian's."""
    entry = load_catalogue().get(release.base_id)
    assert isinstance(entry, NetbootEntry)
    return archive_address(entry, mirror).rstrip("/")


def read_suites(main: str, *suites: str, components: str = COMPONENTS) -> Archive:
    """Read the state of the suites of a mirror, and of the security updates of the first one.

    :raises B2ctError: the mirror does not answer, or lacks a suite.
    """
    client = Client()
    found = [(main, name, _in_release(client, main, name)) for name in suites]
    found.append(_security(client, main, f"{suites[0]}-security"))
    state = b"".join(text for *_, text in found)
    return Archive(
        suites=tuple((address, name) for address, name, _ in found),
        state=state,
        date=max(_dates(state.decode("utf-8", "replace")), default=datetime.now(UTC)),
        components=components,
    )


def _security(client: Client, main: str, suite: str) -> tuple[str, str, bytes]:
    """Take security updates from the mirror if it has them, else from Debian."""
    beside = f"{main}-security"
    try:
        return beside, suite, client.get_small_file(f"{beside}/dists/{suite}/InRelease")
    except NotFoundError:
        return _SECURITY, suite, _in_release(client, _SECURITY, suite)


def _in_release(client: Client, address: str, suite: str) -> bytes:
    try:
        return client.get_small_file(f"{address}/dists/{suite}/InRelease")
    except B2ctError as error:
        raise B2ctError(
            f"the package archive {address} has no usable {suite}: {error.message}",
            "check the network, or use another Debian mirror: b2ct image build SITE --mirror URL",
        ) from error


def _dates(text: str) -> Iterator[datetime]:
    for found in re.findall(r"^Date: (.+)$", text, re.MULTILINE):
        yield parsedate_to_datetime(found.replace("UTC", "+0000"))
