"""Determine a download's expected digest, from a signed list, the catalogue or the admin."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from b2ct.downloads.catalogue import FileEntry, Fingerprint, SigningKey
from b2ct.downloads.checksums import ListedFile, newest_match, parse_checksums
from b2ct.downloads.download import Client, NotFoundError
from b2ct.downloads.signature import SignedText, extract_key, verify
from b2ct.downloads.store import Documents, Method, Store
from b2ct.errors import B2ctError

_MAX_SMALL_FILE_BYTES = 8 << 20


@dataclass(frozen=True)
class Overrides:
    """Command-line options that replace catalogue values or the distribution's files."""

    sha256: str | None = None
    fingerprint: Fingerprint | None = None
    key: Path | None = None
    checksums: Path | None = None
    signature: Path | None = None
    mirror: str | None = None
    accept_older: bool = False


@dataclass(frozen=True)
class SignedChecksumList:
    """A distribution's checksum list whose signature has been verified."""

    files: tuple[ListedFile, ...]
    documents: Documents
    fingerprint: str
    folder: str
    signed_at: datetime


@dataclass(frozen=True)
class ExpectedFile:
    """A requested file's name, source and expected digest, and how that digest is known.

    The digest is a SHA256, or the SHA512 that the catalogue pins. ``vendor`` is the distribution's
    signed checksum list, if the digest comes from one.
    """

    name: str
    source: str
    digest: str
    method: Method
    vendor: SignedChecksumList | None = None


def candidate_folders(entry: FileEntry, overrides: Overrides) -> tuple[str, ...]:
    """Return the folder URLs to try: only the admin's mirror if given, else the catalogue's."""
    return (overrides.mirror.rstrip("/") + "/",) if overrides.mirror else entry.addresses


def expected_file(entry: FileEntry, overrides: Overrides, client: Client) -> ExpectedFile:
    """Return the name, URL and expected digest of the file to download.

    A SHA256 from the admin overrides everything else. Otherwise the distribution's signed list and
    the catalogue's pinned SHA256 must agree, if both exist.

    :raises B2ctError: no trusted source has a digest.
    """
    folder_urls = candidate_folders(entry, overrides)
    if overrides.sha256:
        if "*" in entry.file:
            raise B2ctError(
                f"{entry.id}: the file name is known from the distribution's signed list only",
                "leave out --sha256, or download the file and use `b2ct base add`",
            )
        return ExpectedFile(entry.file, folder_urls[0] + entry.file, overrides.sha256, Method.ADMIN)
    if not entry.signed:
        if entry.pinned is None:
            raise B2ctError(unverifiable_message(entry), f"b2ct base fetch {entry.id} --sha256 HEX")
        return ExpectedFile(entry.file, folder_urls[0] + entry.file, entry.pinned, Method.PINNED)
    signed_list, listed = _find_in_signed_lists(entry, overrides, client, folder_urls)
    if entry.sha256 is not None and entry.sha256 != listed.sha256:
        raise B2ctError(
            f"{listed.name}: the distribution's checksum list says SHA256 {listed.sha256}, "
            f"the catalogue pins {entry.sha256}",
            "do not use this file before the distribution has explained it",
        )
    url = signed_list.folder + listed.name
    return ExpectedFile(listed.name, url, listed.sha256, Method.SIGNATURE, signed_list)


def unverifiable_message(entry: FileEntry) -> str:
    """Return the error message for an entry with neither a signed list nor a pinned digest."""
    published = f"; it publishes {entry.addresses[0]}{entry.checksums}" if entry.checksums else ""
    return (
        f"{entry.id}: the distribution signs no list of checksums{published}. Compare the SHA256 "
        "from two independent sources, then vouch for it"
    )


def _find_in_signed_lists(
    entry: FileEntry, overrides: Overrides, client: Client, folder_urls: tuple[str, ...]
) -> tuple[SignedChecksumList, ListedFile]:
    """Return the first signed list that has the entry's file, and that file's line in it."""
    failures: list[str] = []
    for folder_url in folder_urls:
        try:
            signed_list = fetch_signed_list(entry, overrides, client, folder_url)
        except NotFoundError as error:
            failures.append(error.message)
            continue
        listed = newest_match(signed_list.files, entry.file)
        if listed is not None:
            return signed_list, listed
        failures.append(f"{folder_url}{entry.checksums} does not list {entry.file}")
    raise B2ctError(
        f"{entry.id} is not where the catalogue says: {'; '.join(failures)}",
        "the distribution may have moved it: name the folder with --mirror URL",
    )


