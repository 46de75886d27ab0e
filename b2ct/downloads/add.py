"""Add an ISO or a cloud image that the admin already has, after checking its SHA256."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator
from pathlib import Path

from b2ct.downloads.catalogue import FileEntry
from b2ct.downloads.checksums import algorithm_of, comparable_digest, sha256_of
from b2ct.downloads.download import Client, NotFoundError
from b2ct.downloads.fetch import save_verified
from b2ct.downloads.proof import (
    ExpectedFile,
    Overrides,
    SignedChecksumList,
    candidate_folders,
    fetch_signed_list,
    refuse_older,
    unverifiable_message,
)
from b2ct.downloads.store import Method, Record, Store
from b2ct.errors import B2ctError
from iso_builder.atomic import atomic_output
from iso_builder.progress import Progress, silent

_BLOCK_BYTES = 4 << 20


def add_file(
    file: Path,
    entry: FileEntry | None,
    overrides: Overrides,
    store: Store,
    client: Client,
    *,
    copy: bool = False,
    progress: Progress = silent,
) -> Record:
    """Verify an ISO or cloud image that the admin already has, and record it in the store.

    The file stays where it is, unless ``copy`` is set. With a catalogue entry, the distribution's
    signed list must have the file's SHA256, or the catalogue must pin its digest. The file's name
    does not matter. With ``overrides.sha256`` the admin vouches for the file.
    """
    if not file.is_file():
        raise B2ctError(f"{file} is not a file", "name the ISO or the cloud image")
    if entry is None and overrides.sha256 is None:
        raise B2ctError(
            f"{file.name} cannot be verified: neither a catalogue entry nor a SHA256 is given",
            "give --id (see `b2ct base list`) to check it against the distribution's signed list, "
            "or --sha256 HEX to vouch for it yourself",
        )
    # Get the signed lists first: if that fails, the admin need not wait for the file to be hashed.
    signed_lists = _signed_lists(entry, overrides, client) if entry is not None else ()
    try:
        digest = sha256_of(file, progress)
    except OSError as error:
        raise B2ctError(f"cannot read {file}: {error.strerror}") from error
    method, signed_list, name = _verify_digest(file, digest, entry, overrides, signed_lists)
    if entry is not None and signed_list is not None:
        refuse_older(entry, signed_list, overrides, store)
    path = file
    if copy:
        path = store.folder(entry.id if entry else None) / name
        copy_verified(file, path, digest, progress)
    source = "given by the admin" if method is Method.ADMIN else f"the distribution's {name}"
    return save_verified(
        store, entry, ExpectedFile(name, source, digest, method, signed_list), path, digest
    )


def _signed_lists(
    entry: FileEntry, overrides: Overrides, client: Client
) -> tuple[SignedChecksumList, ...]:
    """Return the signed checksum lists against which an added file is to be checked.

    That is the admin's own list if given, or else that of each download folder (mirror, archive)
    that has one. No list is needed if the admin gives a SHA256, or if the distribution signs none
    and the catalogue pins the digest.
    """
    if overrides.sha256:
        return ()
    if not entry.signed:
        if entry.pinned is None:
            raise B2ctError(
                unverifiable_message(entry), f"b2ct base add FILE --id {entry.id} --sha256 HEX"
            )
        return ()
    folder_urls = candidate_folders(entry, overrides)
    if overrides.checksums:
        return (fetch_signed_list(entry, overrides, client, folder_urls[0]),)
    lists: list[SignedChecksumList] = []
    not_found_errors: list[str] = []
    for folder_url in folder_urls:
        try:
            lists.append(fetch_signed_list(entry, overrides, client, folder_url))
        except NotFoundError as error:
            not_found_errors.append(error.message)
    if not lists:
        raise B2ctError(
            f"{entry.id}: the distribution's checksum list cannot be downloaded: "
            f"{'; '.join(not_found_errors)}",
            "give the list that came with it: --checksums FILE [--signature FILE]",
        )
    return tuple(lists)


def _verify_digest(
    file: Path,
    digest: str,
    entry: FileEntry | None,
    overrides: Overrides,
    signed_lists: tuple[SignedChecksumList, ...],
) -> tuple[Method, SignedChecksumList | None, str]:
    """Check a file's SHA256, and return ``(method, signed list used, upstream file name)``.

    It is compared with the admin's SHA256 if given, else with the signed lists if there are any,
    else with the digest that the catalogue pins. A mismatch raises B2ctError.
    """
    if overrides.sha256 is not None:
        if digest != overrides.sha256:
            raise B2ctError(
                f"{file} is not the expected file: its SHA256 is {digest}, "
                f"you gave {overrides.sha256}",
                "download it again",
            )
        return Method.ADMIN, None, file.name
    assert entry is not None, "add_file refuses a file with neither"
    for signed_list in signed_lists:
        for listed in signed_list.files:
            if listed.sha256 == digest:
                return Method.SIGNATURE, signed_list, listed.name
    if signed_lists:
        raise B2ctError(
            f"{file} is not in the distribution's signed list: its SHA256 is {digest}",
            "an older release: give the list that came with it (--checksums FILE [--signature "
            "FILE]); otherwise download it again",
        )
    pinned = entry.pinned or ""
    actual_digest = comparable_digest(pinned, file, digest)
    if actual_digest == pinned:
        return Method.PINNED, None, entry.file
    raise B2ctError(
        f"{file} is not the {entry.file} that the catalogue pins: {algorithm_of(pinned)} is"
        f" {actual_digest}, pinned is {pinned}",
        "another release: vouch for it with --sha256 HEX; otherwise download it again",
    )


def copy_verified(source: Path, target: Path, sha256: str, progress: Progress) -> None:
    """Copy a file atomically; if its SHA256 is not the expected one, leave ``target`` as is."""
    with atomic_output(target) as partial_file:
        hasher = hashlib.sha256()
        copied_bytes = 0
        with partial_file.open("wb") as writer:
            for block, total in _read_blocks(source):
                writer.write(block)
                hasher.update(block)
                copied_bytes += len(block)
                progress(f"copying {source.name}", copied_bytes, total)
        if hasher.hexdigest() != sha256:
            raise B2ctError(
                f"{source} has changed: SHA256 is {hasher.hexdigest()}, expected is {sha256}",
                "do not use this file; get it again",
            )


def _read_blocks(source: Path) -> Iterator[tuple[bytes, int]]:
    """Yield the blocks of a file, each with the size of the whole file."""
    try:
        with source.open("rb") as reader:
            total = os.fstat(reader.fileno()).st_size
            while block := reader.read(_BLOCK_BYTES):
                yield block, total
    except OSError as error:
        raise B2ctError(
            f"cannot read {source}: {error.strerror}",
            "copy the file there again, or use another copy",
        ) from error
