"""List, re-verify and remove base media: the ISOs, cloud images and installers in the store."""

from __future__ import annotations

import shutil
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path

from b2ct.downloads.catalogue import Catalogue, Entry, FileEntry
from b2ct.downloads.checksums import comparable_digest
from b2ct.downloads.download import discard
from b2ct.downloads.proof import recheck
from b2ct.downloads.store import Method, Record, Store, unchanged
from b2ct.errors import B2ctError
from iso_builder.progress import Progress, silent


class State(StrEnum):
    """The state of a base image or ISO in the store."""

    READY = "ready"
    CHANGED = "changed"  #: differs from its record; the next use hashes it again
    PARTIAL = "partial"
    ABSENT = "not downloaded"


@dataclass(frozen=True)
class ListRow:
    """A row of `b2ct base list`: a catalogue entry, or a stored file whose ``entry`` is None."""

    ident: str
    title: str
    state: State
    entry: Entry | None
    record: Record | None
    partial_bytes: int = 0


def listing(catalogue: Catalogue, store: Store) -> tuple[ListRow, ...]:
    """Return a row for each catalogue entry, then for each stored file without an entry."""
    rows: list[ListRow] = []
    for entry in catalogue.entries:
        record = store.by_id(entry.id)
        partial_bytes = sum(path.stat().st_size for path in _partial_downloads(store, entry.id))
        state = State.PARTIAL if partial_bytes else State.ABSENT
        if record is not None:
            state = _record_state(record)
        rows.append(ListRow(entry.id, entry.title, state, entry, record, partial_bytes))
    for record in store.records():
        if record.id is None or catalogue.find(record.id) is None:
            name = record.id or record.path
            rows.append(ListRow(name, record.vendor_name, _record_state(record), None, record))
    return tuple(rows)


def verify_record(
    record: Record, catalogue: Catalogue, store: Store, progress: Progress = silent
) -> Record:
    """Hash a stored file again, repeat its verification, and return the updated record.

    A file verified by signature is checked against the stored checksum list, with the key that the
    catalogue names now. A pinned one must still match the catalogue's digest. A mismatch raises
    B2ctError.
    """
    renewed = store.rehash(record, progress)
    entry = catalogue.find(record.id) if record.id else None
    if record.method is Method.SIGNATURE and record.fingerprint is not None:
        key = entry.key if isinstance(entry, FileEntry) else None
        fingerprint = key.fingerprint if key and key.fingerprint else record.fingerprint
        documents = store.documents(record)
        if documents is None:
            raise B2ctError(
                f"the distribution's checksum list and signature for {record.path} are gone "
                "from the store",
                f"b2ct base fetch {record.id} --refresh",
            )
        signed_at = recheck(
            documents, fingerprint, record.sha256, accept_expired=record.accept_expired
        )
        renewed = replace(renewed, signed_at=signed_at)
    elif (
        record.method is Method.PINNED
        and isinstance(entry, FileEntry)
        and entry.pinned
        and comparable_digest(entry.pinned, Path(record.path), record.sha256, progress)
        != entry.pinned
    ):
        raise B2ctError(
            f"{record.path} is not what the catalogue pins now ({entry.pinned})",
            f"b2ct base fetch {record.id} --refresh",
        )
    return store.save(renewed)


def find_records(refs: tuple[str, ...], catalogue: Catalogue, store: Store) -> tuple[Record, ...]:
    """Return the store's record for each catalogue ID or file path, or all if none is given."""
    if not refs:
        return store.records()
    records: list[Record] = []
    for ref in refs:
        record = store.by_id(ref) or store.by_path(Path(ref))
        if record is None:
            if catalogue.find(ref) is None and not Path(ref).exists():
                catalogue.get(ref)  # raises with "did you mean"
            raise B2ctError(f"{ref} is not a verified base medium", "see `b2ct base list`")
        records.append(record)
    return tuple(records)


def remove(ident: str, catalogue: Catalogue, store: Store) -> tuple[Path, ...]:
    """Remove a base medium, its record and its partial downloads, and return the removed paths.

    ``ident`` is a catalogue ID or a path. For a file outside the store, which was added in place,
    only the record is removed. If there is nothing to remove, ``find_records`` raises the error.
    """
    records = [record for record in store.records() if record.id == ident]
    by_path = store.by_path(Path(ident))
    if not records and by_path is not None:
        records = [by_path]
    partials = _partial_downloads(store, ident) if catalogue.find(ident) else ()
    if not records and not partials:
        find_records((ident,), catalogue, store)
    removed: list[Path] = []
    for record in records:
        path = Path(record.path)
        store.forget(record)
        if store.owns(path) and path.exists():
            shutil.rmtree(path) if path.is_dir() else path.unlink()
            removed.append(path)
    for part in partials:
        discard(part)
        removed.append(part)
    return tuple(removed)


def _record_state(record: Record) -> State:
    """Return whether a record's file is absent, changed since its verification, or ready."""
    if not Path(record.path).exists():
        return State.ABSENT
    return State.READY if unchanged(record) else State.CHANGED


def _partial_downloads(store: Store, ident: str) -> tuple[Path, ...]:
    return tuple(sorted((store.root / ident).glob("*.partial")))
