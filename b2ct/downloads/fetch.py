"""Download an ISO or a cloud image from the catalogue into the store, and verify it."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from b2ct.downloads.catalogue import BaseKind, FileEntry
from b2ct.downloads.checksums import algorithm_of, comparable_digest
from b2ct.downloads.download import Client, NotFoundError, discard
from b2ct.downloads.proof import (
    ExpectedFile,
    Overrides,
    candidate_folders,
    expected_file,
    refuse_older,
)
from b2ct.downloads.store import Method, Record, Store, disk_errors, now, stamp, unchanged
from b2ct.errors import B2ctError
from iso_builder.progress import Progress, silent

_DIGEST_SOURCES = {
    Method.SIGNATURE: "the distribution's signed list says",
    Method.PINNED: "the catalogue pins",
    Method.ADMIN: "you gave",
}


@dataclass(frozen=True)
class FetchResult:
    """The record of a verified file; ``fresh`` says that this run downloaded it."""

    record: Record
    fresh: bool


def fetch_file(
    entry: FileEntry,
    overrides: Overrides,
    store: Store,
    client: Client,
    *,
    refresh: bool = False,
    progress: Progress = silent,
) -> FetchResult:
    """Download an ISO or a cloud image and verify it. If that fails, no file has the final name.

    A file that is already in the store, verified and unchanged, is returned without using the
    network. With ``refresh``, the distribution's checksum list is checked for a newer file.
    """
    stored = store.by_id(entry.id)
    if stored is not None and not refresh and overrides.sha256 in {None, stored.sha256}:
        return FetchResult(store.confirm(stored, progress), fresh=False)
    expected = expected_file(entry, overrides, client)
    if expected.vendor:
        refuse_older(entry, expected.vendor, overrides, store)
    target = store.folder(entry.id) / expected.name
    if stored is not None and unchanged(stored):
        path = Path(stored.path)
        if comparable_digest(expected.digest, path, stored.sha256, progress) == expected.digest:
            return FetchResult(
                save_verified(store, entry, expected, path, stored.sha256), fresh=False
            )
    folder_urls = (
        (expected.vendor.folder,) if expected.vendor else candidate_folders(entry, overrides)
    )
    for attempt, folder_url in enumerate(folder_urls, start=1):
        try:
            url = folder_url + expected.name
            source = _DIGEST_SOURCES[expected.method]
            sha256 = download_verified(
                url, target, expected.digest, client, progress, source=source
            )
            break
        except NotFoundError:
            if attempt == len(folder_urls):
                raise
    return FetchResult(save_verified(store, entry, expected, target, sha256), fresh=True)


def download_verified(
    url: str, target: Path, digest: str, client: Client, progress: Progress, *, source: str
) -> str:
    """Download a file, verify its SHA256 or SHA512, and move it to ``target``; return its SHA256.

    If a resumed download has the wrong digest, it is repeated once from the first byte.

    :param source: a phrase that says where the expected digest comes from, for the error message.
    """
    is_last_attempt = False
    while True:
        with client.download(url, target, progress) as download:
            actual_digest = comparable_digest(digest, download.part, download.sha256, progress)
            if actual_digest == digest:
                with disk_errors(target):
                    download.part.replace(target)
                discard(download.part)
                return download.sha256
            discard(download.part)
            if is_last_attempt or not download.resumed:
                raise B2ctError(
                    f"{url} is not the expected file: {algorithm_of(digest)} is {actual_digest},"
                    f" {source} {digest}; it was removed",
                    "the server may be in the middle of an update: try again later, or another one",
                )
        is_last_attempt = True


def save_verified(
    store: Store, entry: FileEntry | None, expected: ExpectedFile, path: Path, sha256: str
) -> Record:
    """Save a record in the store that says how a file was verified, and return it.

    The method and any signed checksum list come from ``expected``. A file without a catalogue
    ``entry`` is recorded as an ISO.
    """
    file_stamp = stamp(path, "", sha256)
    signed_list = expected.vendor
    record = Record(
        id=entry.id if entry else None,
        kind=entry.kind if entry else BaseKind.ISO,
        path=str(path.resolve()),
        sha256=sha256,
        size=file_stamp.size,
        files=(file_stamp,),
        method=expected.method,
        fingerprint=signed_list.fingerprint if signed_list else None,
        accept_expired=bool(entry and entry.key and entry.key.accept_expired),
        vendor_name=expected.name,
        source=expected.source,
        verified_at=now(),
        signed_at=signed_list.signed_at if signed_list else None,
    )
    return store.save(record, signed_list.documents if signed_list else None)