def fetch_signed_list(
    entry: FileEntry, overrides: Overrides, client: Client, folder: str
) -> SignedChecksumList:
    """Download the distribution's checksum list, verify its signature, and return it.

    Local files in ``overrides`` are used instead of the downloads.
    """
    key = entry.key
    if key is None or entry.checksums is None:
        raise B2ctError(
            unverifiable_message(entry), f"b2ct base add FILE --id {entry.id} --sha256 HEX"
        )
    fingerprint = _expected_fingerprint(entry, key, overrides)
    if overrides.checksums:
        document = read_small_file(overrides.checksums)
        origin = str(overrides.checksums)
    else:
        origin = folder + entry.checksums
        document = client.get_small_file(origin)
    signature = None
    if overrides.signature:
        signature = read_small_file(overrides.signature)
    elif not entry.inline:
        if overrides.checksums:
            raise B2ctError(
                f"{entry.id}: the signature on {overrides.checksums} is in a file of its own",
                f"give the distribution's {entry.signature} with --signature FILE",
            )
        signature = client.get_small_file(folder + entry.signature)
    keyring = _load_keyring(key, fingerprint, overrides, client)
    signed = verify(
        document,
        signature,
        keyring,
        fingerprint,
        accept_expired=key.accept_expired,
        origin=origin,
    )
    return SignedChecksumList(
        _listed_files(signed, origin),
        Documents(document, signature, keyring),
        fingerprint,
        folder,
        signed.signed_at,
    )


def refuse_older(
    entry: FileEntry, signed_list: SignedChecksumList, overrides: Overrides, store: Store
) -> None:
    """Refuse a checksum list that is older than one already verified for the same entry.

    An old list's signature stays valid, so an attacker could offer files with known security holes.
    ``--accept-older`` overrides this.
    """
    signing_times = [
        record.signed_at
        for record in store.records()
        if record.id == entry.id and record.signed_at is not None
    ]
    if not overrides.accept_older:
        refuse_replay(entry.id, signed_list.signed_at, max(signing_times, default=None))


def refuse_replay(origin: str, signed_at: datetime, newest: datetime | None) -> None:
    """Refuse a signed list that is older than the newest one that was verified here.

    The signature of an old list remains valid: an attacker could offer old files with known
    security holes.
    """
    if newest is not None and signed_at < newest:
        raise B2ctError(
            f"{origin}: this list of checksums was signed on {signed_at:%Y-%m-%d %H:%M},"
            f" but one of {newest:%Y-%m-%d %H:%M} was already verified",
            "the server may be behind: try another one; --accept-older accepts the older list",
        )


def recheck(
    documents: Documents, fingerprint: str, sha256: str, *, accept_expired: bool
) -> datetime:
    """Verify a stored checksum list's signature again, and that the list has this SHA256.

    Return when the list was signed.
    """
    signed = verify(
        documents.checksums,
        documents.signature,
        documents.key,
        fingerprint,
        accept_expired=accept_expired,
        origin="the stored list of checksums",
    )
    if sha256 not in {listed.sha256 for listed in _listed_files(signed, "the stored list")}:
        raise B2ctError("the stored list of checksums does not include the file")
    return signed.signed_at


def _expected_fingerprint(entry: FileEntry, key: SigningKey, overrides: Overrides) -> str:
    """Return the signing key's fingerprint, from the admin or the catalogue; they must agree."""
    if overrides.fingerprint:
        if key.fingerprint and key.fingerprint != overrides.fingerprint:
            raise B2ctError(
                f"{entry.id}: the catalogue knows the distribution's key as {key.fingerprint}",
                "leave out --fingerprint, or make an entry of your own in the catalogue",
            )
        return overrides.fingerprint
    if key.fingerprint is None:
        raise B2ctError(
            f"{entry.id}: the catalogue does not know the fingerprint of the distribution's key",
            f"get it from the distribution's documentation: b2ct base fetch {entry.id} "
            "--fingerprint …",
        )
    return key.fingerprint


def _load_keyring(key: SigningKey, fingerprint: str, overrides: Overrides, client: Client) -> bytes:
    """Return a keyring with only the expected key, from the admin's key file or a download."""
    if overrides.key:
        return extract_key(read_small_file(overrides.key), fingerprint, str(overrides.key))
    return extract_key(client.get_small_file(key.address), fingerprint, key.address)


def _listed_files(signed: SignedText, origin: str) -> tuple[ListedFile, ...]:
    """Parse a signed checksum list; raise B2ctError if it has no SHA256."""
    files = parse_checksums(signed.content.decode("utf-8", "replace"))
    if not files:
        raise B2ctError(
            f"{origin} lists no SHA256", "is it the distribution's list of SHA256 sums?"
        )
    return files


def read_small_file(path: Path) -> bytes:
    """Return the content of a list of checksums, a signature or a key."""
    try:
        with path.open("rb") as file:
            data = file.read(_MAX_SMALL_FILE_BYTES + 1)
    except OSError as error:
        raise B2ctError(f"cannot read {path}: {error.strerror}") from error
    if len(data) > _MAX_SMALL_FILE_BYTES:
        raise B2ctError(f"{path} is too large for a list of checksums, a signature or a key")
    return data
